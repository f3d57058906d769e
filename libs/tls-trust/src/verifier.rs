//! Verifies the certificate of a server, which may be a trusted authority itself.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};

/// The name of the error for a server whose certificate is marked as an authority. `rustls` has no variant for it.
pub(crate) const AUTHORITY_AS_SERVER: &str = "CaUsedAsEndEntity";

/// The standard verifier, with one addition that OpenSSL has too: a server may present one of the configured certificates.
///
/// `openssl req -x509` marks a self-signed certificate as an authority, which the standard verifier refuses for a server.
#[derive(Debug)]
pub(crate) struct ConfiguredVerifier {
    pub(crate) standard: Arc<WebPkiServerVerifier>,
    pub(crate) configured: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for ConfiguredVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_configured = || self.configured.iter().any(|configured| configured[..] == certificate[..]);
        match self.standard.verify_server_cert(certificate, intermediates, name, ocsp_response, now) {
            // The period of validity is checked before this error can occur, and the name after it.
            Err(error) if error.to_string().contains(AUTHORITY_AS_SERVER) && is_configured() => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;
    use crate::{TrustedAuthorities, describe_failure};

    const IN_2020: u64 = 1_600_000_000;
    const IN_2039: u64 = 2_200_000_000;

    fn self_signed_authority() -> Certificate {
        let mut parameters = CertificateParams::new(["ldap.example".to_owned()]).expect("a valid name");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.not_after = date_time_ymd(2030, 1, 1);
        parameters.self_signed(&KeyPair::generate().expect("a key")).expect("a certificate")
    }

    #[test]
    fn configured_certificate_is_accepted_for_its_name_and_period() {
        let [configured, other] = [(); 2].map(|()| self_signed_authority());
        let verifier = TrustedAuthorities::from_pem(&configured.pem()).expect("valid").verifier().expect("not empty");
        let verify = |certificate: &Certificate, name: &str, seconds| {
            let name = ServerName::try_from(name).expect("a valid name");
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            verifier.verify_server_cert(certificate.der(), &[], &name, &[], now).map(drop)
        };
        assert_eq!(verify(&configured, "ldap.example", IN_2020), Ok(()));
        assert!(verify(&configured, "other.example", IN_2020).is_err());
        assert!(verify(&configured, "ldap.example", IN_2039).is_err());
        let refusal = verify(&other, "ldap.example", IN_2020).expect_err("it is not configured");
        assert!(describe_failure(&refusal, "set ca_file").contains("self-signed"), "{refusal}");
    }
}
