//! The TLS configuration for a target.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use crate::error::TargetError;

/// Returns a configuration that trusts the certificates in `authorities`, or else those of the system. Without TLS it trusts none.
pub(crate) fn client_config(uses_tls: bool, authorities: Option<&str>) -> Result<ClientConfig, TargetError> {
    let mut roots = RootCertStore::empty();
    match (uses_tls, authorities) {
        (false, None) => {}
        (false, Some(_)) => return Err(TargetError::Settings("--ca-file needs an https:// URL, or --tls")),
        (true, None) => _ = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs),
        (true, Some(pem)) => {
            let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
            let (valid, invalid) = roots.add_parsable_certificates(certificates.unwrap_or_default());
            if valid == 0 || invalid > 0 {
                return Err(TargetError::Settings("--ca-file must contain valid certificates in PEM"));
            }
        }
    }
    Ok(ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions of TLS")
        .with_root_certificates(roots)
        .with_no_client_auth())
}
