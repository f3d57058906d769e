//! Authentication: resolves access keys and temporary credentials to their secrets and users, from the replicated state.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use access_keys::{SealingKey, is_temporary};
use client::objects::{AccessKeyDetails, Objects};
use client::{Client, User};
use lookup_cache::LookupCache;
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::{Code, Timestamp};

use crate::auth::policy::Policy;
use crate::auth::rights::SignerRights;
use crate::auth::session::{StsSession, StsSessions};
use crate::auth::session_token::Incarnation;
use crate::protocol::failure;
use crate::protocol::presented_token::PresentedToken;
use crate::protocol::request_details::RequestDetails;

/// The maximum age of a cached key, and so the time for which a deleted key still works.
const KEY_TTL: Duration = Duration::from_secs(5);
/// The maximum age of a cached user, who can be disabled or changed at any time, and of a key that follows one.
const USER_TTL: Duration = Duration::from_millis(500);
/// No access key has a longer id.
const MAX_CACHED_ID: usize = 256;

/// The user behind an access key.
#[derive(Debug, Clone)]
pub(crate) struct KeyIdentity {
    pub(crate) user: User,
    /// The name of the cluster user that the key follows, if any.
    pub(crate) name: Option<String>,
    /// The object API, acting as the user.
    pub(crate) objects: Objects,
    /// The session, if the key is temporary.
    pub(crate) session: Option<Arc<StsSession>>,
    pub(super) rights: Arc<SignerRights>,
}

impl KeyIdentity {
    /// Returns whether the key has a policy, so that only S3 operations may accept it.
    pub(crate) fn is_restricted(&self) -> bool {
        self.rights.key.is_some()
    }

    pub(crate) fn is_limited_to_s3(&self) -> bool {
        self.is_restricted() || self.rights.s3_only
    }

    /// Returns the policies that must all allow a request: those of the key and of the session.
    pub(super) fn restrictions(&self) -> impl Iterator<Item = (&'static str, &Policy)> {
        let session = self.session.as_ref().and_then(|session| session.policy.as_ref());
        let key = self.rights.key.as_ref();
        key.map(|policy| ("policy of the key", policy))
            .into_iter()
            .chain(session.map(|policy| ("session policy", policy)))
    }
}

/// An enabled access key of the replicated state.
pub(crate) struct PermanentKey {
    pub(crate) secret: SecretKey,
    pub(crate) identity: KeyIdentity,
    pub(crate) created: Timestamp,
}

/// An enabled user of the replicated state.
pub(crate) struct EnabledUser {
    identity: KeyIdentity,
    pub(crate) epoch: Timestamp,
}

/// Looks up access keys through caches that all clones share.
#[derive(Clone)]
pub(crate) struct Identities(Arc<IdentityState>);

struct IdentityState {
    /// A client that acts as the superuser.
    client: Client,
    sealing_key: SealingKey,
    /// `None` stands for an unknown or disabled key or user. It is never reused, so that a new one works at once.
    keys: LookupCache<String, Option<Arc<PermanentKey>>>,
    users: LookupCache<String, Option<Arc<EnabledUser>>>,
    sessions: StsSessions,
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identities").finish_non_exhaustive()
    }
}

impl Identities {
    pub(crate) fn new(client: Client, sealing_key: SealingKey) -> Self {
        let sessions = StsSessions::new(sealing_key.temporary_keys());
        let keys = LookupCache::new(|key: &Option<Arc<PermanentKey>>| match key {
            Some(key) if key.identity.name.is_some() => USER_TTL,
            Some(_) => KEY_TTL,
            None => Duration::ZERO,
        });
        let users = LookupCache::new(|user: &Option<_>| if user.is_some() { USER_TTL } else { Duration::ZERO });
        Self(Arc::new(IdentityState { client, sealing_key, keys, users, sessions }))
    }

    pub(crate) fn sessions(&self) -> &StsSessions {
        &self.0.sessions
    }

    /// Returns the user of the access key that has signed a request, and records a session in `details`.
    ///
    /// # Errors
    ///
    /// - `InvalidAccessKeyId` if the key is unknown, disabled or revoked, or if it is temporary and there is no token.
    /// - `InvalidToken` or `ExpiredToken` for the token of a temporary key. That of a permanent key is ignored.
    pub(crate) async fn find(
        &self,
        access_key: &str,
        token: Option<&PresentedToken>,
        details: &RequestDetails,
    ) -> S3Result<KeyIdentity> {
        if !is_temporary(access_key) {
            return Ok(self.permanent_key(access_key).await?.identity.clone());
        }
        let session = self.0.sessions.open(access_key, token)?;
        details.lock().session = Some(Arc::clone(&session.labels));
        if session.has_expired() {
            return Err(S3Error::new(S3ErrorCode::ExpiredToken));
        }
        let key = match &session.claims.parent_key {
            Some(key) => Some(self.parent_key(key).await?),
            None => None,
        };
        let identity = match &session.claims.user {
            Some(user) => self.session_user(user).await?.identity.clone(),
            None => key.ok_or(S3ErrorCode::InvalidToken)?.identity.clone(),
        };
        Ok(KeyIdentity { session: Some(session), ..identity })
    }

