//! Delegation tokens, with which the tasks of a job authenticate without Kerberos.
//!
//! A token is valid by its signature until it expires. The cluster stores only cancellations.

use std::time::Duration;

use client::{CallId, Relay, Timestamp};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use super::key::{SIGNATURE_LENGTH, SigningKey, random};
use super::{AuthMethod, Authenticator, Login, short_name};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::Token;
use crate::protocol::{now_ms, writable};

const LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);
const PURPOSE: &str = "delegation";

/// The content of a token, in the format that YARN and Spark decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TokenIdentifier {
    owner: String,
    renewer: String,
    proxy: String,
    issued_ms: u64,
    expires_ms: u64,
    sequence: u64,
}

impl TokenIdentifier {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0];
        [&self.owner, &self.renewer, &self.proxy]
            .iter()
            .for_each(|text| writable::put_bytes(&mut bytes, text.as_bytes()));
        // The last number is the id of the key.
        [self.issued_ms, self.expires_ms, self.sequence, 0]
            .iter()
            .for_each(|number| writable::put_number(&mut bytes, *number));
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let input = &mut bytes.strip_prefix(&[0])?;
        let owner = writable::text(input)?;
        let renewer = writable::text(input)?;
        let proxy = writable::text(input)?;
        let issued_ms = writable::number(input)?;
        let expires_ms = writable::number(input)?;
        let sequence = writable::number(input)?;
        Some(Self { owner, renewer, proxy, issued_ms, expires_ms, sequence })
    }

    fn is_renewable_by(&self, login: &Login) -> bool {
        self.renewer == login.name && login.method != AuthMethod::Token
    }

    fn is_cancellable_by(&self, login: &Login) -> bool {
        self.owner == login.name || self.renewer == login.name
    }

    /// Returns the call under which a cancellation is recorded, and the time until which it is needed.
    fn cancellation(&self) -> (CallId, Timestamp) {
        let client = *Sha256::digest(self.encode()).first_chunk().expect("a hash has 32 bytes");
        (CallId { client, number: 0 }, Timestamp::from_nanos(self.expires_ms.saturating_mul(1_000_000)))
    }
}

impl Authenticator {
    /// Returns a token, or none for a client that does not need one.
    pub(crate) fn issue_token(&self, login: &Login, renewer: &str) -> Result<Option<Token>> {
        issue(&self.key, login, renewer, now_ms())
    }

    pub(crate) fn token_password(&self, identifier: &[u8]) -> [u8; SIGNATURE_LENGTH] {
        self.key.sign(PURPOSE, identifier)
    }

    pub(crate) async fn log_in_with_token(&self, token: &Token) -> Result<Login> {
        let (TokenIdentifier { owner, proxy, .. }, _) = self.verify_token(token).await?;
        Ok(Login { name: owner, proxy: Some(proxy).filter(|proxy| !proxy.is_empty()), method: AuthMethod::Token })
    }

    /// Returns the expiry of a token, which a renewal does not change.
    pub(crate) async fn renew_token(&self, login: &Login, token: &Token) -> Result<u64> {
        let (identifier, _) = self.verify_token(token).await?;
        if !identifier.is_renewable_by(login) {
            let message =
                format!("{} tries to renew a token with non-matching renewer {:?}", login.name, identifier.renewer);
            return Err(ExceptionClass::AccessControl.with(message));
        }
        Ok(identifier.expires_ms)
    }

    pub(crate) async fn cancel_token(&self, login: &Login, token: &Token) -> Result<()> {
        let (identifier, relay) = self.verify_token(token).await?;
        if !identifier.is_cancellable_by(login) {
            return Err(
                ExceptionClass::AccessControl.with(format!("{} is not authorized to cancel the token", login.name))
            );
        }
        let (call, until) = identifier.cancellation();
        Ok(relay.record_call(call, until).await?)
    }

    /// Returns the content of a valid token, and a handle that acts for its owner.
    async fn verify_token(&self, token: &Token) -> Result<(TokenIdentifier, Relay)> {
        let identifier = verify(&self.key, token, now_ms())?;
        let relay = self.relay.acting_for(self.accounts.find(&identifier.owner).await?.user, None);
        let (call, until) = identifier.cancellation();
        if relay.has_call(call, Some(until)).await? { Err(invalid("was cancelled")) } else { Ok((identifier, relay)) }
    }
}

