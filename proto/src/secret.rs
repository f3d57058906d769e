//! Conversions and redacted `Debug` output for the messages that hold secrets.

use std::fmt;

use encryption::DataKey;
use types::token;

use crate::{WireError, v1};

impl fmt::Debug for v1::Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.bytes.is_empty() { "Token(none)" } else { "Token(..)" })
    }
}

impl fmt::Debug for v1::TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenKey").field("id", &self.id).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::SignInRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignInRequest").field("login", &self.login).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::BlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BlockKey(..)")
    }
}

impl From<DataKey> for v1::BlockKey {
    fn from(key: DataKey) -> Self {
        Self { aes_256_ctr: key.as_bytes().to_vec() }
    }
}

/// Converts the key of a block, which is `None` for plaintext. Fails if it is malformed or for an unknown cipher.
pub fn block_key(wire: Option<&v1::BlockKey>) -> Result<Option<DataKey>, WireError> {
    let Some(wire) = wire else { return Ok(None) };
    let invalid = WireError { field: "BlockKey.aes_256_ctr", problem: "does not have 32 bytes" };
    Ok(Some(DataKey::from_bytes(wire.aes_256_ctr.as_slice().try_into().map_err(|_| invalid)?)))
}

impl From<&token::Token> for v1::Token {
    fn from(token: &token::Token) -> Self {
        Self { bytes: token.as_bytes().to_vec() }
    }
}

/// Converts a token, or returns the empty token if it is missing. Only datanodes can verify it.
pub fn token(wire: Option<v1::Token>) -> token::Token {
    wire.map_or_else(token::Token::default, |wire| token::Token::from_bytes(&wire.bytes))
}

/// Converts a key for block tokens. Fails unless its secret has 32 bytes.
pub fn token_key(wire: &v1::TokenKey) -> Result<token::Key, WireError> {
    let invalid = WireError { field: "TokenKey.secret", problem: "does not have 32 bytes" };
    let secret = wire.secret.as_slice().try_into().map_err(|_| invalid)?;
    Ok(token::Key::new(wire.id, &token::Secret::from_bytes(secret)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted_and_short_key_is_rejected() {
        let key = v1::TokenKey { id: 3, secret: vec![7; 32] };
        let token = v1::Token { bytes: vec![7; 46] };
        assert_eq!(format!("{key:?} {token:?}"), "TokenKey { id: 3, .. } Token(..)");
        assert_eq!(token_key(&key).map(|key| key.id()).ok(), Some(3));
        assert!(token_key(&v1::TokenKey { secret: vec![7; 31], ..key }).is_err());
        assert_eq!(super::token(None), token::Token::default());
    }
}
