//! Runs a simulation, and watches it from outside.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use crate::calls;
use crate::context::{SystemCall, World};
use crate::kernel::Kernel;
use crate::network::NetworkSettings;
use crate::random::Random;
use crate::scheduler::{SchedulerSettings, ThreadId};

/// The real time for which one thread may keep the processor. It is long, because the real machine may be busy.
const STUCK_AFTER: Duration = Duration::from_secs(60);
const WATCH_INTERVAL: Duration = Duration::from_millis(200);

/// Everything that determines a simulation, besides its program.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    pub seed: u64,
    pub scheduler: SchedulerSettings,
    pub network: NetworkSettings,
}

/// The reason why a simulation did not reach its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Halt {
    /// All threads wait, and none has a deadline.
    Deadlock,
    /// A thread loops, or waits for something that the scheduler does not see.
    Stuck { host: String, thread: String },
    /// The function of the simulation has panicked.
    Panic,
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deadlock => f.write_str("all threads wait without a deadline"),
            Self::Stuck { host, thread } => {
                write!(f, "the thread {thread} of {host} loops, or blocks outside the scheduler")
            }
            Self::Panic => f.write_str("the director has panicked"),
        }
    }
}

impl std::error::Error for Halt {}

/// How far a simulation has come. It is the same in every run of a seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub time: Duration,
    pub switches: u64,
    /// A hash of every switch with its time, of the length of everything that was sent, and of all that was [`record`]ed.
    pub digest: u64,
}

/// Runs `director` as the first process of a new simulation, which stops when it returns.
///
/// The director is never preempted, and runs before all other threads. The threads of a simulation stay blocked for the
/// rest of the real process, so run each seed in a process of its own.
pub fn run<T: Send + 'static>(settings: Settings, director: impl FnOnce() -> T + Send + 'static) -> Result<T, Halt> {
    let Settings { seed, scheduler, network } = settings;
    let world = World::new(Kernel::new(seed, scheduler, network), calls::rust_entry());
    let thread = world.add_thread();
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        thread.begin(Random::new(seed, "director"));
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(director));
        SystemCall::require().stop_all();
        // The watcher may have given up.
        let _ = sender.send(result.map_err(|_| Halt::Panic));
    });
    world.pass_to(ThreadId(0));
    let mut last_change = (0, Instant::now());
    loop {
        match receiver.recv_timeout(WATCH_INTERVAL) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Disconnected) => return Err(Halt::Panic),
            Err(RecvTimeoutError::Timeout) if world.deadlock.get().is_some() => return Err(Halt::Deadlock),
            Err(RecvTimeoutError::Timeout) => {}
        }
        let kernel = world.kernel.lock();
        if kernel.switches != last_change.0 {
            last_change = (kernel.switches, Instant::now());
        } else if last_change.1.elapsed() > STUCK_AFTER {
            return Err(Halt::Stuck { host: kernel.host().name.clone(), thread: kernel.running_thread_name() });
        }
    }
}

/// Returns the time since the start of the simulation.
pub fn now() -> Duration {
    SystemCall::require().scheduler.now()
}

/// Returns the progress of the simulation, or `None` if the calling thread is not simulated.
pub fn progress() -> Option<Progress> {
    SystemCall::enter().map(|call| Progress {
        time: call.scheduler.now(),
        switches: call.switches,
        digest: call.digest,
    })
}

/// Adds text to the digest.
pub fn record(text: &str) {
    let mut call = SystemCall::require();
    text.bytes().for_each(|byte| call.record(byte.into()));
}

/// Confines the calling thread and those that it starts to one of the cores that it may use. A switch between threads
/// is several times faster on one core.
pub fn pin_to_core(index: usize) -> io::Result<()> {
    // SAFETY: a set of cores is an array of integers, and its size is passed with it.
    let result = unsafe {
        let mut cores: libc::cpu_set_t = std::mem::zeroed();
        if libc::sched_getaffinity(0, size_of_val(&cores), &raw mut cores) != 0 {
            return Err(io::Error::last_os_error());
        }
        let allowed: Vec<_> = (0..libc::CPU_SETSIZE as usize).filter(|&core| libc::CPU_ISSET(core, &cores)).collect();
        libc::CPU_ZERO(&mut cores);
        libc::CPU_SET(allowed[index % allowed.len()], &mut cores);
        libc::sched_setaffinity(0, size_of_val(&cores), &raw const cores)
    };
    // Under this policy a woken thread waits until its waker sleeps, which saves two more switches.
    // SAFETY: the parameters are valid for the call.
    let result =
        result | unsafe { libc::sched_setscheduler(0, libc::SCHED_BATCH, &libc::sched_param { sched_priority: 0 }) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
