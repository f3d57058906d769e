//! The server side of SASL DIGEST-MD5 (RFC 2831), by which a client proves that it has the password of a token.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use subtle::ConstantTimeEq as _;

use super::digest_channel::{self, SessionKey};
use super::key::{Signature, random};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::layer::SaslChannel;
use crate::settings::Protection;

/// The limit of the RFC.
const MAX_RESPONSE: usize = 4096;
/// The names of the levels, strongest first.
const QOP_NAMES: [(Protection, &str); 3] =
    [(Protection::Privacy, "auth-conf"), (Protection::Integrity, "auth-int"), (Protection::Authentication, "auth")];
/// The strongest cipher of the RFC.
const CIPHER: &str = "3des";

/// One challenge, which is valid for one response.
#[derive(Debug)]
pub(crate) struct DigestExchange<'a> {
    realm: &'static str,
    nonce: String,
    accepted: &'a [Protection],
}

/// The result of a successful exchange.
pub(crate) struct DigestSession {
    /// The user name of the response.
    pub(crate) user: String,
    /// The password that the client has used.
    pub(crate) password: Signature,
    /// The proof that the gateway knows the password too.
    pub(crate) proof: Vec<u8>,
    pub(crate) protection: Protection,
    key: SessionKey,
}

impl DigestSession {
    /// Returns the channel for the messages that follow, or `None` if they are not protected.
    pub(crate) fn channel(&self) -> Option<SaslChannel> {
        let is_private = self.protection == Protection::Privacy;
        (self.protection != Protection::Authentication).then(|| digest_channel::new(&self.key, is_private))
    }
}

/// Returns the identifier of the token that a user name stands for.
pub(crate) fn token_identifier(user: &str) -> Result<Vec<u8>> {
    STANDARD.decode(user).map_err(|_| malformed())
}

/// Returns the error for a client that has chosen a level which was not offered.
pub(crate) fn refused_protection(chosen: impl std::fmt::Display, accepted: &[Protection]) -> Exception {
    let accepted: Vec<_> = accepted.iter().map(Protection::to_string).collect();
    ExceptionClass::Sasl.with(format!(
        "the client has chosen the protection {chosen}, but the gateway accepts only {}",
        accepted.join(", ")
    ))
}

fn malformed() -> Exception {
    ExceptionClass::Sasl.with("the DIGEST-MD5 response is malformed")
}

impl<'a> DigestExchange<'a> {
    pub(crate) fn new(realm: &'static str, accepted: &'a [Protection]) -> Self {
        Self { realm, nonce: hex::encode(random::<16>()), accepted }
    }

