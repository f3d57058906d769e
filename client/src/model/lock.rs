//! Locks on files and on ranges of bytes.

use types::lock;

/// The family of a lock. Locks of different families never conflict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockFamily {
    /// A byte-range lock, as with fcntl(2).
    Ranges,
    /// A whole-file lock, as with flock(2).
    Whole,
}

/// The mode of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockKind {
    /// A shared lock.
    Read,
    /// An exclusive lock.
    Write,
}

/// A request to acquire, change or release an advisory lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LockRequest {
    /// The id of the lock owner within this client, such as a process or an open file.
    pub owner: u64,
    /// The family of the lock.
    pub family: LockFamily,
    /// The offset of the first byte of the range; ignored for [`LockFamily::Whole`].
    pub first: u64,
    /// The offset of the last byte of the range, inclusive; ignored for [`LockFamily::Whole`].
    ///
    /// `u64::MAX` covers the rest of the file, however far it grows.
    pub last: u64,
    /// The requested mode, or `None` to unlock.
    pub kind: Option<LockKind>,
    /// The process id that is reported to owners whose requests conflict with this lock.
    pub pid: u32,
}

impl LockRequest {
    /// Returns the request as lock tables take it.
    pub(crate) fn normalized(self) -> lock::LockRequest {
        let (family, range) = match self.family {
            LockFamily::Ranges => (lock::LockFamily::Ranges, lock::LockRange { first: self.first, last: self.last }),
            LockFamily::Whole => (lock::LockFamily::Whole, lock::LockRange::ALL),
        };
        let kind = self.kind.map(|kind| match kind {
            LockKind::Read => lock::LockKind::Read,
            LockKind::Write => lock::LockKind::Write,
        });
        lock::LockRequest { owner: self.owner, family, range, kind, pid: self.pid }
    }
}

/// A conflicting lock that another owner holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldLock {
    /// The session that holds the lock.
    pub session: types::SessionId,
    /// The id of the owner within that session.
    pub owner: u64,
    /// The offset of the first locked byte.
    pub first: u64,
    /// The offset of the last locked byte, inclusive.
    pub last: u64,
    /// The mode of the lock.
    pub kind: LockKind,
    /// The process id that the owner supplied.
    pub pid: u32,
}
