//! Clocks, and the identity and size of the machine.

use std::ffi::c_int;
use std::time::Duration;

use crate::context::SystemCall;

/// The monotonic time at which a simulation starts. It is not zero, because programs subtract from instants.
pub(super) const MONOTONIC_ORIGIN: Duration = Duration::from_secs(1_000_000);
/// The wall time at which a simulation starts, in seconds: 2030-01-01.
const WALL_ORIGIN: i64 = 1_893_456_000;
/// One core, so that the sizes of thread pools depend neither on the real machine nor on its limits.
const CORES: u8 = 0b1;
/// A thread that reads the clock this often in one turn is in a busy loop, which would waste a core of a real machine.
const MAX_CLOCK_READS: u32 = 1_000_000;

unsafe extern "C" {
    fn __real_clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int;
    fn __real_clock_nanosleep(
        clock: libc::clockid_t,
        flags: c_int,
        time: *const libc::timespec,
        remaining: *mut libc::timespec,
    ) -> c_int;
    fn __real_getpid() -> libc::pid_t;
    fn __real_sched_getaffinity(process: libc::pid_t, size: usize, cores: *mut libc::cpu_set_t) -> c_int;
}

pub(super) fn to_duration(time: &libc::timespec) -> Duration {
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int {
    let Some(mut call) = SystemCall::enter() else { return unsafe { __real_clock_gettime(clock, time) } };
    call.clock_reads += 1;
    assert!(
        call.clock_reads < MAX_CLOCK_READS,
        "the thread {} of {} spins",
        call.running_thread_name(),
        call.host().name
    );
    let (host, now) = (call.host(), call.scheduler.now());
    let (origin, now) = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => (WALL_ORIGIN + host.clock_error, now),
        libc::CLOCK_BOOTTIME => (MONOTONIC_ORIGIN.as_secs().cast_signed(), now),
        _ => (MONOTONIC_ORIGIN.as_secs().cast_signed(), now - host.suspended),
    };
    unsafe {
        time.write(libc::timespec { tv_sec: origin + now.as_secs().cast_signed(), tv_nsec: now.subsec_nanos().into() })
    };
    0
}

/// The standard library sleeps with this function. RocksDB uses `usleep` and `nanosleep`, which therefore stay real.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_clock_nanosleep(
    clock: libc::clockid_t,
    flags: c_int,
    time: *const libc::timespec,
    remaining: *mut libc::timespec,
) -> c_int {
    let Some(mut call) = SystemCall::enter() else {
        return unsafe { __real_clock_nanosleep(clock, flags, time, remaining) };
    };
    assert_eq!(flags, 0, "a sleep until an absolute time is not simulated");
    call.sleep(to_duration(unsafe { &*time }));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_getpid() -> libc::pid_t {
    SystemCall::enter().map_or_else(|| unsafe { __real_getpid() }, |call| 100 + call.process().0 as libc::pid_t)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_sched_getaffinity(process: libc::pid_t, size: usize, cores: *mut libc::cpu_set_t) -> c_int {
    if SystemCall::enter().is_none() {
        return unsafe { __real_sched_getaffinity(process, size, cores) };
    }
    unsafe {
        cores.cast::<u8>().write_bytes(0, size);
        cores.cast::<u8>().write(CORES);
    }
    0
}
