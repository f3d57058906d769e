//! A short-lived cache of the owners and settings of buckets, which every request needs.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use client::objects::lifecycle::LifecycleRule;
use client::objects::{BucketDetails, BucketSetting, Objects};
use client::{ClassCache, Client, User};
use lookup_cache::LookupCache;
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::InodeId;

use crate::auth::acl::{CannedAcl, OwnershipMode};
use crate::auth::bucket_encryption::{BucketEncryption, blocks_customer_keys};
use crate::auth::policy::{Policy, PolicyRecord};
use crate::auth::public_access::PublicAccessBlock;
use crate::protocol::compatibility::Compatibility;
use crate::protocol::cors::CorsRules;
use crate::protocol::failure;

/// The maximum age of a cache entry, and so the delay until a change through another gateway applies here. A change
/// through this gateway applies immediately.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// The owner and settings of a bucket at the time of a lookup.
#[derive(Debug)]
pub(crate) struct CachedBucket {
    /// The bucket's directory.
    pub(crate) inode: InodeId,
    pub(crate) owner: User,
    /// The object API, acting as the owner.
    pub(crate) objects: Objects,
    pub(crate) policy: BucketPolicy,
    pub(crate) block: Option<PublicAccessBlock>,
    pub(crate) cors: Option<CorsRules>,
    pub(crate) ownership: OwnershipMode,
    /// The bucket's ACL, which grants permission to list it.
    pub(crate) canned_acl: CannedAcl,
    /// Whether versioning was ever configured.
    pub(crate) is_versioned: bool,
    pub(crate) lifecycle: Vec<LifecycleRule>,
    pub(crate) encryption: Option<BucketEncryption>,
    pub(crate) blocks_customer_keys: bool,
}

#[derive(Debug)]
pub(crate) enum BucketPolicy {
    Absent,
    Known {
        record: PolicyRecord,
        policy: Policy,
    },
    /// The stored policy cannot be parsed, for example because a newer version wrote it. It could deny anything, so it
    /// denies everything.
    Unreadable,
}

impl CachedBucket {
    /// Returns whether the policy is public and the public access block therefore disables its grants.
    pub(crate) fn is_restricted(&self) -> bool {
        let restricts_public = self.block.is_some_and(|block| block.restrict_public_buckets);
        restricts_public && matches!(&self.policy, BucketPolicy::Known { policy, .. } if policy.is_public())
    }

    /// Returns whether the ACLs of the bucket and of its objects can grant access.
    pub(crate) fn acls_enabled(&self) -> bool {
        let ignores_acls = self.block.is_some_and(|block| block.ignore_public_acls || block.restrict_public_buckets);
        self.ownership != OwnershipMode::Enforced && !ignores_acls
    }

    /// Fails with `AccessDenied` if the ACL is not private and the bucket blocks public ACLs.
    pub(crate) fn check_acl_allowed(&self, canned_acl: CannedAcl) -> S3Result<()> {
        if canned_acl != CannedAcl::Owner && self.block.is_some_and(|block| block.block_public_acls) {
            return Err(S3Error::new(S3ErrorCode::AccessDenied));
        }
        Ok(())
    }
}

/// Looks up buckets through a cache that all clones share.
#[derive(Clone)]
pub(crate) struct Buckets(Arc<BucketsInner>);

struct BucketsInner {
    /// A client that acts as the superuser.
    client: Client,
    cache: LookupCache<String, Arc<CachedBucket>>,
    classes: ClassCache,
    compatibility: Compatibility,
}

impl fmt::Debug for Buckets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Buckets").finish_non_exhaustive()
    }
}

impl Buckets {
    pub(crate) fn new(client: Client, compatibility: Compatibility) -> Self {
        Self(Arc::new(BucketsInner {
            classes: ClassCache::new(client.admin()),
            client,
            compatibility,
            cache: LookupCache::new(|_| CACHE_TTL),
        }))
    }

