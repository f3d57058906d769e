//! The token for Vault: from a file, which is renewed, or from a login, which is repeated.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use http::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tls::key_file::{self, KeyFileError};
use tokio::sync::Mutex;
use zeroize::Zeroizing;

use super::servers::{VaultRequest, VaultServers, outage, refusal};
use crate::error::WrapFailure;
use crate::settings::{VaultAuth, VaultSettings};

/// The longest time between two lookups of a token, and the pause after an outage.
const MAX_LOOKUP_INTERVAL: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// An expiry is reported in this last fraction of a token's lifetime. Vault Agent replaces its tokens before that.
const WARNING_DIVISOR: u32 = 10;
/// The size of the largest file with a credential, in bytes.
const MAX_FILE: u64 = 64 << 10;

/// A token or another credential, which `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Credential(Zeroizing<String>);

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credential")
    }
}

impl Credential {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

/// A file with a credential.
#[derive(Debug, Clone)]
pub(crate) struct CredentialFile {
    setting: &'static str,
    path: PathBuf,
    /// The bits of the mode that expose it. Vault's injector writes mode 0640, and a kubelet 0644.
    forbidden_bits: u32,
}

impl CredentialFile {
    pub(crate) fn of(settings: &VaultSettings) -> Self {
        let (setting, path) = match &settings.token_file {
            Some(path) => ("token_file", path.clone()),
            None => ("auth_secret_file", settings.auth_secret_file.clone().unwrap_or_default()),
        };
        Self { setting, path, forbidden_bits: if settings.auth == Some(VaultAuth::Kubernetes) { 0o022 } else { 0o027 } }
    }

    pub(crate) fn read(&self) -> Result<Credential, String> {
        let Self { setting, path, .. } = self;
        let text = match key_file::read_text(path) {
            Err(error @ KeyFileError::Exposed { .. }) => self.read_shared(path).ok_or(error),
            text => text,
        };
        let text = text.map_err(|error| format!("{setting}: {error}"))?;
        let token = text.trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!("{setting} {}: expected only a token", path.display()));
        }
        Ok(Credential(Zeroizing::new(token.to_owned())))
    }

    fn read_shared(&self, path: &Path) -> Option<Zeroizing<String>> {
        path.metadata().ok().filter(|file| file.mode() & self.forbidden_bits == 0 && file.len() <= MAX_FILE)?;
        types::text::decode(&Zeroizing::new(std::fs::read(path).ok()?)).ok().map(Zeroizing::new)
    }

    async fn load(&self) -> Result<Credential, WrapFailure> {
        let file = self.clone();
        tokio::task::spawn_blocking(move || file.read()).await.map_err(outage)?.map_err(outage)
    }
}

#[derive(Debug)]
pub(super) struct TokenSource {
    file: CredentialFile,
    /// `None` if the file holds the token itself.
    login: Option<Login>,
    known: Mutex<Option<KnownToken>>,
}

#[derive(Debug)]
struct Login {
    method: VaultAuth,
    path: String,
    role: String,
}

#[derive(Debug)]
struct KnownToken {
    token: Credential,
    /// The time of the next login or lookup.
    due: Instant,
    /// Its end, and the time before it from which it is reported.
    expiry: Option<(Instant, Duration)>,
}

#[derive(Deserialize)]
struct AuthResponse {
    auth: Lease,
}

#[derive(Deserialize)]
struct Lease {
    client_token: String,
    /// In seconds, like all times here. Zero means no expiry.
    lease_duration: u32,
}

#[derive(Deserialize)]
struct LookupResponse {
    data: TokenDetails,
}

#[derive(Deserialize)]
struct TokenDetails {
    ttl: u32,
    creation_ttl: u32,
    #[serde(default)]
    renewable: bool,
}

#[derive(Deserialize)]
struct ErrorResponse {
    errors: Vec<String>,
}

impl TokenSource {
    pub(super) fn new(settings: &VaultSettings) -> Self {
        let login = settings.auth.map(|method| {
            let mount = settings.auth_mount.as_deref().unwrap_or(method.default_mount()).trim_matches('/');
            Login { method, path: format!("auth/{mount}/login"), role: settings.auth_role.clone().unwrap_or_default() }
        });
        Self { file: CredentialFile::of(settings), login, known: Mutex::default() }
    }

