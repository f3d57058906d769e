//! Authentication: resolves access keys to their secrets and users, from the replicated state.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use access_keys::SealingKey;
use client::objects::Objects;
use client::{Client, User};
use nonpoison::Mutex;
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use crate::protocol::failure;

/// The maximum age of a cached key, and so the time for which a deleted key still works.
const KEY_TTL: Duration = Duration::from_secs(5);
/// The maximum age of a cached key that follows a user, who can be disabled or changed at any time.
const USER_KEY_TTL: Duration = Duration::from_millis(500);
/// The maximum number of cached keys.
const CACHE_CAPACITY: usize = 10_000;

/// A cache entry for an access key.
struct CachedKey {
    secret: SecretKey,
    identity: KeyIdentity,
    expires_at: Instant,
}

/// The user behind an access key.
#[derive(Debug, Clone)]
pub(crate) struct KeyIdentity {
    pub(crate) user: User,
    /// The name of the cluster user that the key follows, if any.
    pub(crate) name: Option<String>,
    /// The object API, acting as the user.
    pub(crate) objects: Objects,
}

/// Looks up access keys through a cache that all clones share.
#[derive(Clone)]
pub(crate) struct Identities(Arc<IdentityState>);

struct IdentityState {
    /// A client that acts as the superuser.
    client: Client,
    sealing_key: SealingKey,
    cache: Mutex<HashMap<String, CachedKey>>,
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identities").finish_non_exhaustive()
    }
}

impl Identities {
    pub(crate) fn new(client: Client, sealing_key: SealingKey) -> Self {
        Self(Arc::new(IdentityState { client, sealing_key, cache: Mutex::default() }))
    }

    /// Returns the user of an access key. Fails with `InvalidAccessKeyId` if the key is unknown or disabled.
    pub(crate) async fn find(&self, access_key: &str) -> S3Result<KeyIdentity> {
        self.look_up(access_key).await.map(|(_, identity)| identity)
    }

    async fn look_up(&self, id: &str) -> S3Result<(SecretKey, KeyIdentity)> {
        if let Some(credentials) = self.get_cached(id) {
            return Ok(credentials);
        }
        let key = self.0.client.objects().access_key(id).await.map_err(|error| match error.code() {
            Code::NotFound | Code::InvalidArgument => S3Error::new(S3ErrorCode::InvalidAccessKeyId),
            _ => failure::to_s3(error),
        })?;
        // S3 reports an inactive key like a missing one.
        if key.disabled {
            return Err(S3Error::new(S3ErrorCode::InvalidAccessKeyId));
        }
        let ttl = if key.name.is_some() { USER_KEY_TTL } else { KEY_TTL };
        let secret = self.0.sealing_key.open(id, &key.sealed).map_err(|error| {
            tracing::error!(access_key = id, %error, "cannot decrypt a secret");
            S3Error::new(S3ErrorCode::InternalError)
        })?;
        let secret = SecretKey::from(secret.as_str());
        let objects = self.0.client.as_user(key.user.clone()).objects();
        let identity = KeyIdentity { user: key.user, name: key.name, objects };
        let mut cache = self.0.cache.lock();
        if cache.len() >= CACHE_CAPACITY {
            cache.clear();
        }
        let entry = CachedKey { secret: secret.clone(), identity: identity.clone(), expires_at: Instant::now() + ttl };
        cache.insert(id.to_owned(), entry);
        Ok((secret, identity))
    }

    fn get_cached(&self, id: &str) -> Option<(SecretKey, KeyIdentity)> {
        let cache = self.0.cache.lock();
        let cached_key = cache.get(id).filter(|entry| Instant::now() < entry.expires_at)?;
        Some((cached_key.secret.clone(), cached_key.identity.clone()))
    }
}

#[async_trait::async_trait]
impl S3Auth for Identities {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        self.look_up(access_key).await.map(|(secret, _)| secret)
    }
}
