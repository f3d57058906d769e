//! Named encryption keys, which directories and files refer to.

use std::collections::{BTreeMap, BTreeSet};

use encryption::KeyId;
use minicbor::{Decode, Encode};
use types::{ClusterLevel, Timestamp};

use crate::model::error::NamedKeyError;
use crate::model::rows::Rows;
use crate::model::view::{RowWrite, View, ViewError};
use crate::model::{codec, key};

/// The cluster level that introduces encryption.
pub const SINCE: ClusterLevel = ClusterLevel::new(4);
/// The cluster level that distinguishes chosen, inherited and pinned keys, and lets a destroyed key give up its name.
pub const LIFECYCLE_SINCE: ClusterLevel = ClusterLevel::new(5);
/// The maximum length of the name of a key, in bytes.
pub const MAX_NAME: usize = 64;
/// The maximum number of keys, including destroyed ones. Every namenode keeps all of them in memory.
pub const MAX_KEYS: u32 = 4096;
/// The maximum number of versions of one key.
pub const MAX_VERSIONS: u32 = 1000;
/// The maximum number of aliases of one key.
pub const MAX_ALIASES: usize = if cfg!(test) { 2 } else { 16 };
/// The maximum number of users and groups that may choose one key.
pub const MAX_CHOOSERS: usize = 64;

/// A named key without its wrapped versions. Each request for encrypted content reads this row, which is never removed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NamedKeyRow {
    #[n(0)]
    pub id: KeyId,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub state: NamedKeyState,
    /// The version for new content, which is the newest one, or `None` if the key is destroyed.
    #[n(3)]
    pub active_version: Option<u32>,
    #[n(4)]
    pub choosers: KeyChoosers,
    #[n(5)]
    pub created: Timestamp,
    /// Counts the changes of the state, and the object locks that were set while the key was disabled or being retired; absent rather than zero.
    #[n(6)]
    pub(crate) revision: Option<u64>,
    /// The lowest version under which a command may store new content. Needs level 5.
    #[n(7)]
    pub min_version: Option<u32>,
    /// The lowest version that exists, if earlier ones were retired. Needs level 5.
    #[n(8)]
    pub first_version: Option<u32>,
    /// The other names of the key; absent rather than empty. Needs level 5.
    #[n(9)]
    pub(crate) aliases: Option<Vec<String>>,
}

/// The state of a named key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum NamedKeyState {
    #[n(0)]
    Enabled,
    /// Content under the key is neither read nor written.
    #[n(1)]
    Disabled,
    /// The wrapped versions are deleted.
    #[n(2)]
    Destroyed,
}

/// The users besides the superuser who may choose a key for a file or a directory. Inheriting a key needs no right.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct KeyChoosers {
    #[n(0)]
    pub everyone: bool,
    #[n(1)]
    pub uids: Vec<u32>,
    #[n(2)]
    pub gids: Vec<u32>,
}

impl NamedKeyRow {
    /// Loads a key that another row refers to.
    pub fn load(view: &dyn View, id: KeyId) -> Result<Self, ViewError> {
        view.require(&key::named_key(id))
    }

    /// Returns the key of this name or alias, if there is one.
    pub fn find(view: &dyn View, name: &str) -> Result<Option<Self>, ViewError> {
        view.row(&key::named_key_id(name))?.map(|id| Self::load(view, id)).transpose()
    }

    pub fn aliases(&self) -> &[String] {
        self.aliases.as_deref().unwrap_or_default()
    }

    /// Returns a number that changes whenever a scan for locked versions under the disabled key becomes outdated.
    pub fn revision(&self) -> u64 {
        self.revision.unwrap_or(0)
    }

    /// Returns whether a new key may take the name of this one.
    pub fn gives_up_name(&self, level: ClusterLevel) -> bool {
        self.state == NamedKeyState::Destroyed && level >= LIFECYCLE_SINCE
    }

    /// Returns the refusal of a new key or alias with a name that this key has.
    pub fn conflict_with(&self, name: &str) -> NamedKeyError {
        match self.name == name {
            true => NamedKeyError::Exists { name: name.to_owned() },
            false => NamedKeyError::AliasExists { alias: name.to_owned(), name: self.name.clone() },
        }
    }

    /// Returns whether a scan for locked versions may be in progress, which a new lock must invalidate.
    pub(crate) fn may_lose_versions(&self) -> bool {
        self.state == NamedKeyState::Disabled || self.min_version > self.first_version
    }

