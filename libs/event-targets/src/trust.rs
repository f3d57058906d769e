//! The TLS configuration for a target.

use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use serde::{Deserialize, Serialize};
use tls_trust::{PemError, PemFile, TrustedAuthorities};

use crate::credential::TargetCredential;
use crate::error::TargetError;

/// The certificate with which a gateway authenticates to a target. All values are DER in Base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientCertificate {
    /// The gateway's own certificate, followed by its issuers.
    chain: Vec<String>,
    key: TargetCredential,
}

impl ClientCertificate {
    /// Reads a certificate and its key from files in PEM, which may be the same. It blocks.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, TargetError> {
        let chain = read_sections(certificate, "certificate", PemFile::certificates)?;
        let keys = read_sections(key, "private key", PemFile::private_keys)?;
        let chain: Vec<String> = chain.iter().map(|certificate| STANDARD.encode(certificate)).collect();
        // Bundles also list the issuers first, and a file may have several keys.
        let orders = [chain.clone(), chain.into_iter().rev().collect()];
        let mut pairs = keys.iter().flat_map(|key| {
            let key = TargetCredential(STANDARD.encode(key.secret_der()));
            orders.clone().map(|chain| Self { chain, key: key.clone() })
        });
        pairs.find(|pair| pair.certified().is_some()).ok_or_else(|| {
            TargetError::Certificate(format!(
                "{} has no usable key of the certificate in {}; RSA of at least 2048 bits, P-256, P-384 and Ed25519 are supported",
                key.display(),
                certificate.display()
            ))
        })
    }

    fn certified(&self) -> Option<CertifiedKey> {
        let chain = self.chain.iter().map(|text| STANDARD.decode(text).ok().map(CertificateDer::from));
        let key = PrivateKeyDer::try_from(STANDARD.decode(&self.key.0).ok()?).ok()?;
        CertifiedKey::from_der(chain.collect::<Option<_>>()?, key, &tls_trust::crypto_provider()).ok()
    }
}

fn read_sections<T>(
    path: &Path,
    kind: &str,
    select: fn(&PemFile) -> Result<Vec<T>, PemError>,
) -> Result<Vec<T>, TargetError> {
    let failure = |problem: String| TargetError::Certificate(format!("{}: {problem}", path.display()));
    let bytes = tls_trust::read_file(path).map_err(failure)?;
    match PemFile::parse(&bytes).and_then(|file| select(&file)) {
        Ok(sections) if sections.is_empty() => Err(failure(format!("the file holds no {kind}"))),
        sections => sections.map_err(|error| failure(format!("the file {error}"))),
    }
}

/// Returns a configuration that trusts the certificates in `authorities`, or else those of the system. Without TLS it trusts none.
pub(crate) fn client_config(
    uses_tls: bool,
    authorities: Option<&str>,
    certificate: Option<&ClientCertificate>,
) -> Result<ClientConfig, TargetError> {
    let authorities = match (uses_tls, authorities) {
        (false, None) if certificate.is_none() => TrustedAuthorities::none(),
        (false, _) => return Err(TargetError::Settings("--ca-file and --cert-file need an https:// URL, or --tls")),
        (true, None) => TrustedAuthorities::of_system(),
        (true, Some(pem)) => TrustedAuthorities::from_pem(pem)
            .map_err(|_| TargetError::Settings("--ca-file must contain valid certificates in PEM"))?,
    };
    let mut config = authorities.into_client_config();
    if let Some(certificate) = certificate {
        let certified = certificate.certified().ok_or(TargetError::Settings("the client certificate is not valid"))?;
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified));
    }
    Ok(config)
}
