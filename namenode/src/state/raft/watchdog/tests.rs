//! Tests of the watchdog, with a log whose writes block or fail on demand.

use std::process::{Command, Stdio};

use consensus::{LogAppend, LogContents, LogError, LogStore, LogWrite};
use nonpoison::{Condvar, Mutex};
use raft::eraftpb::Entry;

use super::*;
use crate::member::progress::RaftProgress;
use crate::queue::{self, Sender};
use crate::state::raft::log_task::LogTask;
use crate::state::raft::writer::LogWriter;
use crate::state::raft::{Inbox, Outbox};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A log whose writes wait until the gate is open, or fail.
#[derive(Default)]
struct GatedLog {
    open: Mutex<bool>,
    gate_opened: Condvar,
    should_fail: bool,
}

impl GatedLog {
    fn open(&self) {
        *self.open.lock() = true;
        self.gate_opened.notify_all();
    }
}

impl LogStore for GatedLog {
    fn contents(&self) -> Result<LogContents, LogError> {
        Ok(LogContents::default())
    }

    fn entries(&self, _: u64, _: u64, _: u64) -> Result<Vec<Entry>, LogError> {
        Ok(Vec::new())
    }

    fn append(&self, _: &LogAppend) -> Result<u64, LogError> {
        if self.should_fail {
            return Err(LogError::Engine { action: "write", reason: "Input/output error".to_owned() });
        }
        let mut open = self.open.lock();
        while !*open {
            open = self.gate_opened.wait(open);
        }
        Ok(1)
    }

    fn truncate(&self, _: u64, _: u64) -> Result<(), LogError> {
        Ok(())
    }

    fn erase_discarded(&self) -> Result<(), LogError> {
        Ok(())
    }

    fn reset(&self, _: u64, _: u64) -> Result<(), LogError> {
        Ok(())
    }
}

/// A log thread with one write to do, and its watchdog.
struct WatchdogFixture {
    log: Arc<GatedLog>,
    disk: Arc<DiskActivity>,
    progress: Arc<RaftProgress>,
    senders: (Sender<LogTask>, crossbeam_channel::Sender<()>),
    threads: Vec<std::thread::JoinHandle<Result<(), String>>>,
}

impl WatchdogFixture {
    fn start(log: GatedLog, stall_timeouts: StallTimeouts) -> Self {
        let log = Arc::new(log);
        let disk = Arc::new(DiskActivity::default());
        let progress = Arc::new(RaftProgress::default());
        let (tasks, receiver) = queue::bounded(1, &Arc::default());
        let (guard, running) = crossbeam_channel::bounded(0);
        let inbox = Inbox::new(&Arc::default());
        let (outbox, _) = Outbox::new(inbox.sender(), Default::default());
        let writer = LogWriter {
            tasks: receiver,
            log: log.clone(),
            outbox: Arc::new(outbox),
            progress: progress.clone(),
            wake: inbox.sender(),
            driver: Default::default(),
            input_listeners: inbox.receiver.wake_list(),
            disk: disk.clone(),
            failures: FailureReporter::new(),
        };
        let failures = FailureReporter::new();
        let watchdog = DiskWatchdog { disk: disk.clone(), stall_timeouts, dir: "/the/disk".into(), running, failures };
        let threads = vec![std::thread::spawn(|| writer.run()), std::thread::spawn(|| watchdog.run())];
        let task = LogWrite { number: 1, entries: vec![], hard_state: None, sync: true, messages: vec![] };
        tasks.send(LogTask::Write(task)).expect("the log thread is running");
        Self { log, disk, progress, senders: (tasks, guard), threads }
    }

    fn wait_until(&self, description: &str, condition: impl Fn(&Self) -> bool) {
        let start = Instant::now();
        while !condition(self) {
            assert!(start.elapsed() < TIMEOUT, "{description}");
            std::thread::yield_now();
        }
    }

    fn stop(self) {
        drop(self.senders);
        self.threads.into_iter().for_each(|thread| thread.join().expect("no panic").expect("no failure"));
    }
}

