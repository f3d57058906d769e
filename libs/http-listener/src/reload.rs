//! Reloads the certificate of a running server when its files change.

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

use crate::certificate::{LoadedCertificate, TlsError, TlsSettings};

/// The interval between checks of the files. A change is loaded only after two identical checks, because the two files
/// are not written atomically.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long before its expiry a certificate causes a warning, unless a quarter of its lifetime is shorter.
const EXPIRY_NOTICE: Duration = Duration::from_secs(21 * 24 * 60 * 60);

/// The certificate that a server presents. Clones share the same state.
#[derive(Debug, Clone)]
pub struct ServerCertificate(Arc<CertificateResolver>);

#[derive(Debug)]
struct CertificateResolver {
    settings: TlsSettings,
    state: RwLock<ReloadState>,
}

#[derive(Debug)]
struct ReloadState {
    certificate: LoadedCertificate,
    /// The fingerprint of the files that were last loaded or rejected.
    files_hash: u64,
    /// The fingerprint of changed files, which the next check must confirm.
    pending_hash: Option<u64>,
    problem: Option<String>,
}

/// The validity of the served certificate, and any reload error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateStatus {
    pub file: PathBuf,
    pub valid_from: SystemTime,
    pub expires: SystemTime,
    /// The reason why the current files are unusable, if any. The previous certificate is then still served.
    pub problem: Option<String>,
}

impl CertificateStatus {
    /// Returns a warning if reloading has failed, or if the certificate has expired or will soon.
    pub fn warning(&self, now: SystemTime) -> Option<String> {
        let verb = if self.expires <= now { "expired" } else { "expires" };
        let expiry =
            || format!("{} {verb} at {}", self.file.display(), humantime::format_rfc3339_seconds(self.expires));
        // Short-lived certificates are usually renewed with a third of their lifetime left.
        let notice = EXPIRY_NOTICE.min(self.expires.duration_since(self.valid_from).unwrap_or_default() / 4);
        self.problem.clone().or_else(|| (self.expires < now + notice).then(expiry))
    }
}

impl ServerCertificate {
    /// Loads the files. An expired certificate is served with a logged warning, because some clients still accept it.
    pub fn open(settings: &TlsSettings) -> Result<Self, TlsError> {
        let files_hash = fingerprint(settings);
        let certificate = settings.load()?;
        for warning in settings.warnings(&certificate) {
            warn!("{warning}");
        }
        let state = ReloadState { certificate, files_hash, pending_hash: None, problem: None };
        Ok(Self(Arc::new(CertificateResolver { settings: settings.clone(), state: RwLock::new(state) })))
    }

    pub fn status(&self) -> CertificateStatus {
        let state = self.0.read();
        let LoadedCertificate { valid_from, expires, .. } = state.certificate;
        CertificateStatus {
            file: self.0.settings.certificate.clone(),
            valid_from,
            expires,
            problem: state.problem.clone(),
        }
    }

    /// Polls the files forever, and passes the status to `observe` before each check.
    pub(crate) async fn watch(self, observe: impl Fn(&CertificateStatus)) -> Infallible {
        loop {
            observe(&self.status());
            tokio::time::sleep(POLL_INTERVAL).await;
            let certificate = self.clone();
            // Use a blocking thread, because the disk may hang.
            tokio::task::spawn_blocking(move || certificate.refresh()).await.expect("the reload task panicked");
        }
    }

    fn refresh(&self) {
        let CertificateResolver { settings, .. } = &*self.0;
        let files_hash = fingerprint(settings);
        let mut state = self.0.write();
        if files_hash == state.files_hash {
            state.pending_hash = None;
            return;
        }
        if state.pending_hash.replace(files_hash) != Some(files_hash) {
            return;
        }
        (state.files_hash, state.pending_hash) = (files_hash, None);
        let now = SystemTime::now();
        let replacement = settings.load().map_err(|error| error.to_string()).and_then(|candidate| {
            match candidate.rejection_reason(now) {
                Some(rejection_reason) if candidate.expires <= now && state.certificate.expires > now => {
                    Err(format!("{}: {rejection_reason}", settings.certificate.display()))
                }
                _ => Ok(candidate),
            }
        });
        match replacement {
            Ok(certificate) => {
                info!(file = %settings.certificate.display(), "certificate reloaded");
                (state.certificate, state.problem) = (certificate, None);
            }
            Err(problem) => {
                warn!("{problem}; keeping the current certificate");
                state.problem = Some(problem);
            }
        }
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        let provider = tls_trust::crypto_provider();
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.expect("the provider supports the default versions");
        let mut config = builder.with_no_client_auth().with_cert_resolver(Arc::clone(&self.0) as _);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        TlsAcceptor::from(Arc::new(config))
    }
}

impl CertificateResolver {
    fn read(&self) -> RwLockReadGuard<'_, ReloadState> {
        self.state.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, ReloadState> {
        self.state.write()
    }
}

impl ResolvesServerCert for CertificateResolver {
    /// Returns the only certificate regardless of SNI. The client decides whether it matches.
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.read().certificate.certified))
    }
}

/// Hashes the content of both files. Modification times miss a replaced symbolic link, which Kubernetes uses.
fn fingerprint(settings: &TlsSettings) -> u64 {
    let mut hasher = DefaultHasher::new();
    for path in [&settings.certificate, &settings.key] {
        std::fs::read(path).map_err(|error| error.kind()).hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests;
