//! The storage classes of a cluster, and the progress of files towards their class.

use std::ops::AddAssign;

use serde::Serialize;
use types::storage_class::{ClassError, StorageClass};

use types::Reason;

use crate::model::error::Fault;

/// The storage classes of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClassCatalog {
    /// The classes, in the order in which they were first defined. None is ever removed.
    pub classes: Vec<StorageClass>,
    /// The name of the default class, which applies to files without an explicit one.
    pub default: String,
}

/// Returns the classes of a new cluster.
impl Default for ClassCatalog {
    fn default() -> Self {
        let classes = Vec::from(StorageClass::built_in());
        Self { default: classes[0].name.clone(), classes }
    }
}

impl ClassCatalog {
    /// Returns the class with this name, ignoring case.
    pub fn find(&self, name: &str) -> Option<&StorageClass> {
        self.classes.iter().find(|class| class.name.eq_ignore_ascii_case(name))
    }

    /// Returns the names of all classes, separated by commas.
    pub fn names(&self) -> String {
        self.classes.iter().map(|class| &*class.name).collect::<Vec<_>>().join(", ")
    }
}

/// The share of a file that is stored as its class requests. Holes and inline content do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[non_exhaustive]
pub struct ClassProgress {
    /// The bytes of the file that are stored in blocks.
    pub bytes: u64,
    /// The bytes that are erasure-coded.
    pub coded_bytes: u64,
    /// The bytes that do not yet have the medium and the code that their class requests at their current age.
    pub waiting_bytes: u64,
}

impl AddAssign for ClassProgress {
    fn add_assign(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.coded_bytes = self.coded_bytes.saturating_add(other.coded_bytes);
        self.waiting_bytes = self.waiting_bytes.saturating_add(other.waiting_bytes);
    }
}

/// Reads the name of a class from a reply, in which an empty name means none.
pub(crate) fn class_name(wire: &str) -> Option<String> {
    (!wire.is_empty()).then(|| wire.to_owned())
}

/// Converts the name of a class to upper case, and refuses an invalid name.
pub(crate) fn normalize(name: &str) -> Result<String, Fault> {
    let class = StorageClass { name: name.to_ascii_uppercase(), stages: Vec::new(), ignores_racks: false };
    match class.validate() {
        Err(error @ ClassError::Name(_)) => Err(Fault::refused(Reason::UnknownClass, error)),
        _ => Ok(class.name),
    }
}
