//! Delegation tokens, with which the tasks of a job authenticate without a ticket or a provider.
//!
//! A token is valid by its signature until its first expiry. The cluster stores only renewals and cancellations.

use std::time::Duration;

use client::{CallId, Code, Relay, Timestamp};
use sha2::{Digest as _, Sha256};

use super::key::{KeyRing, Signature, random};
use super::validity::Validity;
use super::{AuthMethod, Authenticator, Login};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::Token;
use crate::protocol::{now_ms, writable};

const PURPOSE: &str = "delegation";
/// The cluster level from which renewals can be stored.
pub(crate) const RENEWAL_LEVEL: u32 = 4;
/// The lifetime of the token in a redirect of WebHDFS.
const REDIRECT_LIFETIME: Duration = Duration::from_secs(3600);
/// The largest tolerated lead of the issuing gateway's clock. It covers a clock that is set to the time of another zone.
const MAX_CLOCK_LEAD: Duration = Duration::from_secs(24 * 3600);
/// The numbers of the calls under which the cluster stores the state of a token.
const CANCELLATION: u32 = 0;
const RENEWAL: u32 = 1;

/// The content of a token, in the format that YARN and Spark decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TokenIdentifier {
    owner: String,
    renewer: String,
    proxy: String,
    issued_ms: u64,
    /// The time beyond which no renewal extends the token.
    expires_ms: u64,
    sequence: u64,
    /// The validity after the issue and after each renewal, if the token needs renewals. It follows the fields of Hadoop.
    renew_interval_ms: Option<u64>,
    /// The epoch of the owner, if that is a user of the cluster. It follows the interval, which is then 0 if absent.
    epoch: Option<Timestamp>,
}

impl TokenIdentifier {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0];
        [&self.owner, &self.renewer, &self.proxy]
            .iter()
            .for_each(|text| writable::put_bytes(&mut bytes, text.as_bytes()));
        let epoch = self.epoch.map(Timestamp::nanos);
        let renew_interval_ms = self.renew_interval_ms.or(epoch.map(|_| 0));
        // The zero is the id of the key.
        [self.issued_ms, self.expires_ms, self.sequence, 0]
            .iter()
            .chain(&renew_interval_ms)
            .chain(&epoch)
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
        let _key_id = writable::number(input)?;
        let renew_interval_ms = if input.is_empty() { None } else { Some(writable::number(input)?) };
        let renew_interval_ms = renew_interval_ms.filter(|interval| *interval != 0);
        let epoch = if input.is_empty() { None } else { Some(Timestamp::from_nanos(writable::number(input)?)) };
        Some(Self { owner, renewer, proxy, issued_ms, expires_ms, sequence, renew_interval_ms, epoch })
    }

    const fn issued(&self) -> Timestamp {
        Timestamp::from_nanos(self.issued_ms.saturating_mul(1_000_000))
    }

    fn validity(&self) -> Validity {
        self.epoch.map_or(Validity::IssuedAt(self.issued()), Validity::Epoch)
    }

    /// Returns the expiry after an issue or a renewal at a time.
    fn expiry_from(&self, time_ms: u64) -> u64 {
        self.renew_interval_ms.map_or(self.expires_ms, |interval| self.expires_ms.min(time_ms.saturating_add(interval)))
    }

    fn is_renewable_by(&self, login: &Login) -> bool {
        self.renewer == login.name && login.method != AuthMethod::Token
    }

    fn is_cancellable_by(&self, login: &Login) -> bool {
        self.owner == login.name || self.renewer == login.name
    }

    /// Returns the call under which a cancellation or a renewal is recorded, and the time until which it is needed.
    fn record(&self, number: u32) -> (CallId, Timestamp) {
        // Gateways of version 0.3.0 hash only the fields of Hadoop.
        let fields = Self { renew_interval_ms: None, epoch: None, ..self.clone() }.encode();
        let client = *Sha256::digest(fields).first_chunk().expect("a hash has 32 bytes");
        (CallId { client, number }, Timestamp::from_nanos(self.expires_ms.saturating_mul(1_000_000)))
    }
}

