//! The sums that every directory keeps over what lies below it (invariant 3).

use types::{ByteSize, InodeId};

use crate::model::{Body, DirectoryRow, FileBody, Rows, View, ViewError, key};
use crate::rules::transaction::Transaction;

/// What a change adds to the sums of every directory above it; taken away by [`UsageChange::negated`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct UsageChange {
    files: i64,
    directories: i64,
    bytes: i64,
    raw_bytes: i64,
    /// Of `DirectoryProtection::guarded`.
    guarded: i64,
}

impl UsageChange {
    pub(crate) fn file(file: &FileBody) -> Self {
        let raw = raw_bytes(file.length, file.replication);
        Self { files: 1, directories: 0, bytes: signed(file.length.get()), raw_bytes: signed(raw), guarded: 0 }
    }

    /// What is no directory, by its counting name.
    pub(crate) fn of_one(body: &Body) -> Self {
        match body {
            Body::File(file) => Self::file(file),
            Body::Symlink(_) | Body::Special(_) => Self { files: 1, ..Self::default() },
            Body::Directory => Self::default(),
        }
    }

    /// A directory and everything below it.
    pub(crate) fn directory(row: &DirectoryRow) -> Self {
        let usage = row.usage;
        Self {
            files: signed(usage.files),
            directories: signed(usage.directories) + 1,
            bytes: signed(usage.bytes),
            raw_bytes: signed(usage.raw_bytes),
            guarded: signed(row.protection().guarded),
        }
    }

    /// A file whose length or wanted replicas change.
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

    fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).expect("limits keep every sum below 2^63")
}

fn raw_bytes(length: ByteSize, replication: u8) -> u64 {
    length.get() * u64::from(replication)
}

/// A change of one directory's own entries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EntryCountChange {
    /// Whether the times of the directory change: not when something below changed, and the entries did not.
    touched: bool,
    number: i64,
    subdirectories: i64,
}

impl EntryCountChange {
    pub(crate) const SAME: Self = Self { touched: false, number: 0, subdirectories: 0 };
    /// One replaced or renamed: the number does not change.
    pub(crate) const TOUCHED: Self = Self { touched: true, ..Self::SAME };

    pub(crate) fn added(body: &Body) -> Self {
        Self { touched: true, number: 1, subdirectories: i64::from(*body == Body::Directory) }
    }

    pub(crate) fn removed(body: &Body) -> Self {
        Self { touched: true, number: -1, subdirectories: -i64::from(*body == Body::Directory) }
    }

    pub(crate) fn exchanged(old: &Body, new: &Body) -> Self {
        let (old, new) = (Self::removed(old), Self::added(new));
        Self { touched: true, number: 0, subdirectories: old.subdirectories + new.subdirectories }
    }
}

/// Applies a change inside `directory` to its sums and to those of all directories above. In a removed tree it ends at
/// the top of that.
pub(crate) fn account<V: View>(
    txn: &mut Transaction<'_, V>,
    directory: InodeId,
    entries: EntryCountChange,
    delta: UsageChange,
) -> Result<(), ViewError> {
    let mut at = directory;
    let mut entries = entries;
    // Stands in for what an old row does not count.
    let mut unknown = u64::from(u32::MAX);
    while at != InodeId::NONE {
        let Some(mut row) = txn.rows.directory(at)? else { return Ok(()) };
        if entries.touched {
            row.mtime = txn.now;
            row.ctime = txn.now;
        } else if delta.is_nothing() {
            return Ok(());
        }
        let mut protection = row.protection();
        let usage = &mut row.usage;
        let sums = [
            (row.subdirectories.as_mut().unwrap_or(&mut unknown), entries.subdirectories),
            (&mut usage.entries, entries.number),
            (&mut usage.files, delta.files),
            (&mut usage.directories, delta.directories),
            (&mut usage.bytes, delta.bytes),
            (&mut usage.raw_bytes, delta.raw_bytes),
            (&mut protection.guarded, delta.guarded),
        ];
        for (sum, change) in sums {
            let changed = sum.checked_add_signed(change).filter(|sum| i64::try_from(*sum).is_ok());
            *sum = changed.ok_or_else(|| ViewError::Row {
                key: key::show(&key::directory(at)),
                reason: format!("its sum {sum} cannot change by {change}"),
            })?;
        }
        row.set_protection(protection);
        if row.quota.is_some() {
            txn.watch_quota(at);
        }
        txn.put_directory(at, &row);
        entries = EntryCountChange::SAME;
        at = row.parent;
    }
    Ok(())
}

/// A file below `directory` got longer, or wants another number of replicas.
pub(crate) fn account_change<V: View>(
    txn: &mut Transaction<'_, V>,
    directory: InodeId,
    delta: UsageChange,
) -> Result<(), ViewError> {
    account(txn, directory, EntryCountChange::SAME, delta)
}

/// Counts that a directory has gained or lost its snapshots or its versioning.
pub(crate) fn account_guarded<V: View>(
    txn: &mut Transaction<'_, V>,
    directory: InodeId,
    guarded: i64,
) -> Result<(), ViewError> {
    account_change(txn, directory, UsageChange { guarded, ..UsageChange::default() })
}

/// Something below `from` counts below `to` from now on, although nobody moved it there. The sums of `from` are the
/// caller's, as for any name that goes.
pub(crate) fn hand_over<V: View>(
    txn: &mut Transaction<'_, V>,
    from: InodeId,
    to: InodeId,
    delta: UsageChange,
) -> Result<(), ViewError> {
    account(txn, to, EntryCountChange::SAME, delta)?;
    for (directory, delta) in [(from, delta.negated()), (to, delta)] {
        let mut at = directory;
        while let Some(row) = txn.rows.directory(at)? {
            if row.quota.is_some() {
                txn.note_handed_over(at, delta.files, delta.raw_bytes);
            }
            at = row.parent;
        }
    }
    Ok(())
}
