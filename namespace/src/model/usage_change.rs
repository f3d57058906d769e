//! Changes to the usage of directories.

use types::ByteSize;

use crate::model::directory::DirectoryRow;
use crate::model::inode::{FileBody, InodeBody};

/// The amounts that a change adds to the sums of each ancestor directory. [`UsageChange::negated`] reverses them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct UsageChange {
    pub(crate) files: i64,
    pub(crate) directories: i64,
    pub(crate) bytes: i64,
    pub(crate) raw_bytes: i64,
    /// The change of `DirectoryProtection::guarded`.
    pub(crate) guarded: i64,
}

impl UsageChange {
    pub(crate) fn file(file: &FileBody) -> Self {
        let raw = raw_bytes(file.length, file.replication);
        Self { files: 1, directories: 0, bytes: to_signed(file.length.get()), raw_bytes: to_signed(raw), guarded: 0 }
    }

    /// Returns the usage of one inode, or zero for a directory.
    pub(crate) fn of_inode(body: &InodeBody) -> Self {
        match body {
            InodeBody::File(file) => Self::file(file),
            InodeBody::Symlink(_) | InodeBody::Special(_) => Self { files: 1, ..Self::default() },
            InodeBody::Directory => Self::default(),
        }
    }

    /// Returns the usage of a directory together with its subtree.
    pub(crate) fn directory(row: &DirectoryRow) -> Self {
        let usage = row.usage;
        Self {
            files: to_signed(usage.files),
            directories: to_signed(usage.directories) + 1,
            bytes: to_signed(usage.bytes),
            raw_bytes: to_signed(usage.raw_bytes),
            guarded: to_signed(row.protection().guarded),
        }
    }

    /// Returns the difference `after - before`.
    pub(crate) const fn between(before: Self, after: Self) -> Self {
        after.plus(before.negated())
    }

    pub(crate) const fn negated(self) -> Self {
        Self {
            files: -self.files,
            directories: -self.directories,
            bytes: -self.bytes,
            raw_bytes: -self.raw_bytes,
            guarded: -self.guarded,
        }
    }

    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            files: self.files + other.files,
            directories: self.directories + other.directories,
            bytes: self.bytes + other.bytes,
            raw_bytes: self.raw_bytes + other.raw_bytes,
            guarded: self.guarded + other.guarded,
        }
    }

    pub(crate) fn is_zero(&self) -> bool {
        *self == Self::default()
    }
}

fn to_signed(count: u64) -> i64 {
    i64::try_from(count).expect("limits keep every sum below 2^63")
}

fn raw_bytes(length: ByteSize, replication: u8) -> u64 {
    length.get() * u64::from(replication)
}
