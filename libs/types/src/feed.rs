//! The values that describe change feeds and their events.

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};

use crate::ids::{ClusterId, FeedId};

/// A position in a change feed, between two events. Its text form can be stored and parsed again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeedCursor {
    pub cluster: ClusterId,
    pub feed: FeedId,
    /// The sequence number of the next event. The events of a feed have consecutive numbers.
    pub next: u64,
}

/// The error for text that is not a [`FeedCursor`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a cursor of a change feed; use the cursor of an event unchanged")]
pub struct ParseCursorError;

impl fmt::Display for FeedCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.cluster, self.feed.get(), self.next)
    }
}

impl FromStr for FeedCursor {
    type Err = ParseCursorError;

    /// Ignores surrounding white space and a byte order mark, which editors add to a file.
    fn from_str(text: &str) -> Result<Self, ParseCursorError> {
        let mut parts = text.trim_start_matches('\u{feff}').trim().splitn(3, '-');
        let mut parse = || {
            let cluster = parts.next()?.parse().ok()?;
            let feed = FeedId::new(parts.next()?.parse().ok()?);
            let next = parts.next()?.parse().ok()?;
            Some(Self { cluster, feed, next })
        };
        parse().ok_or(ParseCursorError)
    }
}

/// The position at which a reader begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FeedStart {
    /// After the newest event.
    Now,
    /// Before the oldest event that is stored.
    Oldest,
    /// At the moment of this snapshot of the directory that is read.
    Snapshot(String),
    Cursor(FeedCursor),
}

/// The kind of change that an event reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum EventKind {
    /// An entry has appeared. It replaces any entry of the same name.
    #[n(0)]
    Created,
    /// A writer has closed a file, or has committed a change of its content.
    #[n(1)]
    Written,
    /// An entry has moved. It replaces any entry of its new name.
    #[n(2)]
    Renamed,
    #[n(3)]
    Removed,
    /// Attributes have changed, and the content has not.
    #[n(4)]
    Attributes,
}

impl EventKind {
    pub const ALL: [Self; 5] = [Self::Created, Self::Written, Self::Renamed, Self::Removed, Self::Attributes];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Written => "written",
            Self::Renamed => "renamed",
            Self::Removed => "removed",
            Self::Attributes => "attributes",
        }
    }
}

/// The origin of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
pub enum EventCause {
    /// Any cause without a value of its own.
    #[n(0)]
    Request,
    /// A copy of an object.
    #[n(1)]
    Copy,
    /// The completion of a multipart upload.
    #[n(2)]
    Multipart,
    /// A lifecycle rule of a bucket.
    #[n(3)]
    Lifecycle,
    /// The time to live of a directory.
    #[n(4)]
    Ttl,
    /// A move into the trash or out of it.
    #[n(5)]
    Trash,
    /// The cluster has closed a file whose writer is lost, so the file may be incomplete. From level 5 on.
    #[n(6)]
    WriterLost,
}

impl EventCause {
    pub const ALL: &[Self] =
        &[Self::Request, Self::Copy, Self::Multipart, Self::Lifecycle, Self::Ttl, Self::Trash, Self::WriterLost];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Request => "request",
            Self::Copy => "copy",
            Self::Multipart => "multipart",
            Self::Lifecycle => "lifecycle",
            Self::Ttl => "ttl",
            Self::Trash => "trash",
            Self::WriterLost => "writer_lost",
        }
    }
}

/// An attribute whose change is an event. The discriminant is its bit in a stored set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangedAttribute {
    Mode = 1,
    /// The owner or the group.
    Owner = 2,
    /// The modification time of a file was set explicitly.
    Mtime = 4,
    Replication = 8,
    Acl = 16,
    Xattrs = 32,
    /// A writer has taken or released the lease.
    Lease = 64,
}

impl ChangedAttribute {
    const ALL: [Self; 7] =
        [Self::Mode, Self::Owner, Self::Mtime, Self::Replication, Self::Acl, Self::Xattrs, Self::Lease];

    /// Returns the members of a set. Unknown bits are ignored.
    pub fn from_bits(bits: u32) -> Vec<Self> {
        Self::ALL.into_iter().filter(|attribute| bits & *attribute as u32 != 0).collect()
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Mode => "mode",
            Self::Owner => "owner",
            Self::Mtime => "mtime",
            Self::Replication => "replication",
            Self::Acl => "acl",
            Self::Xattrs => "xattrs",
            Self::Lease => "lease",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "abababababababababababababababab-7-90";

    #[test]
    fn cursor_keeps_its_text() {
        let cursor = FeedCursor { cluster: ClusterId::from_bytes([0xab; 16]), feed: FeedId::new(7), next: 90 };
        assert_eq!(cursor.to_string(), TEXT);
        assert_eq!(format!("\u{feff}{TEXT}\r\n").parse(), Ok(cursor));
    }

    #[test]
    fn malformed_cursors_are_refused() {
        let overflow = format!("{TEXT}{}", u64::MAX);
        for text in ["", "--", "é-1-2", &TEXT[1..], &TEXT[..34], &format!("{TEXT}-1"), &overflow] {
            assert_eq!(text.parse::<FeedCursor>(), Err(ParseCursorError), "{text}");
        }
    }
}
