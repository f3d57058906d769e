//! Fault injection with strace: makes system calls of a running process fail, stall, or kill it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::cluster::binary;
use crate::wait::until;

/// Longer than any injected delay, which strace may complete before it detaches.
const DETACH_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the reason why strace is unavailable on this machine, or `None` if it can attach to a process.
pub fn no_strace_here() -> Option<&'static str> {
    // With Yama's default, an ordinary user's strace can trace only its own descendants.
    let scope = fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope").unwrap_or_default();
    if matches!((scope.trim(), geteuid().is_root()), ("1" | "2", false) | ("3", _)) {
        return Some("kernel.yama.ptrace_scope forbids attaching to a process");
    }
    let probe = Command::new("strace").arg("-V").output();
    if probe.is_err() { Some("there is no strace") } else { None }
}

/// Injects faults into the system calls of a process, until it is dropped or the process exits.
#[derive(Debug)]
pub struct SyscallFault {
    strace: Child,
}

impl SyscallFault {
    /// Attaches to a process and injects `fault` into the comma-separated `calls`.
    ///
    /// `fault` has the syntax of strace(1), such as `error=EIO`, `delay_enter=100ms` or `signal=KILL:when=3+`. With
    /// `path`, only calls on that path or its file descriptors are affected.
    pub async fn inject(pid: u32, calls: &str, fault: &str, path: Option<PathBuf>) -> Result<Self> {
        let trace = format!("trace={calls}");
        let inject = format!("inject={calls}:{fault}");
        let mut command = Command::new("strace");
        command.args(["-f", "-q", "-o", "/dev/null", "-e", &trace, "-e", &inject, "-p", &pid.to_string()]);
        if let Some(path) = path {
            command.arg("-P").arg(path);
        }
        let mut strace = command.stdin(Stdio::null()).stderr(Stdio::null()).spawn().context("starting strace")?;
        let attach = until("strace is attached to all threads", async || {
            let has_ended = strace.try_wait()?.is_some();
            let is_attached = is_traced(pid);
            // A fault in the first traced thread can end the process before the others are traced.
            if has_exited(pid) {
                return Ok(true);
            }
            ensure!(!has_ended, "strace exited immediately; is ptrace permitted?");
            is_attached
        });
        let attach = attach.await;
        let injection = Self { strace };
        attach.map(|()| injection)
    }

    /// Writes a script to `directory` that runs the binary with a fault from its first system call on, and returns its path. The
    /// other arguments are those of [`inject`](Self::inject).
    pub fn wrap_binary(directory: &Path, calls: &str, fault: &str, path: Option<&Path>) -> Result<PathBuf> {
        let only_path = path.map(|path| format!("-P '{}'", path.display())).unwrap_or_default();
        // With `-D`, the binary remains the child of the caller.
        let strace = format!("strace -D -f -o /dev/null {only_path} -e trace={calls} -e inject={calls}:{fault}");
        let program = directory.join("faulty-ashlar");
        fs::write(&program, format!("#!/bin/sh\nexec {strace} '{}' \"$@\"\n", binary().display()))?;
        fs::set_permissions(&program, Permissions::from_mode(0o755))?;
        Ok(program)
    }
}

/// Returns whether a process has exited, even if its parent has not waited for it yet.
fn has_exited(pid: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok();
    status.is_none_or(|status| status.lines().any(|line| line.starts_with("State:\tZ")))
}

/// Returns whether every thread of a process is traced.
fn is_traced(pid: u32) -> Result<bool> {
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        // The thread may have exited.
        let Ok(status) = fs::read_to_string(thread?.path().join("status")) else { continue };
        if status.lines().any(|line| line == "TracerPid:\t0") {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Drop for SyscallFault {
    fn drop(&mut self) {
        // strace detaches on SIGTERM. SIGKILL would leave the traced process stopped.
        let pid = i32::try_from(self.strace.id()).ok().and_then(Pid::from_raw);
        if let (Ok(None), Some(pid)) = (self.strace.try_wait(), pid) {
            let _ = kill_process(pid, Signal::TERM);
        }
        // If the process exits at that moment, strace can wait for its main thread forever, without reaping the others.
        let deadline = Instant::now() + DETACH_TIMEOUT;
        while matches!(self.strace.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
        let _ = self.strace.kill();
        let _ = self.strace.wait();
    }
}