    /// Returns the token for a request. A login is repeated at half of its lifetime.
    pub(super) async fn get(&self, servers: &VaultServers) -> Result<Credential, WrapFailure> {
        let Some(Login { method, path, role }) = &self.login else { return self.file.load().await };
        let mut known = self.known.lock().await;
        if let Some(known) = known.as_ref().filter(|known| Instant::now() < known.due) {
            return Ok(known.token.clone());
        }
        let secret = self.file.load().await?;
        let body = match method {
            VaultAuth::Approle => json!({ "role_id": role, "secret_id": secret.as_str() }),
            VaultAuth::Kubernetes => json!({ "role": role, "jwt": secret.as_str() }),
        };
        let request = VaultRequest { path, token: None, body: Some(&body) };
        let AuthResponse { auth } = servers.send(request, |status, body| parse(status, body, &secret)).await?;
        let token = Credential(Zeroizing::new(auth.client_token));
        let due = Instant::now() + seconds(if auth.lease_duration == 0 { u32::MAX } else { auth.lease_duration }) / 2;
        *known = Some(KnownToken { token: token.clone(), due, expiry: None });
        Ok(token)
    }

    /// Forgets the token of a login. Returns whether another attempt would use a new one.
    pub(super) async fn discard(&self) -> bool {
        self.login.is_some() && self.known.lock().await.take().is_some()
    }

    /// Renews the token in the file if that is due. Returns its remaining time if that is short.
    pub(super) async fn renew(&self, servers: &VaultServers) -> Option<Duration> {
        if self.login.is_some() {
            return None;
        }
        let token = self.file.load().await.ok()?;
        let mut known = self.known.lock().await;
        let previous = known.take().filter(|known| known.token == token);
        let current = known.insert(match previous {
            Some(previous) if Instant::now() < previous.due => previous,
            previous => {
                let (pause, expiry) = match extend(servers, &token).await {
                    Ok((remaining, _)) if remaining.is_zero() => (MAX_LOOKUP_INTERVAL, None),
                    Ok((remaining, lifetime)) => (
                        next_lookup(remaining, lifetime),
                        Some((Instant::now() + remaining, lifetime / WARNING_DIVISOR)),
                    ),
                    Err(WrapFailure::Outage(_)) => (RETRY_INTERVAL, previous.and_then(|previous| previous.expiry)),
                    // The token is invalid, which the next refresh reports, or lacks the default policy.
                    Err(WrapFailure::Refused(_)) => (MAX_LOOKUP_INTERVAL, None),
                };
                KnownToken { token, due: Instant::now() + pause, expiry }
            }
        });
        let (end, warning) = current.expiry?;
        Some(end.saturating_duration_since(Instant::now())).filter(|remaining| *remaining <= warning)
    }
}

/// Renews a token that has passed half of its lifetime. Returns its remaining time and its lifetime.
async fn extend(servers: &VaultServers, token: &Credential) -> Result<(Duration, Duration), WrapFailure> {
    let request = |path, body| VaultRequest { path, token: Some(token.as_str()), body };
    let LookupResponse { data } =
        servers.send(request("auth/token/lookup-self", None), |status, body| parse(status, body, token)).await?;
    let (mut remaining, lifetime) = (seconds(data.ttl), seconds(data.creation_ttl));
    if data.renewable && remaining <= lifetime / 2 {
        let body = json!({});
        let renewal = request("auth/token/renew-self", Some(&body));
        match servers.send(renewal, |status, body| parse::<AuthResponse>(status, body, token)).await {
            Ok(AuthResponse { auth }) => remaining = seconds(auth.lease_duration),
            Err(WrapFailure::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok((remaining, lifetime))
}

/// Returns the time until half of the lifetime is left, or else half of the rest.
fn next_lookup(remaining: Duration, lifetime: Duration) -> Duration {
    let until_half = remaining.checked_sub(lifetime / 2).filter(|pause| !pause.is_zero());
    until_half.unwrap_or(remaining / 2).min(MAX_LOOKUP_INTERVAL)
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

fn parse<T: DeserializeOwned>(status: StatusCode, body: &[u8], secret: &Credential) -> Result<T, WrapFailure> {
    let unexpected = || outage(format_args!("HTTP status {status}, without an answer of Vault"));
    match (status.as_u16(), serde_json::from_slice(body)) {
        (200, _) => serde_json::from_slice(body).map_err(|_| unexpected()),
        (400 | 403 | 404, Ok(ErrorResponse { errors })) => Err(refusal(status, &errors.join("; "), secret.as_str())),
        _ => Err(unexpected()),
    }
}
