//! The description of an operation for the audit log and the metrics.

use types::InodeId;

use crate::model::arguments::{FileDestination, PathRef};

/// The category of an operation in the audit log and in latency metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditClass {
    /// An operation that changes names, contents or permissions.
    Change,
    /// An operation that reads names, contents or attributes.
    Read,
    /// A step of an operation that has an entry of its own, or housekeeping of a client or of the leader.
    Internal,
}

/// The object of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuditSubject {
    Place(PathRef),
    Key { bucket: String, key: Vec<u8> },
    Text(String),
}

impl AuditSubject {
    pub fn key(bucket: &str, key: &[u8]) -> Self {
        Self::Key { bucket: bucket.to_owned(), key: key.to_vec() }
    }

    pub fn bucket(name: &str) -> Self {
        Self::key(name, b"")
    }
}

impl From<&PathRef> for AuditSubject {
    fn from(place: &PathRef) -> Self {
        Self::Place(place.clone())
    }
}

impl From<&FileDestination> for AuditSubject {
    fn from(destination: &FileDestination) -> Self {
        Self::from(&destination.place)
    }
}

impl From<InodeId> for AuditSubject {
    fn from(inode: InodeId) -> Self {
        Self::Place(PathRef { base: inode, path: Vec::new() })
    }
}

impl From<String> for AuditSubject {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

/// An operation as the audit log and the metrics name it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditedOperation {
    /// The name of the operation. It must stay stable, because scripts and dashboards match it.
    pub name: &'static str,
    pub class: AuditClass,
    /// The objects of the operation. The second is set only by operations on two objects.
    pub subjects: [Option<AuditSubject>; 2],
}

impl AuditedOperation {
    pub const fn change(name: &'static str) -> Self {
        Self { name, class: AuditClass::Change, subjects: [None, None] }
    }

    pub const fn read(name: &'static str) -> Self {
        Self { name, class: AuditClass::Read, subjects: [None, None] }
    }

    pub const fn internal(name: &'static str) -> Self {
        Self { name, class: AuditClass::Internal, subjects: [None, None] }
    }

    #[must_use]
    pub fn on(mut self, subject: impl Into<AuditSubject>) -> Self {
        self.subjects[0] = Some(subject.into());
        self
    }

    #[must_use]
    pub fn and(mut self, second: impl Into<AuditSubject>) -> Self {
        self.subjects[1] = Some(second.into());
        self
    }
}
