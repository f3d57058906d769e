//! Checks of transport, host name and originating site that run before a request is routed.

use std::net::SocketAddr;

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::http::{HeaderValue, Method, Request, Response, StatusCode};
use http_listener::{HttpPeer, Networks};

/// The paths that monitors and load balancers probe. They are served without TLS and under any host name.
const PROBE_PATHS: [&str; 2] = ["/healthz", "/livez"];

/// The peer and transport of a request, passed to handlers as an extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestOrigin {
    pub(crate) address: SocketAddr,
    /// Whether the browser uses TLS, with this server or with a proxy in front of it.
    pub(crate) encrypted: bool,
    /// Whether the peer may read metrics without credentials.
    pub(crate) trusted: bool,
}

impl RequestOrigin {
    pub(crate) fn new<B>(request: &Request<B>, peer: HttpPeer, metrics_from: &Networks) -> Self {
        let scheme = request.headers().get("x-forwarded-proto");
        // A client that forges the header only gets a cookie that it cannot use.
        let encrypted = peer.tls.is_some() || scheme.is_some_and(|scheme| scheme == "https");
        Self { address: peer.address, encrypted, trusted: peer.is_trusted(request, metrics_from) }
    }
}

/// Returns the rejection of a request that must not reach a handler, or `None` if it may proceed. `has_tls` is whether
/// this server has a certificate.
pub(crate) fn screen_request<B>(request: &Request<B>, peer: HttpPeer, has_tls: bool) -> Option<Response<Body>> {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    if http_listener::size_of_headers(request.headers()) > http_listener::MAX_HEADERS as usize {
        return Some(error_response(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "the headers are too long"));
    }
    if is_read && PROBE_PATHS.contains(&request.uri().path()) {
        return None;
    }
    if has_tls && peer.tls.is_none() && !peer.is_on_this_machine() {
        return Some(require_tls(request, is_read));
    }
    // Forwarded requests may have any host name, because their address grants them no privileges.
    if !peer.is_addressed_to_server(request) && !http_listener::is_forwarded(request.headers()) {
        let text = "without TLS, this server accepts only its IP address as the host, such as http://127.0.0.1:8030/: \
            a host name could belong to another site, which could then read this one";
        return Some(error_response(StatusCode::MISDIRECTED_REQUEST, text));
    }
    // Browsers send this header to trustworthy origins: those with TLS, and the local machine.
    let site = request.headers().get("sec-fetch-site");
    let is_cross_site = !is_read && site.is_some_and(|site| site != "same-origin" && site != "none");
    is_cross_site.then(|| error_response(StatusCode::FORBIDDEN, "this form was submitted from another site"))
}

/// Redirects a read to HTTPS. Other requests are rejected, so that the sender notices that it sent its data in plain
/// text.
fn require_tls<B>(request: &Request<B>, is_read: bool) -> Response<Body> {
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let location = http_listener::authority(request).map(|authority| format!("https://{authority}{path}"));
    let location = location.filter(|_| is_read).and_then(|location| HeaderValue::try_from(location.into_bytes()).ok());
    let status = if location.is_some() { StatusCode::PERMANENT_REDIRECT } else { StatusCode::FORBIDDEN };
    let mut response = error_response(status, "this server requires TLS: use https://");
    response.headers_mut().extend(location.map(|location| (LOCATION, location)));
    response
}

pub(crate) fn error_response(status: StatusCode, text: &'static str) -> Response<Body> {
    let mut response = Response::new(Body::from(format!("{text}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

#[cfg(test)]
mod tests {
    use http_listener::TlsSession;

    use super::*;

    const TLS: Option<TlsSession> = Some(TlsSession { version: "TLSv1.3", cipher: "-" });

    /// Returns the status and `Location` of the rejection, or `None` if the request is accepted.
    fn check_request(
        peer_address: &str,
        tls: Option<TlsSession>,
        line: &str,
        headers: &[(&str, &str)],
    ) -> Option<(u16, Option<String>)> {
        let (method, path) = line.split_once(' ').expect("the request line has a method and a path");
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let peer = HttpPeer { address: peer_address.parse().expect("valid address"), tls };
        let response = screen_request(&request.body(()).expect("valid"), peer, true)?;
        let location =
            response.headers().get(LOCATION).map(|location| location.to_str().expect("ASCII header").to_owned());
        Some((response.status().as_u16(), location))
    }

    #[test]
    fn remote_peers_need_tls_except_for_health() {
        const OTHER: &str = "10.0.0.9:9";
        let host = ("host", "nn1.example:8030");
        for line in ["GET /", "GET /metrics", "HEAD /files/a?b=c", "GET /api/v1/status"] {
            let location =
                format!("https://nn1.example:8030{}", line.split_once(' ').expect("the request line has a path").1);
            assert_eq!(check_request(OTHER, None, line, &[host]), Some((308, Some(location))), "invariant 1");
            assert_eq!(check_request(OTHER, TLS, line, &[host]), None);
        }
        // The credentials were already sent in plain text, so a redirect would hide the mistake.
        assert_eq!(check_request(OTHER, None, "POST /sign-in", &[host]), Some((403, None)), "invariant 1");
        assert_eq!(check_request(OTHER, None, "GET /", &[]), Some((403, None)), "no host to redirect to");
        for line in ["GET /livez", "GET /healthz"] {
            assert_eq!(check_request(OTHER, None, line, &[host]), None);
        }
        assert_eq!(check_request("127.0.0.1:9", None, "GET /", &[("host", "127.0.0.1:8030")]), None);
    }

    #[test]
    fn cross_site_requests_are_rejected() {
        const LOCAL: &str = "127.0.0.1:9";
        let foreign_host = ("host", "evil.example:8030");
        assert_eq!(check_request(LOCAL, None, "GET /metrics", &[foreign_host]), Some((421, None)), "invariant 3");
        // A proxy has its own host name and terminates TLS.
        let proxy_headers = [("host", "storage.example"), ("x-forwarded-for", "10.0.0.9")];
        assert_eq!(check_request(LOCAL, None, "GET /", &proxy_headers), None);
        for (site, status) in
            [("cross-site", Some(403)), ("same-site", Some(403)), ("same-origin", None), ("none", None)]
        {
            let headers = [("host", "nn1.example"), ("sec-fetch-site", site)];
            let actual = check_request("10.0.0.9:9", TLS, "POST /sign-in", &headers).map(|(status, _)| status);
            assert_eq!(actual, status, "invariant 3: {site}");
            assert_eq!(check_request("10.0.0.9:9", TLS, "GET /", &headers), None, "cross-site links must be allowed");
        }
    }
}
