//! Enters the kernel from a simulated thread, and passes the processor from one thread to the next.

use std::cell::{Cell, RefCell};
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;
use std::time::Duration;

use nonpoison::{Condvar, Mutex, MutexGuard};

use crate::kernel::{DIRECTOR, ExitStatus, Kernel};
use crate::random::Random;
use crate::scheduler::{ThreadId, WaitKey};

/// One simulation. It is never freed, because the threads of killed processes stay blocked in it.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) kernel: Mutex<Kernel>,
    /// The baton of each thread, by its id.
    batons: Mutex<Vec<&'static Baton>>,
    /// Set when all threads wait for ever.
    pub(crate) deadlock: OnceLock<()>,
    /// The function with which the standard library starts every thread.
    pub(crate) rust_entry: usize,
}

/// The permission of one thread to run.
#[derive(Debug, Default)]
struct Baton {
    is_held: Mutex<bool>,
    passed: Condvar,
}

/// A thread that is under the control of a world.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimulatedThread {
    world: &'static World,
    baton: &'static Baton,
}

// These have no destructors, so they outlive the thread-local values of the simulated program.
thread_local! {
    /// Empty in threads outside a simulation, and inside the kernel, so that the calls of both reach the C library.
    static CURRENT: Cell<Option<SimulatedThread>> = const { Cell::new(None) };
    static RANDOM: RefCell<Option<Random>> = const { RefCell::new(None) };
}

impl World {
    pub(crate) fn new(kernel: Kernel, rust_entry: usize) -> &'static Self {
        let (kernel, batons) = (Mutex::new(kernel), Mutex::default());
        Box::leak(Box::new(Self { kernel, batons, deadlock: OnceLock::new(), rust_entry }))
    }

    /// Creates the baton for the thread that was added to the scheduler last.
    pub(crate) fn add_thread(&'static self) -> SimulatedThread {
        let baton = Box::leak(Box::default());
        self.batons.lock().push(baton);
        SimulatedThread { world: self, baton }
    }

    pub(crate) fn pass_to(&self, thread: ThreadId) {
        let baton = self.batons.lock()[thread.0];
        *baton.is_held.lock() = true;
        baton.passed.notify_one();
    }
}

impl SimulatedThread {
    /// Lets the calling thread become this one, and waits for its first turn.
    pub(crate) fn begin(self, random: Random) {
        RANDOM.set(Some(random));
        self.await_turn();
        self.world.kernel.lock().unscheduled.add_simulated(real_thread_id());
        CURRENT.set(Some(self));
    }

    fn await_turn(self) {
        let mut is_held = self.baton.is_held.lock();
        while !*is_held {
            is_held = self.baton.passed.wait(is_held);
        }
        *is_held = false;
    }
}

fn real_thread_id() -> libc::pid_t {
    // SAFETY: `gettid` has no preconditions.
    unsafe { libc::gettid() }
}

/// Fills `bytes` from the stream of the calling thread. Returns false if the thread is not simulated.
pub(crate) fn fill_random(bytes: &mut [u8]) -> bool {
    RANDOM.with_borrow_mut(|random| random.as_mut().map(|random| random.fill(bytes)).is_some())
}

/// The access of the running thread to the kernel. While it exists, the thread's calls to the C library are real.
#[derive(Debug)]
pub(crate) struct SystemCall {
    thread: SimulatedThread,
    /// Empty only while another thread runs.
    kernel: Option<MutexGuard<'static, Kernel>>,
}

impl SystemCall {
    /// Returns `None` if the calling thread is not simulated, or is in the kernel already.
    pub(crate) fn enter() -> Option<Self> {
        CURRENT.take().map(|thread| Self { thread, kernel: Some(thread.world.kernel.lock()) })
    }

    /// # Panics
    /// If the calling thread is not simulated.
    pub(crate) fn require() -> Self {
        Self::enter().expect("the caller runs inside a simulation")
    }

    pub(crate) fn world(&self) -> &'static World {
        self.thread.world
    }

    /// Waits for a wake-up of `key`, or until `deadline`. Returns false in the second case.
    pub(crate) fn wait(&mut self, key: WaitKey, deadline: Option<Duration>) -> bool {
        let thread = self.running;
        self.scheduler.wait(thread, key, deadline);
        self.switch();
        !self.scheduler.timed_out(thread)
    }

    pub(crate) fn sleep(&mut self, duration: Duration) {
        let deadline = self.deadline_after(duration);
        self.wait(WaitKey::Time, Some(deadline));
    }

    /// Lets other threads run, if the scheduler so decides.
    pub(crate) fn preempt(&mut self) {
        let thread = self.running;
        if self.process() != DIRECTOR && (self.scheduler.yield_to(thread, DIRECTOR) || self.scheduler.preempt(thread)) {
            self.switch();
        }
    }

    /// Ends the process of the calling thread.
    pub(crate) fn exit(mut self, status: ExitStatus) -> ! {
        let process = self.process();
        self.end_process(process, status);
        self.switch();
        unreachable!("a thread of an ended process was scheduled")
    }

    /// Ends the calling thread, which from then on is an ordinary one.
    pub(crate) fn leave(mut self) {
        let thread = self.running;
        self.handles.retain(|_, other| *other != thread);
        self.scheduler.end_thread(thread);
        self.unscheduled.remove_simulated(real_thread_id());
        self.hand_over();
        std::mem::forget(self);
    }

    /// Stops the simulation, by keeping the processor from all other threads.
    pub(crate) fn stop_all(mut self) {
        self.kernel = None;
        std::mem::forget(self);
    }

    fn switch(&mut self) {
        if self.hand_over() {
            self.thread.await_turn();
            self.kernel = Some(self.thread.world.kernel.lock());
        }
    }

    /// Passes the processor to the next thread. Returns false if that is the caller.
    fn hand_over(&mut self) -> bool {
        self.unscheduled.run_jobs();
        let caller = self.running;
        let next = self.next_thread();
        if next == Some(caller) {
            return false;
        }
        self.kernel = None;
        match next {
            Some(next) => self.thread.world.pass_to(next),
            None => self.thread.world.deadlock.set(()).expect("no thread runs after a deadlock"),
        }
        true
    }
}

impl Deref for SystemCall {
    type Target = Kernel;

    fn deref(&self) -> &Kernel {
        self.kernel.as_ref().expect("the thread is running")
    }
}

impl DerefMut for SystemCall {
    fn deref_mut(&mut self) -> &mut Kernel {
        self.kernel.as_mut().expect("the thread is running")
    }
}

impl Drop for SystemCall {
    fn drop(&mut self) {
        self.kernel = None;
        CURRENT.set(Some(self.thread));
    }
}