    pub(crate) fn challenge(&self) -> Vec<u8> {
        let Self { realm, nonce, accepted } = self;
        let offered = QOP_NAMES.iter().filter(|(level, _)| accepted.contains(level));
        let qop = offered.map(|(_, name)| *name).collect::<Vec<_>>().join(",");
        let cipher =
            if accepted.contains(&Protection::Privacy) { format!(r#",cipher="{CIPHER}""#) } else { String::new() };
        format!(r#"realm="{realm}",nonce="{nonce}",qop="{qop}",charset=utf-8{cipher},algorithm=md5-sess"#).into_bytes()
    }

    /// Verifies a response. `passwords_of` returns the valid passwords of a user name.
    pub(crate) fn verify(
        self,
        response: &[u8],
        passwords_of: impl FnOnce(&str) -> Result<Vec<Signature>>,
    ) -> Result<DigestSession> {
        let fields = fields(response).ok_or_else(malformed)?;
        let protection = self.chosen_protection(&fields)?;
        let user = *fields.get("username").ok_or_else(malformed)?;
        let given = fields.get("response").ok_or_else(malformed)?;
        for password in passwords_of(user)? {
            let key = self.session_key(&fields, &STANDARD.encode(password)).ok_or_else(malformed)?;
            let digest = |method| self.digest(&fields, &key, method).ok_or_else(malformed);
            if digest("AUTHENTICATE")?.as_bytes().ct_eq(given.as_bytes()).into() {
                let proof = format!("rspauth={}", digest("")?).into_bytes();
                return Ok(DigestSession { user: user.to_owned(), password, proof, protection, key });
            }
        }
        Err(ExceptionClass::InvalidToken.with("the token is invalid; do all gateways have the same hdfs.key?"))
    }

    /// The offer may have been altered in transit, so the choice is checked again (invariant 5).
    fn chosen_protection(&self, fields: &BTreeMap<&str, &str>) -> Result<Protection> {
        let (chosen, _) = *QOP_NAMES.iter().find(|(_, name)| *name == qop(fields)).ok_or_else(malformed)?;
        if !self.accepted.contains(&chosen) {
            return Err(refused_protection(chosen, self.accepted));
        }
        if chosen == Protection::Privacy && fields.get("cipher") != Some(&CIPHER) {
            return Err(
                ExceptionClass::Sasl.with(format!("the only cipher of DIGEST-MD5 that is accepted is {CIPHER}"))
            );
        }
        Ok(chosen)
    }

    /// Returns H(A1) of the RFC.
    fn session_key(&self, fields: &BTreeMap<&str, &str>, password: &str) -> Option<SessionKey> {
        let Self { realm, nonce, .. } = self;
        let user = fields.get("username")?;
        let client_nonce = fields.get("cnonce")?;
        let authorization = fields.get("authzid").map(|name| format!(":{name}")).unwrap_or_default();
        let secret = Md5::digest(format!("{user}:{realm}:{password}"));
        Some(
            Md5::new_with_prefix(secret)
                .chain_update(format!(":{nonce}:{client_nonce}{authorization}"))
                .finalize()
                .into(),
        )
    }

    fn digest(&self, fields: &BTreeMap<&str, &str>, key: &SessionKey, method: &str) -> Option<String> {
        let nonce = &self.nonce;
        let client_nonce = fields.get("cnonce")?;
        let uri = fields.get("digest-uri")?;
        let qop = qop(fields);
        let body = if qop == "auth" { "" } else { ":00000000000000000000000000000000" };
        let first = hex::encode(key);
        let second = hex::encode(Md5::digest(format!("{method}:{uri}{body}")));
        Some(hex::encode(Md5::digest(format!("{first}:{nonce}:00000001:{client_nonce}:{qop}:{second}"))))
    }
}

fn qop<'a>(fields: &BTreeMap<&str, &'a str>) -> &'a str {
    fields.get("qop").copied().unwrap_or("auth")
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

    const ALL: [Protection; 3] = [Protection::Authentication, Protection::Integrity, Protection::Privacy];
    const PASSWORD: Signature = [1; 32];

    /// The values come from the example in section 4 of the RFC.
    #[test]
    fn digest_matches_the_rfc() {
        let exchange =
            DigestExchange { realm: "elwood.innosoft.com", nonce: "OA6MG9tEQGm2hh".to_owned(), accepted: &ALL };
        let response = br#"username="chris",nc=00000001,cnonce="OA6MHXh6VqTrRk",digest-uri="imap/elwood.innosoft.com""#;
        let fields = fields(response).expect("valid");
        let key = exchange.session_key(&fields, "secret").expect("complete");
        let digest = |method| exchange.digest(&fields, &key, method).expect("complete");
        assert_eq!(digest("AUTHENTICATE"), "d388dad90d4bbd760a152321f2143af7");
        assert_eq!(digest(""), "ea40f60335c427b5527b84dbabcdfffd");
    }

    fn exchange<'a>(nonce: &str, accepted: &'a [Protection]) -> DigestExchange<'a> {
        DigestExchange { realm: "default", nonce: nonce.to_owned(), accepted }
    }

    /// Returns a correct response to the nonce `first`, with further fields.
    fn response(further: &str) -> String {
        let head = format!(r#"username="aWQ=",cnonce="c",digest-uri="/default"{further}"#);
        let fields = fields(head.as_bytes()).expect("valid");
        let exchange = exchange("first", &ALL);
        let key = exchange.session_key(&fields, &STANDARD.encode(PASSWORD)).expect("complete");
        format!("{head},response={}", exchange.digest(&fields, &key, "AUTHENTICATE").expect("complete"))
    }

    #[test]
    fn response_must_match_the_nonce_and_a_password() {
        let complete = response("");
        for (nonce, password, response, expected) in [
            ("first", PASSWORD, complete.as_str(), Ok(PASSWORD)),
            ("second", PASSWORD, &complete, Err(ExceptionClass::InvalidToken)),
            ("first", [2; 32], &complete, Err(ExceptionClass::InvalidToken)),
            ("first", PASSWORD, &format!("{complete},qop=auth-int"), Err(ExceptionClass::InvalidToken)),
            ("first", PASSWORD, &format!("{complete},x={}", "x".repeat(4096)), Err(ExceptionClass::Sasl)),
            ("first", PASSWORD, r#"username="aWQ=""#, Err(ExceptionClass::Sasl)),
            ("first", PASSWORD, "username=\"unclosed", Err(ExceptionClass::Sasl)),
        ] {
            let result = exchange(nonce, &ALL).verify(response.as_bytes(), |_| Ok(vec![[0; 32], password]));
            assert_eq!(result.map(|session| session.password).map_err(|error| error.class), expected, "{response}");
        }
    }

    #[test]
    fn downgraded_protection_is_refused() {
        for (choice, is_accepted) in [
            (",qop=auth-conf,cipher=3des", true),
            (",qop=auth-conf,cipher=rc4", false),
            (",qop=auth-conf", false),
            (",qop=auth-int", false),
            (",qop=auth", false),
            (",qop=other", false),
            ("", false),
        ] {
            let session =
                exchange("first", &[Protection::Privacy]).verify(response(choice).as_bytes(), |_| Ok(vec![PASSWORD]));
            let expected = if is_accepted { Ok(Protection::Privacy) } else { Err(ExceptionClass::Sasl) };
            assert_eq!(session.map(|session| session.protection).map_err(|error| error.class), expected, "{choice}");
        }
    }
}