fn issue(key: &SigningKey, login: &Login, renewer: &str, now_ms: u64) -> Result<Option<Token>> {
    match login.method {
        AuthMethod::Simple => return Ok(None),
        AuthMethod::Token => {
            return Err(ExceptionClass::Io.with("Delegation Token can be issued only with Kerberos authentication"));
        }
        AuthMethod::Kerberos => {}
    }
    let identifier = TokenIdentifier {
        owner: login.name.clone(),
        renewer: short_name(renewer).to_owned(),
        proxy: login.proxy.clone().unwrap_or_default(),
        issued_ms: now_ms,
        expires_ms: now_ms + LIFETIME.as_millis() as u64,
        sequence: u64::from(u32::from_ne_bytes(random()) >> 1),
    }
    .encode();
    let password = key.sign(PURPOSE, &identifier).to_vec();
    Ok(Some(Token { identifier, password, kind: "HDFS_DELEGATION_TOKEN".to_owned(), service: String::new() }))
}

/// Checks the signature and the expiry of a token, but not whether it was cancelled.
fn verify(key: &SigningKey, token: &Token, now_ms: u64) -> Result<TokenIdentifier> {
    let is_signed = bool::from(key.sign(PURPOSE, &token.identifier).ct_eq(&token.password));
    let identifier =
        TokenIdentifier::decode(&token.identifier).filter(|_| is_signed).ok_or_else(|| invalid("is invalid"))?;
    if identifier.expires_ms < now_ms {
        return Err(invalid("has expired"));
    }
    Ok(identifier)
}

fn invalid(problem: &str) -> Exception {
    ExceptionClass::InvalidToken.with(format!("the delegation token {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::block_token;

    fn key() -> SigningKey {
        SigningKey::new(b"key")
    }

    fn login(name: &str, method: AuthMethod) -> Login {
        Login { name: name.to_owned(), proxy: Some("hue".to_owned()), method }
    }

    fn token() -> Token {
        issue(&key(), &login("ann", AuthMethod::Kerberos), "yarn/host@REALM", 5).expect("allowed").expect("a token")
    }

    #[test]
    fn token_is_issued_only_with_kerberos() {
        assert_eq!(issue(&key(), &login("ann", AuthMethod::Simple), "yarn", 0), Ok(None));
        assert!(issue(&key(), &login("ann", AuthMethod::Token), "yarn", 0).is_err());
        assert_eq!(token().kind, "HDFS_DELEGATION_TOKEN");
    }

    #[test]
    fn token_expires_after_seven_days() {
        assert!(verify(&key(), &token(), 604_800_005).is_ok());
        assert_eq!(verify(&key(), &token(), 604_800_006), Err(invalid("has expired")));
    }

    #[test]
    fn token_needs_its_own_signature() {
        let token = token();
        let other_owner = TokenIdentifier { owner: "bob".to_owned(), ..verify(&key(), &token, 5).expect("valid") };
        for changed in [
            Token { identifier: other_owner.encode(), ..token.clone() },
            Token { password: Vec::new(), ..token.clone() },
            Token { password: block_token::password_of(&key(), &token.identifier).to_vec(), ..token.clone() },
        ] {
            assert_eq!(verify(&key(), &changed, 5), Err(invalid("is invalid")));
        }
        assert_eq!(verify(&SigningKey::new(b"other"), &token, 5), Err(invalid("is invalid")));
    }

    #[test]
    fn renewer_may_renew_and_owner_may_only_cancel() {
        let identifier = verify(&key(), &token(), 5).expect("valid");
        for (name, method, may_renew, may_cancel) in [
            ("yarn", AuthMethod::Kerberos, true, true),
            ("yarn", AuthMethod::Token, false, true),
            ("ann", AuthMethod::Kerberos, false, true),
            ("hue", AuthMethod::Kerberos, false, false),
        ] {
            let login = login(name, method);
            assert_eq!(identifier.is_renewable_by(&login), may_renew, "{login:?}");
            assert_eq!(identifier.is_cancellable_by(&login), may_cancel, "{login:?}");
        }
    }

    #[test]
    fn identifier_encoding_matches_hadoop() {
        let identifier =
            TokenIdentifier { expires_ms: 256, sequence: 9, ..verify(&key(), &token(), 5).expect("valid") };
        let bytes = b"\0\x03ann\x04yarn\x03hue\x05\x8e\x01\0\x09\0";
        assert_eq!(identifier.encode(), bytes);
        assert_eq!(TokenIdentifier::decode(bytes), Some(identifier));
        // The last byte, the id of the key, is not read.
        assert!((0..bytes.len() - 1).all(|length| TokenIdentifier::decode(&bytes[..length]).is_none()));
    }

    #[test]
    fn cancellation_covers_one_token_until_its_expiry() {
        let identifier = verify(&key(), &token(), 5).expect("valid");
        let (call, until) = identifier.cancellation();
        assert_eq!(until, Timestamp::from_nanos(604_800_005_000_000));
        let sibling = TokenIdentifier { sequence: identifier.sequence + 1, ..identifier };
        assert_ne!(sibling.cancellation().0.client, call.client);
    }
}