/// The terms of a new token.
struct TokenTerms {
    renewer: String,
    lifetime: Duration,
    renew_interval: Option<Duration>,
    epoch: Option<Timestamp>,
}

impl Authenticator {
    /// Returns a token, or none for a client that does not need one.
    pub(crate) async fn issue_token(&self, login: &Login, renewer: &str) -> Result<Option<Token>> {
        let renew_interval = match self.settings.renew_interval() {
            Some(interval) if self.relay.has_level(RENEWAL_LEVEL).await => Some(interval),
            _ => None,
        };
        let renewer = self.principals.short_name(renewer)?;
        let lifetime = self.settings.token_max_lifetime;
        let epoch = self.epoch_of(login).await?;
        issue(&self.keys, login, TokenTerms { renewer, lifetime, renew_interval, epoch }, now_ms())
    }

    /// Returns a short-lived token for the target of a redirect, to which clients send no ticket.
    pub(crate) async fn issue_redirect_token(&self, login: &Login) -> Result<Option<Token>> {
        let lifetime = REDIRECT_LIFETIME.min(self.settings.token_max_lifetime);
        let epoch = self.epoch_of(login).await?;
        issue(&self.keys, login, TokenTerms { renewer: String::new(), lifetime, renew_interval: None, epoch }, now_ms())
    }

    /// Returns the epoch that a new token records.
    async fn epoch_of(&self, login: &Login) -> Result<Option<Timestamp>> {
        match login.method {
            AuthMethod::Kerberos => self.accounts.current_epoch(&login.name).await,
            // A sign-out after the verification of a bearer token must also end the new token.
            AuthMethod::Bearer | AuthMethod::Simple | AuthMethod::Token => Ok(login.validity.epoch()),
        }
    }

    /// Returns the valid passwords of an identifier.
    pub(crate) fn token_passwords(&self, identifier: &[u8]) -> Vec<Signature> {
        self.keys.signatures(PURPOSE, identifier)
    }

    pub(crate) async fn log_in_with_token(&self, token: &Token) -> Result<Login> {
        let (identifier, _) = self.verify_token(token).await?;
        let validity = identifier.validity();
        let proxy = Some(identifier.proxy).filter(|proxy| !proxy.is_empty());
        Ok(Login { name: identifier.owner, proxy, method: AuthMethod::Token, validity })
    }

    /// Extends a valid token, and returns its new expiry.
    pub(crate) async fn renew_token(&self, login: &Login, token: &Token) -> Result<u64> {
        let (identifier, relay) = self.verify_token(token).await?;
        if !identifier.is_renewable_by(login) {
            let message =
                format!("{} tries to renew a token with non-matching renewer {:?}", login.name, identifier.renewer);
            return Err(ExceptionClass::AccessControl.with(message));
        }
        let expiry = identifier.expiry_from(now_ms());
        if identifier.renew_interval_ms.is_some() {
            let (call, until) = identifier.record(RENEWAL);
            relay.record_value(call, until, expiry).await?;
        }
        Ok(expiry)
    }

    pub(crate) async fn cancel_token(&self, login: &Login, token: &Token) -> Result<()> {
        let (identifier, relay) = self.verify_token(token).await?;
        if !identifier.is_cancellable_by(login) {
            return Err(
                ExceptionClass::AccessControl.with(format!("{} is not authorized to cancel the token", login.name))
            );
        }
        let (call, until) = identifier.record(CANCELLATION);
        Ok(relay.record_call(call, until).await?)
    }

