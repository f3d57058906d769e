//! One `ashlar mount`, which is started again whenever it ends.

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

const RESTART_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Phase {
    Starting,
    Ready,
    /// With the reason.
    Ended(String),
}

/// The handle of the thread that runs a mount.
#[derive(Debug)]
pub(super) struct MountProcess {
    point: PathBuf,
    control: Mutex<Control>,
    /// It changes to `Starting` only under the lock.
    phase: watch::Receiver<Phase>,
}

#[derive(Debug)]
struct Control {
    is_wanted: bool,
    /// It is reaped only after it is taken from here, so a signal cannot reach another process.
    child: Option<Child>,
}

impl MountProcess {
    pub(super) fn start(point: PathBuf, mut command: Command) -> io::Result<Arc<Self>> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // SAFETY: The closure makes one system call, and neither allocates nor takes a lock.
        unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
        let (sender, phase) = watch::channel(Phase::Starting);
        let process = Arc::new(Self { point, control: Mutex::new(Control { is_wanted: true, child: None }), phase });
        let own = process.clone();
        std::thread::Builder::new().name("mount".to_owned()).spawn(move || own.supervise(&mut command, &sender))?;
        Ok(process)
    }

    fn supervise(&self, command: &mut Command, phase: &watch::Sender<Phase>) {
        while let Some(reason) = self.run(command, phase).unwrap_or_else(|error| Some(io_reason(&error).to_string())) {
            phase.send_replace(Phase::Ended(reason.clone()));
            if !self.control.lock().is_wanted {
                return;
            }
            warn!(point = %self.point.display(), reason, "a mount has ended");
            std::thread::sleep(RESTART_PAUSE);
        }
    }

    /// Runs the mount once, if it is still wanted, and returns the reason for its end.
    fn run(&self, command: &mut Command, phase: &watch::Sender<Phase>) -> io::Result<Option<String>> {
        let mut control = self.control.lock();
        if !control.is_wanted {
            return Ok(None);
        }
        phase.send_replace(Phase::Starting);
        // `create_dir_all` would examine an existing mount, which does not answer before its successor runs.
        std::fs::create_dir(&self.point).or_else(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => Ok(()),
            _ => Err(error),
        })?;
        let child = control.child.insert(command.spawn()?);
        let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).expect("both are piped");
        drop(control);
        let complaint = std::thread::scope(|scope| {
            scope.spawn(|| {
                if BufReader::new(stdout).lines().next().is_some() {
                    info!(point = %self.point.display(), "mounted");
                    phase.send_replace(Phase::Ready);
                }
            });
            forward_log(stderr)
        });
        let child = self.control.lock().child.take();
        let status = child.expect("only this thread takes it").wait()?;
        Ok(Some(complaint.unwrap_or_else(|| status.to_string())))
    }

    /// Waits for the outcome of the present start.
    pub(super) async fn ready(&self) -> Result<(), String> {
        match self.phase.clone().wait_for(|phase| *phase != Phase::Starting).await.as_deref() {
            Ok(Phase::Ready) => Ok(()),
            Ok(Phase::Ended(reason)) => Err(reason.clone()),
            Ok(Phase::Starting) | Err(_) => Err("the mount is being stopped".to_owned()),
        }
    }

    /// Prevents further starts, and returns true, unless one is in progress.
    pub(super) fn retire(&self) -> bool {
        let mut control = self.control.lock();
        control.is_wanted &= *self.phase.borrow() == Phase::Starting;
        !control.is_wanted
    }

    /// Tells the mount to hand over to a successor, and waits for its end.
    pub(super) async fn stop(&self) {
        {
            let mut control = self.control.lock();
            control.is_wanted = false;
            // A process that has ended needs no signal.
            control.child.iter().for_each(|child| _ = kill_process(Pid::from_child(child), Signal::TERM));
        }
        drop(self.phase.clone().wait_for(|_| false).await);
    }
}

/// Copies a log to the standard error, and returns the line with which the program has explained its failure.
fn forward_log(log: impl Read) -> Option<String> {
    let lines = BufReader::new(log).split(b'\n').map_while(Result::ok);
    let lines = lines.inspect(|line| _ = io::stderr().write_all(&[line, &b"\n"[..]].concat()));
    let last = lines.filter(|line| line.starts_with(b"ashlar: ") || line.starts_with(b"error: ")).last()?;
    Some(String::from_utf8_lossy(&last).into_owned())
}
