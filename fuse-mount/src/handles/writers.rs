//! Records the handles with unsynced writes in a memory file, which a keeper passes to the successor of a killed mount.
//!
//! Data that such a handle had buffered is lost. Linux reports a failed write-back to the next `fsync` of the file through any descriptor,
//! unless a program has seen it already, and databases that write in one process and sync in another depend on that. A successor does the
//! same for the files in the ledger.
//!
//! A *flag* is a slot with a reserved handle. It is set while deferred changes are uncommitted or a loss is unreported, and
//! makes a successor fail its next barrier.
//!
//! A *mark* names a file that is open. The kernel serves its cached pages without a request, so a successor must drop them.
//!
//! An *uncommitted file* was closed while its content was deferred; see `uncommitted`.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use fuser::FileHandle;
use nonpoison::Mutex;
use rustix::fs::MemfdFlags;
use tracing::warn;
use types::InodeId;

/// The size of a slot in bytes: an inode and a handle, or zeros if it is free.
const SLOT_SIZE: usize = 16;
/// The content of a flag. No file has this inode, so a successor of version 0.4.0 fails no call for it.
const FLAG: (InodeId, FileHandle) = (InodeId::ROOT, FileHandle(u64::MAX));
/// The inode field of a mark, for the same reason. Its handle field holds the open file.
const MARK: InodeId = InodeId::ROOT;
/// The handle field of an uncommitted file. A successor of version 0.4.0 fails the next sync of that file.
const UNCOMMITTED: FileHandle = FileHandle(u64::MAX - 1);

/// The ledger of one mount, across its processes.
#[derive(Debug)]
pub(crate) struct WriterLedger {
    file: File,
    slots: Mutex<Slots>,
}

#[derive(Debug, Default)]
struct Slots {
    count: u64,
    free: Vec<u64>,
    /// The handles of killed processes whose loss has not been reported, each with its slot.
    lost: HashMap<InodeId, Vec<(FileHandle, u64)>>,
    /// The marks of earlier processes, each with its slot.
    inherited_marks: Vec<(InodeId, u64)>,
    /// The uncommitted files of earlier processes, each with its slot.
    inherited_uncommitted: Vec<(InodeId, u64)>,
    /// The slots of flags, marks and uncommitted files, which outlast a handover.
    kept: HashSet<u64>,
    /// The recorded handles of this process, by inode and slot.
    unsynced: HashMap<InodeId, HashMap<u64, UnsyncedWrites>>,
    /// The number of writes that have ended.
    ended_writes: u64,
}

#[derive(Debug, Default)]
struct UnsyncedWrites {
    running: usize,
    /// The value of [`Slots::ended_writes`] after the last one.
    last_end: u64,
}

/// The start of a sync, which covers only the writes that have ended before it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SyncStart(u64);

/// A slot that is freed when this is dropped.
#[derive(Debug)]
pub(crate) struct LedgerEntry {
    ledger: Arc<WriterLedger>,
    slot: u64,
    inode: InodeId,
    handle: FileHandle,
}

impl LedgerEntry {
    /// Records the handle before a write is accepted. No sync erases it until the result is dropped.
    pub(crate) fn begin_write(&self) -> RunningWrite<'_> {
        // The slot is written under the lock, or a sync that erases it could overtake this write.
        let mut slots = self.ledger.slots.lock();
        let writes = slots.unsynced.entry(self.inode).or_default().entry(self.slot).or_insert_with(|| {
            self.write();
            UnsyncedWrites::default()
        });
        writes.running += 1;
        RunningWrite(self)
    }

    fn write(&self) {
        self.ledger.write(self.slot, u128::from(self.handle.0) << 64 | u128::from(self.inode.get()));
    }
}

impl Drop for LedgerEntry {
    fn drop(&mut self) {
        self.ledger.slots.lock().forget_writes(self.inode, |slot, _| slot == self.slot);
        self.ledger.free(self.slot);
    }
}

