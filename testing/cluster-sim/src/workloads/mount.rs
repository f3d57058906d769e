//! Programs that work on a mount. Each is one process with one thread, and closes its file after any error.

mod habits;

use std::ffi::c_int;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use super::program::{Context, FILE_LENGTH};
use crate::history::{ChangeHandle, Content, Effect, Grant, Moment, Read, payload};
use crate::kernel::{FuseKernel, LockKind, OpenFile, PAGE};
use crate::plan::{FileName, Habit, Workload};

/// The two seconds by which a cache may lag, and a second for delays of the network and of threads.
const CACHE_BOUND: Duration = Duration::from_secs(3);
/// The same for the 17 seconds by which a mapping may lag, while its mount does not probe the leader.
const IDLE_MAPPING_BOUND: Duration = Duration::from_secs(18);
/// The errors that other programs can cause without any fault.
const CONTENTION: [c_int; 3] = [libc::ENOENT, libc::ESTALE, libc::EDEADLK];

type CallResult<T = ()> = Result<T, c_int>;

struct MountProgram<'a> {
    context: Context,
    kernel: &'a FuseKernel,
    owner: u64,
    /// The share of reads that go through a mapping, and so do not refresh the attributes.
    maps_one_in: usize,
    /// The share of rounds after which the descriptor is closed.
    closes_one_in: usize,
    /// The descriptor that stays open between rounds.
    descriptor: Option<OpenFile<'a>>,
    /// The accepted changes that the next `fsync` confirms.
    unconfirmed: Vec<ChangeHandle>,
    /// The number of failed syncs of the mount before the first of these changes.
    failed_syncs: u32,
    /// The lock that the program holds on its file, or on the file that guards it.
    grant: Option<Grant>,
}

/// Returns the name of the file that guards another.
pub(crate) fn lock_file(file: FileName) -> String {
    format!("{file}.lock")
}

pub(super) fn run(mut context: Context) {
    let (kernel, owner) = (Arc::clone(&context.host.kernel), context.history.new_id().into());
    let mut program = MountProgram {
        closes_one_in: context.random.choose(&[4, 4, 40]),
        maps_one_in: context.random.choose(&[0, 4, 1]),
        context,
        kernel: &kernel,
        owner,
        descriptor: None,
        unconfirmed: Vec::new(),
        failed_syncs: 0,
        grant: None,
    };
    while let Some(pause) = program.context.next_round() {
        sleep(pause);
        if let Err(errno) = program.round() {
            program.recover(errno);
        }
    }
    program.context.finish();
    // The descriptor stays open, however long the simulation goes on.
    loop {
        std::thread::park();
    }
}

impl<'a> MountProgram<'a> {
    fn round(&mut self) -> CallResult {
        if self.context.random.one_in(20) {
            self.kernel.drop_caches();
        }
        match self.context.file.workload {
            Workload::Stream | Workload::Relayed | Workload::Scatter | Workload::Database
                if matches!(self.context.habit(), Some(Habit::Polls | Habit::PollsMapping)) =>
            {
                self.with_descriptor(libc::O_RDONLY, Self::poll)
            }
            Workload::Scatter | Workload::Database if self.context.habit() == Some(Habit::Checkpoints) => {
                self.with_descriptor(libc::O_RDWR, Self::checkpoint)
            }
            Workload::Publish => self.publish(),
            Workload::Guarded => self.guarded(),
            Workload::Stream | Workload::Relayed => self.with_descriptor(libc::O_RDONLY, Self::read),
            Workload::Scatter => self.with_descriptor(libc::O_RDWR, Self::scatter),
            Workload::Database => self.with_descriptor(libc::O_RDWR, Self::transact),
            Workload::Log => self.with_descriptor(libc::O_WRONLY | libc::O_APPEND, Self::append),
            Workload::Locked => self.with_descriptor(libc::O_RDWR, Self::locked),
        }
    }

    fn recover(&mut self, errno: c_int) {
        (self.unconfirmed, self.grant) = (Vec::new(), None);
        if !CONTENTION.contains(&errno) {
            self.context.report(io::Error::from_raw_os_error(errno));
        }
    }

