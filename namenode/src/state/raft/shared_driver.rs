//! The raft thread, and the loan of its driver to the log thread.
//!
//! A lone command would wake the raft thread twice, only to be passed to the log thread and taken back. So the log thread runs these steps
//! itself while it has nothing to write.
//!
//! 1. Inputs are received only under the lock, so they keep their order.
//! 2. The log thread never holds the lock while it writes. The raft thread thus keeps its deadlines on a disk that hangs.
//! 3. No step follows one that has panicked.

use std::sync::{Arc, Weak};
use std::time::Duration;

use nonpoison::Mutex;

use super::RaftInput;
use super::driver::{DrivingThread, RaftDriver, StepInterruption};
use crate::queue::Receiver;

pub(super) struct RaftThread {
    shared: Arc<Mutex<SharedDriver>>,
    inputs: Receiver<RaftInput>,
}

/// The log thread's access to the driver. It ends with the raft thread, and by default there is none.
#[derive(Default)]
pub(super) struct DriverLoan(Weak<Mutex<SharedDriver>>);

struct SharedDriver {
    driver: RaftDriver,
    /// The result of the last step, or `None` if that has panicked.
    last_step: Option<Result<(), StepInterruption>>,
    /// The time until which the raft thread sleeps.
    deadline: Duration,
}

impl SharedDriver {
    fn step(&mut self, thread: DrivingThread) {
        self.last_step = None;
        self.last_step = Some(self.driver.step(thread));
    }
}

impl RaftThread {
    pub(super) fn new(driver: RaftDriver) -> Self {
        let inputs = driver.channels().inputs.clone();
        let shared = SharedDriver { driver, last_step: Some(Ok(())), deadline: Duration::ZERO };
        Self { shared: Arc::new(Mutex::new(shared)), inputs }
    }

    pub(super) fn lend_driver(&self) -> DriverLoan {
        DriverLoan(Arc::downgrade(&self.shared))
    }

    pub(super) fn run(self) -> Result<(), String> {
        loop {
            let mut shared = self.shared.lock();
            if matches!(shared.last_step, Some(Ok(()) | Err(StepInterruption::NeedsRaftThread))) {
                shared.step(DrivingThread::Raft);
            }
            let result = match shared.last_step.as_ref().ok_or("the log thread has panicked")? {
                Ok(()) | Err(StepInterruption::NeedsRaftThread) => None,
                Err(StepInterruption::Stopped) => Some(Ok(())),
                Err(StepInterruption::Failed(reason)) => Some(Err(reason.clone())),
            };
            if let Some(result) = result {
                shared.driver.stop();
                return result;
            }
            shared.deadline = shared.driver.next_deadline();
            let timeout = shared.deadline.saturating_sub(shared.driver.now());
            drop(shared);
            self.inputs.wait(timeout);
        }
    }
}

impl DriverLoan {
    /// Runs a step on the log thread, if neither thread is busy. Returns `false` if the caller must wake the raft thread.
    pub(super) fn try_step(&self) -> bool {
        let Some(shared) = self.0.upgrade() else { return false };
        let Some(mut shared) = shared.try_lock() else { return false };
        let may_continue = |shared: &SharedDriver| matches!(shared.last_step, Some(Ok(())));
        if !may_continue(&shared) || !shared.driver.channels().log.is_empty() {
            return false;
        }
        shared.step(DrivingThread::Log);
        may_continue(&shared) && shared.driver.next_deadline() >= shared.deadline
    }
}
