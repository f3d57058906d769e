//! The server side of SASL DIGEST-MD5 (RFC 2831), by which a client proves that it has the password of a token.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use subtle::ConstantTimeEq as _;

use super::key::random;
use crate::protocol::exception::{ExceptionClass, Result};

/// The limit of the RFC.
const MAX_RESPONSE: usize = 4096;

/// One challenge, which is valid for one response.
#[derive(Debug)]
pub(crate) struct DigestExchange {
    realm: &'static str,
    nonce: String,
}

impl DigestExchange {
    pub(crate) fn new(realm: &'static str) -> Self {
        Self { realm, nonce: hex::encode(random::<16>()) }
    }

    pub(crate) fn challenge(&self) -> Vec<u8> {
        format!(r#"realm="{}",nonce="{}",qop="auth",charset=utf-8,algorithm=md5-sess"#, self.realm, self.nonce)
            .into_bytes()
    }

    /// Verifies a response. Returns the identifier of the token, and the proof that the server knows the password too.
    pub(crate) fn verify(
        self,
        response: &[u8],
        password_of: impl FnOnce(&[u8]) -> Vec<u8>,
    ) -> Result<(Vec<u8>, Vec<u8>)> {
        let malformed = || ExceptionClass::Sasl.with("the DIGEST-MD5 response is malformed");
        let fields = fields(response).ok_or_else(malformed)?;
        if let Some(protection) = fields.get("qop").filter(|protection| **protection != "auth") {
            let message =
                format!("the protection {protection} (integrity or privacy) is not supported; use authentication");
            return Err(ExceptionClass::Sasl.with(message));
        }
        let identifier = fields.get("username").and_then(|name| STANDARD.decode(name).ok()).ok_or_else(malformed)?;
        let password = STANDARD.encode(password_of(&identifier));
        let digest = |method| self.digest(&fields, &password, method).ok_or_else(malformed);
        let given = fields.get("response").ok_or_else(malformed)?;
        if !bool::from(digest("AUTHENTICATE")?.as_bytes().ct_eq(given.as_bytes())) {
            return Err(
                ExceptionClass::InvalidToken.with("the token is invalid; do all gateways have the same hdfs.key?")
            );
        }
        Ok((identifier, format!("rspauth={}", digest("")?).into_bytes()))
    }

    fn digest(&self, fields: &BTreeMap<&str, &str>, password: &str, method: &str) -> Option<String> {
        let Self { realm, nonce } = self;
        let [user, client_nonce, uri] = ["username", "cnonce", "digest-uri"].map(|name| fields.get(name));
        let user = user?;
        let client_nonce = client_nonce?;
        let uri = uri?;
        let authorization = fields.get("authzid").map(|name| format!(":{name}")).unwrap_or_default();
        let secret = Md5::digest(format!("{user}:{realm}:{password}"));
        let first = hex::encode(
            Md5::new_with_prefix(secret).chain_update(format!(":{nonce}:{client_nonce}{authorization}")).finalize(),
        );
        let second = hex::encode(Md5::digest(format!("{method}:{uri}")));
        Some(hex::encode(Md5::digest(format!("{first}:{nonce}:00000001:{client_nonce}:auth:{second}"))))
    }
}

/// Parses `name=value` and `name="value"`, separated by commas. No value of Hadoop needs an escape.
pub(crate) fn fields(response: &[u8]) -> Option<BTreeMap<&str, &str>> {
    let mut rest = str::from_utf8(response).ok().filter(|text| text.len() <= MAX_RESPONSE)?;
    let mut fields = BTreeMap::new();
    while !rest.is_empty() {
        let (name, tail) = rest.split_once('=')?;
        let (value, tail) = match tail.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => tail.split_once(',').unwrap_or((tail, "")),
        };
        fields.insert(name.trim(), value);
        rest = tail.trim_start_matches([',', ' ']);
    }
    Some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values come from the example in section 4 of the RFC.
    #[test]
    fn digest_matches_the_rfc() {
        let exchange = DigestExchange { realm: "elwood.innosoft.com", nonce: "OA6MG9tEQGm2hh".to_owned() };
        let fields =
            fields(br#"username="chris",nc=00000001,cnonce="OA6MHXh6VqTrRk",digest-uri="imap/elwood.innosoft.com""#);
        let digest = |method| exchange.digest(fields.as_ref().expect("valid"), "secret", method).expect("complete");
        assert_eq!(digest("AUTHENTICATE"), "d388dad90d4bbd760a152321f2143af7");
        assert_eq!(digest(""), "ea40f60335c427b5527b84dbabcdfffd");
    }

    #[test]
    fn response_must_match_the_nonce_and_the_password() {
        let exchange = |nonce: &str| DigestExchange { realm: "default", nonce: nonce.to_owned() };
        // Hadoop encodes the identifier "id" and the password "pw" in Base64.
        let head = r#"username="aWQ=",cnonce="c",digest-uri="/default""#;
        let digest = exchange("first").digest(&fields(head.as_bytes()).expect("valid"), "cHc=", "AUTHENTICATE");
        let complete = format!("{head},response={}", digest.expect("complete"));
        for (nonce, password, response, expected) in [
            ("first", "pw", complete.as_str(), Ok(b"id".to_vec())),
            ("second", "pw", &complete, Err(ExceptionClass::InvalidToken)),
            ("first", "other", &complete, Err(ExceptionClass::InvalidToken)),
            ("first", "pw", &format!("{complete},qop=auth-conf"), Err(ExceptionClass::Sasl)),
            ("first", "pw", &format!("{complete},x={}", "x".repeat(4096)), Err(ExceptionClass::Sasl)),
            ("first", "pw", head, Err(ExceptionClass::Sasl)),
            ("first", "pw", "username=\"unclosed", Err(ExceptionClass::Sasl)),
        ] {
            let result = exchange(nonce).verify(response.as_bytes(), |_| password.into());
            assert_eq!(result.map(|(identifier, _)| identifier).map_err(|error| error.class), expected, "{response}");
        }
    }
}
