//! The TLS configuration for a target.

use rustls::ClientConfig;
use tls_trust::TrustedAuthorities;

use crate::error::TargetError;

/// Returns a configuration that trusts the certificates in `authorities`, or else those of the system. Without TLS it trusts none.
pub(crate) fn client_config(uses_tls: bool, authorities: Option<&str>) -> Result<ClientConfig, TargetError> {
    let authorities = match (uses_tls, authorities) {
        (false, None) => TrustedAuthorities::none(),
        (false, Some(_)) => return Err(TargetError::Settings("--ca-file needs an https:// URL, or --tls")),
        (true, None) => TrustedAuthorities::of_system(),
        (true, Some(pem)) => TrustedAuthorities::from_pem(pem)
            .map_err(|_| TargetError::Settings("--ca-file must contain valid certificates in PEM"))?,
    };
    Ok(authorities.into_client_config())
}
