//! A master key in the transit engine of Vault or OpenBao.
//!
//! The plaintext is the secret followed by its binding, because not all types of transit keys support associated data.

mod servers;
mod token;

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use encryption::{KEY_LENGTH, KeySecret};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use self::servers::{VaultRequest, VaultServers, outage};
pub(crate) use self::token::CredentialFile;
use self::token::TokenSource;
use crate::binding::KeyBinding;
use crate::error::WrapFailure;
use crate::settings::VaultSettings;

/// The maximum length of a wrapped secret, in bytes. A key of RSA-4096 produces about 700.
const MAX_CIPHERTEXT: usize = 1024;

#[derive(Debug)]
pub(crate) struct VaultMasterKey {
    /// `vault:` and the path of the key. It lacks the address, which may change, and differ between namenodes.
    pub(crate) name: String,
    settings: VaultSettings,
    servers: VaultServers,
    tokens: TokenSource,
}

#[derive(Deserialize)]
struct TransitResponse {
    data: Option<TransitBatch>,
    errors: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct TransitBatch {
    batch_results: Vec<TransitItem>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TransitItem {
    #[serde(alias = "ciphertext", alias = "plaintext")]
    output: String,
    error: String,
}

/// The output for each item of a request.
type TransitOutputs = Vec<Result<Zeroizing<String>, WrapFailure>>;

impl VaultMasterKey {
    /// Reads only `ca_file`. An agent may write the token later.
    pub(crate) fn open(mut settings: VaultSettings) -> Result<Self, String> {
        for path in settings.namespace.iter_mut().chain([&mut settings.mount]) {
            *path = path.trim_matches('/').to_owned();
        }
        let namespace = settings.namespace.as_ref().map(|namespace| format!("{namespace}/")).unwrap_or_default();
        let name = format!("vault:{namespace}{}/{}", settings.mount, settings.key);
        Ok(Self { name, servers: VaultServers::open(&settings)?, tokens: TokenSource::new(&settings), settings })
    }

    pub(crate) async fn renew_token(&self) -> Option<Duration> {
        self.tokens.renew(&self.servers).await
    }

    pub(crate) async fn wrap(&self, secrets: &[(KeyBinding, KeySecret)]) -> Result<Vec<Vec<u8>>, WrapFailure> {
        let item = |(binding, secret): &(KeyBinding, KeySecret)| {
            let plaintext = Zeroizing::new([secret.as_bytes().as_slice(), &binding.encode()].concat());
            json!({ "plaintext": STANDARD.encode(&*plaintext) })
        };
        let outputs = self.call("encrypt", secrets.iter().map(item).collect()).await?;
        outputs.into_iter().map(|output| Ok(output?.as_bytes().to_vec())).collect()
    }

    pub(crate) async fn unwrap(&self, wrapped: &[(KeyBinding, Vec<u8>)]) -> Vec<Result<KeySecret, WrapFailure>> {
        let items = wrapped.iter().map(|(_, bytes)| json!({ "ciphertext": String::from_utf8_lossy(bytes) })).collect();
        match self.call("decrypt", items).await {
            Ok(outputs) => outputs
                .into_iter()
                .zip(wrapped)
                .map(|(output, (binding, _))| extract_secret(&output?, binding))
                .collect(),
            Err(failure) => vec![Err(failure); wrapped.len()],
        }
    }

    async fn call(&self, operation: &str, items: Vec<Value>) -> Result<TransitOutputs, WrapFailure> {
        let VaultSettings { mount, key, .. } = &self.settings;
        let (path, count) = (format!("{mount}/{operation}/{key}"), items.len());
        let body = json!({ "batch_input": items });
        match self.send(&path, &body, count).await {
            // The token of a login may have been revoked, or have expired while the server was sealed.
            Err(WrapFailure::Refused(_)) if self.tokens.discard().await => self.send(&path, &body, count).await,
            result => result,
        }
    }

    async fn send(&self, path: &str, body: &Value, count: usize) -> Result<TransitOutputs, WrapFailure> {
        let token = self.tokens.get(&self.servers).await?;
        let request = VaultRequest { path, token: Some(token.as_str()), body: Some(body) };
        self.servers.send(request, |status, body| parse_response(status, body, count, token.as_str())).await
    }
}

/// Interprets the response to a request with `count` items. The error page of a proxy is an outage, whatever its status.
pub(crate) fn parse_response(
    status: StatusCode,
    body: &[u8],
    count: usize,
    token: &str,
) -> Result<TransitOutputs, WrapFailure> {
    let unexpected = || outage(format_args!("HTTP status {status}, without an answer of the transit engine"));
    let refusal = |message: &str| servers::refusal(status, message, token);
    let output = |TransitItem { output, error }| match output.len() {
        _ if !error.is_empty() => Err(refusal(&error)),
        1..=MAX_CIPHERTEXT => Ok(Zeroizing::new(output)),
        _ => Err(unexpected()),
    };
    match (status.as_u16(), serde_json::from_slice(body)) {
        (200 | 400, Ok(TransitResponse { data: Some(batch), .. })) if batch.batch_results.len() == count => {
            Ok(batch.batch_results.into_iter().map(output).collect())
        }
        (400 | 403 | 404, Ok(TransitResponse { errors: Some(errors), .. })) => Err(refusal(&errors.join("; "))),
        _ => Err(unexpected()),
    }
}

pub(crate) fn extract_secret(plaintext: &str, binding: &KeyBinding) -> Result<KeySecret, WrapFailure> {
    let bytes = Zeroizing::new(STANDARD.decode(plaintext).map_err(|_| outage("the plaintext is not base64"))?);
    match bytes.split_first_chunk::<KEY_LENGTH>() {
        Some((secret, rest)) if rest == binding.encode() => Ok(KeySecret::from_bytes(*secret)),
        _ => Err(WrapFailure::foreign_secret()),
    }
}
