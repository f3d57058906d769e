//! The settings of the audit log.

use std::path::PathBuf;

use namespace::audit::AuditClass;
use serde::{Deserialize, Serialize};
use types::{ByteSize, Code, ErrorKind};

/// The operations that the audit log records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Audit {
    /// No operations.
    Off,
    /// Operations that were refused for lack of permission.
    Denied,
    /// Denials, and all operations that change names, contents or permissions, whether or not they succeed.
    #[default]
    Changes,
    /// Denials, changes and queries.
    All,
}

impl Audit {
    /// Returns whether an operation with this result is recorded.
    pub(crate) fn should_log(self, class: AuditClass, error_code: Option<Code>) -> bool {
        let denied = error_code.is_some_and(|code| code.kind() == ErrorKind::Denied && code != Code::Deadlock);
        match self {
            Self::Off => false,
            // Invariant 1 of the audit log.
            _ if denied => true,
            Self::Denied => false,
            Self::Changes => class == AuditClass::Change,
            Self::All => class != AuditClass::Internal,
        }
    }
}

/// The file of the audit log, and its rotation.
#[derive(Debug, Clone)]
pub(crate) struct AuditTarget {
    pub(crate) path: PathBuf,
    /// The size above which the file is rotated.
    pub(crate) size: ByteSize,
    /// The number of rotated files that are kept.
    pub(crate) keep: u32,
}
