//! The keys of `dfs.encrypt.data.transfer`, which are the passwords of SASL on data connections.
//!
//! A key is the signature of its nonce, and the nonce begins with the expiry, so every gateway can verify it.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::key::{KeyRing, Signature, random};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::DataKey;

const LIFETIME: Duration = Duration::from_secs(10 * 3600);
const PURPOSE: &str = "data";
/// Clients copy it into the user name.
const POOL: &str = "ashlar";

pub(crate) fn issue(keys: &KeyRing, now_ms: u64) -> DataKey {
    let expires_ms = now_ms + LIFETIME.as_millis() as u64;
    let nonce = [expires_ms.to_be_bytes(), random()].concat();
    let secret = keys.current().sign(PURPOSE, &nonce).to_vec();
    DataKey { id: 0, pool: POOL.to_owned(), nonce, secret, expires_ms }
}

/// Returns whether a user name of SASL has the form `ID POOL NONCE`. That of a block token has no space.
pub(crate) fn is_named_by(user: &str) -> bool {
    user.contains(' ')
}

/// Returns the valid passwords for the user name of a key.
pub(crate) fn passwords(keys: &KeyRing, user: &str, now_ms: u64) -> Result<Vec<Signature>> {
    let nonce = user.rsplit(' ').next().and_then(|nonce| STANDARD.decode(nonce).ok()).unwrap_or_default();
    match nonce.first_chunk().map(|expiry| u64::from_be_bytes(*expiry)) {
        Some(expires_ms) if now_ms <= expires_ms => Ok(keys.signatures(PURPOSE, &nonce)),
        Some(_) => Err(ExceptionClass::InvalidToken.with("the data encryption key has expired")),
        None => Err(ExceptionClass::Sasl.with("the name of the data encryption key is malformed")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_valid_at_other_gateways_until_its_expiry() {
        let key = issue(&KeyRing::of(&["old"]), 5);
        let user = format!("0 {} {}", key.pool, STANDARD.encode(&key.nonce));
        let other = KeyRing::of(&["new", "old"]);
        assert!(is_named_by(&user));
        assert_eq!(passwords(&other, &user, key.expires_ms).expect("valid")[1][..], key.secret);
        for (user, expected) in
            [(&*user, ExceptionClass::InvalidToken), ("0 p !", ExceptionClass::Sasl), (" ", ExceptionClass::Sasl)]
        {
            assert_eq!(passwords(&other, user, key.expires_ms + 1).map_err(|error| error.class), Err(expected));
        }
    }
}
