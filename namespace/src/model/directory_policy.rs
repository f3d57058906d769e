//! Policies of directories for the files that are created below.

use minicbor::{Decode, Encode};
use types::InodeId;
use types::storage_class::ClassId;

use crate::model::arguments::Where;
use crate::model::spread::SpreadRule;

/// What is absent is left to the directories above, and at last to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct DirectoryPolicy {
    /// Wanted replicas of each block.
    #[n(0)]
    pub replication: Option<u8>,
    #[n(1)]
    pub spread: Option<SpreadRule>,
    /// Needs level 3.
    #[n(2)]
    pub class: Option<ClassId>,
}

/// One field of a [`DirectoryPolicy`] as it is to be from now on.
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
    /// Needs level 3.
    #[n(2)]
    Class {
        #[n(0)]
        class: Option<ClassId>,
    },
}

/// What holds in a directory, and which directory says so.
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
        }
    }
}

/// What holds in a directory, and the path of the directory that says so.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EffectivePolicy {
    pub replication: Option<(u8, Vec<u8>)>,
    pub spread: Option<(SpreadRule, Vec<u8>)>,
    pub class: Option<(ClassId, Vec<u8>)>,
}

/// Where a file is to be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IntendedPath {
    Place(Where),
    Key { bucket: String, key: Vec<u8> },
}
