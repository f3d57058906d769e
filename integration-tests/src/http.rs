//! A minimal HTTP client that opens one connection per request.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A complete HTTP response.
#[derive(Debug, Clone)]
pub struct HttpTestResponse {
    pub status: u16,
    headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl HttpTestResponse {
    /// Returns the value of a header. `name` must be lowercase.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(header, _)| header == name).map(|(_, value)| value.as_str())
    }

    /// Returns all headers, with lowercase names.
    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

pub async fn get(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> Result<HttpTestResponse> {
    send(address, "GET", path, headers, &[]).await
}

/// Sends a `HEAD` request, whose response has no body.
pub async fn head(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> Result<HttpTestResponse> {
    send(address, "HEAD", path, headers, &[]).await
}

pub async fn post(address: SocketAddr, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Result<HttpTestResponse> {
    send(address, "POST", path, headers, body).await
}

pub async fn put(address: SocketAddr, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Result<HttpTestResponse> {
    send(address, "PUT", path, headers, body).await
}

pub async fn delete(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> Result<HttpTestResponse> {
    send(address, "DELETE", path, headers, &[]).await
}

/// Sends a request with any method. Only `POST` and `PUT` may have a body.
pub async fn send(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Result<HttpTestResponse> {
    let mut head = format!("{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n");
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    if matches!(method, "POST" | "PUT") {
        head.push_str(&format!("content-length: {}\r\n", body.len()));
    }
    head.push_str("\r\n");
    let mut stream = TcpStream::connect(address).await.with_context(|| address.to_string())?;
    stream.write_all(head.as_bytes()).await?;
    stream.write_all(body).await?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await?;
    parse(&response).with_context(|| format!("{method} {path} of {address}: {}", String::from_utf8_lossy(&response)))
}

fn parse(response: &[u8]) -> Option<HttpTestResponse> {
    let end = response.windows(4).position(|window| window == b"\r\n\r\n")?;
    let head = std::str::from_utf8(&response[..end]).ok()?;
    let mut lines = head.split("\r\n");
    let status = lines.next()?.split(' ').nth(1)?.parse().ok()?;
    let headers = lines.filter_map(|line| line.split_once(": "));
    let headers = headers.map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned())).collect();
    let body = &response[end + 4..];
    let is_chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
    Some(HttpTestResponse { status, headers, body: if is_chunked { join_chunks(body)? } else { body.to_vec() } })
}

fn join_chunks(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    while !rest.is_empty() {
        let end = rest.windows(2).position(|window| window == b"\r\n")?;
        let length = usize::from_str_radix(std::str::from_utf8(&rest[..end]).ok()?, 16).ok()?;
        let (chunk, tail) = rest[end + 2..].split_at_checked(length)?;
        body.extend_from_slice(chunk);
        rest = tail.strip_prefix(b"\r\n")?;
    }
    Some(body)
}