    fn open(&self, flags: c_int) -> CallResult<OpenFile<'a>> {
        self.kernel.open(&self.context.file.to_string(), flags, self.owner)
    }

    /// Runs a round on the descriptor that is open, or on a new one, and sometimes closes it.
    fn with_descriptor(&mut self, flags: c_int, round: fn(&mut Self, &OpenFile<'a>) -> CallResult) -> CallResult {
        let file = self.descriptor.take().map_or_else(|| self.open(flags), Ok)?;
        let result = round(self, &file);
        if result.is_err() || self.context.random.one_in(self.closes_one_in) {
            return self.close_after(file, result);
        }
        self.descriptor = Some(file);
        Ok(())
    }

    fn is_deferred(&self) -> bool {
        self.context.host.setup.mount.is_some_and(|mount| mount.deferred)
    }

    /// Closes a descriptor whose calls have had `result`. An error may have been the only report of a loss.
    fn close_after(&mut self, file: OpenFile<'a>, result: CallResult) -> CallResult {
        let (closed, changes) = (file.close(), std::mem::take(&mut self.unconfirmed));
        match (result, closed) {
            (Ok(()), Ok(())) if !self.is_deferred() => self.context.history.confirm(&changes),
            (_, Err(_)) => self.context.history.abandon(&changes, Duration::ZERO),
            _ => {}
        }
        result.and(closed)
    }

    /// Counts a call to `fsync`. Returns its result, and whether no other call can have received the report of a loss instead.
    fn count_sync(&self, call: impl FnOnce() -> CallResult) -> (CallResult, bool) {
        let syncs = &self.context.host.syncs;
        syncs.lock().running += 1;
        let result = call();
        let mut syncs = syncs.lock();
        syncs.running -= 1;
        syncs.failed += u32::from(result.is_err());
        (result, syncs.running == 0 && syncs.failed == self.failed_syncs)
    }

    fn sync(&mut self, call: impl FnOnce() -> CallResult) -> CallResult {
        let (changes, (result, is_only_report)) = (std::mem::take(&mut self.unconfirmed), self.count_sync(call));
        match result {
            // A descriptor always learns of its own lost writes, but not of lost deferred changes.
            Ok(()) if is_only_report || !self.is_deferred() => self.context.history.confirm(&changes),
            Ok(()) => {}
            Err(_) => self.context.history.abandon(&changes, Duration::ZERO),
        }
        result
    }

    /// Notes the failed syncs so far, unless a change since the last sync has done so.
    fn prepare_change(&mut self) {
        if self.unconfirmed.is_empty() {
            self.failed_syncs = self.context.host.syncs.lock().failed;
        }
    }

    fn change(&mut self, effect: Effect, call: impl FnOnce(u32) -> CallResult) -> CallResult {
        self.prepare_change();
        let grant = self.grant.filter(|_| self.context.file.workload == Workload::Locked);
        let change = self.context.begin(effect, grant);
        self.finish_change(change, call(change.id))
    }

    fn finish_change(&mut self, change: ChangeHandle, result: CallResult) -> CallResult {
        let incarnation = *self.context.host.incarnation.lock();
        match result {
            Ok(()) => {
                self.context.history.accept(change, incarnation);
                self.unconfirmed.push(change);
            }
            Err(_) => self.context.history.abandon(&[change], self.context.host.timeout()),
        }
        result
    }

    fn write(&mut self, file: &OpenFile<'a>, range: Range<u64>) -> CallResult {
        self.change(Effect::Write(range.clone()), |id| file.write(range.start, &payload::bytes(id, range)))
    }

    /// Returns the time by which the pages of a mapping may lag now.
    fn mapping_bound(&self) -> Duration {
        let attr_timeout = Duration::from_secs(self.context.host.setup.mount.map_or(0, |mount| mount.attr_timeout_s));
        if self.kernel.idle_time() + CACHE_BOUND < attr_timeout { CACHE_BOUND } else { IDLE_MAPPING_BOUND }
    }

    /// Adds a read that began at `began` to the history. Its caches may lag by `bound`.
    fn record_read(&self, began: Moment, bound: Duration, content: Content) {
        let Context { history, file, host, .. } = &self.context;
        let fresh = self.kernel.fresh_as_of(began, bound);
        let as_of = self.grant.map_or(fresh, |grant| grant.follows.max(fresh));
        let grant = self.grant.filter(|_| file.workload == Workload::Locked);
        let incarnation = Some(*host.incarnation.lock());
        history.add_read(
            *file,
            Read { reader: self.context.name(), incarnation, grant, as_of, began, ended: history.now(), content },
        );
    }

    fn read(&mut self, file: &OpenFile<'a>) -> CallResult {
        let range = if self.context.random.one_in(2) { 0..4 * FILE_LENGTH } else { self.context.range() };
        if self.context.random.one_in(10) {
            return self.read_through_copy(file, range);
        }
        let is_mapped = self.context.random.one_in(self.maps_one_in);
        self.read_range(file, range, is_mapped)
    }

    fn read_range(&self, file: &OpenFile<'a>, range: Range<u64>, is_mapped: bool) -> CallResult {
        let (began, discarded_replies) = (self.context.history.now(), file.discarded_replies());
        let bound = if is_mapped { self.mapping_bound() } else { CACHE_BOUND };
        let bytes = if is_mapped { file.read_mapped(range.clone()) } else { file.read(range.clone()) }?;
        // A mapping does not learn that the file has grown. A read may miss it once, unless the file itself is locked.
        let knows_size =
            file.discarded_replies() == discarded_replies || self.context.file.workload == Workload::Locked;
        let is_end = !is_mapped && knows_size && (bytes.len() as u64) < range.end - range.start;
        self.record_read(began, bound, Content::Bytes { offset: range.start, bytes, is_end });
        Ok(())
    }

    fn read_through_copy(&self, file: &OpenFile<'a>, range: Range<u64>) -> CallResult {
        let name = format!("copy{}", self.context.history.new_id());
        let (copy, began) = (self.kernel.create(&name, self.owner)?, self.context.history.now());
        let bytes = file.copy_to(range.clone(), &copy).and_then(|length| Ok((length, copy.read(0..length)?)));
        copy.close()?;
        let (length, mut bytes) = bytes?;
        bytes.resize(length as usize, 0);
        self.record_read(began, CACHE_BOUND, Content::Bytes { offset: range.start, bytes, is_end: false });
        self.kernel.unlink(&name)
    }

    /// Stores into the pages of a mapping, and starts their write-back. The length of the file must not change meanwhile.
    fn store(&mut self, file: &OpenFile<'a>) -> CallResult {
        let range = self.context.range();
        let pages = range.start / PAGE * PAGE..range.end.next_multiple_of(PAGE).min(file.size()?);
        if pages.is_empty() {
            return Ok(());
        }
        self.change(Effect::Write(pages.clone()), |id| file.write_mapped(pages.start, &payload::bytes(id, pages)))
    }

    /// Changes the file in any way that keeps its name.
    fn modify(&mut self, file: &OpenFile<'a>) -> CallResult {
        let range = self.context.range();
        match self.context.random.below(10) {
            0 => {
                let length = self.context.random.choose(&[0, range.start, FILE_LENGTH]);
                self.change(Effect::Zero(length..u64::MAX), |_| file.truncate(length))
            }
            1 => self.change(Effect::Zero(range.clone()), |_| file.allocate(range, true)),
            2 if self.context.can_grow() => file.allocate(range, false),
            _ => self.write(file, range),
        }
    }

    fn scatter(&mut self, file: &OpenFile<'a>) -> CallResult {
        for _ in 0..self.context.random.within(1..=4) {
            match self.context.random.below(5) {
                0 | 1 => self.read(file)?,
                2 => self.sync(|| file.sync())?,
                _ => self.modify(file)?,
            }
        }
        Ok(())
    }

    fn transact(&mut self, file: &OpenFile<'a>) -> CallResult {
        for _ in 0..self.context.random.within(1..=6) {
            let range = self.context.range();
            self.write(file, range.start..range.end.min(range.start + 8192))?;
            self.sync(|| file.sync())?;
        }
        if self.context.random.one_in(3) { self.read(file) } else { Ok(()) }
    }

    fn append(&mut self, file: &OpenFile<'a>) -> CallResult {
        for _ in 0..self.context.random.within(1..=4) {
            match self.context.random.below(8) {
                0 if self.context.can_grow() => {
                    file.allocate(0..file.size()? + self.context.random.within(1..=64), false)?
                }
                1..=3 => self.sync(|| file.sync())?,
                _ => {
                    let (id, record) = self.context.record();
                    self.change(Effect::Append(id), |_| file.write(0, &record))?;
                }
            }
        }
        Ok(())
    }

    fn lock(&mut self, file: &OpenFile<'a>, kind: LockKind) -> CallResult {
        let began = self.context.history.now();
        file.lock(kind, self.locked_end())?;
        self.grant = (kind != LockKind::Unlock).then(|| self.context.history.grant(began));
        Ok(())
    }

    /// Returns the last byte that is locked. A lock of the whole file takes another path than one of a range.
    const fn locked_end(&self) -> u64 {
        if self.context.file.number == 0 { i64::MAX as u64 } else { 16 * FILE_LENGTH }
    }

    /// Sometimes waits for long enough that a fault can take away a lock or an unsynced change.
    fn think(&mut self) {
        let longest = self.context.random.choose(&[0, 0, 0, 50, 50, 2000, 12_000]);
        sleep(Duration::from_millis(self.context.random.within(0..=longest)));
    }

    fn read_and_modify(&mut self, file: &OpenFile<'a>) -> CallResult {
        self.read(file)?;
        for _ in 0..self.context.random.within(1..=3) {
            self.think();
            if self.context.random.one_in(6) { self.store(file) } else { self.modify(file) }?;
        }
        Ok(())
    }

    fn locked(&mut self, file: &OpenFile<'a>) -> CallResult {
        if self.context.random.one_in(3) {
            self.lock(file, LockKind::Shared)?;
            self.read(file)?;
        } else {
            self.lock(file, LockKind::Exclusive)?;
            self.read_and_modify(file)?;
            self.think();
            if self.context.random.one_in(3) {
                self.lock(file, LockKind::Shared)?;
                self.think();
            }
        }
        self.lock(file, LockKind::Unlock)?;
        if self.context.random.one_in(2) { self.sync(|| file.sync()) } else { Ok(()) }
    }

    fn guarded(&mut self) -> CallResult {
        let guard = self.kernel.open(&lock_file(self.context.file), libc::O_RDWR, self.owner)?;
        let result = self.lock(&guard, LockKind::Exclusive).and_then(|()| {
            self.with_descriptor(libc::O_RDWR, |program, file| {
                program.read_and_modify(file)?;
                program.sync(|| file.sync())
            })
        });
        self.grant = None;
        result.and(guard.close())
    }

    fn publish(&mut self) -> CallResult {
        let (kernel, name) = (self.kernel, self.context.file.to_string());
        match self.context.random.below(6) {
            0..=2 => return self.read_published(),
            3 => self.change(Effect::Replace(None), |_| kernel.unlink(&name))?,
            _ => self.replace(&name)?,
        }
        if self.is_deferred() {
            self.think();
            return self.sync(|| kernel.sync_directory());
        }
        self.context.history.confirm(&std::mem::take(&mut self.unconfirmed));
        Ok(())
    }

    /// Writes a new file, and renames it to `name`.
    fn replace(&mut self, name: &str) -> CallResult {
        self.prepare_change();
        let (id, length) = (self.context.history.new_id(), self.context.length());
        let temporary = format!("{name}.{id}");
        let file = self.kernel.create(&temporary, self.owner)?;
        self.context.host.temporary_names.lock().insert(file.node(), temporary.clone());
        let written = file.write(0, &payload::bytes(id, 0..length));
        written.and(file.close())?;
        let change = self.context.begin_with_id(id, Effect::Replace(Some(length)), None);
        self.finish_change(change, self.kernel.rename(&temporary, name))
    }

    fn read_published(&mut self) -> CallResult {
        let began = self.context.history.now();
        let content = match self.open(libc::O_RDONLY) {
            Ok(file) => {
                let (node, bytes) = (file.node(), file.read(0..4 * FILE_LENGTH));
                file.close()?;
                if bytes.as_ref().is_ok_and(Vec::is_empty) && self.is_rename_undone(node)? {
                    return Ok(());
                }
                Content::Bytes { offset: 0, bytes: bytes?, is_end: true }
            }
            Err(libc::ENOENT) => Content::Missing,
            Err(errno) => return Err(errno),
        };
        self.record_read(began, CACHE_BOUND, content);
        Ok(())
    }

    /// Returns whether the deferred rename of a file was lost. A program that has already found the file then reads its last
    /// committed state, which may be empty.
    fn is_rename_undone(&self, node: u64) -> CallResult<bool> {
        let temporary = self.context.host.temporary_names.lock().get(&node).cloned();
        let Some(temporary) = temporary.filter(|_| self.is_deferred()) else { return Ok(false) };
        match self.kernel.open(&temporary, libc::O_RDONLY, self.owner) {
            Ok(file) => file.close().map(|()| true),
            Err(libc::ENOENT) => Ok(false),
            Err(errno) => Err(errno),
        }
    }
}
