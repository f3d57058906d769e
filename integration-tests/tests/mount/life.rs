//! Mounting and unmounting, and the behavior of a mount when nodes fail.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::{FileExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, DEADLINE, TestCluster, TestMount, binary, until};
use rustix::process::{Pid, Signal, kill_process};

/// The size of each file that the workload writes during faults.
const FILE_SIZE: usize = 64 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn quickstart_mounts_and_unmounts() -> Result<()> {
    if crate::skipped("quickstart_mounts_and_unmounts") {
        return Ok(());
    }
    let base = tempfile::tempdir()?;
    // `quickstart` creates the mount point.
    let dir = base.path().join("q");
    let mount_point = base.path().join("some/where");
    for run in 0..2 {
        let mut command = Command::new(binary());
        command.args(["quickstart", "--namenodes", "1", "--datanodes", "1", "--dir"]).arg(&dir);
        if run > 0 {
            // An existing directory determines the number of nodes.
            command = Command::new(binary());
            command.args(["quickstart", "--dir"]).arg(&dir);
        }
        let mut quickstart = ChildGuard(command.arg("--mount").arg(&mount_point).stdout(Stdio::piped()).spawn()?);
        let stdout = quickstart.0.stdout.take().context("stdout is not piped")?;
        let lines: Vec<String> =
            BufReader::new(stdout).lines().map_while(Result::ok).take_while(|line| line != "ashlar is ready").collect();
        let expected = format!("its files are in {}", mount_point.display());
        ensure!(lines.contains(&expected), "{lines:?}");
        ensure!(fs::read_dir(&mount_point)?.count() == run, "the files of the earlier run must persist");
        fs::write(mount_point.join(run.to_string()), b"through the mount")?;
        // Overwrite the file without a sync just before the shutdown.
        let mut file = OpenOptions::new().write(true).open(mount_point.join("0"))?;
        file.write_all(b"THROUGH")?;
        drop(file);
        quickstart.signal(Signal::INT)?;
        until("quickstart stops", async || Ok(quickstart.0.try_wait()?.is_some())).await?;
        ensure!(quickstart.0.wait()?.success());
        ensure!(fs::read_dir(&mount_point)?.count() == 0, "the directory is still mounted");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mount_point_path_is_normalized() -> Result<()> {
    if crate::skipped("mount_point_path_is_normalized") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let base = tempfile::tempdir()?;
    let mount_point = base.path().join("point");
    fs::create_dir_all(mount_point.join("below"))?;
    symlink("point", base.path().join("link"))?;
    let _guard = UnmountGuard(&mount_point);
    let absolute = format!("{}/", mount_point.display());
    for spelling in [&absolute, "point/", "./point/.", "point//", "link", "point/below/..", "link/", "point/"] {
        let output = cluster.command().args(["mount", spelling]).current_dir(base.path()).output()?;
        ensure!(output.status.success(), "{spelling}: {output:?}");
        fs::write(mount_point.join("file"), spelling)?;
        ensure!(cluster.ashlar(&["fs", "cat", "/file"])? == *spelling);
        if spelling == "link/" {
            // Leave a disconnected mount behind for the next iteration.
            kill_process(Pid::from_raw(i32::try_from(daemon_pid(spelling)?)?).context("invalid pid")?, Signal::KILL)?;
            until("the mount is disconnected", async || Ok(fs::metadata(&mount_point).is_err())).await?;
        } else {
            let output = Command::new("umount").arg(&mount_point).output()?;
            ensure!(output.status.success(), "{output:?}");
        }
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mount_and_umount_find_their_helper() -> Result<()> {
    if crate::skipped("mount_and_umount_find_their_helper") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let address = cluster.address("nn1")?;
    let base = tempfile::tempdir()?;
    let helper = base.path().join("mount.ashlar");
    let mount_point = base.path().join("point");
    symlink(binary(), &helper)?;
    fs::create_dir(&mount_point)?;
    let _guard = UnmountGuard(&mount_point);
    let run = |options: &str| {
        let mut command = Command::new(&helper);
        command.arg0(&helper).arg(&address).arg(&mount_point).args(["-o", options]).current_dir(base.path());
        // This returns while the mount runs only if the daemon has closed its inherited pipes.
        command.output()
    };
    let output = Command::new(&helper).arg(&address).arg(&mount_point).args(["-f", "-o", "rw"]).output()?;
    ensure!(output.status.success() && fs::read_dir(&mount_point)?.count() == 0, "{output:?}");
    let output = run("rw,allow_others")?;
    ensure!(String::from_utf8_lossy(&output.stderr).contains("did you mean allow_other?"), "{output:?}");
    let output = run("config=absent.toml")?;
    ensure!(String::from_utf8_lossy(&output.stderr).contains("absent.toml"), "{output:?}");
    let output = run("rw,nosuid,nodev,noatime,_netdev,allow_other,log_file=mount.log")?;
    ensure!(output.status.success() && base.path().join("mount.log").exists(), "{output:?}");
    fs::write(mount_point.join("file"), b"text")?;
    let table = fs::read_to_string("/proc/self/mounts")?;
    let line = table
        .lines()
        .find(|line| line.contains(mount_point.to_str().unwrap_or_default()))
        .context("the mount is not in /proc/self/mounts")?;
    ensure!(line.contains("fuse.ashlar") && line.contains("nosuid") && line.contains("nodev"), "{line}");
    let output = run("remount,ro,nosuid")?;
    ensure!(output.status.success(), "{output:?}");
    let error = fs::write(mount_point.join("file"), b"more").expect_err("the mount is read-only");
    ensure!(error.raw_os_error() == Some(30), "EROFS: {error}");
    ensure!(fs::read(mount_point.join("file"))? == b"text");
    let daemon = daemon_pid(mount_point.to_str().context("path is not UTF-8")?)?;
    let output = Command::new("umount").arg(&mount_point).output()?;
    ensure!(output.status.success(), "{output:?}");
    until("the daemon exits", async || Ok(!Path::new(&format!("/proc/{daemon}")).exists())).await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/file"])? == "text");
    cluster.finish(&[]).await
}

/// A script that bind-mounts the directory `$3` on `/dev`, mounts the cluster on `$2` with the program `$1`, and
/// unmounts it.
const WITH_OWN_DEVICES: &str = r#"
for device in fuse null urandom; do touch "$3/$device"; mount --bind "/dev/$device" "$3/$device"; done
mount --rbind "$3" /dev
"$1" mount "$2"
umount "$2""#;

#[tokio::test(flavor = "multi_thread")]
async fn background_mount_writes_to_the_system_log() -> Result<()> {
    if crate::skipped("background_mount_writes_to_the_system_log") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount_point = tempfile::tempdir()?;
    let devices = tempfile::tempdir()?;
    let log = tokio::net::UnixDatagram::bind(devices.path().join("log"))?;
    let mut command = cluster.command_of(Path::new("unshare"));
    command.args(["--mount", "sh", "-ec", WITH_OWN_DEVICES, "sh"]).args([binary(), mount_point.path(), devices.path()]);
    let output = command.env("RUST_LOG", "client=info").output()?;
    ensure!(output.status.success(), "{output:?}");
    let mut message = [0; 1024];
    let length = tokio::time::timeout(DEADLINE, log.recv(&mut message)).await??;
    let message = String::from_utf8_lossy(&message[..length]);
    ensure!(message.contains("ashlar[") && message.contains("connected to the leader"), "{message}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_mount_leaves_no_process() -> Result<()> {
    if crate::skipped("interrupted_mount_leaves_no_process") {
        return Ok(());
    }
    // This listener never responds, so the mount keeps waiting.
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mount_point = tempfile::tempdir()?;
    let name = mount_point.path().to_str().context("path is not UTF-8")?;
    for signal in [Signal::INT, Signal::KILL] {
        let mut command = Command::new(binary());
        command.args(["mount", name, "--cluster", &listener.local_addr()?.to_string()]).stderr(Stdio::null());
        let mut child = ChildGuard(command.spawn()?);
        until("the daemon has started", async || Ok(daemon_pid(name).is_ok())).await?;
        child.signal(signal)?;
        ensure!(!child.0.wait()?.success());
        until("the daemon has exited", async || Ok(daemon_pid(name).is_err())).await?;
    }
    Ok(())
}

/// Returns the pid of the background daemon that has `mount_point` on its command line. Fails if there is none.
fn daemon_pid(mount_point: &str) -> Result<u32> {
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse::<u32>().ok()) else { continue };
        // The process may have exited.
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let has_argument = |word: &str| line.split(|byte| *byte == 0).any(|argument| argument == word.as_bytes());
        if has_argument("--detached") && has_argument(mount_point) {
            return Ok(pid);
        }
    }
    anyhow::bail!("no process serves {mount_point}")
}

#[tokio::test(flavor = "multi_thread")]
async fn unmount_flushes_open_files() -> Result<()> {
    if crate::skipped("unmount_flushes_open_files") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let mut file = File::create(mount.path().join("open"))?;
    file.write_all(&[5; 300_000])?;
    let mount_point = mount.path().to_owned();
    let (unmount_result, write_result) = tokio::join!(mount.finish(), async {
        // The mount is detached once all data is in the cluster. The open file remains usable.
        until("the name is gone", async || Ok(!mount_point.join("open").exists())).await?;
        ensure!(cluster.ashlar(&["fs", "cat", "/open"])?.len() == 300_000);
        file.write_all(b"more")?;
        drop(file);
        anyhow::Ok(())
    });
    write_result?;
    unmount_result?;
    ensure!(cluster.ashlar(&["fs", "cat", "/open"])?.ends_with("more"));
    cluster.finish(&[]).await
}

/// Writes, appends, syncs and reads in a loop until `stop` is set. Returns the number of rounds, or the first error.
fn worker(root: &Path, stop: Arc<AtomicBool>, progress: mpsc::Sender<u64>) -> Result<u64> {
    let directory = root.join("work");
    fs::create_dir(&directory)?;
    let mut log = OpenOptions::new().create(true).append(true).open(directory.join("log"))?;
    let mut round = 0_u64;
    while !stop.load(Ordering::Relaxed) {
        let path = directory.join(format!("file{}", round % 7));
        let bytes = vec![(round % 251) as u8; FILE_SIZE];
        let file = File::options().create(true).truncate(true).read(true).write(true).open(&path)?;
        file.write_all_at(&bytes, 0)?;
        file.sync_all()?;
        drop(file);
        fs::rename(&path, directory.join("renamed"))?;
        ensure!(fs::read(directory.join("renamed"))? == bytes, "the content differs in round {round}");
        writeln!(log, "{round}")?;
        round += 1;
        // The receiver may have been dropped.
        let _ = progress.send(round);
    }
    drop(log);
    let lines = fs::read_to_string(directory.join("log"))?;
    ensure!(
        lines.lines().filter_map(|line| line.parse::<u64>().ok()).eq(0..round),
        "the log has missing or duplicate lines"
    );
    Ok(round)
}

#[tokio::test(flavor = "multi_thread")]
async fn node_failures_are_transparent_to_programs() -> Result<()> {
    if crate::skipped("node_failures_are_transparent_to_programs") {
        return Ok(());
    }
    let mut cluster = TestCluster::start(ClusterOptions::default().fast_repair()).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let root = mount.path().to_owned();
    let stop = Arc::new(AtomicBool::new(false));
    let (sender, progress) = mpsc::channel();
    let worker_stop = stop.clone();
    let worker = std::thread::spawn(move || worker(&root, worker_stop, sender));
    // Waits for several further rounds of the workload.
    let check_progress = |event: &str| -> Result<()> {
        progress.try_iter().for_each(drop);
        for _ in 0..5 {
            progress.recv_timeout(DEADLINE).with_context(|| format!("the workload stalled after {event}"))?;
        }
        Ok(())
    };
    check_progress("the beginning")?;
    let leader = cluster.leader().await?;
    cluster.kill(&leader)?;
    check_progress("the loss of the leader")?;
    cluster.spawn(&leader)?;
    cluster.kill("dn2")?;
    check_progress("the loss of a datanode")?;
    cluster.spawn("dn2")?;
    check_progress("its return")?;
    let leader = cluster.leader().await?;
    cluster.pause(&leader)?;
    check_progress("a leader that hangs")?;
    cluster.resume(&leader)?;
    stop.store(true, Ordering::Relaxed);
    worker.join().expect("the worker thread panicked").context("the workload failed")?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_data_survives_daemon_and_cluster_crash() -> Result<()> {
    if crate::skipped("synced_data_survives_daemon_and_cluster_crash") {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 2, ..ClusterOptions::default() }).await?;
    let mut mount = TestMount::start(&cluster, &[])?;
    let path = mount.path().join("file");
    let file = File::create(&path)?;
    file.write_all_at(&[1; 100_000], 0)?;
    file.sync_all()?;
    // This write is not synced, so it may be lost.
    file.write_all_at(&[2; 50_000], 20_000)?;
    mount.kill()?;
    cluster.kill_all()?;
    for name in cluster.names() {
        cluster.spawn(&name)?;
    }
    cluster.until_healthy().await?;
    drop(file);
    mount.restart(&cluster, &[])?;
    let mut bytes = Vec::new();
    File::open(&path)?.read_to_end(&mut bytes)?;
    ensure!(bytes.len() == 100_000, "{}", bytes.len());
    let middle = &bytes[20_000..70_000];
    ensure!(middle == [1; 50_000] || middle == [2; 50_000], "the write is torn");
    ensure!(bytes[..20_000] == [1; 20_000] && bytes[70_000..] == [1; 30_000]);
    mount.finish().await?;
    cluster.finish(&[]).await
}

/// Detaches a mount on drop, because a mount point whose cluster has stopped could not be removed.
struct UnmountGuard<'a>(&'a Path);

impl Drop for UnmountGuard<'_> {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(self.0, rustix::mount::UnmountFlags::DETACH);
    }
}

/// A child process that is killed on drop.
struct ChildGuard(Child);

impl ChildGuard {
    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(i32::try_from(self.0.id())?).context("invalid pid")?;
        Ok(kill_process(pid, signal)?)
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
