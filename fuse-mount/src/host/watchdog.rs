//! Aborts the connection to the kernel when this process is killed.
//!
//! A thread that invalidates a cache waits in the kernel for requests that this process must answer. On Linux 6.1 and 6.12, `SIGKILL`
//! does not end that wait. The thread then keeps `/dev/fuse` open, and the programs on the mount hang with it. Only another process can
//! end that, so a shell waits beside the mount. For a mount that a successor can resume, it aborts only if the process is stuck.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Signal, set_parent_process_death_signal};

use crate::host::mount_table;

/// The watchdog script. It writes to stdout on `SIGUSR1`, and ignores the signals of a graceful shutdown.
const SCRIPT: &str = "trap '' HUP INT TERM; trap 'echo 1; exit' USR1; echo >&2; read -r line";
/// Like [`SCRIPT`], but does not abort if stdin closes within ten seconds, which shows that the mount's descriptors
/// were released. `SIGPIPE` is ignored because the shell reports the timeout on stderr, which has no reader by then.
const RESUMABLE_SCRIPT: &str =
    "trap '' HUP INT PIPE TERM; trap 'timeout -s KILL 10 cat || echo 1; exit' USR1; echo >&2; read -r line";

/// Aborts the connection if the thread that has created it ends without dropping it.
#[derive(Debug)]
pub(crate) struct Watchdog(Child);

impl Watchdog {
    /// Starts the watchdog of a mount. Fails if the FUSE control file system is not mounted, as in most containers.
    pub(crate) fn for_mount(point: &Path, is_resumable: bool) -> io::Result<Self> {
        let device = mount_table::device_number(point)?;
        let connection = device.strip_prefix("0:").ok_or(io::ErrorKind::InvalidData)?;
        // Open the file now, because the connection number may be reused later.
        let abort = File::options().write(true).open(format!("/sys/fs/fuse/connections/{connection}/abort"))?;
        Self::start(abort, if is_resumable { RESUMABLE_SCRIPT } else { SCRIPT })
    }

    fn start(abort: File, script: &str) -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", script, "fuse-watchdog"]).env_clear().current_dir("/").process_group(0);
        shell.stdin(Stdio::piped()).stdout(abort).stderr(Stdio::piped());
        // SAFETY: the closure makes one system call, and neither allocates nor takes a lock.
        unsafe { shell.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::USR1))?)) };
        let mut watchdog = Self(shell.spawn()?);
        // The script prints a line once its traps are installed.
        watchdog.0.stderr.take().expect("stderr is piped").read_exact(&mut [0])?;
        Ok(watchdog)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // The shell may have exited already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    /// Returns what a watchdog writes to the control file, and keeps the watchdog beyond its thread if `is_killed`.
    fn watchdog_output(script: &'static str, is_killed: bool, is_stuck: bool) -> String {
        let (reader, writer) = io::pipe().expect("a pipe");
        let thread = std::thread::spawn(move || {
            let watchdog = Watchdog::start(OwnedFd::from(writer).into(), script).expect("the watchdog starts");
            let pid = rustix::process::Pid::from_child(&watchdog.0);
            rustix::process::kill_process(pid, Signal::TERM).expect("the watchdog is running");
            is_killed.then_some(watchdog)
        });
        let mut survivor = thread.join().expect("no panic");
        survivor.iter_mut().filter(|_| !is_stuck).for_each(|watchdog| watchdog.0.stdin = None);
        io::read_to_string(reader).expect("readable")
    }

    #[test]
    fn connection_is_aborted_only_if_the_thread_dies() {
        assert_eq!([true, false].map(|is_killed| watchdog_output(SCRIPT, is_killed, true)), ["1\n", ""]);
    }

    #[test]
    fn resumable_connection_is_aborted_only_if_the_process_is_stuck() {
        assert_eq!([true, false].map(|is_stuck| watchdog_output(RESUMABLE_SCRIPT, true, is_stuck)), ["1\n", ""]);
    }
}
