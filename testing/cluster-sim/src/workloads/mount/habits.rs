//! The rounds of programs that have a [`Habit`].

use std::thread::sleep;
use std::time::Duration;

use super::{CallResult, MountProgram};
use crate::kernel::OpenFile;
use crate::plan::Habit;
use crate::workloads::program::FILE_LENGTH;

/// The interval of polls. It is short enough that a poll falls between two changes of a burst.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The number of polls of which the last is judged. Judging all would cost more than the rest of the simulation.
const POLLS: usize = 200;

impl<'a> MountProgram<'a> {
    /// Refills the cache as soon as it is invalidated.
    pub(super) fn poll(&mut self, file: &OpenFile<'a>) -> CallResult {
        let is_mapped = self.context.habit() == Some(Habit::PollsMapping);
        // A mapping ends at the size that the kernel knows.
        if self.context.random.one_in(8) {
            file.size()?;
        }
        for _ in 1..POLLS {
            if is_mapped { file.read_mapped(0..FILE_LENGTH / 8) } else { file.read(0..FILE_LENGTH / 8) }?;
            sleep(self.context.random.around(POLL_INTERVAL));
        }
        self.read_range(file, 0..4 * FILE_LENGTH, is_mapped)
    }

    /// Changes the file, and later syncs it through a new descriptor, which must report a loss too.
    pub(super) fn checkpoint(&mut self, file: &OpenFile<'a>) -> CallResult {
        self.modify(file)?;
        self.think();
        let other = self.open(libc::O_RDWR)?;
        let (result, is_only_report) = self.count_sync(|| other.sync());
        if result.is_ok() && is_only_report {
            self.context.history.confirm(&std::mem::take(&mut self.unconfirmed));
        }
        let result = result.and_then(|()| self.read(&other));
        result.and(other.close())
    }
}