/// Checks invariant 1.
#[test]
fn hung_write_is_a_stall_until_it_finishes() {
    let stall_timeouts = StallTimeouts { hand_over: Duration::from_millis(20), abort: TIMEOUT };
    let fixture = WatchdogFixture::start(GatedLog::default(), stall_timeouts);
    fixture.wait_until("the stall is noticed", |fixture| fixture.disk.stalled());
    assert_eq!(fixture.progress.written.get(), 0);
    fixture.log.open();
    fixture.wait_until("the stall ends", |fixture| !fixture.disk.stalled());
    assert_eq!(fixture.progress.written.get(), 1);
    fixture.stop();
}

/// Checks invariant 3, and that each write starts at age zero.
#[test]
fn suspension_and_short_writes_are_not_stalls() {
    let interval = Duration::from_millis(250);
    let hour = Duration::from_secs(3600);
    let mut age = WriteAge::default();
    assert_eq!(age.sample(Some(1), hour, interval), Duration::ZERO, "a new write starts at zero");
    assert_eq!(age.sample(Some(1), interval, interval), interval);
    assert_eq!(age.sample(Some(1), hour, interval), 3 * interval, "a suspension counts as two intervals");
    assert_eq!(age.sample(Some(3), interval, interval), Duration::ZERO, "the next write resets the age");
    assert_eq!(age.sample(None, interval, interval), Duration::ZERO);
    assert_eq!(age.sample(None, interval, interval), Duration::ZERO, "an idle disk is not stalled");
}

/// Runs a test of this module in a child process, asserts that it aborts, and returns its output.
fn run_aborting_child(test: &str) -> String {
    let executable = std::env::current_exe().expect("the test executable's path");
    let (_crate, module) = module_path!().split_once("::").expect("a module of the crate");
    let name = format!("{module}::{test}");
    let child =
        Command::new(executable).args([&name, "--exact", "--nocapture"]).env(CHILD, "1").stdin(Stdio::null()).output();
    let output = child.expect("child process spawned");
    let signal = std::os::unix::process::ExitStatusExt::signal(&output.status);
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    assert_eq!(signal, Some(rustix::process::Signal::ABORT.as_raw()), "{}\n{text}", output.status);
    text
}

/// The environment variable that marks such a child process.
const CHILD: &str = "ASHLAR_TEST_ABORTS";

fn is_child() -> bool {
    let child = std::env::var_os(CHILD).is_some();
    if child {
        tracing_subscriber::fmt().with_ansi(false).init();
    }
    child
}

/// Checks invariant 2.
#[test]
fn endless_write_aborts_the_process() {
    if is_child() {
        let stall_timeouts = StallTimeouts { hand_over: Duration::from_millis(10), abort: Duration::from_millis(50) };
        let fixture = WatchdogFixture::start(GatedLog::default(), stall_timeouts);
        fixture.threads.into_iter().for_each(|thread| drop(thread.join()));
        return;
    }
    let output = run_aborting_child("endless_write_aborts_the_process");
    let errors: Vec<&str> = output.lines().filter(|line| line.contains("ERROR")).collect();
    assert!(matches!(errors[..], [error] if error.contains("/the/disk: a write is not finished")), "{output}");
}

/// Invariant 3 of `raft`: the sync is not retried, and nothing counts as written.
#[test]
fn failed_sync_aborts_the_process() {
    if is_child() {
        let stall_timeouts = StallTimeouts { hand_over: TIMEOUT, abort: TIMEOUT };
        let fixture = WatchdogFixture::start(GatedLog { should_fail: true, ..GatedLog::default() }, stall_timeouts);
        fixture.threads.into_iter().for_each(|thread| drop(thread.join()));
        return;
    }
    let output = run_aborting_child("failed_sync_aborts_the_process");
    let errors: Vec<&str> = output.lines().filter(|line| line.contains("ERROR")).collect();
    assert!(matches!(errors[..], [error] if error.contains("Input/output error")), "{output}");
}
