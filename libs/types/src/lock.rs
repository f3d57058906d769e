//! File locks with the semantics of fcntl(2) and flock(2).
//!
//! 1. Locks of different owners overlap only if both are read locks. Range locks and whole-file locks are independent.
//! 2. The ranges of one owner on an inode are sorted, disjoint and merged. A new lock replaces the owner's earlier
//!    locks where they overlap, and splits them if necessary.
//! 3. Every lock belongs to a live session, and is released when the session ends.

use std::fmt;

use minicbor::{Decode, Encode};

use crate::SessionId;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum LockKind {
    /// Shared with other readers.
    #[n(0)]
    Read,
    #[n(1)]
    Write,
}

impl fmt::Display for LockKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
        })
    }
}

/// The two families of locks, which never conflict with each other, as on Linux.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum LockFamily {
    /// Byte-range locks, as in fcntl(2).
    #[n(0)]
    Ranges,
    /// Whole-file locks, as in flock(2).
    #[n(1)]
    Whole,
}

impl LockFamily {
    pub const fn number(self) -> u8 {
        match self {
            Self::Ranges => 0,
            Self::Whole => 1,
        }
    }

    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Ranges),
            1 => Some(Self::Whole),
            _ => None,
        }
    }
}

/// The bytes `first..=last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct LockRange {
    #[n(0)]
    pub first: u64,
    /// The last byte. `u64::MAX` extends the range to the end of the file, however it grows.
    #[n(1)]
    pub last: u64,
}

impl LockRange {
    pub const ALL: Self = Self { first: 0, last: u64::MAX };

    pub const fn overlaps(self, other: Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }
}

impl fmt::Display for LockRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self { first, last: u64::MAX } => write!(f, "{first}.."),
            Self { first, last } => write!(f, "{first}..={last}"),
        }
    }
}

/// The owner of a lock. A session can have many, such as the processes that use a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct LockOwner {
    #[n(0)]
    pub session: SessionId,
    #[n(1)]
    pub owner: u64,
}

/// A request to lock or unlock a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct LockRequest {
    #[n(0)]
    pub owner: u64,
    #[n(1)]
    pub family: LockFamily,
    /// The range. [`LockFamily::Whole`] always covers the entire file.
    #[n(2)]
    pub range: LockRange,
    /// The kind of lock, or `None` to unlock.
    #[n(3)]
    pub kind: Option<LockKind>,
    /// The process id that is reported to conflicting requests.
    #[n(4)]
    pub pid: u32,
}

/// A lock as it is reported to other owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct HeldLock {
    #[n(0)]
    pub owner: LockOwner,
    #[n(1)]
    pub range: LockRange,
    #[n(2)]
    pub kind: LockKind,
    #[n(3)]
    pub pid: u32,
}

impl HeldLock {
    /// Returns the lock that stands for a delegation to `session`.
    pub const fn of_delegation(session: SessionId) -> Self {
        Self { owner: LockOwner { session, owner: u64::MAX }, range: LockRange::ALL, kind: LockKind::Write, pid: 0 }
    }
}

/// One range that an owner holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct HeldRange {
    #[n(0)]
    pub range: LockRange,
    #[n(1)]
    pub kind: LockKind,
}

/// The locks of one owner and family on one inode. A stored row is never empty.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct LocksRow {
    #[n(0)]
    pub pid: u32,
    /// The ranges: sorted, disjoint and merged (invariant 2).
    #[n(1)]
    pub held: Vec<HeldRange>,
    /// Whether the row stands for a lock delegation. It is then the only row of its inode.
    #[n(2)]
    pub is_delegation: Option<bool>,
}