#[derive(Debug)]
pub(crate) struct RunningWrite<'a>(&'a LedgerEntry);

impl Drop for RunningWrite<'_> {
    fn drop(&mut self) {
        let slots = &mut *self.0.ledger.slots.lock();
        slots.ended_writes += 1;
        if let Some(writes) = slots.unsynced.get_mut(&self.0.inode).and_then(|file| file.get_mut(&self.0.slot)) {
            writes.running -= 1;
            writes.last_end = slots.ended_writes;
        }
    }
}

impl Slots {
    fn forget_writes(&mut self, inode: InodeId, mut is_forgotten: impl FnMut(u64, &UnsyncedWrites) -> bool) {
        let Some(file) = self.unsynced.get_mut(&inode) else { return };
        file.retain(|slot, writes| !is_forgotten(*slot, writes));
        if file.is_empty() {
            self.unsynced.remove(&inode);
        }
    }
}

impl WriterLedger {
    pub(crate) fn create() -> io::Result<Self> {
        Self::open(rustix::fs::memfd_create("ashlar-writers", MemfdFlags::CLOEXEC)?.into())
    }

    /// Takes over the ledger of a predecessor.
    pub(crate) fn open(file: File) -> io::Result<Self> {
        let mut slots = Slots { count: file.metadata()?.len() / SLOT_SIZE as u64, ..Slots::default() };
        for slot in 0..slots.count {
            let mut bytes = [0; SLOT_SIZE];
            file.read_exact_at(&mut bytes, slot * SLOT_SIZE as u64)?;
            match u128::from_le_bytes(bytes) {
                0 => slots.free.push(slot),
                entry => {
                    let handle = FileHandle((entry >> 64) as u64);
                    let inode = InodeId::new(entry as u64);
                    if inode == MARK && (inode, handle) != FLAG {
                        slots.inherited_marks.push((InodeId::new(handle.0), slot));
                        slots.kept.insert(slot);
                    } else if handle == UNCOMMITTED {
                        slots.inherited_uncommitted.push((inode, slot));
                        slots.kept.insert(slot);
                    } else {
                        slots.lost.entry(inode).or_default().push((handle, slot));
                    }
                }
            }
        }
        Ok(Self { file, slots: Mutex::new(slots) })
    }

    pub(crate) const fn file(&self) -> &File {
        &self.file
    }

    /// Reserves a slot for a handle. It stays empty until the first write.
    pub(crate) fn reserve(self: &Arc<Self>, inode: InodeId, handle: FileHandle) -> LedgerEntry {
        let slot = {
            let mut slots = self.slots.lock();
            slots.free.pop().unwrap_or_else(|| {
                slots.count += 1;
                slots.count - 1
            })
        };
        LedgerEntry { ledger: self.clone(), slot, inode, handle }
    }

    fn record(self: &Arc<Self>, inode: InodeId, handle: FileHandle) -> LedgerEntry {
        let entry = self.reserve(inode, handle);
        entry.write();
        entry
    }

    fn record_kept(self: &Arc<Self>, inode: InodeId, handle: FileHandle) -> LedgerEntry {
        let entry = self.record(inode, handle);
        self.slots.lock().kept.insert(entry.slot);
        entry
    }

    /// Marks a file as open until the result is dropped.
    pub(crate) fn mark_open(self: &Arc<Self>, inode: InodeId) -> LedgerEntry {
        self.record_kept(MARK, FileHandle(inode.get()))
    }

    /// Records an uncommitted file until the result is dropped.
    pub(crate) fn mark_uncommitted(self: &Arc<Self>, inode: InodeId) -> LedgerEntry {
        self.record_kept(inode, UNCOMMITTED)
    }

    /// Returns the uncommitted files of earlier processes, and their entries.
    pub(crate) fn take_uncommitted(self: &Arc<Self>) -> (Vec<InodeId>, Vec<LedgerEntry>) {
        let files = std::mem::take(&mut self.slots.lock().inherited_uncommitted);
        let entry = |inode, slot| LedgerEntry { ledger: self.clone(), slot, inode, handle: UNCOMMITTED };
        files.into_iter().map(|(inode, slot)| (inode, entry(inode, slot))).unzip()
    }

