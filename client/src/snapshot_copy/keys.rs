//! Maps the encryption keys of a transfer's source to those of its target.

use std::collections::{BTreeMap, HashMap};

use nonpoison::Mutex;
use types::{InodeId, Reason};

use super::requests::STANDBY_LEVEL;
use super::{paths, refusal};
use crate::boxed;
use crate::client::Client;
use crate::model::error::Error;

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
}

impl TargetKeys {
    pub(super) fn new(mapping: KeyMapping) -> Self {
        Self { mapping, resolved: Mutex::default() }
    }

    /// Returns the target's name for a key of the source, whether or not it has that key.
    pub(super) fn name_of<'a>(&'a self, source_key: &'a str) -> &'a str {
        self.mapping.only.as_ref().or(self.mapping.renamed.get(source_key)).map_or(source_key, String::as_str)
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
        let Some(source_key) = source_key.filter(|key| Some(self.name_of(key)) != current) else { return Ok(None) };
        if let Some(key) = self.resolved.lock().get(source_key) {
            return Ok(key.clone());
        }
        let key = find(target, top, self.name_of(source_key)).await?;
        if key.is_none() {
            self.check_may_be_missing(source_key)?;
        }
        self.resolved.lock().insert(source_key.to_owned(), key.clone());
        Ok(key)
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
        Err(error) if error.reason() != Some(Reason::KeyDenied) => Err(error),
        result => Ok(Some(TargetKey { name: name.to_owned(), is_denied: result.is_err() })),
    }
}
