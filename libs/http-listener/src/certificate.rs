//! Loads a certificate chain and its private key from PEM files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{RootCertStore, ServerConfig};
use serde::{Deserialize, Serialize};
use tls_trust::{PemError, PemFile};
use x509_cert::Certificate;
use x509_cert::der::{Decode as _, Encode as _};

const SUPPORTED_KEYS: &str = "supported keys are RSA of 2048, 3072 or 4096 bits with an exponent of at least 65537, \
    ECDSA on P-256 or P-384 with its public key, and Ed25519";

/// A certificate chain and its private key, as PEM files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsSettings {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// An unusable certificate or key file, with the cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {problem}", .path.display())]
pub struct TlsError {
    pub path: PathBuf,
    pub problem: String,
}

/// A certificate chain with its signing key, ready to be presented to clients.
#[derive(Debug, Clone)]
pub(crate) struct LoadedCertificate {
    pub(crate) certified: Arc<CertifiedKey>,
    pub(crate) valid_from: SystemTime,
    pub(crate) expires: SystemTime,
    /// Whether the certificate has a subjectAltName extension.
    has_alt_names: bool,
}

impl TlsSettings {
    /// Resolves relative paths against `base`.
    pub fn resolve(&mut self, base: &Path) {
        for path in [&mut self.certificate, &mut self.key] {
            *path = types::text::resolve_file(base, path);
        }
    }

    /// Checks that the files are usable, and returns warnings about problems that do not prevent serving.
    pub fn check_files(&self) -> Result<Vec<String>, TlsError> {
        self.load().map(|certificate| self.warnings(&certificate))
    }

    /// Returns the configuration of a server for a protocol other than HTTP.
    ///
    /// With `client_authorities`, a file of certificates, clients must present a certificate that one of them has issued.
    pub fn server_config(&self, client_authorities: Option<&Path>) -> Result<ServerConfig, TlsError> {
        let provider = tls_trust::crypto_provider();
        let verifier = match client_authorities {
            Some(path) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(read_pem(path, PemFile::certificates)?);
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
                verifier.build().map_err(|_| file_error(path, "holds no certificate of an authority"))?
            }
            None => WebPkiClientVerifier::no_client_auth(),
        };
        let certificate = SingleCertAndKey::from(self.load()?.certified);
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.expect("the provider supports the default versions");
        Ok(builder.with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(certificate)))
    }

    pub(crate) fn warnings(&self, certificate: &LoadedCertificate) -> Vec<String> {
        let rejection_reason = certificate.rejection_reason(SystemTime::now());
        let mut warnings: Vec<_> = rejection_reason
            .into_iter()
            .map(|rejection_reason| format!("{}: {rejection_reason}", self.certificate.display()))
            .collect();
        if self.key_is_exposed() {
            let key = self.key.display();
            warnings.push(format!("{key}: every user of this machine can read this private key; `chmod 600` it"));
        }
        warnings
    }

    /// Returns whether the private key is accessible to all users of this machine.
    fn key_is_exposed(&self) -> bool {
        use std::os::unix::fs::PermissionsExt as _;
        std::fs::metadata(&self.key).is_ok_and(|key| key.permissions().mode() & 0o007 != 0)
    }

    pub(crate) fn load(&self) -> Result<LoadedCertificate, TlsError> {
        let chain = read_pem(&self.certificate, PemFile::certificates)?;
        if chain.is_empty() {
            return Err(file_error(&self.certificate, "holds no certificate; is it the key?"));
        }
        let keys = read_pem(&self.key, PemFile::private_keys)?;
        if keys.is_empty() {
            return Err(file_error(&self.key, "holds no private key; is it the certificate?"));
        }
        let certificates: Result<Vec<_>, _> =
            chain.iter().map(|certificate| Certificate::from_der(certificate)).collect();
        let certificates = certificates
            .map_err(|error| file_error(&self.certificate, format!("holds a damaged certificate: {error}")))?;
        let provider = tls_trust::crypto_provider();
        // Either file may contain extra entries, so search for a matching pair.
        let mut key_error = None;
        for key in keys {
            let lacks_point = lacks_public_point(&key);
            let key = match provider.key_provider.load_private_key(key) {
                Ok(key) => key,
                Err(_) if lacks_point => {
                    key_error =
                        Some("it lacks its public part; add that with: openssl ec -in FILE -out NEW".to_owned());
                    continue;
                }
                Err(error) => {
                    key_error = Some(format!("{error}; {SUPPORTED_KEYS}"));
                    continue;
                }
            };
            let Some(index) = find_leaf(&certificates, &*key) else { continue };
            let leaf = certificates[index].tbs_certificate();
            let validity = leaf.validity();
            return Ok(LoadedCertificate {
                valid_from: to_system_time(validity.not_before),
                expires: to_system_time(validity.not_after),
                has_alt_names: leaf.filter_extensions::<x509_cert::ext::pkix::SubjectAltName>().next().is_some(),
                certified: Arc::new(CertifiedKey::new(sort_chain(chain, &certificates, index), key)),
            });
        }
        let cause = key_error.map_or_else(
            || format!("is not the key of a certificate in {}", self.certificate.display()),
            |error| format!("has a key that cannot be used: {error}"),
        );
        Err(file_error(&self.key, cause))
    }
}

