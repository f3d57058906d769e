//! Sends requests to the first server of a Vault cluster that answers.

use std::sync::atomic::{AtomicUsize, Ordering};

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, Request, StatusCode};
use http_client::HttpClient;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::error::WrapFailure;
use crate::settings::VaultSettings;

/// The maximum number of characters that an error quotes from the server.
const MAX_MESSAGE: usize = 200;

#[derive(Debug)]
pub(super) struct VaultServers {
    servers: Vec<(String, HttpClient)>,
    namespace: Option<String>,
    /// The index of the server that has answered last.
    preferred: AtomicUsize,
}

/// A POST if it has a body, and otherwise a GET.
pub(super) struct VaultRequest<'a> {
    /// The path below `/v1/`.
    pub(super) path: &'a str,
    pub(super) token: Option<&'a str>,
    pub(super) body: Option<&'a Value>,
}

impl VaultServers {
    /// Reads `ca_file`, and contacts no server.
    pub(super) fn open(settings: &VaultSettings) -> Result<Self, String> {
        let open = |address: &String| {
            let transport = match &settings.ca_file {
                Some(path) => HttpClient::new(address, Some(&tls_trust::read_authorities(path)?))
                    .map_err(|error| format!("ca_file {}: {error}", path.display()))?,
                None => HttpClient::new(address, None)?,
            };
            Ok((address.trim_end_matches('/').to_owned(), transport.with_timeout(settings.timeout)))
        };
        let servers = settings.address.as_slice().iter().map(open).collect::<Result<_, String>>()?;
        Ok(Self { servers, namespace: settings.namespace.clone(), preferred: AtomicUsize::new(0) })
    }

    /// Returns the first result of `parse` that is not an outage, or else the first outage.
    pub(super) async fn send<T>(
        &self,
        request: VaultRequest<'_>,
        parse: impl Fn(StatusCode, &[u8]) -> Result<T, WrapFailure>,
    ) -> Result<T, WrapFailure> {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut first_outage = None;
        for index in (first..self.servers.len()).chain(0..first) {
            match self.send_to(index, &request).await.and_then(|(status, body)| parse(status, &body)) {
                Err(failure @ WrapFailure::Outage(_)) => drop(first_outage.get_or_insert(failure)),
                answer => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return answer;
                }
            }
        }
        Err(first_outage.expect("the settings have at least one address"))
    }

    async fn send_to(
        &self,
        index: usize,
        VaultRequest { path, token, body }: &VaultRequest<'_>,
    ) -> Result<(StatusCode, Zeroizing<Vec<u8>>), WrapFailure> {
        let (address, transport) = &self.servers[index];
        let mut request = Request::builder()
            .method(if body.is_some() { Method::POST } else { Method::GET })
            .uri(format!("{address}/v1/{path}"))
            .header(CONTENT_TYPE, "application/json")
            .header("x-vault-request", "true");
        if let Some(token) = token {
            let mut header = HeaderValue::from_str(token).map_err(outage)?;
            header.set_sensitive(true);
            request = request.header("x-vault-token", header);
        }
        if let Some(namespace) = &self.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        let request =
            request.body(body.map(|body| body.to_string().into_bytes()).unwrap_or_default()).map_err(outage)?;
        let (head, body) = transport.send(request).await.map_err(outage)?.into_parts();
        Ok((head.status, Zeroizing::new(body)))
    }
}

pub(super) fn outage(cause: impl std::fmt::Display) -> WrapFailure {
    WrapFailure::Outage(cause.to_string())
}

/// Quotes the message of a server, without the secret of the request.
pub(super) fn refusal(status: StatusCode, message: &str, secret: &str) -> WrapFailure {
    let message = message.replace(secret, "TOKEN").split_whitespace().collect::<Vec<_>>().join(" ");
    let message: String = message.chars().filter(|character| !character.is_control()).take(MAX_MESSAGE).collect();
    WrapFailure::Refused(format!("HTTP status {status}: {message}"))
}
