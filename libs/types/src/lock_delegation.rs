//! The locks of a file while they are delegated. The holder decides requests with this table, and the namenodes validate
//! the returned locks with it.

use crate::SessionId;
use crate::lock::{HeldLock, LockFamily, LockOwner, LockRange, LockRequest, LockTable, LocksRow};

/// The maximum number of locked ranges under one delegation.
pub const MAX_DELEGATED_LOCKS: usize = 256;

const FAMILIES: [LockFamily; 2] = [LockFamily::Ranges, LockFamily::Whole];

/// The reason why a [`DelegatedLockTable`] refuses a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockRefusal {
    Conflict(HeldLock),
    /// The range ends before it starts, or a whole-file lock does not cover the file.
    BadRange(LockRange),
    /// The result would exceed [`MAX_DELEGATED_LOCKS`].
    Full,
}

/// The locks of both families that one session holds on one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegatedLockTable {
    session: SessionId,
    tables: [LockTable; 2],
}

impl DelegatedLockTable {
    /// Builds the table in which all of `locks` are granted.
    pub fn new(session: SessionId, locks: &[LockRequest]) -> Result<Self, LockRefusal> {
        let mut table = Self { session, tables: Default::default() };
        locks.iter().try_for_each(|lock| table.set(lock))?;
        Ok(table)
    }

    pub const fn session(&self) -> SessionId {
        self.session
    }

    /// Returns the lowest lock of another owner that conflicts with a request.
    pub fn conflict(&self, request: &LockRequest) -> Option<HeldLock> {
        let owner = LockOwner { session: self.session, owner: request.owner };
        let table = &self.tables[usize::from(request.family.number())];
        table.conflicts(owner, request.range, request.kind?).min_by_key(|lock| lock.range.first)
    }

    /// Locks or unlocks a range. A refusal changes nothing.
    pub fn set(&mut self, request: &LockRequest) -> Result<(), LockRefusal> {
        let LockRequest { owner, family, range, kind, .. } = *request;
        if range.first > range.last || (family == LockFamily::Whole && range != LockRange::ALL) {
            return Err(LockRefusal::BadRange(range));
        }
        if let Some(held) = self.conflict(request) {
            return Err(LockRefusal::Conflict(held));
        }
        let owner = LockOwner { session: self.session, owner };
        let total = self.range_count();
        let table = &mut self.tables[usize::from(family.number())];
        let mut row = table.row_of(owner).cloned().unwrap_or_default();
        let of_other_owners = total - row.held.len();
        row.set(range, kind);
        if of_other_owners + row.held.len() > MAX_DELEGATED_LOCKS {
            return Err(LockRefusal::Full);
        }
        table.set(owner, request);
        Ok(())
    }

    /// Releases all locks of an owner.
    pub fn release(&mut self, owner: u64) {
        for (family, table) in FAMILIES.into_iter().zip(&mut self.tables) {
            let unlock = LockRequest { owner, family, range: LockRange::ALL, kind: None, pid: 0 };
            table.set(LockOwner { session: self.session, owner }, &unlock);
        }
    }

    pub fn range_count(&self) -> usize {
        self.tables.iter().map(LockTable::range_count).sum()
    }

    pub fn rows(&self) -> impl Iterator<Item = (LockFamily, LockOwner, &LocksRow)> {
        let tables = FAMILIES.into_iter().zip(&self.tables);
        tables.flat_map(|(family, table)| table.rows().iter().map(move |(owner, row)| (family, *owner, row)))
    }

    /// Returns the requests from which [`Self::new`] rebuilds the table.
    pub fn locks(&self) -> impl Iterator<Item = LockRequest> {
        self.rows().flat_map(|(family, owner, row)| row.requests(family, owner.owner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lock::LockKind;

    const SESSION: SessionId = SessionId::new(1);

    fn write_lock(owner: u64, first: u64, last: u64) -> LockRequest {
        let range = LockRange { first, last };
        LockRequest { owner, family: LockFamily::Ranges, range, kind: Some(LockKind::Write), pid: 7 }
    }

    #[test]
    fn families_are_independent_and_released_together() {
        let range_lock = write_lock(1, 0, u64::MAX);
        let whole_lock = LockRequest { owner: 2, family: LockFamily::Whole, ..range_lock };
        let mut table = DelegatedLockTable::new(SESSION, &[range_lock, whole_lock]).expect("no conflict");
        assert!(matches!(table.set(&write_lock(2, 5, 5)), Err(LockRefusal::Conflict(held)) if held.owner.owner == 1));
        assert_eq!(table.locks().collect::<Vec<_>>(), [range_lock, whole_lock]);
        table.release(1);
        assert_eq!(table.set(&write_lock(2, 5, 5)), Ok(()));
        table.release(2);
        assert_eq!(table.range_count(), 0);
    }

    #[test]
    fn full_table_refuses_only_further_ranges() {
        let locks: Vec<_> =
            (0..MAX_DELEGATED_LOCKS as u64).map(|index| write_lock(1, 4 * index, 4 * index + 2)).collect();
        let mut table = DelegatedLockTable::new(SESSION, &locks).expect("within the limit");
        assert_eq!(table.set(&write_lock(2, 3, 3)), Err(LockRefusal::Full));
        assert_eq!(table.set(&LockRequest { kind: None, ..write_lock(1, 1, 1) }), Err(LockRefusal::Full));
        assert_eq!(table.locks().collect::<Vec<_>>(), locks);
        assert_eq!(table.set(&write_lock(1, 3, 3)), Ok(()));
    }
}
