//! The certificate authorities that connections to outside services trust: identity providers, LDAP, Vault, webhooks and Kafka.

use std::error::Error;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

/// The reason why a text is not a list of authorities.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    #[error("expected certificates in PEM, but found no certificate")]
    Empty,
    #[error("expected certificates in PEM, but a section is incomplete or damaged")]
    Malformed,
    #[error("a certificate is not valid: {0}")]
    Invalid(rustls::Error),
}

/// A set of certificate authorities.
#[derive(Debug)]
pub struct TrustedAuthorities(RootCertStore);

impl TrustedAuthorities {
    /// Returns the empty set, for a client that does not use TLS.
    pub fn none() -> Self {
        Self(RootCertStore::empty())
    }

    /// Reads the authorities of this machine, and skips the unusable ones. It blocks.
    pub fn of_system() -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Self(roots)
    }

    /// Returns the authorities in a text, which must all be valid.
    pub fn from_pem(pem: &str) -> Result<Self, AuthorityError> {
        let mut roots = RootCertStore::empty();
        for certificate in parse_certificates(pem)? {
            roots.add(certificate).map_err(AuthorityError::Invalid)?;
        }
        Ok(Self(roots))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the configuration of a client that has no certificate of its own.
    pub fn into_client_config(self) -> ClientConfig {
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions of TLS")
            .with_root_certificates(self.0)
            .with_no_client_auth()
    }
}

/// Returns the certificates in a text, which must have at least one. Private keys and comments are skipped.
pub fn parse_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, AuthorityError> {
    // Concatenated files can each begin with a byte order mark, which would hide the certificate after it.
    let pem = pem.replace('\u{feff}', "");
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if certificates.is_empty() => Err(AuthorityError::Empty),
        Ok(certificates) => Ok(certificates),
        Err(_) => Err(AuthorityError::Malformed),
    }
}

/// Returns the root cause of a failed connection, followed by `remedy` if the server's authority is not trusted.
pub fn describe_failure(mut error: &(dyn Error + 'static), remedy: &str) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let cause = error.to_string();
    if cause.contains("UnknownIssuer") { format!("{cause}; {remedy}") } else { cause }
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
            assert_eq!(TrustedAuthorities::from_pem(&bundle).expect("a bundle").0.len(), 2, "{bundle}");
        }
    }

    #[test]
    fn damaged_bundle_is_refused() {
        let (valid, key) = certificate_and_key();
        let error = |pem: &str| TrustedAuthorities::from_pem(pem).expect_err("not a bundle");
        assert!(matches!(error(&key), AuthorityError::Empty));
        assert!(matches!(error(&format!("{valid}{}", &valid[..100])), AuthorityError::Malformed));
        assert!(matches!(error(&(valid + &key.replace("PRIVATE KEY", "CERTIFICATE"))), AuthorityError::Invalid(_)));
    }
}
