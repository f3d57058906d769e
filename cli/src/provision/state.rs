//! Reads the parts of a cluster that a declaration concerns.

use std::collections::{BTreeMap, BTreeSet};

use access_keys::SealingKey;
use client::objects::lifecycle::LifecycleRule;
use client::objects::{AccessKeyDetails, BucketSetting, NewAccessKey, TAGS, Versioning};
use client::{Account, Client, Error, Group, KeyOwner, Quota};
use s3_gateway::{BucketPlace, documents};
use types::{Code, Path};

use super::declaration::{Declaration, Secret};

#[derive(Debug, Default)]
pub(super) struct ClusterState {
    pub(super) policies: BTreeMap<String, String>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) users: BTreeMap<String, Account>,
    pub(super) keys: BTreeMap<String, KeyState>,
    pub(super) buckets: BTreeMap<String, BucketState>,
    /// The owners of the entries that occupy the places of new buckets, or `None` for one that is not a directory.
    pub(super) occupied: BTreeMap<String, Option<u32>>,
    pub(super) classes: BTreeSet<String>,
    /// The declared encryption keys that new objects can use.
    pub(super) encryption_keys: BTreeSet<String>,
}

#[derive(Debug)]
pub(super) struct KeyState {
    /// The key as it would be stored again.
    pub(super) stored: NewAccessKey,
    /// `None` if it cannot be decrypted.
    pub(super) secret: Option<Secret>,
    pub(super) has_key_pair: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct BucketState {
    pub(super) uid: u32,
    pub(super) versioning: Option<Versioning>,
    pub(super) quota: Quota,
    pub(super) class: Option<String>,
    pub(super) encryption_key: Option<String>,
    pub(super) tags: Vec<u8>,
    /// The text of the policy, which is empty if it is unreadable.
    pub(super) policy: Option<String>,
    pub(super) lifecycle: Vec<LifecycleRule>,
    pub(super) cors: Option<Vec<u8>>,
}

/// Returns the request that replaces a key with itself.
pub(crate) fn replacement(details: &AccessKeyDetails) -> NewAccessKey {
    let stored = &details.key;
    let owner = stored.name.clone().map_or_else(|| KeyOwner::Fixed(stored.user.clone()), KeyOwner::Named);
    let mut key = NewAccessKey::new(&stored.id, owner, stored.sealed.clone());
    (key.expires, key.policy, key.suspended, key.replaces) =
        (details.expires, details.policy.clone(), details.suspended, true);
    key
}

impl ClusterState {
    /// Reads the state. `root` is the directory of new buckets.
    pub(super) async fn read(
        client: &Client,
        declaration: &Declaration,
        sealing_key: Option<&SealingKey>,
        root: &Path,
    ) -> Result<Self, Error> {
        client.check_policy_support().await?;
        let mut state = Self::default();
        for details in client.objects().access_keys_with_details().await? {
            let secret = sealing_key.and_then(|key| key.open(&details.key.id, &details.key.sealed).ok());
            let secret = secret.map(|secret| Secret(secret.to_string()));
            let key = KeyState { stored: replacement(&details), secret, has_key_pair: details.has_key_pair };
            state.keys.insert(details.key.id, key);
        }
        state.policies =
            client.named_policies().await?.into_iter().map(|policy| (policy.name, policy.document)).collect();
        state.groups = client.groups().await?.into_iter().map(|group| (group.name.clone(), group)).collect();
        state.users = client.accounts().await?.into_iter().map(|user| (user.name.clone(), user)).collect();
        state.find_in_directory(client, declaration).await?;
        state.classes = client.admin().storage_classes().await?.classes.into_iter().map(|class| class.name).collect();
        for (name, spec) in &declaration.buckets {
            state.read_bucket(client, name, root).await?;
            if let Some(Some(key)) = &spec.encryption_key
                && client.may_encrypt()
                && (key == documents::S3_KEY
                    || client.admin().encryption_keys().await?.iter().any(|known| known.name == *key))
            {
                state.encryption_keys.insert(key.clone());
            }
        }
        Ok(state)
    }

    /// Adds the declared accounts that only the directory knows so far. A local namesake would otherwise take their place.
    async fn find_in_directory(&mut self, client: &Client, declaration: &Declaration) -> Result<(), Error> {
        use client::DirectoryLookup::Found;
        if client.directory_min_id().await?.is_none() {
            return Ok(());
        }
        for name in declaration.users.keys() {
            if !self.users.contains_key(name)
                && let Found(user) = client.find_user_in_directory(name).await?
            {
                self.users.insert(name.clone(), user);
            }
        }
        for name in declaration.groups.keys() {
            if !self.groups.contains_key(name)
                && let Found(group) = client.find_group_in_directory(name).await?
            {
                self.groups.insert(name.clone(), group);
            }
        }
        Ok(())
    }

    async fn read_bucket(&mut self, client: &Client, name: &str, root: &Path) -> Result<(), Error> {
        // The plan reports an invalid name.
        let Ok(BucketPlace { path, .. }) = BucketPlace::new(root, name) else { return Ok(()) };
        let details = match client.objects().bucket_details(name).await {
            Err(error) if error.code() == Code::NoSuchBucket => {
                match client.lstat(&path).await {
                    Err(error) if error.code() == Code::NotFound => {}
                    found => drop(
                        self.occupied
                            .insert(name.to_owned(), found.map(|entry| entry.is_directory().then_some(entry.uid))?),
                    ),
                }
                return Ok(());
            }
            found => found?,
        };
        let directory = &details.bucket.attributes;
        let status = client.status(directory.inode).await?;
        let setting = |kind| details.bucket.settings.iter().find(|(other, _)| *other == kind).map(|(_, value)| value);
        let bucket = BucketState {
            uid: directory.uid,
            versioning: details.versioning,
            quota: directory.quota.unwrap_or_default(),
            class: status.storage_class,
            encryption_key: status.encryption_key,
            tags: client.objects().attribute(directory.inode, TAGS).await?.unwrap_or_default(),
            policy: setting(BucketSetting::Policy)
                .map(|value| documents::bucket_policy_text(value).unwrap_or_default()),
            cors: setting(BucketSetting::Cors).cloned(),
            lifecycle: details.lifecycle,
        };
        self.buckets.insert(name.to_owned(), bucket);
        Ok(())
    }
}
