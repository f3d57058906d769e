//! Directory policies, which new files inherit.

use encryption::KeyId;
use minicbor::{Decode, Encode};
use types::InodeId;
use types::storage_class::ClassId;

use crate::model::arguments::PathRef;
use crate::model::spread::SpreadRule;

/// The defaults of a directory for new files. Unset fields are inherited from its ancestors, and finally from the
/// cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct DirectoryPolicy {
    /// The replication factor.
    #[n(0)]
    pub replication: Option<u8>,
    #[n(1)]
    pub spread: Option<SpreadRule>,
    /// The storage class. Needs level 3.
    #[n(2)]
    pub class: Option<ClassId>,
    /// The encryption key. Needs level 4.
    #[n(3)]
    pub key: Option<KeyId>,
    /// Present, and `true`, if the directory has the key only because it has left the tree of that key. Needs level 5.
    #[n(4)]
    pub is_key_pinned: Option<bool>,
    /// Present, and `true`, if nothing below the directory may get another key. Needs level 5.
    #[n(5)]
    pub is_key_required: Option<bool>,
}

/// The strength with which a directory sets its encryption key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum DirectoryKeyMode {
    /// New files get the key unless their writer chooses another.
    #[n(0)]
    Default,
    /// Like `Default`, until the directory enters a tree with that key.
    #[n(1)]
    Pinned,
    /// No other key is accepted below the directory.
    #[n(2)]
    Required,
}

/// A new value for one field of a [`DirectoryPolicy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum DirectorySetting {
    #[n(0)]
    Replication {
        #[n(0)]
        count: Option<u8>,
    },
    #[n(1)]
    Spread {
        #[n(0)]
        rule: Option<SpreadRule>,
    },
    /// The storage class. Needs level 3.
    #[n(2)]
    Class {
        #[n(0)]
        class: Option<ClassId>,
    },
}

/// The values for the layout of new files in a directory, each with the directory that sets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct InheritedPolicy {
    pub replication: Option<(u8, InodeId)>,
    pub spread: Option<(SpreadRule, InodeId)>,
    pub class: Option<(ClassId, InodeId)>,
}

impl InheritedPolicy {
    pub fn policy(&self) -> DirectoryPolicy {
        DirectoryPolicy {
            replication: self.replication.map(|(count, _)| count),
            spread: self.spread.map(|(rule, _)| rule),
            class: self.class.map(|(class, _)| class),
            key: None,
            is_key_pinned: None,
            is_key_required: None,
        }
    }
}

/// The policy values in effect in a directory, each with the path of the directory that sets it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EffectivePolicy {
    pub replication: Option<(u8, Vec<u8>)>,
    pub spread: Option<(SpreadRule, Vec<u8>)>,
    pub class: Option<(ClassId, Vec<u8>)>,
    pub key: Option<(KeyId, Vec<u8>)>,
    pub required_key: Option<(KeyId, Vec<u8>)>,
}

/// The path or key at which a file will be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IntendedPath {
    Place(PathRef),
    Key { bucket: String, key: Vec<u8> },
}