    /// Returns the content of a valid token, and a handle that acts for its owner.
    async fn verify_token(&self, token: &Token) -> Result<(TokenIdentifier, Relay)> {
        let now_ms = now_ms();
        let identifier = verify(&self.keys, token, now_ms)?;
        let owner = self.accounts.find_valid(&identifier.owner, identifier.validity()).await?;
        let relay = self.relay.acting_for(owner.user, None);
        let (cancellation, until) = identifier.record(CANCELLATION);
        match relay.has_call_since(cancellation, identifier.issued(), until).await {
            Ok(false) => {}
            Ok(true) => return Err(invalid("was cancelled")),
            Err(error) if error.code() == Code::PreconditionFailed => {
                return Err(invalid("has expired while the time of the cluster was ahead; see ashlar admin doctor"));
            }
            Err(error) => return Err(error.into()),
        }
        if identifier.expiry_from(identifier.issued_ms) < now_ms {
            let (renewal, until) = identifier.record(RENEWAL);
            if relay.recorded_value(renewal, until).await?.is_none_or(|expiry| expiry < now_ms) {
                return Err(invalid("has expired, because it was not renewed in time"));
            }
        }
        Ok((identifier, relay))
    }
}

fn issue(keys: &KeyRing, login: &Login, terms: TokenTerms, now_ms: u64) -> Result<Option<Token>> {
    match login.method {
        AuthMethod::Simple => return Ok(None),
        AuthMethod::Token => {
            let message = "Delegation Token can be issued only with Kerberos authentication or a bearer token";
            return Err(ExceptionClass::Io.with(message));
        }
        AuthMethod::Kerberos | AuthMethod::Bearer => {}
    }
    let identifier = TokenIdentifier {
        owner: login.name.clone(),
        renewer: terms.renewer,
        proxy: login.proxy.clone().unwrap_or_default(),
        issued_ms: now_ms,
        expires_ms: now_ms + terms.lifetime.as_millis() as u64,
        sequence: u64::from(u32::from_ne_bytes(random()) >> 1),
        renew_interval_ms: terms.renew_interval.map(|interval| (interval.as_millis() as u64).max(1)),
        epoch: terms.epoch,
    }
    .encode();
    let password = keys.current().sign(PURPOSE, &identifier).to_vec();
    Ok(Some(Token { identifier, password, kind: "HDFS_DELEGATION_TOKEN".to_owned(), service: String::new() }))
}

