//! The certificate of a running server, which is read again when its files change.

use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use nonpoison::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};

use crate::certificate::{Identity, TlsError, TlsSettings};

/// How often the files are looked at. They are used once two looks in a row have found the same: whoever writes two files
/// may be between them.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long before its expiry a certificate is a reason to warn, unless a quarter of its lifetime is shorter.
const NOTICE: Duration = Duration::from_secs(21 * 24 * 60 * 60);

/// The certificate that a server presents. Clones are the same one.
#[derive(Debug, Clone)]
pub struct ServerCertificate(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    settings: TlsSettings,
    state: RwLock<State>,
}

#[derive(Debug)]
struct State {
    identity: Identity,
    /// Of the files that were used or refused last.
    files: u64,
    /// Of files that are different, and may not be complete.
    changed: Option<u64>,
    problem: Option<String>,
}

/// What an operator should know of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateStatus {
    pub file: PathBuf,
    pub valid_from: SystemTime,
    pub expires: SystemTime,
    /// Why the files cannot be used as they are, if so: the server presents what they held before.
    pub problem: Option<String>,
}

impl CertificateStatus {
    /// Returns why an operator has to act, if so.
    pub fn warning(&self, now: SystemTime) -> Option<String> {
        let verb = if self.expires <= now { "expired" } else { "expires" };
        let expiry =
            || format!("{} {verb} at {}", self.file.display(), humantime::format_rfc3339_seconds(self.expires));
        // Certificates that live for days are renewed when a third of that is left.
        let notice = NOTICE.min(self.expires.duration_since(self.valid_from).unwrap_or_default() / 4);
        self.problem.clone().or_else(|| (self.expires < now + notice).then(expiry))
    }
}

impl ServerCertificate {
    /// Reads the files. An expired certificate is used, and logged: the server has other clients than those that mind.
    pub fn open(settings: &TlsSettings) -> Result<Self, TlsError> {
        let files = fingerprint(settings);
        let identity = settings.load()?;
        for warning in settings.warnings(&identity) {
            warn!("{warning}");
        }
        let state = State { identity, files, changed: None, problem: None };
        Ok(Self(Arc::new(Shared { settings: settings.clone(), state: RwLock::new(state) })))
    }

    pub fn status(&self) -> CertificateStatus {
        let state = self.0.read();
        let Identity { valid_from, expires, .. } = state.identity;
        CertificateStatus {
            file: self.0.settings.certificate.clone(),
            valid_from,
            expires,
            problem: state.problem.clone(),
        }
    }

    /// Reads the files again and again, and shows `observe` what came of it.
    pub(crate) async fn watch(self, observe: impl Fn(&CertificateStatus)) -> Infallible {
        loop {
            observe(&self.status());
            tokio::time::sleep(INTERVAL).await;
            let same = self.clone();
            // The files may be on a disk that hangs.
            tokio::task::spawn_blocking(move || same.refresh()).await.expect("it does not panic");
        }
    }

    fn refresh(&self) {
        let Shared { settings, .. } = &*self.0;
        let files = fingerprint(settings);
        let mut state = self.0.write();
        if files == state.files {
            state.changed = None;
            return;
        }
        if state.changed.replace(files) != Some(files) {
            return;
        }
        (state.files, state.changed) = (files, None);
        let now = SystemTime::now();
        let replacement = settings.load().map_err(|error| error.to_string()).and_then(|new| match new.trouble(now) {
            Some(trouble) if new.expires <= now && state.identity.expires > now => {
                Err(format!("{}: {trouble}", settings.certificate.display()))
            }
            _ => Ok(new),
        });
        match replacement {
            Ok(identity) => {
                info!(file = %settings.certificate.display(), "certificate reloaded");
                (state.identity, state.problem) = (identity, None);
            }
            Err(problem) => {
                warn!("{problem}; keeping the current certificate");
                state.problem = Some(problem);
            }
        }
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.expect("the provider supports the versions that are the default");
        let mut config = builder.with_no_client_auth().with_cert_resolver(Arc::clone(&self.0) as _);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        TlsAcceptor::from(Arc::new(config))
    }
}

impl Shared {
    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }
}

impl ResolvesServerCert for Shared {
    /// Whatever name the client asks for: there is one certificate, and the client decides whether it will do.
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.read().identity.certified))
    }
}

/// Of the content: the time of a change says nothing where a link is replaced, as Kubernetes does.
fn fingerprint(settings: &TlsSettings) -> u64 {
    let mut hasher = DefaultHasher::new();
    for path in [&settings.certificate, &settings.key] {
        std::fs::read(path).map_err(|error| error.kind()).hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests;
