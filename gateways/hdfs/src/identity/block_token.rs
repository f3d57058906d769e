//! Block tokens, which are the only authentication of data connections.

use std::time::Duration;

use prost::Message as _;
use subtle::ConstantTimeEq as _;

use super::key::{SIGNATURE_LENGTH, SigningKey};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{BlockClaims, Token};
use crate::protocol::now_ms;

const LIFETIME: Duration = Duration::from_secs(10 * 3600);
const PURPOSE: &str = "block";

/// Signs claims. Some clients begin SASL if a token has an identifier, so without `for_sasl` the claims are in the password.
pub(crate) fn issue(key: &SigningKey, claims: BlockClaims, for_sasl: bool) -> Token {
    let claims = BlockClaims { expires_ms: now_ms() + LIFETIME.as_millis() as u64, ..claims }.encode_to_vec();
    let signature = password_of(key, &claims).to_vec();
    let (identifier, password) =
        if for_sasl { (claims, signature) } else { (Vec::new(), [claims, signature].concat()) };
    Token { identifier, password, kind: "HDFS_BLOCK_TOKEN".to_owned(), service: String::new() }
}

pub(crate) fn password_of(key: &SigningKey, identifier: &[u8]) -> [u8; SIGNATURE_LENGTH] {
    key.sign(PURPOSE, identifier)
}

pub(crate) fn verify(key: &SigningKey, token: Option<&Token>) -> Result<BlockClaims> {
    let bytes = token.map(|token| [&token.identifier[..], &token.password].concat()).unwrap_or_default();
    let signed = bytes.split_last_chunk::<SIGNATURE_LENGTH>();
    let Some((claims, _)) = signed.filter(|(claims, signature)| password_of(key, claims).ct_eq(*signature).into())
    else {
        return Err(
            ExceptionClass::InvalidToken.with("the block token is invalid; do all gateways have the same hdfs.key?")
        );
    };
    let claims = BlockClaims::decode(claims)?;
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
    fn token_requires_intact_signature_and_same_key() {
        let key = SigningKey::new(b"one");
        for for_sasl in [false, true] {
            let token =
                issue(&key, BlockClaims { user: "ann".to_owned(), inode: 7, ..BlockClaims::default() }, for_sasl);
            assert_eq!(verify(&key, Some(&token)).map(|claims| claims.inode), Ok(7));
            assert!(verify(&SigningKey::new(b"other"), Some(&token)).is_err());
            for index in 0..token.password.len() {
                let mut changed = token.clone();
                changed.password[index] ^= 1;
                assert!(verify(&key, Some(&changed)).is_err());
            }
        }
        assert!(verify(&key, None).is_err());
    }

    #[test]
    fn expired_token_is_refused() {
        let key = SigningKey::new(b"one");
        let identifier = BlockClaims { expires_ms: 1, ..BlockClaims::default() }.encode_to_vec();
        let token = Token { password: password_of(&key, &identifier).to_vec(), identifier, ..Token::default() };
        assert!(verify(&key, Some(&token)).is_err_and(|error| error.message.contains("expired")));
    }
}
