//! The storage classes of a cluster.

use std::time::Duration;

use minicbor::{Decode, Encode};
use types::storage_class::{ClassId, ClassStage, StorageClass};
use types::{ClusterLevel, Timestamp};

use crate::model::block::BlockRow;
use crate::model::error::StorageClassError;
use crate::model::rows::Rows;
use crate::model::view::{RowWrite, View, ViewError};
use crate::model::{codec, key};

/// The cluster level from which files have classes and blocks have an age.
pub const SINCE: ClusterLevel = ClusterLevel::new(3);
/// The most classes of a cluster, including the built-in ones.
pub const MAX_CLASSES: usize = 64;

/// All classes, and the one of blocks that name none. It is one row, which is absent until an operator changes it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ClassTable {
    /// Indexed by id.
    #[n(0)]
    pub classes: Vec<StorageClass>,
    #[n(1)]
    pub default: ClassId,
}

impl Default for ClassTable {
    fn default() -> Self {
        Self { classes: StorageClass::built_in().into(), default: ClassId::STANDARD }
    }
}

/// The storage that its class requests for a block at present.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StorageGoal {
    pub class: ClassId,
    pub stage: ClassStage,
    pub ignores_racks: bool,
    /// The racks beyond the first whose loss a stripe must survive, because the block has the policy `spread`. Only `Facts::goal` sets it.
    pub extra_racks: u8,
}

impl ClassTable {
    /// Reads the classes of a state.
    pub fn load(view: &dyn View) -> Result<Self, ViewError> {
        Ok(view.row(key::CLASSES)?.unwrap_or_default())
    }

    /// Returns the classes after these writes, if the writes change them.
    pub fn written_by(writes: &[RowWrite]) -> Result<Option<Self>, ViewError> {
        let value = writes.iter().rfind(|write| write.key == key::CLASSES).and_then(|write| write.value.as_ref());
        value.map(|value| codec::decode(key::CLASSES, value)).transpose()
    }

    pub fn get(&self, class: ClassId) -> Option<&StorageClass> {
        self.classes.get(usize::from(class.get()))
    }

    /// Returns the class with a name, in upper or lower case.
    pub fn find(&self, name: &str) -> Result<ClassId, StorageClassError> {
        let found = (0..).zip(&self.classes).find(|(_, class)| class.name.eq_ignore_ascii_case(name));
        found.map(|(number, _)| ClassId::new(number)).ok_or_else(|| self.unknown(name))
    }

    /// Refuses an id that no class has.
    pub(crate) fn check(&self, class: ClassId) -> Result<(), StorageClassError> {
        self.get(class).map(drop).ok_or_else(|| self.unknown(&format!("#{}", class.get())))
    }

    fn unknown(&self, name: &str) -> StorageClassError {
        let known = self.classes.iter().map(|class| class.name.clone()).collect();
        StorageClassError::Unknown { name: name.to_owned(), known }
    }

    /// Returns the storage that its class requests for a committed block.
    pub fn goal(&self, row: &BlockRow, now: Timestamp) -> StorageGoal {
        self.goal_at(row.class, age(row.committed_at, now))
    }

    /// Returns the ages at which the stages of a class, or else of the default one, begin.
    pub(crate) fn stage_ages(&self, class: Option<ClassId>) -> impl Iterator<Item = Duration> {
        self.get(class.unwrap_or(self.default)).into_iter().flat_map(|class| &class.stages).map(|stage| stage.age)
    }

    /// Returns the storage that a class, or else the default one, requests for blocks of an age.
    pub fn goal_at(&self, class: Option<ClassId>, age: Duration) -> StorageGoal {
        let class = class.unwrap_or(self.default);
        let Some(definition) = self.get(class) else { return StorageGoal { class, ..StorageGoal::default() } };
        let stage = definition.stage_index(age).map(|index| definition.stages[index]).unwrap_or_default();
        StorageGoal { class, stage, ignores_racks: definition.ignores_racks, extra_racks: 0 }
    }
}

/// Returns the age of a block with this commit time. A block without one is older than any stage.
pub fn age(committed_at: Option<Timestamp>, now: Timestamp) -> Duration {
    committed_at.map_or(Duration::MAX, |at| Duration::from_nanos(now.nanos().saturating_sub(at.nanos())))
}