    /// Returns a stored access key. Fails with `InvalidAccessKeyId` if it is unknown or disabled.
    pub(crate) async fn permanent_key(&self, id: &str) -> S3Result<Arc<PermanentKey>> {
        match self.0.keys.cached(id).flatten() {
            Some(key) => Ok(key),
            // S3 reports an inactive key like a missing one.
            None => self.fetch_key(id).await?.ok_or_else(|| S3Error::new(S3ErrorCode::InvalidAccessKeyId)),
        }
    }

    /// Returns the key that a session depends on. A cached one that differs may be older than the session.
    async fn parent_key(&self, expected: &Incarnation) -> S3Result<Arc<PermanentKey>> {
        let is_expected = |key: &Arc<PermanentKey>| key.created.nanos() == expected.since;
        match self.0.keys.cached(&expected.name).flatten().filter(is_expected) {
            Some(key) => Ok(key),
            None => self.fetch_key(&expected.name).await?.filter(is_expected).ok_or_else(revoked_error),
        }
    }

    /// Returns the user that a session depends on. A cached one that differs may be older than the session.
    async fn session_user(&self, expected: &Incarnation) -> S3Result<Arc<EnabledUser>> {
        let is_expected = |user: &Arc<EnabledUser>| user.epoch.nanos() == expected.since;
        match self.0.users.cached(&expected.name).flatten().filter(is_expected) {
            Some(user) => Ok(user),
            None => self.fetch_user(&expected.name).await?.filter(is_expected).ok_or_else(revoked_error),
        }
    }

    /// Reads a key from the cluster into the cache. Returns `None` if it is unknown or disabled.
    async fn fetch_key(&self, id: &str) -> S3Result<Option<Arc<PermanentKey>>> {
        // Anybody can send an id, which would become a key of the cache.
        if id.len() > MAX_CACHED_ID {
            return self.read_key(id).await;
        }
        self.0.keys.refresh(id.to_owned(), || self.read_key(id)).await
    }

    async fn read_key(&self, id: &str) -> S3Result<Option<Arc<PermanentKey>>> {
        let AccessKeyDetails { key, policy, rights, .. } = match self.0.client.objects().access_key_details(id).await {
            Ok(details) if details.key.disabled => return Ok(None),
            Ok(details) => details,
            Err(error) if matches!(error.code(), Code::NotFound | Code::InvalidArgument) => return Ok(None),
            Err(error) => return Err(failure::to_s3(error)),
        };
        let secret = self.0.sealing_key.open(id, &key.sealed).map_err(|error| {
            tracing::error!(access_key = id, %error, "cannot decrypt a secret");
            S3Error::new(S3ErrorCode::InternalError)
        })?;
        let secret = SecretKey::from(secret.as_str());
        let identity = self.identity(key.user, key.name, SignerRights::parse(&rights, policy.as_deref()));
        Ok(Some(Arc::new(PermanentKey { secret, identity, created: key.created })))
    }

    /// Reads a user from the cluster into the cache. Returns `None` if it is unknown or disabled.
    pub(crate) async fn fetch_user(&self, name: &str) -> S3Result<Option<Arc<EnabledUser>>> {
        self.0.users.refresh(name.to_owned(), || self.read_user(name)).await
    }

    async fn read_user(&self, name: &str) -> S3Result<Option<Arc<EnabledUser>>> {
        let found = self.0.client.account_with_rights(name).await.map_err(failure::to_s3)?;
        Ok(found.filter(|(account, _)| !account.disabled).map(|(account, rights)| {
            let epoch = account.epoch();
            let identity = self.identity(account.user, Some(account.name), SignerRights::parse(&rights, None));
            Arc::new(EnabledUser { identity, epoch })
        }))
    }

    fn identity(&self, user: User, name: Option<String>, rights: SignerRights) -> KeyIdentity {
        let client = &self.0.client;
        // The namenodes refuse all requests of a user that is limited to S3, except those of a proxy.
        let client = if rights.s3_only { client.as_proxy_of(user.clone()) } else { client.as_user(user.clone()) };
        KeyIdentity { objects: client.objects(), user, name, session: None, rights: Arc::new(rights) }
    }
}

fn revoked_error() -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidAccessKeyId, "The temporary credentials have been revoked.")
}

#[async_trait::async_trait]
impl S3Auth for Identities {
    /// Returns a secret for every temporary ID. A valid signature therefore proves nothing without [`Identities::find`].
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        if is_temporary(access_key) {
            return Ok(self.0.sessions.secret(access_key));
        }
        Ok(self.permanent_key(access_key).await?.secret.clone())
    }
}