impl LoadedCertificate {
    /// Returns the reason why clients would reject the certificate, if any.
    pub(crate) fn rejection_reason(&self, now: SystemTime) -> Option<String> {
        let format_date =
            |time| humantime::format_rfc3339_seconds(time).to_string().replace('T', " ").replace('Z', " UTC");
        if self.expires <= now {
            return Some(format!("the certificate expired at {}; clients refuse it", format_date(self.expires)));
        }
        if self.valid_from > now {
            let from = format_date(self.valid_from);
            return Some(format!("the certificate is not valid before {from}; is the clock of this machine right?"));
        }
        let message = "the certificate has no subjectAltName, without which browsers and Prometheus refuse it";
        (!self.has_alt_names).then(|| message.to_owned())
    }
}

/// Returns the index of the certificate that matches a private key. `CertifiedKey::keys_match` is not used, because it
/// rejects X.509 v1 and unknown critical extensions.
fn find_leaf(chain: &[Certificate], key: &dyn SigningKey) -> Option<usize> {
    let public_key = key.public_key()?;
    let matches_key = |certificate: &Certificate| {
        certificate.tbs_certificate().subject_public_key_info().to_der().is_ok_and(|der| der == *public_key)
    };
    chain.iter().position(matches_key)
}

/// Orders a chain as clients require: the certificate at `leaf` first, and each one followed by its issuer.
fn sort_chain(
    chain: Vec<CertificateDer<'static>>,
    certificates: &[Certificate],
    leaf: usize,
) -> Vec<CertificateDer<'static>> {
    let mut rest: Vec<usize> = (0..chain.len()).filter(|index| *index != leaf).collect();
    let mut order = vec![leaf];
    while let Some(issuer) = order.last().and_then(|last| {
        let issuer = certificates[*last].tbs_certificate().issuer();
        rest.iter().position(|index| certificates[*index].tbs_certificate().subject() == issuer)
    }) {
        order.push(rest.remove(issuer));
    }
    order.extend(rest);
    order.into_iter().map(|index| chain[index].clone()).collect()
}

fn to_system_time(time: x509_cert::time::Time) -> SystemTime {
    // 9999-12-31 stands for "never".
    SystemTime::UNIX_EPOCH + time.to_unix_duration().min(Duration::from_secs(253_402_300_799))
}

fn file_error(path: &Path, problem: impl ToString) -> TlsError {
    // The setting may contain the key instead of its path.
    let path = if types::secret::is_key(&path.to_string_lossy()) && !path.exists() {
        Path::new("(a key instead of a path)")
    } else {
        path
    };
    TlsError { path: path.to_owned(), problem: problem.to_string() }
}

/// Returns the sections of one kind in a PEM file.
fn read_pem<T>(path: &Path, select: impl FnOnce(&PemFile) -> Result<T, PemError>) -> Result<T, TlsError> {
    let bytes = tls_trust::read_file(path).map_err(|error| file_error(path, error))?;
    PemFile::parse(&bytes).and_then(|file| select(&file)).map_err(|error| file_error(path, error))
}

/// Returns whether a key on P-256 or P-384 is too short to contain its public point, as those from Java's `keytool` are.
fn lacks_public_point(key: &PrivateKeyDer<'_>) -> bool {
    const EC_PUBLIC_KEY: &[u8] = b"\x2a\x86\x48\xce\x3d\x02\x01";
    const MAX_LENGTH: usize = 90;
    let der = key.secret_der();
    let is_ec = matches!(key, PrivateKeyDer::Sec1(_)) || der.windows(EC_PUBLIC_KEY.len()).any(|id| id == EC_PUBLIC_KEY);
    is_ec && der.len() <= MAX_LENGTH
}

#[cfg(test)]
mod tests;
