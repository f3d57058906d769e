//! Block tokens, which are the only authentication of data connections.

use std::time::Duration;

use aes::Aes128;
use aes::cipher::{KeyIvInit as _, StreamCipher as _};
use prost::Message as _;

use super::key::{KeyRing, SIGNATURE_LENGTH, Signature, SigningKey, random};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{BlockClaims, BlockTokenEnvelope, Token};
use crate::protocol::now_ms;

const LIFETIME: Duration = Duration::from_secs(10 * 3600);
const PURPOSE: &str = "block";
/// The first byte of a [`BlockTokenEnvelope`]. Bare claims begin with another one.
const ENVELOPE_TAG: u8 = 0x08;

/// The place of the claims in a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenLayout {
    /// In the password. Some clients begin SASL if a token has an identifier.
    WithoutIdentifier,
    /// As the identifier. Gateways of version 0.3.0 accept it, but hdfs-native cannot use it for SASL.
    BareIdentifier,
    /// Encrypted, in an identifier that every client can decode. SASL sends it in the clear, and claims may hold content.
    Envelope,
}

/// Signs claims.
pub(crate) fn issue(keys: &KeyRing, claims: BlockClaims, layout: TokenLayout) -> Token {
    let expires_ms = now_ms() + LIFETIME.as_millis() as u64;
    let mut signed = BlockClaims { expires_ms, ..claims }.encode_to_vec();
    if layout == TokenLayout::Envelope {
        let nonce = random::<16>().to_vec();
        signed = BlockTokenEnvelope { expires_ms, claims: apply_cipher(keys.current(), &nonce, signed), nonce }
            .encode_to_vec();
    }
    let signature = keys.current().sign(PURPOSE, &signed).to_vec();
    let (identifier, password) = match layout {
        TokenLayout::WithoutIdentifier => (Vec::new(), [signed, signature].concat()),
        TokenLayout::BareIdentifier | TokenLayout::Envelope => (signed, signature),
    };
    Token { identifier, password, kind: "HDFS_BLOCK_TOKEN".to_owned(), service: String::new() }
}

/// Encrypts or decrypts claims, with a key that only this nonce has.
fn apply_cipher(key: &SigningKey, nonce: &[u8], mut claims: Vec<u8>) -> Vec<u8> {
    let secret = key.sign("block claims", nonce);
    let (key, iv) = secret.split_at(16);
    ctr::Ctr128BE::<Aes128>::new_from_slices(key, iv).expect("both have 16 bytes").apply_keystream(&mut claims);
    claims
}

/// Returns the valid passwords of an identifier.
pub(crate) fn passwords(keys: &KeyRing, identifier: &[u8]) -> Vec<Signature> {
    keys.signatures(PURPOSE, identifier)
}

pub(crate) fn verify(keys: &KeyRing, token: Option<&Token>) -> Result<BlockClaims> {
    let bytes = token.map(|token| [&token.identifier[..], &token.password].concat()).unwrap_or_default();
    let parts = bytes.split_last_chunk::<SIGNATURE_LENGTH>();
    let Some((signed, key)) =
        parts.and_then(|(signed, signature)| Some((signed, keys.signer(PURPOSE, signed, signature)?)))
    else {
        return Err(
            ExceptionClass::InvalidToken.with("the block token is invalid; do all gateways have the same hdfs.key?")
        );
    };
    let claims = match signed.first() {
        Some(&ENVELOPE_TAG) => {
            let BlockTokenEnvelope { claims, nonce, .. } = BlockTokenEnvelope::decode(signed)?;
            BlockClaims::decode(&apply_cipher(key, &nonce, claims)[..])?
        }
        _ => BlockClaims::decode(signed)?,
    };
    if claims.expires_ms < now_ms() {
        Err(ExceptionClass::InvalidToken.with("the block token has expired"))
    } else {
        Ok(claims)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_requires_intact_signature_and_accepted_key() {
        let keys = KeyRing::of(&["one"]);
        for layout in [TokenLayout::WithoutIdentifier, TokenLayout::BareIdentifier, TokenLayout::Envelope] {
            let token =
                issue(&keys, BlockClaims { user: "ann".to_owned(), inode: 7, ..BlockClaims::default() }, layout);
            assert_eq!(verify(&KeyRing::of(&["other", "one"]), Some(&token)).map(|claims| claims.inode), Ok(7));
            assert!(verify(&KeyRing::of(&["other"]), Some(&token)).is_err());
            for index in 0..token.password.len() {
                let mut changed = token.clone();
                changed.password[index] ^= 1;
                assert!(verify(&keys, Some(&changed)).is_err());
            }
        }
        assert!(verify(&keys, None).is_err());
    }

    #[test]
    fn envelope_hides_its_claims() {
        let claims = BlockClaims { content: Some(b"inline content".to_vec()), ..BlockClaims::default() };
        let shows_content = |layout| {
            let token = issue(&KeyRing::of(&["one"]), claims.clone(), layout);
            token.identifier.windows(14).any(|window| window == b"inline content")
        };
        assert_eq!([TokenLayout::BareIdentifier, TokenLayout::Envelope].map(shows_content), [true, false]);
    }

    #[test]
    fn expired_token_is_refused() {
        let keys = KeyRing::of(&["one"]);
        let identifier = BlockClaims { expires_ms: 1, ..BlockClaims::default() }.encode_to_vec();
        let token = Token { password: passwords(&keys, &identifier)[0].to_vec(), identifier, ..Token::default() };
        assert!(verify(&keys, Some(&token)).is_err_and(|error| error.message.contains("expired")));
    }
}