/// Checks the signature and the maximum lifetime of a token, but not its state in the cluster.
fn verify(keys: &KeyRing, token: &Token, now_ms: u64) -> Result<TokenIdentifier> {
    let is_signed = keys.signer(PURPOSE, &token.identifier, &token.password).is_some();
    let identifier =
        TokenIdentifier::decode(&token.identifier).filter(|_| is_signed).ok_or_else(|| invalid("is invalid"))?;
    if identifier.expires_ms < now_ms {
        return Err(invalid("has expired"));
    }
    if Duration::from_millis(identifier.issued_ms.saturating_sub(now_ms)) > MAX_CLOCK_LEAD {
        return Err(invalid("was issued in the future; check the clocks of the gateways"));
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

    fn key() -> KeyRing {
        KeyRing::of(&["key"])
    }

    fn terms() -> TokenTerms {
        let lifetime = Duration::from_secs(7 * 24 * 3600);
        TokenTerms { renewer: "yarn".to_owned(), lifetime, renew_interval: None, epoch: None }
    }

    fn login(name: &str, method: AuthMethod) -> Login {
        Login { proxy: Some("hue".to_owned()), ..Login::new(name.to_owned(), method) }
    }

    fn token() -> Token {
        issue(&key(), &login("ann", AuthMethod::Kerberos), terms(), 5).expect("allowed").expect("a token")
    }

    #[test]
    fn token_is_issued_only_with_kerberos_or_a_bearer_token() {
        assert!(matches!(issue(&key(), &login("ann", AuthMethod::Bearer), terms(), 0), Ok(Some(_))));
        assert_eq!(issue(&key(), &login("ann", AuthMethod::Simple), terms(), 0), Ok(None));
        assert!(issue(&key(), &login("ann", AuthMethod::Token), terms(), 0).is_err());
        assert_eq!(token().kind, "HDFS_DELEGATION_TOKEN");
    }

    #[test]
    fn token_expires_after_seven_days() {
        assert!(verify(&key(), &token(), 604_800_005).is_ok());
        assert_eq!(verify(&key(), &token(), 604_800_006), Err(invalid("has expired")));
    }

    #[test]
    fn token_from_a_clock_that_is_days_ahead_is_refused() {
        let is_valid = |issued_ms| {
            let token = issue(&key(), &login("ann", AuthMethod::Kerberos), terms(), issued_ms);
            verify(&key(), &token.expect("allowed").expect("a token"), 0).is_ok()
        };
        assert_eq!([86_400_000, 86_400_001].map(is_valid), [true, false]);
    }

    #[test]
    fn token_needs_its_own_signature() {
        let token = token();
        let other_owner = TokenIdentifier { owner: "bob".to_owned(), ..verify(&key(), &token, 5).expect("valid") };
        for changed in [
            Token { identifier: other_owner.encode(), ..token.clone() },
            Token { password: Vec::new(), ..token.clone() },
            Token { password: block_token::passwords(&key(), &token.identifier)[0].to_vec(), ..token.clone() },
        ] {
            assert_eq!(verify(&key(), &changed, 5), Err(invalid("is invalid")));
        }
        assert_eq!(verify(&KeyRing::of(&["other"]), &token, 5), Err(invalid("is invalid")));
        assert!(verify(&KeyRing::of(&["other", "key"]), &token, 5).is_ok());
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
        assert!((0..bytes.len()).all(|length| TokenIdentifier::decode(&bytes[..length]).is_none()));
    }

    #[test]
    fn renewal_extends_a_token_up_to_its_lifetime() {
        let released = verify(&key(), &token(), 5).expect("valid");
        let renewable = TokenIdentifier { renew_interval_ms: Some(100), ..released.clone() };
        assert_eq!([5, 604_800_000].map(|time| renewable.expiry_from(time)), [105, 604_800_005]);
        assert_eq!(released.expiry_from(5), 604_800_005);
        assert_eq!(renewable.encode(), [released.encode(), vec![100]].concat());
        assert_eq!(renewable.record(CANCELLATION), released.record(CANCELLATION));
        assert_eq!(TokenIdentifier::decode(&renewable.encode()), Some(renewable));
    }

    /// Gateways of version 0.3.0 read the fields of Hadoop, and ignore the rest.
    #[test]
    fn epoch_follows_the_released_fields() {
        let released = verify(&key(), &token(), 5).expect("valid");
        assert_eq!(released.validity(), Validity::IssuedAt(Timestamp::from_nanos(5_000_000)));
        let epoch = Timestamp::from_nanos(256);
        for (renew_interval_ms, suffix) in [(None, b"\0\x8e\x01\0"), (Some(100), b"\x64\x8e\x01\0")] {
            let identifier = TokenIdentifier { renew_interval_ms, epoch: Some(epoch), ..released.clone() };
            assert_eq!(identifier.encode(), [&released.encode()[..], suffix].concat());
            assert_eq!(identifier.record(CANCELLATION), released.record(CANCELLATION));
            assert_eq!(identifier.validity(), Validity::Epoch(epoch));
            assert_eq!(TokenIdentifier::decode(&identifier.encode()), Some(identifier));
        }
    }

    #[test]
    fn cancellation_covers_one_token_until_its_expiry() {
        let identifier = verify(&key(), &token(), 5).expect("valid");
        let (call, until) = identifier.record(CANCELLATION);
        assert_eq!(until, Timestamp::from_nanos(604_800_005_000_000));
        let sibling = TokenIdentifier { sequence: identifier.sequence + 1, ..identifier };
        assert_ne!(sibling.record(CANCELLATION).0.client, call.client);
    }
}
