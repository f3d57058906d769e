//! Maps the encryption keys of a transfer's source to those of its target.

use std::collections::{BTreeMap, HashMap};

use nonpoison::Mutex;
use types::{Code, InodeId, Reason};

use super::requests::STANDBY_LEVEL;
use super::{paths, refusal};
use crate::boxed;
use crate::client::Client;
use crate::files::named_keys::KEY_LIFECYCLE_LEVEL;
use crate::files::status::InodeStatus;
use crate::model::error::Error;
use crate::model::snapshot::is_in_snapshot;

/// The rule that names the target's key for each key of the source. By default, it is the key of the same name.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyMapping {
    pub(super) renamed: BTreeMap<String, String>,
    /// The key that replaces all others.
    pub(super) only: Option<String>,
    /// Whether content is copied like plaintext if the target lacks the key of the same name.
    pub(super) allows_plaintext: bool,
}

/// A key of the target that can encrypt.
#[derive(Debug, Clone)]
pub(super) struct TargetKey {
    pub(super) name: String,
    /// Whether the user may use it only in directories that already have it.
    pub(super) is_denied: bool,
}

/// Applies a [`KeyMapping`], and queries the target once for each key.
#[derive(Debug, Default)]
pub(super) struct TargetKeys {
    mapping: KeyMapping,
    resolved: Mutex<HashMap<String, Option<TargetKey>>>,
    aliases: Mutex<HashMap<String, String>>,
}

impl TargetKeys {
    pub(super) fn new(mapping: KeyMapping) -> Self {
        Self { mapping, ..Self::default() }
    }

    /// Returns the target's name for a key of the source, whether or not it has that key.
    pub(super) fn name_of<'a>(&'a self, source_key: &'a str) -> &'a str {
        self.mapping.only.as_ref().or(self.mapping.renamed.get(source_key)).map_or(source_key, String::as_str)
    }

    /// Returns whether a key of the source is mapped to a key of the target, or to one of its aliases.
    pub(super) async fn is_mapped_to(&self, target: &Client, source_key: &str, key: &str) -> Result<bool, Error> {
        let name = self.name_of(source_key);
        Ok(name == key || self.resolve_alias(target, name).await? == key)
    }

    /// Returns the name by which the target reports the key that has this name or alias.
    async fn resolve_alias(&self, target: &Client, name: &str) -> Result<String, Error> {
        if let Some(key) = self.aliases.lock().get(name) {
            return Ok(key.clone());
        }
        let key = target.encryption_key_names(name).await?.into_iter().next().unwrap_or_else(|| name.to_owned());
        self.aliases.lock().insert(name.to_owned(), key.clone());
        Ok(key)
    }

    /// Returns whether a copy must get another key. It need not if its directory requires the one that it has or inherits.
    pub(super) async fn has_wrong_key(
        &self,
        (target, top): (&Client, InodeId),
        source_key: Option<&str>,
        copy: &InodeStatus,
    ) -> Result<bool, Error> {
        let current = copy.encryption_key.as_deref();
        if self.required((target, top), source_key, current).await?.is_none() {
            return Ok(false);
        }
        let inherits = current.is_none() && copy.attributes.is_directory();
        if (current.is_none() && !inherits) || !target.0.metadata.has_level(KEY_LIFECYCLE_LEVEL).await {
            return Ok(true);
        }
        let inode = copy.attributes.inode;
        let inode = if is_in_snapshot(inode) { paths::live_inode(target, inode)? } else { inode };
        // A noncurrent version has no directory.
        let parent = match target.ancestors(inode, top).await {
            Err(error) if error.code() == Code::NotFound => top,
            ancestors => ancestors?.parent,
        };
        let required = target.required_key(parent).await?;
        Ok(required.is_none_or(|(key, _)| !inherits && current != Some(key.as_str())))
    }

    /// Returns the key that a copy must get, or `None` if it needs none or has it already. `top` is the target directory.
    ///
    /// Fails if the target lacks the key, unless plaintext is allowed, and if the key is disabled, destroyed or unavailable.
    pub(super) async fn required(
        &self,
        (target, top): (&Client, InodeId),
        source_key: Option<&str>,
        current: Option<&str>,
    ) -> Result<Option<TargetKey>, Error> {
        let Some(source_key) = source_key else { return Ok(None) };
        if let Some(current) = current
            && self.is_mapped_to(target, source_key, current).await?
        {
            return Ok(None);
        }
        if let Some(key) = self.resolved.lock().get(source_key) {
            return Ok(key.clone());
        }
        let key = find(target, top, &self.resolve_alias(target, self.name_of(source_key)).await?).await?;
        if key.is_none() {
            self.check_may_be_missing(source_key)?;
        }
        self.resolved.lock().insert(source_key.to_owned(), key.clone());
        Ok(key)
    }

    /// Returns whether [`Self::required`] has found that the target lacks a key.
    pub(super) fn is_missing(&self, source_key: &str) -> bool {
        self.resolved.lock().get(source_key).is_some_and(Option::is_none)
    }

    fn check_may_be_missing(&self, source_key: &str) -> Result<(), Error> {
        let message = match self.mapping.renamed.get(source_key) {
            None if self.mapping.allows_plaintext => return Ok(()),
            None => format!(
                "the target has no encryption key {source_key}; create it with `ashlar admin encryption create` at cluster \
                 level 4, or use --map-key {source_key}=KEY or --allow-plaintext"
            ),
            Some(name) => format!("the target has no encryption key {name}, to which {source_key} is mapped"),
        };
        Err(refusal("copy", b"encrypted content", Reason::UnknownKey, message))
    }
}

/// Looks up a key by querying whether a new file could use it, which any user may do.
#[boxed]
pub(super) async fn find(target: &Client, directory: InodeId, name: &str) -> Result<Option<TargetKey>, Error> {
    if !target.may_encrypt() || !target.0.metadata.has_level(STANDBY_LEVEL).await {
        return Ok(None);
    }
    let place = (directory, paths::name(b".ashlar-staging")?);
    let result = async { target.with_encryption_key(name).await?.new_file_key(place).await }.await;
    match result {
        Err(error) if error.reason() == Some(Reason::UnknownKey) => Ok(None),
        Err(error) if !matches!(error.reason(), Some(Reason::KeyDenied | Reason::KeyRequired)) => Err(error),
        result => {
            let is_denied = result.is_err_and(|error| error.reason() == Some(Reason::KeyDenied));
            Ok(Some(TargetKey { name: name.to_owned(), is_denied }))
        }
    }
}
