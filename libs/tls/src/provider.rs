//! The cryptography of every connection: X25519, Ed25519, and the fastest cipher that both machines have.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::ring::{self, cipher_suite, kx_group};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::CertificateDer;
use rustls::{DigitallySignedStruct, Error, PeerIncompatible, SignatureScheme};

/// Returns the provider with TLS 1.3 cipher suites only. It uses AES-128, which is faster than AES-256.
#[expect(deprecated, reason = "ring has no post-quantum key exchange: docs/decisions/0149-versions.md")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    let aes = cipher_suite::TLS13_AES_128_GCM_SHA256;
    let chacha = cipher_suite::TLS13_CHACHA20_POLY1305_SHA256;
    let cipher_suites = if has_aes() { vec![aes, chacha] } else { vec![chacha, aes] };
    Arc::new(CryptoProvider { cipher_suites, kx_groups: vec![kx_group::X25519], ..ring::default_provider() })
}

/// Returns whether the CPU has AES instructions. Without them ChaCha20 is several times faster.
pub(crate) fn has_aes() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("aes") && std::arch::is_x86_feature_detected!("pclmulqdq");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("aes") && std::arch::is_aarch64_feature_detected!("pmull");
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    return false;
}

/// The signature schemes that a peer may use in its handshake.
pub(crate) const SIGNATURES: [SignatureScheme; 1] = [SignatureScheme::ED25519];

/// Checks that the peer has the secret half of the public key that it sent.
pub(crate) fn verify_signature(
    provider: &CryptoProvider,
    message: &[u8],
    key: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let algorithms = &provider.signature_verification_algorithms;
    verify_tls13_signature_with_raw_key(message, &key.as_ref().into(), signature, algorithms)
}

/// Returns the error for verifier methods that only TLS 1.2 would call.
pub(crate) fn no_tls12<T>() -> Result<T, Error> {
    Err(PeerIncompatible::ServerDoesNotSupportTls12Or13.into())
}