impl LocksRow {
    /// Locks a range, or unlocks it if `kind` is `None`. Returns whether any lock was released or downgraded.
    pub fn set(&mut self, range: LockRange, kind: Option<LockKind>) -> bool {
        let mut ranges = Vec::with_capacity(self.held.len() + 2);
        let mut has_released_locks = false;
        for existing in self.held.drain(..) {
            has_released_locks |= existing.range.overlaps(range) && kind.is_none_or(|kind| kind < existing.kind);
            if let Some(head_end) = range.first.checked_sub(1)
                && existing.range.first <= head_end
            {
                ranges.push(HeldRange {
                    range: LockRange { last: existing.range.last.min(head_end), ..existing.range },
                    ..existing
                });
            }
            if let Some(tail_start) = range.last.checked_add(1)
                && existing.range.last >= tail_start
            {
                ranges.push(HeldRange {
                    range: LockRange { first: existing.range.first.max(tail_start), ..existing.range },
                    ..existing
                });
            }
        }
        ranges.extend(kind.map(|kind| HeldRange { range, kind }));
        ranges.sort_unstable_by_key(|lock| lock.range.first);
        for next in ranges {
            match self.held.last_mut() {
                Some(last) if last.kind == next.kind && last.range.last.checked_add(1) == Some(next.range.first) => {
                    last.range.last = next.range.last;
                }
                _ => self.held.push(next),
            }
        }
        has_released_locks
    }

    /// Returns the requests that acquire the ranges of this row.
    pub fn requests(&self, family: LockFamily, owner: u64) -> impl Iterator<Item = LockRequest> {
        let pid = self.pid;
        self.held.iter().map(move |held| LockRequest { owner, family, range: held.range, kind: Some(held.kind), pid })
    }

    fn conflict(&self, range: LockRange, kind: LockKind) -> Option<HeldRange> {
        let is_exclusive = |lock: &HeldRange| lock.kind == LockKind::Write || kind == LockKind::Write;
        self.held.iter().copied().find(|lock| lock.range.overlaps(range) && is_exclusive(lock))
    }
}

/// Every lock of one family on one inode.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LockTable {
    rows: Vec<(LockOwner, LocksRow)>,
}

impl LockTable {
    /// Returns the conflicting locks of other owners, at most one for each owner.
    pub fn conflicts(
        &self,
        owner: LockOwner,
        range: LockRange,
        kind: LockKind,
    ) -> impl Iterator<Item = HeldLock> + use<'_> {
        self.rows.iter().filter(move |(holder, _)| *holder != owner).filter_map(move |(holder, row)| {
            let HeldRange { range, kind } = row.conflict(range, kind)?;
            Some(HeldLock { owner: *holder, range, kind, pid: row.pid })
        })
    }

    /// Locks or unlocks a range without checking for conflicts. Returns whether any lock was released or downgraded.
    pub fn set(&mut self, owner: LockOwner, request: &LockRequest) -> bool {
        let index = match self.rows.iter().position(|(holder, _)| *holder == owner) {
            Some(index) => index,
            None => {
                self.rows.push((owner, LocksRow::default()));
                self.rows.len() - 1
            }
        };
        let row = &mut self.rows[index].1;
        // Linux supplies no pid with an unlock.
        if request.kind.is_some() {
            row.pid = request.pid;
        }
        let has_released_locks = row.set(request.range, request.kind);
        if row.held.is_empty() {
            self.rows.remove(index);
        }
        has_released_locks
    }

    /// Returns the number of locked ranges of all owners.
    pub fn range_count(&self) -> usize {
        self.rows.iter().map(|(_, row)| row.held.len()).sum()
    }

    pub fn rows(&self) -> &[(LockOwner, LocksRow)] {
        &self.rows
    }

    pub fn row_of(&self, owner: LockOwner) -> Option<&LocksRow> {
        self.rows.iter().find(|(holder, _)| *holder == owner).map(|(_, row)| row)
    }
}

impl FromIterator<(LockOwner, LocksRow)> for LockTable {
    fn from_iter<I: IntoIterator<Item = (LockOwner, LocksRow)>>(rows: I) -> Self {
        Self { rows: rows.into_iter().collect() }
    }
}
