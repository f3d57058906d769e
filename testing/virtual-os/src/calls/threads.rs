//! Starts, ends and joins threads, and lets them wait: Rust's locks, channels and parking all use `futex`.

use std::cell::Cell;
use std::ffi::{c_int, c_long, c_void};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::system::{MONOTONIC_ORIGIN, to_duration};
use super::to_c;
use crate::context::{SimulatedThread, SystemCall, fill_random};
use crate::kernel::ExitStatus;
use crate::random::Random;
use crate::scheduler::{ProcessId, WaitKey};

/// The number of yields after which a thread is taken to spin for another one. Channels yield a few times before they
/// wait, and RocksDB yields to its own threads; neither needs a switch.
const SPIN_LIMIT: u32 = 256;
/// The time for which such a thread then waits. With zero, a spinning director would be chosen again and again.
const SPIN_PAUSE: Duration = Duration::from_micros(10);

type Entry = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

unsafe extern "C" {
    fn __real_pthread_create(
        handle: *mut libc::pthread_t,
        attributes: *const libc::pthread_attr_t,
        entry: Entry,
        argument: *mut c_void,
    ) -> c_int;
    fn __real_pthread_join(handle: libc::pthread_t, result: *mut *mut c_void) -> c_int;
    fn __real_pthread_cond_wait(condition: *mut libc::pthread_cond_t, mutex: *mut libc::pthread_mutex_t) -> c_int;
    fn __real_sched_yield() -> c_int;
    fn __real_abort() -> !;
    fn __real_syscall(number: c_long, ...) -> c_long;
}

thread_local! {
    /// The entry of the last thread that this one has started.
    static LAST_ENTRY: Cell<usize> = const { Cell::new(0) };
    /// The process for the threads that this one starts, if it is not its own.
    static CHILD_PROCESS: Cell<Option<ProcessId>> = const { Cell::new(None) };
    static YIELDS: Cell<u32> = const { Cell::new(0) };
}

/// Returns the function with which the standard library starts threads. Call it outside a simulation.
pub(crate) fn rust_entry() -> usize {
    std::thread::spawn(|| ()).join().expect("the thread does nothing");
    LAST_ENTRY.get()
}

/// Starts the first thread of a process.
pub(crate) fn spawn_in(process: ProcessId, main: impl FnOnce() + Send + 'static) {
    CHILD_PROCESS.set(Some(process));
    std::thread::Builder::new().name("main".to_owned()).spawn(main).expect("a thread can be started");
    CHILD_PROCESS.set(None);
}

