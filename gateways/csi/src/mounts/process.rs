//! Runs one `ashlar mount` process, and restarts it whenever it exits.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nonpoison::Mutex;
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use tokio::sync::watch;
use tracing::{info, warn};
use types::text::io_reason;

const RESTART_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
enum MountPhase {
    Starting,
    Ready,
    Ended(MountExit),
}

/// The outcome of one run of a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
struct MountExit {
    reason: String,
    /// Set if the process failed after it had begun to serve.
    may_have_lost_data: bool,
}

/// The handle of the thread that runs a mount.
#[derive(Debug)]
pub(super) struct MountProcess {
    point: PathBuf,
    control: Mutex<ProcessControl>,
    /// The current phase. It changes to `Starting` only while `control` is locked.
    phase: watch::Receiver<MountPhase>,
}

#[derive(Debug)]
struct ProcessControl {
    should_run: bool,
    /// The running process. It is reaped only after removal from this field, so a signal cannot reach a reused pid.
    child: Option<Child>,
}

impl MountProcess {
    pub(super) fn start(point: PathBuf, mut command: Command) -> io::Result<Arc<Self>> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // SAFETY: The closure makes one system call, and neither allocates nor takes a lock.
        unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
        let (sender, phase) = watch::channel(MountPhase::Starting);
        let process =
            Arc::new(Self { point, control: Mutex::new(ProcessControl { should_run: true, child: None }), phase });
        let handle = process.clone();
        std::thread::Builder::new().name("mount".to_owned()).spawn(move || handle.supervise(&mut command, &sender))?;
        Ok(process)
    }

    fn supervise(&self, command: &mut Command, phase: &watch::Sender<MountPhase>) {
        let not_started = |error| Some(MountExit { reason: io_reason(&error).to_string(), may_have_lost_data: false });
        while let Some(exit) = self.run(command, phase).unwrap_or_else(not_started) {
            phase.send_replace(MountPhase::Ended(exit.clone()));
            if !self.control.lock().should_run {
                return;
            }
            warn!(point = %self.point.display(), reason = exit.reason, "a mount has ended");
            std::thread::sleep(RESTART_DELAY);
        }
    }

    /// Runs the mount once, until it ends. Returns `None` if it has been stopped or retired.
    fn run(&self, command: &mut Command, phase: &watch::Sender<MountPhase>) -> io::Result<Option<MountExit>> {
        let mut control = self.control.lock();
        if !control.should_run {
            return Ok(None);
        }
        phase.send_replace(MountPhase::Starting);
        // `create_dir_all` would stat an existing mount, which blocks until the new process serves it.
        std::fs::create_dir(&self.point).or_else(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => Ok(()),
            _ => Err(error),
        })?;
        let child = control.child.insert(command.spawn()?);
        let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).expect("stdout and stderr are piped");
        drop(control);
        let last_error = std::thread::scope(|scope| {
            scope.spawn(|| {
                if BufReader::new(stdout).lines().next().is_some() {
                    info!(point = %self.point.display(), "mounted");
                    phase.send_replace(MountPhase::Ready);
                }
            });
            forward_log(stderr)
        });
        let child = self.control.lock().child.take();
        let status = child.expect("only this thread takes the child").wait()?;
        let may_have_lost_data = !status.success() && *phase.borrow() == MountPhase::Ready;
        Ok(Some(MountExit { reason: last_error.unwrap_or_else(|| status.to_string()), may_have_lost_data }))
    }

    /// Waits until the current start attempt has succeeded or failed.
    pub(super) async fn ready(&self) -> Result<(), String> {
        match self.phase.clone().wait_for(|phase| *phase != MountPhase::Starting).await.as_deref() {
            Ok(MountPhase::Ready) => Ok(()),
            Ok(MountPhase::Ended(exit)) => Err(exit.reason.clone()),
            Ok(MountPhase::Starting) | Err(_) => Err("the mount is being stopped".to_owned()),
        }
    }

    /// Disables restarts and returns `true`. Returns `false` without a change while the mount is starting.
    pub(super) fn retire(&self) -> bool {
        let mut control = self.control.lock();
        control.should_run &= *self.phase.borrow() == MountPhase::Starting;
        !control.should_run
    }

    /// Signals the mount to hand over to a successor, and waits for it to exit. Fails if it may have lost data.
    pub(super) async fn stop(&self) -> Result<(), String> {
        {
            let mut control = self.control.lock();
            control.should_run = false;
            // A process that has ended needs no signal.
            control.child.iter().for_each(|child| _ = kill_process(Pid::from_child(child), Signal::TERM));
        }
        // The wait ends when the thread drops its sender.
        drop(self.phase.clone().wait_for(|_| false).await);
        match &*self.phase.borrow() {
            MountPhase::Ended(exit) if exit.may_have_lost_data => {
                Err(format!("the mount on {} may have lost writes ({})", self.point.display(), exit.reason))
            }
            _ => Ok(()),
        }
    }
}

/// Copies a log to stderr, and returns its last error line.
fn forward_log(log: impl Read) -> Option<String> {
    let lines = BufReader::new(log).split(b'\n').map_while(Result::ok);
    let lines = lines.inspect(|line| _ = io::stderr().write_all(&[line, &b"\n"[..]].concat()));
    let last = lines.filter(|line| line.starts_with(b"ashlar: ") || line.starts_with(b"error: ")).last()?;
    Some(String::from_utf8_lossy(&last).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(script: &str) -> Arc<MountProcess> {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        MountProcess::start("/".into(), command).expect("the thread starts")
    }

    #[tokio::test]
    async fn stop_reports_a_failed_handover() {
        let failure = Err("the mount on / may have lost writes (ashlar: 2 files)".to_owned());
        for (on_signal, expected) in [("exit 0", Ok(())), ("echo ashlar: 2 files >&2; exit 1", failure)] {
            let mount = start(&format!("trap '{on_signal}' TERM; echo mounted; while :; do sleep 0.05; done"));
            assert_eq!(mount.ready().await, Ok(()));
            assert_eq!(mount.stop().await, expected);
        }
    }

    #[tokio::test]
    async fn failed_start_reports_error_without_data_loss() {
        let mount = start("echo ashlar: refused >&2; echo other >&2; exit 1");
        assert_eq!(mount.ready().await, Err("ashlar: refused".to_owned()));
        assert_eq!(mount.stop().await, Ok(()));
    }
}
