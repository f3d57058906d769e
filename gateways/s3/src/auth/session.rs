//! The sessions of temporary credentials: issues their tokens, and opens them through a cache.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use access_keys::{MAX_SESSION_TOKEN, SecretError, TemporaryKeys};
use nonpoison::Mutex;
use s3s::auth::SecretKey;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::auth::policy::Policy;
use crate::auth::session_token::SessionTokenClaims;
use crate::protocol::presented_token::PresentedToken;
use crate::protocol::request_details::SessionLabels;
use crate::protocol::sts::error::StsError;
use crate::protocol::sts::request::MAX_CREDENTIAL_LIFETIME;
use crate::protocol::sts::response::IssuedCredentials;

/// The maximum total length of the cached tokens in bytes. A parsed policy is up to 40 times as large as its text.
const CACHE_CAPACITY: usize = 2 << 20;

/// The decoded session token of temporary credentials, which may have expired or been revoked.
#[derive(Debug)]
pub(crate) struct StsSession {
    pub(crate) claims: SessionTokenClaims,
    pub(crate) labels: Arc<SessionLabels>,
    pub(super) policy: Option<Policy>,
}

impl StsSession {
    pub(crate) fn has_expired(&self) -> bool {
        // Credentials from a gateway whose clock was far ahead would otherwise last until that date.
        !(1..=2 * MAX_CREDENTIAL_LIFETIME.as_secs()).contains(&self.claims.expires.saturating_sub(unix_seconds()))
    }
}

/// Seals and opens session tokens.
pub(crate) struct StsSessions {
    keys: TemporaryKeys,
    cache: Mutex<OpenedTokens>,
}

#[derive(Default)]
struct OpenedTokens {
    /// The token and its session, by access key ID.
    entries: HashMap<String, (String, Arc<StsSession>)>,
    /// The total length of the tokens.
    size: usize,
}

impl StsSessions {
    pub(crate) fn new(keys: TemporaryKeys) -> Self {
        Self { keys, cache: Mutex::default() }
    }

    pub(crate) fn secret(&self, access_key: &str) -> SecretKey {
        SecretKey::from(self.keys.secret(access_key).as_str())
    }

    /// Creates credentials with these claims, whose policy the caller has validated.
    pub(crate) fn issue(&self, claims: &SessionTokenClaims) -> Result<IssuedCredentials, StsError> {
        let internal = |error: SecretError| {
            tracing::error!(%error, "cannot create temporary credentials");
            StsError::Internal
        };
        let access_key = access_keys::generate_temporary_id().map_err(internal)?;
        let token = self.keys.seal_token(&access_key, &claims.encode()).map_err(internal)?;
        if token.len() > MAX_SESSION_TOKEN {
            let message =
                format!("the session token would be longer than {MAX_SESSION_TOKEN} bytes; shorten the policy");
            return Err(StsError::PolicyTooLarge(message));
        }
        Ok(IssuedCredentials { secret: self.secret(&access_key), access_key, token, expires: claims.expires })
    }

    /// Returns the session of a temporary access key. Fails without its token, which holds the policy and the expiry.
    pub(crate) fn open(&self, access_key: &str, token: Option<&PresentedToken>) -> S3Result<Arc<StsSession>> {
        let Some(PresentedToken(token)) = token else {
            let message = "The access key is temporary, and the request lacks its session token.";
            return Err(S3Error::with_message(S3ErrorCode::InvalidAccessKeyId, message));
        };
        if let Some((cached_token, session)) = self.cache.lock().entries.get(access_key)
            && cached_token == token
        {
            return Ok(Arc::clone(session));
        }
        let session = Arc::new(self.decode(access_key, token).ok_or(S3ErrorCode::InvalidToken)?);
        let mut cache = self.cache.lock();
        if cache.size + token.len() > CACHE_CAPACITY {
            *cache = OpenedTokens::default();
        }
        cache.size += token.len();
        cache.entries.insert(access_key.to_owned(), (token.clone(), Arc::clone(&session)));
        Ok(session)
    }