struct Launch {
    thread: SimulatedThread,
    random: Random,
    entry: Entry,
    argument: *mut c_void,
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pthread_create(
    handle: *mut libc::pthread_t,
    attributes: *const libc::pthread_attr_t,
    entry: Entry,
    argument: *mut c_void,
) -> c_int {
    LAST_ENTRY.set(entry as usize);
    let Some(mut call) = SystemCall::enter().filter(|call| call.world().rust_entry == entry as usize) else {
        return unsafe { __real_pthread_create(handle, attributes, entry, argument) };
    };
    let process = CHILD_PROCESS.get().unwrap_or(call.process());
    let id = call.scheduler.add_thread(process);
    let random = call.processes[process.0].random.fork();
    let launch = Box::new(Launch { thread: call.world().add_thread(), random, entry, argument });
    let error = unsafe { __real_pthread_create(handle, attributes, start, Box::into_raw(launch).cast()) };
    assert_eq!(error, 0, "cannot start a thread");
    call.handles.insert(unsafe { *handle }, id);
    0
}

unsafe extern "C" fn start(launch: *mut c_void) -> *mut c_void {
    let Launch { thread, random, entry, argument } = *unsafe { Box::from_raw(launch.cast()) };
    request_exit_hook(1);
    thread.begin(random);
    unsafe { entry(argument) }
}

/// Lets the C library call [`exit_hook`] in its next round of destructors.
fn request_exit_hook(round: usize) {
    static KEY: OnceLock<libc::pthread_key_t> = OnceLock::new();
    let key = KEY.get_or_init(|| {
        let mut key = 0;
        assert_eq!(unsafe { libc::pthread_key_create(&raw mut key, Some(exit_hook)) }, 0, "cannot create a key");
        key
    });
    unsafe { libc::pthread_setspecific(*key, std::ptr::without_provenance(round)) };
}

/// Hands the processor over. It waits for the second round, so that all destructors of the thread run under control.
unsafe extern "C" fn exit_hook(round: *mut c_void) {
    if round.addr() == 1 { request_exit_hook(2) } else { SystemCall::require().leave() }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pthread_join(handle: libc::pthread_t, result: *mut *mut c_void) -> c_int {
    if let Some(mut call) = SystemCall::enter()
        && let Some(&thread) = call.handles.get(&handle)
    {
        call.wait(WaitKey::ThreadExit(thread), None);
    }
    unsafe { __real_pthread_join(handle, result) }
}

/// `std::condition_variable::notify_one`, which signals the `pthread_cond_t` that the object consists of. With one caller at
/// a time, RocksDB uses it only to wake its thread pools, which last as long as the process.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap__ZNSt18condition_variable10notify_oneEv(condition: *mut libc::pthread_cond_t) {
    match SystemCall::enter() {
        Some(mut call) => unsafe { call.unscheduled.announce_job(condition) },
        None => _ = unsafe { libc::pthread_cond_signal(condition) },
    }
}

/// Only RocksDB waits like this, for its jobs. To the caller it is a spurious wake-up.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pthread_cond_wait(
    condition: *mut libc::pthread_cond_t,
    mutex: *mut libc::pthread_mutex_t,
) -> c_int {
    let Some(mut call) = SystemCall::enter().filter(|call| call.unscheduled.has_jobs()) else {
        return unsafe { __real_pthread_cond_wait(condition, mutex) };
    };
    unsafe { libc::pthread_mutex_unlock(mutex) };
    call.unscheduled.run_jobs();
    unsafe { libc::pthread_mutex_lock(mutex) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_sched_yield() -> c_int {
    let Some(mut call) = SystemCall::enter() else { return unsafe { __real_sched_yield() } };
    YIELDS.set(YIELDS.get() + 1);
    if YIELDS.get() >= SPIN_LIMIT {
        YIELDS.set(0);
        call.sleep(SPIN_PAUSE);
    } else if YIELDS.get() >= SPIN_LIMIT / 2 {
        unsafe { __real_sched_yield() };
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_abort() -> ! {
    match SystemCall::enter() {
        Some(call) => call.exit(ExitStatus::Aborted),
        None => unsafe { __real_abort() },
    }
}

#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn __wrap_syscall(
    number: c_long,
    a: usize,
    b: usize,
    c: usize,
    d: usize,
    e: usize,
    f: usize,
) -> c_long {
    if number == libc::SYS_futex
        && let Some(call) = SystemCall::enter()
    {
        return to_c(unsafe { futex(call, a as *const AtomicU32, b as c_int, c as u32, d as *const libc::timespec) });
    }
    if number == libc::SYS_getrandom && b > 0 && fill_random(unsafe { std::slice::from_raw_parts_mut(a as *mut u8, b) })
    {
        return b as c_long;
    }
    unsafe { __real_syscall(number, a, b, c, d, e, f) }
}

unsafe fn futex(
    mut call: SystemCall,
    word: *const AtomicU32,
    operation: c_int,
    value: u32,
    timeout: *const libc::timespec,
) -> Result<c_long, c_int> {
    YIELDS.set(0);
    let key = WaitKey::Futex(word.addr());
    let timeout = || unsafe { timeout.as_ref() }.map(to_duration);
    let deadline = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAKE => {
            let woken = call.scheduler.wake(key, value as usize);
            call.preempt();
            return Ok(woken as c_long);
        }
        libc::FUTEX_WAIT => timeout().map(|timeout| call.deadline_after(timeout)),
        libc::FUTEX_WAIT_BITSET => {
            timeout().map(|instant| instant.saturating_add(call.host().suspended).saturating_sub(MONOTONIC_ORIGIN))
        }
        other => panic!("the futex operation {other} is not simulated"),
    };
    if unsafe { &*word }.load(Ordering::Relaxed) != value {
        return Err(libc::EAGAIN);
    }
    if call.wait(key, deadline) { Ok(0) } else { Err(libc::ETIMEDOUT) }
}
