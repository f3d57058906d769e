//! The certificate authorities that connections to outside services trust: identity providers, LDAP, Vault, webhooks and Kafka.
//! It also has the reader for all certificates and their keys.

mod pem;
mod verifier;

use std::error::Error;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use types::text::io_reason;

pub use pem::{PemError, PemFile};
use verifier::{AUTHORITY_AS_SERVER, ConfiguredVerifier};

/// Returns the cryptography of TLS with certificates.
#[expect(deprecated, reason = "ring has no post-quantum key exchange: docs/decisions/0149-versions.md")]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The size of the largest file that is read. The authorities of a system take less than 1 MiB.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The reason why a text is not a list of authorities.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    #[error("expected certificates in PEM, but found no certificate")]
    Empty,
    #[error("expected certificates in PEM, but the file {0}")]
    Malformed(#[from] PemError),
    #[error("a certificate is not valid: {0}")]
    Invalid(rustls::Error),
}

/// A set of certificate authorities.
#[derive(Debug)]
pub struct TrustedAuthorities {
    roots: Arc<RootCertStore>,
    /// The certificates of a `ca_file`. It is empty for the authorities of the system.
    configured: Vec<CertificateDer<'static>>,
}

impl TrustedAuthorities {
    /// Returns the empty set, for a client that does not use TLS.
    pub fn none() -> Self {
        Self { roots: Arc::new(RootCertStore::empty()), configured: Vec::new() }
    }

    /// Reads the authorities of this machine, and skips the unusable ones. It blocks.
    pub fn of_system() -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Self { roots: Arc::new(roots), configured: Vec::new() }
    }

    /// Returns the authorities in a text, which must all be valid.
    pub fn from_pem(pem: &str) -> Result<Self, AuthorityError> {
        let mut roots = RootCertStore::empty();
        let configured = parse_certificates(pem.as_bytes())?;
        for certificate in &configured {
            roots.add(certificate.clone()).map_err(AuthorityError::Invalid)?;
        }
        Ok(Self { roots: Arc::new(roots), configured })
    }

    pub fn is_empty(&self) -> bool {
        self.roots.is_empty()
    }

    /// Returns the configuration of a client that has no certificate of its own.
    pub fn into_client_config(self) -> ClientConfig {
        let builder = ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions of TLS");
        match self.verifier() {
            Some(verifier) => builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)),
            None => builder.with_root_certificates(self.roots),
        }
        .with_no_client_auth()
    }

    /// Returns the verifier of servers, or `None` if there is no authority.
    fn verifier(&self) -> Option<ConfiguredVerifier> {
        let builder = WebPkiServerVerifier::builder_with_provider(self.roots.clone(), crypto_provider());
        Some(ConfiguredVerifier { standard: builder.build().ok()?, configured: self.configured.clone() })
    }
}

/// Returns the certificates in a file, which must have at least one. Private keys and comments are skipped.
fn parse_certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, AuthorityError> {
    let certificates = match PemFile::parse(pem) {
        Err(PemError::NotPem) => Vec::new(),
        file => file?.certificates()?,
    };
    if certificates.is_empty() { Err(AuthorityError::Empty) } else { Ok(certificates) }
}

/// Reads a file of certificates or keys. An error does not name the file.
pub fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    if path.as_os_str().is_empty() {
        return Err("the path is empty".to_owned());
    }
    let mut bytes = Vec::new();
    let size = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    if size.map_err(|error| io_reason(&error))? as u64 > MAX_FILE_BYTES {
        return Err(format!("the file exceeds {} MiB", MAX_FILE_BYTES >> 20));
    }
    Ok(bytes)
}

/// Reads a `ca_file`, and returns only its certificates, as plain PEM. The file may also have a private key.
pub fn read_authorities(path: &Path) -> Result<String, String> {
    let certificates = read_file(path).and_then(|bytes| parse_certificates(&bytes).map_err(|error| error.to_string()));
    certificates
        .map(|certificates| pem::encode(&certificates))
        .map_err(|error| format!("ca_file {}: {error}", path.display()))
}

/// Returns the root cause of a failed connection, followed by `remedy` if the server's authority is not trusted.
pub fn describe_failure(mut error: &(dyn Error + 'static), remedy: &str) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let cause = error.to_string();
    if cause.contains(AUTHORITY_AS_SERVER) {
        format!("invalid peer certificate: it is self-signed, or that of an authority, and is not trusted; {remedy}")
    } else if cause.contains("UnknownIssuer") {
        format!("{cause}; {remedy}")
    } else {
        cause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate_and_key() -> (String, String) {
        let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        (issued.cert.pem(), issued.signing_key.serialize_pem())
    }

    #[test]
    fn bundle_keeps_all_its_certificates() {
        let (first, key) = certificate_and_key();
        let (second, _) = certificate_and_key();
        for bundle in [
            format!("# Root\n{first}{key}\n{}", second.trim_end()),
            format!("\u{feff}{first}\u{feff}{second}").replace('\n', "\r\n"),
        ] {
            assert_eq!(TrustedAuthorities::from_pem(&bundle).expect("a bundle").roots.len(), 2, "{bundle}");
        }
    }

    #[test]
    fn damaged_bundle_is_refused() {
        let (valid, key) = certificate_and_key();
        let error = |pem: &str| TrustedAuthorities::from_pem(pem).expect_err("not a bundle");
        assert!(matches!(error(&key), AuthorityError::Empty));
        assert!(matches!(error(&format!("{valid}{}", &valid[..100])), AuthorityError::Malformed(_)));
        assert!(matches!(error(&(valid + &key.replace("PRIVATE KEY", "CERTIFICATE"))), AuthorityError::Invalid(_)));
    }
}
