//! Delegation tokens, with which the tasks of a job authenticate without Kerberos.
//!
//! A token is valid by its signature until it expires. The cluster stores only cancellations.

use std::time::Duration;

use client::{CallId, Relay, Timestamp};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use super::key::{SIGNATURE_LENGTH, random};
use super::{AuthMethod, Authenticator, Login, short_name};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::Token;
use crate::protocol::{now_ms, writable};

const LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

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

    /// Returns the call under which a cancellation is recorded, and the time until which it is needed.
    fn cancellation(&self) -> (CallId, Timestamp) {
        let client = *Sha256::digest(self.encode()).first_chunk().expect("a hash has 32 bytes");
        (CallId { client, number: 0 }, Timestamp::from_nanos(self.expires_ms.saturating_mul(1_000_000)))
    }
}

impl Authenticator {
    /// Returns a token, or none for a client that does not need one.
    pub(crate) fn issue_token(&self, login: &Login, renewer: &str) -> Result<Option<Token>> {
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
            issued_ms: now_ms(),
            expires_ms: now_ms() + LIFETIME.as_millis() as u64,
            sequence: u64::from(u32::from_ne_bytes(random()) >> 1),
        }
        .encode();
        let password = self.token_password(&identifier).to_vec();
        Ok(Some(Token { identifier, password, kind: "HDFS_DELEGATION_TOKEN".to_owned(), service: String::new() }))
    }

    pub(crate) fn token_password(&self, identifier: &[u8]) -> [u8; SIGNATURE_LENGTH] {
        self.key.sign("delegation", identifier)
    }

    pub(crate) async fn log_in_with_token(&self, token: &Token) -> Result<Login> {
        let (TokenIdentifier { owner, proxy, .. }, _) = self.verify_token(token).await?;
        Ok(Login { name: owner, proxy: Some(proxy).filter(|proxy| !proxy.is_empty()), method: AuthMethod::Token })
    }

    /// Returns the expiry of a token, which a renewal does not change.
    pub(crate) async fn renew_token(&self, login: &Login, token: &Token) -> Result<u64> {
        let (identifier, _) = self.verify_token(token).await?;
        if identifier.renewer != login.name || login.method == AuthMethod::Token {
            let message =
                format!("{} tries to renew a token with non-matching renewer {:?}", login.name, identifier.renewer);
            return Err(ExceptionClass::AccessControl.with(message));
        }
        Ok(identifier.expires_ms)
    }

    pub(crate) async fn cancel_token(&self, login: &Login, token: &Token) -> Result<()> {
        let (identifier, relay) = self.verify_token(token).await?;
        if ![&identifier.owner, &identifier.renewer].contains(&&login.name) {
            return Err(
                ExceptionClass::AccessControl.with(format!("{} is not authorized to cancel the token", login.name))
            );
        }
        let (call, until) = identifier.cancellation();
        Ok(relay.record_call(call, until).await?)
    }

    /// Returns the content of a valid token, and a handle that acts for its owner.
    async fn verify_token(&self, token: &Token) -> Result<(TokenIdentifier, Relay)> {
        let invalid = |problem: &str| ExceptionClass::InvalidToken.with(format!("the delegation token {problem}"));
        let is_signed = bool::from(self.token_password(&token.identifier).ct_eq(&token.password));
        let identifier =
            TokenIdentifier::decode(&token.identifier).filter(|_| is_signed).ok_or_else(|| invalid("is invalid"))?;
        if identifier.expires_ms < now_ms() {
            return Err(invalid("has expired"));
        }
        let relay = self.relay.acting_for(self.accounts.find(&identifier.owner).await?.user, None);
        let (call, until) = identifier.cancellation();
        if relay.has_call(call, Some(until)).await? { Err(invalid("was cancelled")) } else { Ok((identifier, relay)) }
    }
}
