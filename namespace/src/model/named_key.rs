//! Named encryption keys, which directories and files refer to.

use encryption::KeyId;
use minicbor::{Decode, Encode};
use types::{ClusterLevel, Timestamp};

use crate::model::key;
use crate::model::rows::Rows;
use crate::model::view::{View, ViewError};

/// The cluster level that introduces encryption.
pub const SINCE: ClusterLevel = ClusterLevel::new(4);
/// The maximum length of the name of a key, in bytes.
pub const MAX_NAME: usize = 64;

/// A named key without its wrapped versions. Each request for encrypted content reads this row, which is never removed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NamedKeyRow {
    #[n(0)]
    pub id: KeyId,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub state: NamedKeyState,
    /// The version for new content, or `None` until the namenodes have unwrapped the first one.
    #[n(3)]
    pub active_version: Option<u32>,
    #[n(4)]
    pub choosers: KeyChoosers,
    #[n(5)]
    pub created: Timestamp,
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
    pub fn load(view: &impl View, id: KeyId) -> Result<Self, ViewError> {
        view.require(&key::named_key(id))
    }

    /// Returns the key of this name, if there is one.
    pub fn find(view: &impl View, name: &str) -> Result<Option<Self>, ViewError> {
        view.row(&key::named_key_id(name))?.map(|id| Self::load(view, id)).transpose()
    }
}