    /// Returns the superuser's client, for operations of the gateway itself.
    pub(crate) fn superuser(&self) -> &Client {
        &self.0.client
    }

    pub(crate) fn compatibility(&self) -> Compatibility {
        self.0.compatibility
    }

    pub(crate) fn classes(&self) -> &ClassCache {
        &self.0.classes
    }

    /// Returns the object API, with the rights of a bucket's owner, who may be disabled.
    pub(crate) fn objects_of(&self, owner: User) -> Objects {
        self.0.client.as_proxy_of(owner).objects()
    }

    /// Returns a bucket, from the cache if its entry is younger than [`CACHE_TTL`].
    pub(crate) async fn find(&self, name: &str) -> S3Result<Arc<CachedBucket>> {
        match self.0.cache.cached(name) {
            Some(bucket) => Ok(bucket),
            None => self.look_up(name).await,
        }
    }

    /// Reads a bucket from the cluster and updates the cache.
    pub(crate) async fn look_up(&self, name: &str) -> S3Result<Arc<CachedBucket>> {
        self.0.cache.refresh(name.to_owned(), || self.read(name)).await
    }

    async fn read(&self, name: &str) -> S3Result<Arc<CachedBucket>> {
        let superuser = self.0.client.objects();
        let BucketDetails { bucket: info, versioning, lifecycle, .. } =
            superuser.bucket_details(name).await.map_err(failure::to_s3)?;
        let inode = info.attributes.inode;
        let (ownership, canned_acl, blocks_customer_keys) = if info.attributes.no_xattrs {
            (OwnershipMode::default(), CannedAcl::Owner, false)
        } else {
            tokio::try_join!(
                OwnershipMode::load(&superuser, inode),
                CannedAcl::load(&superuser, inode),
                blocks_customer_keys(&superuser, inode)
            )?
        };
        let encryption = Box::pin(BucketEncryption::load(&self.0.client, inode)).await?;
        let owner = User { uid: info.attributes.uid, gid: info.attributes.gid, groups: Vec::new() };
        let mut bucket = CachedBucket {
            inode,
            objects: self.objects_of(owner.clone()),
            owner,
            policy: BucketPolicy::Absent,
            block: None,
            cors: None,
            ownership,
            canned_acl,
            is_versioned: versioning.is_some(),
            lifecycle,
            encryption,
            blocks_customer_keys,
        };
        for (setting, value) in info.settings {
            bucket.apply_setting(name, setting, &value);
        }
        Ok(Arc::new(bucket))
    }

    /// Invalidates the cache entry of a bucket. Must be called after each change of the bucket through this gateway.
    pub(crate) fn invalidate(&self, name: &str) {
        self.0.cache.invalidate(name);
    }
}

impl CachedBucket {
    /// Decodes a stored setting. An unparsable one is logged and takes its most restrictive value.
    fn apply_setting(&mut self, name: &str, setting: BucketSetting, value: &[u8]) {
        let log_unreadable = |setting_name: &'static str| {
            tracing::error!(bucket = name, setting = setting_name, "cannot parse a stored bucket setting");
        };
        match setting {
            BucketSetting::Policy => {
                let bucket_policy = PolicyRecord::decode(value).and_then(|record| {
                    let policy = record.policy(name).ok()?;
                    Some(BucketPolicy::Known { record, policy })
                });
                self.policy = bucket_policy.unwrap_or_else(|| {
                    log_unreadable("policy");
                    BucketPolicy::Unreadable
                });
            }
            BucketSetting::PublicAccessBlock => {
                let access_block = PublicAccessBlock::decode(value);
                self.block = access_block.or_else(|| {
                    log_unreadable("public access block");
                    Some(PublicAccessBlock::ALL)
                });
            }
            BucketSetting::Cors => {
                self.cors = CorsRules::decode(value);
                if self.cors.is_none() {
                    log_unreadable("CORS rules");
                }
            }
        }
    }
}