    /// Returns the files that were open in earlier processes, and their marks.
    pub(crate) fn take_inherited_marks(self: &Arc<Self>) -> (Vec<InodeId>, Vec<LedgerEntry>) {
        let marks = std::mem::take(&mut self.slots.lock().inherited_marks);
        let entry = |inode: InodeId, slot| LedgerEntry {
            ledger: self.clone(),
            slot,
            inode: MARK,
            handle: FileHandle(inode.get()),
        };
        marks.into_iter().map(|(inode, slot)| (inode, entry(inode, slot))).unzip()
    }

    pub(crate) fn begin_sync(&self) -> SyncStart {
        SyncStart(self.slots.lock().ended_writes)
    }

    /// Erases the handles of a file whose writes a successful sync has covered, whichever handle it came from.
    pub(crate) fn end_sync(&self, inode: InodeId, SyncStart(start): SyncStart) {
        self.slots.lock().forget_writes(inode, |slot, writes| {
            let is_synced = writes.running == 0 && writes.last_end <= start;
            if is_synced {
                self.write(slot, 0);
            }
            is_synced
        });
    }

    /// Returns a function that sets and clears a flag of its own.
    pub(crate) fn flag(self: &Arc<Self>) -> impl FnMut(bool) + Send + use<> {
        let ledger = self.clone();
        let mut entry = None;
        move |is_set| {
            let new_entry = is_set.then(|| ledger.record_kept(FLAG.0, FLAG.1));
            drop(std::mem::replace(&mut entry, new_entry));
        }
    }

    /// Runs `adopt` if a predecessor has left a flag, and only then clears it, so that `adopt` can set another first.
    pub(crate) fn take_inherited_flag(&self, adopt: impl FnOnce()) {
        let has_flag = self.slots.lock().lost.contains_key(&FLAG.0);
        if has_flag {
            adopt();
            self.report_loss(FLAG.0, None);
        }
    }

    /// Returns the files that killed predecessors had written and not synced, and whose loss no program has seen.
    pub(crate) fn lost_files(&self) -> Vec<InodeId> {
        self.slots.lock().lost.keys().copied().collect()
    }

    /// Returns whether writes to a file may have been lost, and marks the loss as reported. `only` restricts this to
    /// one handle.
    pub(crate) fn report_loss(&self, inode: InodeId, only: Option<FileHandle>) -> bool {
        let mut slots = self.slots.lock();
        let Some(handles) = slots.lost.remove(&inode) else { return false };
        let (reported, others): (Vec<_>, Vec<_>) =
            handles.into_iter().partition(|(handle, _)| only.is_none_or(|only| only == *handle));
        if !others.is_empty() {
            slots.lost.insert(inode, others);
        }
        drop(slots);
        reported.iter().for_each(|(_, slot)| self.free(*slot));
        !reported.is_empty()
    }

    /// Erases the handles of this process, after all their data has been stored. It must not accept further writes.
    pub(crate) fn erase_own_handles(&self) {
        let slots = self.slots.lock();
        let lost: HashSet<_> = slots.lost.values().flatten().map(|(_, slot)| *slot).collect();
        (0..slots.count)
            .filter(|slot| !lost.contains(slot) && !slots.kept.contains(slot))
            .for_each(|slot| self.write(slot, 0));
    }

    fn free(&self, slot: u64) {
        // Clear the slot before freeing it, because another thread may reuse it immediately.
        self.write(slot, 0);
        let mut slots = self.slots.lock();
        slots.kept.remove(&slot);
        slots.free.push(slot);
    }

