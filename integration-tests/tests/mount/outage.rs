//! The behavior of a mount and its data during and after an outage of all namenodes.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};
use rustix::process::{Pid, Signal, kill_process};

/// The longest time for operations that do not wait for a namenode. One that waits takes the timeout of 20 s.
const PROMPT_LIMIT: Duration = Duration::from_secs(15);
/// The longest time that a mount with a timeout of 2 s takes to declare an outage.
const DETECTION_TIME: Duration = Duration::from_secs(8);
const EIO: Option<i32> = Some(5);

#[tokio::test(flavor = "multi_thread")]
async fn writes_during_outage_are_stored_afterwards() -> Result<()> {
    if crate::skipped("writes_during_outage_are_stored_afterwards") {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", "timeout=5s"])?;
    let root = mount.path().to_owned();
    fs::write(root.join("log"), b"first\n")?;
    let file = File::create(root.join("file"))?;
    let mut log = OpenOptions::new().append(true).open(root.join("log"))?;
    file.write_all_at(&[1; 300_000], 0)?;
    cluster.kill_all()?;
    log.write_all(b"second\n")?;
    file.write_all_at(&[2; 100], 200_000)?;
    // `fsync` fails after the timeout instead of reporting the data as durable.
    for (label, result) in [("the file", file.sync_all()), ("the log", log.sync_all()), ("again", file.sync_all())] {
        let error = result.expect_err("fsync must fail during the outage");
        ensure!(error.raw_os_error() == EIO, "{label}: {error}");
    }
    log.write_all(b"third\n")?;
    // Closing the file does not discard its data.
    drop(log);
    for name in cluster.names() {
        cluster.spawn(&name)?;
    }
    until("the file can be synced", async || Ok(file.sync_all().is_ok())).await?;
    let mut expected = vec![1; 300_000];
    expected[200_000..200_100].fill(2);
    ensure!(fs::read(root.join("file"))? == expected);
    until("the log is stored", async || Ok(cluster.ashlar(&["fs", "cat", "/log"])? == "first\nsecond\nthird\n"))
        .await?;
    drop(file);
    mount.finish().await?;
    cluster.finish(&[]).await
}

/// The mount keeps the data of a write, so a program that retried after an error would write it twice.
#[tokio::test(flavor = "multi_thread")]
async fn no_write_fails_while_outage_is_detected() -> Result<()> {
    if crate::skipped("no_write_fails_while_outage_is_detected") {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", "timeout=2s"])?;
    let mut log = File::options().append(true).create(true).open(mount.path().join("log"))?;
    let mut text = String::new();
    cluster.kill_all()?;
    // The detection of the outage is not observable, so keep writing for longer than it takes.
    let started = Instant::now();
    while started.elapsed() < DETECTION_TIME {
        let line = format!("line {}\n", text.len());
        log.write_all(line.as_bytes())?;
        text.push_str(&line);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    drop(log);
    for name in cluster.names() {
        cluster.spawn(&name)?;
    }
    until("the log is stored", async || Ok(cluster.ashlar(&["fs", "cat", "/log"])? == text)).await?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_does_not_block_programs_indefinitely() -> Result<()> {
    if crate::skipped("outage_does_not_block_programs_indefinitely") {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    // Without caches, so that each operation sends requests.
    let mount = TestMount::start(&cluster, &["-o", "timeout=20s,attr_timeout=0s"])?;
    let root = mount.path().to_owned();
    fs::write(root.join("file"), b"text")?;
    let total_blocks = rustix::fs::statvfs(&root)?.f_blocks;
    cluster.kill_all()?;
    // A program can be killed while its request has no reply.
    for program in [["cat", "file"], ["ls", "."]] {
        let mut reader = Command::new(program[0]);
        let mut reader = reader.arg(root.join(program[1])).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let wchan = format!("/proc/{}/wchan", reader.id());
        until("the process blocks on the mount", async || Ok(fs::read_to_string(&wchan)?.contains("request_wait")))
            .await?;
        let started = Instant::now();
        reader.kill()?;
        reader.wait()?;
        ensure!(started.elapsed() < PROMPT_LIMIT, "{program:?} was killed after {:?}", started.elapsed());
    }
    // The mount point still reports its last known attributes.
    let started = Instant::now();
    ensure!(fs::symlink_metadata(&root)?.is_dir() && rustix::fs::statvfs(&root)?.f_blocks == total_blocks);
    let output = Command::new("ls").arg("-ld").arg(&root).output()?;
    ensure!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    ensure!(started.elapsed() < PROMPT_LIMIT, "stat took {:?}", started.elapsed());
    // After the first timeout, requests fail at once.
    let error = fs::read(root.join("file")).expect_err("the cluster is down");
    ensure!(error.raw_os_error() == EIO, "{error}");
    let started = Instant::now();
    for _ in 0..100 {
        ensure!(fs::read(root.join("file")).is_err_and(|error| error.raw_os_error() == EIO));
        ensure!(fs::create_dir(root.join("new")).is_err_and(|error| error.raw_os_error() == EIO));
    }
    ensure!(started.elapsed() < PROMPT_LIMIT, "refused after {:?}", started.elapsed());
    for name in cluster.names() {
        cluster.spawn(&name)?;
    }
    until("the file can be read", async || Ok(fs::read(root.join("file")).is_ok_and(|text| text == b"text"))).await?;
    ensure!(
        fs::metadata(root.join("new")).is_err_and(|error| error.kind() == ErrorKind::NotFound),
        "a failed mkdir must have no effect"
    );
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn working_directory_survives_namenode_restart() -> Result<()> {
    if crate::skipped("working_directory_survives_namenode_restart") {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let working_dir = mount.path().join("a/b");
    fs::create_dir_all(&working_dir)?;
    // Waits for a line, then prints its working directory.
    let mut program = Command::new("bash");
    program.args(["-c", "read; /bin/pwd && ls -d ../b"]).current_dir(&working_dir);
    let mut program = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    cluster.kill("nn1")?;
    cluster.spawn("nn1")?;
    until("the mount is served again", async || Ok(fs::write(working_dir.join("file"), b"").is_ok())).await?;
    program.stdin.take().context("stdin is not piped")?.write_all(b"go\n")?;
    let output = program.wait_with_output()?;
    let expected = format!("{}\n../b\n", working_dir.display());
    ensure!(String::from_utf8_lossy(&output.stdout) == expected, "{output:?}");
    ensure!(fs::metadata(&working_dir)?.nlink() == 2, "the directory's link count changed");
    mount.finish().await?;
    cluster.finish(&[]).await
}

/// A script that handles SIGTERM, makes the libc call named by its first argument, and prints the result.
const CALLER: &str = "import ctypes, os, signal, sys
signal.signal(signal.SIGTERM, lambda *_: None)
libc = ctypes.CDLL(None, use_errno=True)
file = os.open(sys.argv[2], os.O_RDWR)
print('ready', flush=True)
sys.stdin.readline()
result = {
    'lock': lambda: libc.flock(file, 2 | 4),
    'open': lambda: libc.open(os.fsencode(sys.argv[2]), 0),
    'truncate': lambda: libc.ftruncate(file, ctypes.c_long(1)),
}[sys.argv[1]]()
print(result if result == 0 else os.strerror(ctypes.get_errno()), flush=True)
sys.stdin.readline()";

#[tokio::test(flavor = "multi_thread")]
async fn handled_signal_interrupts_queries_but_not_changes() -> Result<()> {
    if crate::skipped("handled_signal_interrupts_queries_but_not_changes") {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", "attr_timeout=0s"])?;
    let path = mount.path().join("file");
    fs::write(&path, b"text")?;
    let start = |call: &str| -> Result<_> {
        let mut caller = Command::new("python3");
        caller.args(["-c", CALLER, call]).arg(&path).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut caller = caller.spawn()?;
        let mut output = BufReader::new(caller.stdout.take().context("stdout is not piped")?).lines();
        ensure!(output.next().context("the script exited early")?? == "ready");
        Ok((caller, output))
    };
    let mut callers = [start("lock")?, start("truncate")?, start("open")?];
    cluster.kill("nn1")?;
    for (caller, _) in &mut callers {
        caller.stdin.as_mut().context("stdin is not piped")?.write_all(b"go\n")?;
        let wchan = format!("/proc/{}/wchan", caller.id());
        until("the process blocks on the mount", async || Ok(fs::read_to_string(&wchan)?.contains("request_wait")))
            .await?;
        let pid = Pid::from_child(caller);
        kill_process(pid, Signal::TERM)?;
    }
    let [(mut locker, mut lock_output), (mut truncator, mut truncate_output), (mut opener, mut open_output)] = callers;
    // By now the other calls would have been interrupted too.
    ensure!(open_output.next().context("the script exited early")?? == "Interrupted system call");
    cluster.spawn("nn1")?;
    ensure!(lock_output.next().context("the script exited early")?? == "0");
    let result = truncate_output.next().context("the script exited early")??;
    ensure!(result == "0" && fs::read(&path)? == b"t", "ftruncate returned {result}");
    let attempt = Command::new("flock").arg("--nonblock").arg(&path).arg("true").status()?;
    ensure!(!attempt.success(), "the lock that was granted is not held");
    for caller in [&mut locker, &mut truncator, &mut opener] {
        drop(caller.stdin.take());
        caller.wait()?;
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}
