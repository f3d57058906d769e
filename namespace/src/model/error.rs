//! The refusals of commands and queries, in one file for each subject. `table` describes the syntax of their rows.

#[macro_use]
mod table;

// These subjects share the numbers of `Error`.
#[macro_use]
mod access;
#[macro_use]
mod attributes;
#[macro_use]
mod blocks;
#[macro_use]
mod cluster;
#[macro_use]
mod content;
#[macro_use]
mod identities;
#[macro_use]
mod objects;
#[macro_use]
mod paths;
#[macro_use]
mod sessions;

// These have enums and numbers of their own.
mod class;
mod encryption;
mod feed;
mod journal;
mod named_key;
mod notification;
mod snapshot;
mod stripe;
mod version;

use types::lock::{HeldLock, LockRange};
use types::{
    BlockId, ByteSize, ClusterId, Code, GenStamp, InodeId, JobId, NodeId, PathError, Reason, Sequence, SessionId,
    StorageId, Timestamp, TrashId,
};

pub use self::encryption::EncryptionError;
use crate::model::arguments::PathRef;
use crate::model::delegation::Delegation;
use crate::model::inode::InodeKind;
use crate::model::path;
use crate::model::principal::Right;
use crate::model::usage::QuotaKind;
pub use class::StorageClassError;
pub use feed::FeedError;
pub use journal::JournalError;
pub use named_key::NamedKeyError;
pub use notification::NotificationError;
pub use snapshot::SnapshotError;
pub use stripe::StripeError;
pub use version::VersionError;

merge_subjects!([access attributes blocks cluster content identities objects paths sessions] {
    /// The refusal of a command or a query. A command's refusal is stored with its session, like any other reply.
    enum Error;
    nested Snapshot(SnapshotError) = 290;
    nested Version(VersionError) = 300;
    nested Journal(JournalError) = 310;
    nested Stripe(StripeError) = 330;
    nested Class(StorageClassError) = 340;
    nested Encryption(EncryptionError) = 422;
    nested NamedKey(NamedKeyError) = 421;
    nested Feed(FeedError) = 440;
    nested Notification(NotificationError) = 445;
});

/// Formats the end of a lease's soft limit as a clause of an error message.
fn soft_limit_clause(soft_limit: Option<Timestamp>) -> String {
    soft_limit.map_or_else(String::new, |end| format!(", whose soft limit ends at {}", rfc3339(end)))
}

/// Returns the command that lets a subject sign in as a user.
fn trust_command(name: &str, provider: &str, subject: &str) -> String {
    format!("ashlar admin user trust {name} --provider {provider} --subject {}", types::shell_word(subject))
}

pub(crate) fn rfc3339(time: Timestamp) -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + std::time::Duration::from_nanos(time.nanos()))
}

fn nanos(nanos: u64) -> humantime::FormattedDuration {
    humantime::format_duration(std::time::Duration::from_nanos(nanos))
}

impl Error {
    /// Returns the code that the caller receives.
    pub fn code(&self) -> Code {
        self.class().code()
    }

    /// Returns the error for a path that does not parse.
    pub(crate) fn path(bytes: &[u8], reason: &PathError) -> Self {
        /// The number of bytes of an invalid path that the message includes.
        const MAX_DISPLAYED: usize = 200;
        let path = String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_DISPLAYED)]).into_owned();
        match reason {
            PathError::PathTooLong { .. } | PathError::NameTooLong { .. } => {
                Self::NameTooLong { path, reason: reason.to_string() }
            }
            PathError::EmptyName | PathError::DotName { .. } | PathError::BadByte => {
                Self::InvalidPath { path, reason: reason.to_string() }
            }
        }
    }
}