    pub(crate) fn into_next_revision(self) -> Self {
        Self { revision: Some(self.revision() + 1), ..self }
    }
}

impl KeyChoosers {
    /// Fails if there are more than [`MAX_CHOOSERS`].
    pub fn check(&self) -> Result<(), NamedKeyError> {
        if self.uids.len() + self.gids.len() > MAX_CHOOSERS {
            return Err(NamedKeyError::TooManyChoosers { limit: MAX_CHOOSERS as u32 });
        }
        Ok(())
    }
}

/// Checks that a text can be the name of a key.
pub fn check_name(name: &str) -> Result<(), NamedKeyError> {
    let is_valid = name.len() <= MAX_NAME
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
    if is_valid { Ok(()) } else { Err(NamedKeyError::InvalidName { limit: MAX_NAME as u32 }) }
}

/// A named key and the number of one of its versions, from 1.
pub type KeyVersionId = (KeyId, u32);

/// The secret of a version, encrypted with a master key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct WrappedSecret {
    /// The name of the master key, which is not secret.
    #[n(0)]
    pub master_key: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub ciphertext: Vec<u8>,
}

impl WrappedSecret {
    /// Returns the name of the master key, followed by `@vN` for the version of a transit key.
    pub fn master_key_version(&self) -> String {
        let version = str::from_utf8(&self.ciphertext).ok().and_then(|text| {
            let (number, _) = text.strip_prefix("vault:v")?.split_once(':')?;
            number.parse::<u32>().ok()
        });
        version.map_or_else(|| self.master_key.clone(), |version| format!("{}@v{version}", self.master_key))
    }
}

/// One version of a named key. It exists until it is retired or the key is destroyed, and its secret never changes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct KeyVersionRow {
    #[n(0)]
    pub wrapped: WrappedSecret,
    /// Identifies the request that added the version, so that a retry adds no other.
    #[n(1)]
    pub token: u64,
}

/// A copy of the rows of all named keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamedKeyTable {
    pub keys: BTreeMap<KeyId, NamedKeyRow>,
    pub versions: BTreeMap<KeyVersionId, KeyVersionRow>,
}

impl NamedKeyTable {
    pub fn load(view: &dyn View) -> Result<Self, ViewError> {
        let mut table = Self::default();
        for range in [key::named_keys(), key::key_versions()] {
            for (key, value) in view.page(&range, usize::MAX)? {
                table.update(&RowWrite { key, value: Some(value) })?;
            }
        }
        Ok(table)
    }

    /// Returns whether a write changes the table.
    pub fn covers(write: &RowWrite) -> bool {
        matches!(write.key[..], [b'$', b'k' | b'v', ..])
    }

    /// Applies a write of the state. Returns the version that it adds, rewraps or removes, if any.
    pub fn update(&mut self, RowWrite { key, value }: &RowWrite) -> Result<Option<KeyVersionId>, ViewError> {
        if key.starts_with(b"$v") {
            let id = key::key_version_of(key)?;
            match value {
                Some(value) => self.versions.insert(id, codec::decode(key, value)?),
                None => self.versions.remove(&id),
            };
            return Ok(Some(id));
        }
        if let Some(value) = value.as_ref().filter(|_| key.starts_with(b"$k")) {
            let row: NamedKeyRow = codec::decode(key, value)?;
            self.keys.insert(row.id, row);
        }
        Ok(None)
    }

    /// Returns the key of this name or alias.
    pub fn find(&self, name: &str) -> Option<&NamedKeyRow> {
        self.keys.values().find(|row| row.name == name || row.aliases().iter().any(|alias| alias == name))
    }

    pub fn versions_of(&self, key: KeyId) -> impl Iterator<Item = (&KeyVersionId, &KeyVersionRow)> {
        self.versions.range((key, 0)..=(key, u32::MAX))
    }

    /// Returns the names of the keys in a state.
    pub fn names_in(&self, state: NamedKeyState) -> Vec<String> {
        self.keys.values().filter(|row| row.state == state).map(|row| row.name.clone()).collect()
    }

    /// Returns the master keys that are needed to unwrap all versions, each with its own version if it has one.
    pub fn master_key_versions(&self) -> BTreeSet<String> {
        self.versions.values().map(|row| row.wrapped.master_key_version()).collect()
    }
}
