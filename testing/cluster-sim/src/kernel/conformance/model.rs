//! Runs steps on the model.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use virtual_os::{NetworkSettings, SchedulerSettings, Settings};

use super::daemon::Daemon;
use super::steps::{DaemonAction, FileCall, Output, SLOTS, Step, StepResult, WHOLE_FILE, repeat};
use crate::kernel::cache::Inode;
use crate::kernel::{FuseKernel, OpenFile, PAGE};

const OWNER: u64 = 1;

/// Runs the steps whose effect is predictable, and returns them with their results.
pub(super) fn run(steps: Vec<Step>) -> Vec<(Step, StepResult)> {
    let settings = Settings {
        seed: 0,
        scheduler: SchedulerSettings { preempt_one_in: 0, stall_one_in: 0 },
        network: NetworkSettings { latency: Duration::ZERO, buffer: 0 },
    };
    let director = move || {
        let kernel = Arc::new(FuseKernel::default());
        kernel.expect_daemon();
        let (device, (sender, actions)) = (Arc::clone(&kernel), mpsc::channel());
        std::thread::spawn(move || Daemon::serve(&*device, actions.into_iter()));
        let mut slots = [const { None }; SLOTS];
        let mut results = Vec::new();
        for step in steps {
            if is_unpredictable(&kernel, &slots, &step) {
                continue;
            }
            if let Step::Daemon(action) = &step {
                sender.send(action.clone()).expect("the daemon runs");
            }
            results.push((step.clone(), perform(&kernel, &mut slots, step)));
        }
        results
    };
    virtual_os::run(settings, director).expect("the simulation ends")
}

/// Returns whether a step may extend a file over cached data whose presence the model does not predict.
///
/// - After a short read, the pages beyond the size depend on how Linux has divided its read-ahead into requests.
/// - Linux 6.12 and the model keep the bytes beyond the size in the last page. In 7.3, `fuse_perform_write` and
///   `fuse_file_fallocate` zero them.
fn is_unpredictable(kernel: &FuseKernel, slots: &[Option<OpenFile<'_>>], step: &Step) -> bool {
    let has_pages_beyond = |inode: &Inode| inode.pages.keys().any(|page| page * PAGE >= inode.size);
    let has_bytes_beyond = |inode: &Inode| {
        let last = inode.pages.get(&(inode.size / PAGE));
        last.is_some_and(|bytes| bytes[(inode.size % PAGE) as usize..].iter().any(|&byte| byte != 0))
    };
    match step {
        Step::Call(slot, FileCall::Write(..) | FileCall::Allocate(_)) => slots[*slot]
            .as_ref()
            .is_some_and(|file| file.cached(|inode| has_pages_beyond(inode) || has_bytes_beyond(inode))),
        Step::Daemon(DaemonAction::RaiseSize(_)) => {
            kernel.caches.with(|caches| caches.inodes.values().any(has_pages_beyond))
        }
        _ => false,
    }
}

fn perform<'a>(kernel: &'a FuseKernel, slots: &mut [Option<OpenFile<'a>>], step: Step) -> StepResult {
    match step {
        Step::Open(slot, name, flags) => slots[slot].replace(kernel.open(name, flags, OWNER)?).map(OpenFile::close),
        Step::Create(slot, name) => slots[slot].replace(kernel.create(name, OWNER)?).map(OpenFile::close),
        Step::Close(slot) => slots[slot].take().map(OpenFile::close),
        Step::Call(slot, file_call) => return call(kernel, slots[slot].as_ref().ok_or(libc::EBADF)?, file_call),
        Step::Rename(from, to) => Some(kernel.rename(from, to)),
        Step::Unlink(name) => Some(kernel.unlink(name)),
        Step::Daemon(_) => Some(kernel.sync_directory()),
    }
    .transpose()
    .map(|_| Output::Done)
}

fn call(kernel: &FuseKernel, file: &OpenFile<'_>, call: FileCall) -> StepResult {
    match call {
        FileCall::Size => return file.size().map(Output::Length),
        FileCall::Read => return file.read(WHOLE_FILE).map(Output::Bytes),
        FileCall::ReadMapped => return file.read_mapped(WHOLE_FILE).map(Output::Bytes),
        FileCall::Write(range, byte) => file.write(range.start, &repeat(byte, &range))?,
        FileCall::WriteMapped(offset, byte) => {
            let page = offset..(offset + PAGE).min(file.read_mapped(WHOLE_FILE)?.len() as u64);
            if !page.is_empty() {
                file.write_mapped(offset, &repeat(byte, &page))?;
            }
        }
        FileCall::Truncate(size) => file.truncate(size)?,
        FileCall::Allocate(range) => file.allocate(range, false)?,
        FileCall::Punch(range) => file.allocate(range, true)?,
        FileCall::Copy(range, name) => return file.copy_to(range, &kernel.create(name, OWNER)?).map(Output::Length),
        FileCall::Sync => file.sync()?,
    }
    Ok(Output::Done)
}
