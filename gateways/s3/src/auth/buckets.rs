//! What a gateway knows of buckets: their owners, and what is kept with them. Looked up for each request, remembered for
//! a moment.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::objects::lifecycle::LifecycleRule;
use client::objects::{BucketDetails, BucketSetting, Objects};
use client::{ClassCache, Client, User};
use nonpoison::{Mutex, MutexGuard};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::InodeId;

use crate::auth::acl::{Ownership, Readers};
use crate::auth::policy::{Policy, Record};
use crate::auth::public_access::PublicAccessBlock;
use crate::protocol::cors::Rules;
use crate::protocol::failure;

/// A policy that another gateway has changed holds here after this. One that is changed here holds at once.
const REMEMBERED: Duration = Duration::from_secs(1);
/// Buckets remembered at a time.
const MANY: usize = 10_000;

/// A bucket as it was looked up.
#[derive(Debug)]
pub(crate) struct Bucket {
    /// Its directory.
    pub(crate) inode: InodeId,
    pub(crate) owner: User,
    /// On the owner's behalf.
    pub(crate) objects: Objects,
    pub(crate) policy: BucketPolicy,
    pub(crate) block: Option<PublicAccessBlock>,
    pub(crate) cors: Option<Rules>,
    pub(crate) ownership: Ownership,
    /// Who may list it because of its access control list.
    pub(crate) readers: Readers,
    /// Whether versioning was ever configured.
    pub(crate) is_versioned: bool,
    pub(crate) lifecycle: Vec<LifecycleRule>,
}

#[derive(Debug)]
pub(crate) enum BucketPolicy {
    Absent,
    Known {
        record: Record,
        policy: Policy,
    },
    /// Of a later version, say. It may forbid anything, and so forbids everything.
    Unreadable,
}

impl Bucket {
    /// Whether a public policy gives nobody but the owner a right.
    pub(crate) fn is_restricted(&self) -> bool {
        let restricts = self.block.is_some_and(|block| block.restrict_public_buckets);
        restricts && matches!(&self.policy, BucketPolicy::Known { policy, .. } if policy.is_public())
    }

    /// Whether the access control lists of the bucket and of its objects let others in.
    pub(crate) fn has_lists(&self) -> bool {
        let ignored = self.block.is_some_and(|block| block.ignore_public_acls || block.restrict_public_buckets);
        self.ownership != Ownership::Enforced && !ignored
    }

    /// Refuses a list that lets others in, where that is blocked.
    pub(crate) fn check_list(&self, readers: Readers) -> S3Result<()> {
        if readers != Readers::Owner && self.block.is_some_and(|block| block.block_public_acls) {
            return Err(S3Error::new(S3ErrorCode::AccessDenied));
        }
        Ok(())
    }
}

/// Looks buckets up. Clones share what they remember.
#[derive(Clone)]
pub(crate) struct Buckets(Arc<BucketState>);

struct BucketState {
    /// Speaks as uid 0.
    client: Client,
    known: Mutex<BucketCache>,
    classes: ClassCache,
}

#[derive(Default)]
struct BucketCache {
    buckets: HashMap<String, (Instant, Arc<Bucket>)>,
    /// What was looked up before the latest change is not remembered.
    changes: u64,
}

impl fmt::Debug for Buckets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Buckets").finish_non_exhaustive()
    }
}

impl Buckets {
    pub(crate) fn new(client: Client) -> Self {
        Self(Arc::new(BucketState { classes: ClassCache::new(client.admin()), client, known: Mutex::default() }))
    }

    /// What gateways do by themselves.
    pub(crate) fn superuser(&self) -> &Client {
        &self.0.client
    }

    pub(crate) fn classes(&self) -> &ClassCache {
        &self.0.classes
    }

    /// What is done on behalf of a user.
    pub(crate) fn objects_of(&self, user: User) -> Objects {
        self.0.client.as_user(user).objects()
    }

    /// A bucket as it was a moment ago at the earliest.
    pub(crate) async fn find(&self, name: &str) -> S3Result<Arc<Bucket>> {
        let remembered = self.known().buckets.get(name).filter(|(since, _)| since.elapsed() < REMEMBERED).cloned();
        match remembered {
            Some((_, bucket)) => Ok(bucket),
            None => self.look_up(name).await,
        }
    }

    /// A bucket as it is now.
    pub(crate) async fn look_up(&self, name: &str) -> S3Result<Arc<Bucket>> {
        let since = Instant::now();
        let changes = self.known().changes;
        let superuser = self.0.client.objects();
        let BucketDetails { bucket: found, versioning, lifecycle, .. } =
            superuser.bucket_details(name).await.map_err(failure::of)?;
        let inode = found.attributes.inode;
        let (ownership, readers) = if found.attributes.no_xattrs {
            (Ownership::default(), Readers::Owner)
        } else {
            tokio::try_join!(Ownership::load(&superuser, inode), Readers::load(&superuser, inode))?
        };
        let owner = User { uid: found.attributes.uid, gid: found.attributes.gid, groups: Vec::new() };
        let mut bucket = Bucket {
            inode,
            objects: self.objects_of(owner.clone()),
            owner,
            policy: BucketPolicy::Absent,
            block: None,
            cors: None,
            ownership,
            readers,
            is_versioned: versioning.is_some(),
            lifecycle,
        };
        for (setting, value) in found.settings {
            bucket.take(name, setting, &value);
        }
        let bucket = Arc::new(bucket);
        let mut known = self.known();
        if known.changes == changes {
            if known.buckets.len() >= MANY {
                known.buckets.clear();
            }
            known.buckets.insert(name.to_owned(), (since, Arc::clone(&bucket)));
        }
        Ok(bucket)
    }

    /// After each change of a bucket through this gateway.
    pub(crate) fn forget(&self, name: &str) {
        let mut known = self.known();
        known.changes += 1;
        known.buckets.remove(name);
    }

    fn known(&self) -> MutexGuard<'_, BucketCache> {
        self.0.known.lock()
    }
}

impl Bucket {
    fn take(&mut self, name: &str, setting: BucketSetting, value: &[u8]) {
        let unreadable = |what: &'static str| {
            tracing::error!(bucket = name, setting = what, "cannot parse a stored bucket setting");
        };
        match setting {
            BucketSetting::Policy => {
                let read = Record::decode(value).and_then(|record| {
                    let policy = record.policy(name).ok()?;
                    Some(BucketPolicy::Known { record, policy })
                });
                self.policy = read.unwrap_or_else(|| {
                    unreadable("policy");
                    BucketPolicy::Unreadable
                });
            }
            BucketSetting::PublicAccessBlock => {
                let read = PublicAccessBlock::decode(value);
                self.block = read.or_else(|| {
                    unreadable("public access block");
                    Some(PublicAccessBlock::ALL)
                });
            }
            BucketSetting::Cors => {
                self.cors = Rules::decode(value);
                if self.cors.is_none() {
                    unreadable("CORS rules");
                }
            }
        }
    }
}
