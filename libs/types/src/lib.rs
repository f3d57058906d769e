//! The basic types of Ashlar: IDs, units, checksums, paths and error codes.
//!
//! The crate is pure: it has no IO, clock or randomness. Numbers with different meanings have different types with
//! private fields, so that a length cannot be passed as an offset.
//!
//! Invariants, cited by tests:
//! 1. An id is never reused and never zero, except [`InodeId::NONE`], which names no inode.
//! 2. IDs and units round-trip through [`std::fmt::Display`] and [`std::str::FromStr`].
//! 3. A [`Path`] is always in normal form: no empty, `.` or `..` component, no NUL, within the limits.

pub mod acl;
pub mod checksum;
pub mod deferred;
pub mod duration;
mod error;
pub mod feed;
mod ids;
pub mod inventory;
pub mod journal;
mod level;
pub mod lifecycle;
#[doc(hidden)]
pub mod limits;
#[doc(hidden)]
pub mod lock;
#[doc(hidden)]
pub mod lock_delegation;
#[doc(hidden)]
pub mod names;
pub mod notification;
mod number;
pub mod object_key;
mod path;
mod printable;
#[doc(hidden)]
pub mod reserve;
#[doc(hidden)]
pub mod secret;
mod shell;
pub mod storage_class;
pub mod tags;
pub mod text;
pub mod token;
mod units;
pub mod versioning;

/// The maximum link count up to which changes of an inode are also reported to watchers of its parent directories.
/// Watchers of the inode itself are always notified.
pub const WATCHED_NAMES: u32 = 32;

/// The time for which an operation waits for a file to be closed. A mount reports a close after close(2) has returned.
pub const CLOSE_GRACE: std::time::Duration = std::time::Duration::from_secs(2);

/// The name under which a directory shows its snapshots. No listing includes it.
pub const SNAPSHOT_DIRECTORY: &str = ".snapshot";

/// The maximum length of a file. It keeps directory totals far from overflowing 64 bits.
pub const MAX_FILE: ByteSize = ByteSize::new(1 << 50);

pub use error::{Code, ErrorClass, ErrorKind, Reason};
#[doc(hidden)]
pub use error::{RejectedPlace, Rejection};
pub use ids::{
    BlockId, ClusterId, DiskId, FeedId, GenStamp, InodeId, JobId, LogIndex, NodeId, ParseIdError, Sequence, SessionId,
    SnapshotId, StorageId, StripeId, SubscriptionId, Term, TrashId, VersionId,
};
pub use level::ClusterLevel;
pub use number::{count, thousands};
pub use path::{MAX_NAME, MAX_PATH, Name, Path, PathError};
pub use printable::{Printable, printable_json};
pub use shell::shell_word;
pub use units::{BlockOffset, ByteSize, FileOffset, ParseUnitError, Timestamp};