    fn decode(&self, access_key: &str, token: &str) -> Option<StsSession> {
        let claims = SessionTokenClaims::decode(&self.keys.open_token(access_key, token)?)?;
        let policy = claims.policy.as_deref().map(Policy::parse_session).transpose().ok()?;
        Some(StsSession { labels: labels(access_key, &claims), claims, policy })
    }
}

/// Returns the description of temporary credentials for logs.
pub(crate) fn labels(access_key: &str, claims: &SessionTokenClaims) -> Arc<SessionLabels> {
    Arc::new(SessionLabels {
        access_key: access_key.to_owned(),
        user: claims.user.as_ref().map(|user| user.name.clone()),
        subject: claims.subject.clone(),
        name: claims.name.clone(),
        parent_key: claims.parent_key.as_ref().map(|key| key.name.clone()),
    })
}

/// Returns the current time in seconds since the Unix epoch.
pub(crate) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sessions() -> StsSessions {
        StsSessions::new(TemporaryKeys::derive(&[7; 32]))
    }

    fn claims() -> SessionTokenClaims {
        let name = "job".to_owned();
        SessionTokenClaims {
            name,
            expires: 1,
            is_assumed: true,
            user: None,
            parent_key: None,
            subject: None,
            policy: None,
        }
    }

    fn open(sessions: &StsSessions, access_key: &str, token: Option<&str>) -> Result<(), S3ErrorCode> {
        let token = token.map(|token| PresentedToken(token.to_owned()));
        sessions.open(access_key, token.as_ref()).map(drop).map_err(|error| error.code().clone())
    }

    #[test]
    fn credentials_from_a_clock_that_was_far_ahead_count_as_expired() {
        let longest = MAX_CREDENTIAL_LIFETIME.as_secs();
        for (remaining, has_expired) in [(0, true), (longest, false), (3 * longest, true)] {
            let sessions = sessions();
            let claims = SessionTokenClaims { expires: unix_seconds() + remaining, ..claims() };
            let IssuedCredentials { access_key, token, .. } = sessions.issue(&claims).expect("issued");
            let session = sessions.open(&access_key, Some(&PresentedToken(token))).expect("the token is valid");
            assert_eq!(session.has_expired(), has_expired, "{remaining}");
        }
    }

    #[test]
    fn cached_session_still_requires_its_own_token() {
        let sessions = sessions();
        let first = sessions.issue(&claims()).expect("issued");
        let second = sessions.issue(&claims()).expect("issued");
        assert_eq!(open(&sessions, &first.access_key, Some(&first.token)), Ok(()));
        assert_eq!(open(&sessions, &second.access_key, Some(&second.token)), Ok(()));
        assert_eq!(open(&sessions, &first.access_key, Some(&second.token)), Err(S3ErrorCode::InvalidToken));
        assert_eq!(open(&sessions, &first.access_key, None), Err(S3ErrorCode::InvalidAccessKeyId));
    }

    #[test]
    fn token_with_unreadable_policy_is_refused() {
        let sessions = sessions();
        let issued = sessions.issue(&SessionTokenClaims { policy: Some("{}".to_owned()), ..claims() }).expect("issued");
        assert_eq!(open(&sessions, &issued.access_key, Some(&issued.token)), Err(S3ErrorCode::InvalidToken));
    }

    #[test]
    fn tokens_and_their_cache_are_bounded() {
        let sessions = sessions();
        let with_subject = |length| SessionTokenClaims { subject: Some("s".repeat(length)), ..claims() };
        assert!(matches!(sessions.issue(&with_subject(MAX_SESSION_TOKEN)), Err(StsError::PolicyTooLarge(_))));
        for _ in 0..CACHE_CAPACITY / 6000 {
            let issued = sessions.issue(&with_subject(5000)).expect("issued");
            assert_eq!(open(&sessions, &issued.access_key, Some(&issued.token)), Ok(()));
        }
        let cached_size: usize = sessions.cache.lock().entries.values().map(|(token, _)| token.len()).sum();
        assert!((1..=CACHE_CAPACITY).contains(&cached_size), "{cached_size}");
    }
}