    fn write(&self, slot: u64, entry: u128) {
        if let Err(error) = self.file.write_all_at(&entry.to_le_bytes(), slot * SLOT_SIZE as u64) {
            warn!(%error, "cannot record an open file for a successor of this mount");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn successor(ledger: &WriterLedger) -> Arc<WriterLedger> {
        Arc::new(WriterLedger::open(ledger.file.try_clone().expect("a descriptor")).expect("readable"))
    }

    fn has_inherited_flag(ledger: &WriterLedger) -> bool {
        let mut has_flag = false;
        ledger.take_inherited_flag(|| has_flag = true);
        has_flag
    }

    #[test]
    fn flag_outlives_a_handover_and_is_taken_once() {
        let first = Arc::new(WriterLedger::create().expect("a memory file"));
        let mut flag = first.flag();
        flag(true);
        flag(false);
        assert!(!has_inherited_flag(&successor(&first)));
        flag(true);
        first.erase_own_handles();
        let second = successor(&first);
        assert!(has_inherited_flag(&second) && second.lost_files().is_empty());
        assert!(!has_inherited_flag(&successor(&second)));
    }

    #[test]
    fn open_file_is_marked_until_a_successor_drops_its_mark() {
        let [open, closed] = [5, 6].map(InodeId::new);
        let first = Arc::new(WriterLedger::create().expect("a memory file"));
        let _open = first.mark_open(open);
        drop(first.mark_open(closed));
        first.erase_own_handles();
        let second = successor(&first);
        assert!(!has_inherited_flag(&second) && second.lost_files().is_empty());
        second.erase_own_handles();
        assert_eq!(successor(&second).take_inherited_marks().0, [open]);
        assert_eq!(successor(&second).take_inherited_marks().0, []);
    }

    #[test]
    fn uncommitted_file_passes_to_successors_until_one_drops_its_entry() {
        let [uncommitted, committed] = [5, 6].map(InodeId::new);
        let first = Arc::new(WriterLedger::create().expect("a memory file"));
        let _entry = first.mark_uncommitted(uncommitted);
        drop(first.mark_uncommitted(committed));
        let second = successor(&first);
        assert!(second.lost_files().is_empty());
        second.erase_own_handles();
        assert_eq!(successor(&second).take_uncommitted().0, [uncommitted]);
        assert_eq!(successor(&second).take_uncommitted().0, []);
    }

    #[test]
    fn sync_erases_only_the_writes_that_have_ended_before_it() {
        let (ledger, inode) = (Arc::new(WriterLedger::create().expect("a memory file")), InodeId::new(5));
        let is_lost = || successor(&ledger).lost_files() == [inode];
        let entry = ledger.reserve(inode, FileHandle(1));
        assert!(!is_lost());

        let write = entry.begin_write();
        ledger.end_sync(inode, ledger.begin_sync());
        assert!(is_lost(), "the write is still running");
        let early_sync = ledger.begin_sync();
        drop(write);
        ledger.end_sync(inode, early_sync);
        assert!(is_lost(), "the write has ended during the sync");
        ledger.end_sync(inode, ledger.begin_sync());
        assert!(!is_lost());

        drop(entry.begin_write());
        assert!(is_lost());
        drop(entry);
        assert!(!is_lost() && ledger.slots.lock().unsynced.is_empty());
    }

    #[test]
    fn loss_is_reported_once_and_passes_to_further_successors() {
        let [closed, open, seen, stored] = [5, 6, 7, 8].map(InodeId::new);
        let first = Arc::new(WriterLedger::create().expect("a memory file"));
        drop(first.record(closed, FileHandle(1)));
        let _killed = [first.record(open, FileHandle(2)), first.record(seen, FileHandle(3))];
        let second = successor(&first);
        assert!(!second.report_loss(open, Some(FileHandle(9))) && second.report_loss(seen, Some(FileHandle(3))));
        let _handed_over = second.record(stored, FileHandle(4));
        second.erase_own_handles();
        let third = successor(&second);
        let reported = [closed, open, open, seen, stored].map(|inode| third.report_loss(inode, None));
        assert_eq!(reported, [false, true, false, false, false]);
    }
}
