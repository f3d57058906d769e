//! Several users of one machine, each with their own processes, on a cluster owned by root or by an ordinary user.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, binary, skipped, until};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const ANN: u32 = 3001;
const BOB: u32 = 3002;

pub(crate) fn no_other_users_here() -> Option<&'static str> {
    (!rustix::process::geteuid().is_root()).then_some("only root can run programs as other users")
}

/// A copy of the binary in a directory that every user can access.
pub(crate) struct SharedBinary {
    directory: TempDir,
    program: PathBuf,
}

impl SharedBinary {
    pub(crate) fn new() -> Result<Self> {
        let directory = tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o755)).tempdir_in("/tmp")?;
        let program = directory.path().join("ashlar");
        // Copy the binary if `/tmp` is on another file system.
        fs::hard_link(binary(), &program).or_else(|_| fs::copy(binary(), &program).map(drop))?;
        Ok(Self { directory, program })
    }

    fn create_home(&self, uid: u32) -> Result<PathBuf> {
        let path = self.directory.path().join(uid.to_string());
        fs::create_dir(&path)?;
        chown(&path, Some(uid), Some(uid))?;
        Ok(path)
    }

    fn command(&self, uid: u32) -> Command {
        let mut command = Command::new(&self.program);
        command.uid(uid).gid(uid).current_dir("/").stdin(Stdio::null()).env_remove("ASHLAR_CONFIG");
        command
    }

    pub(crate) fn run(&self, uid: u32, namenodes: &str, arguments: &[&str]) -> Result<Output> {
        Ok(self.command(uid).env("ASHLAR_CLUSTER", namenodes).args(arguments).output()?)
    }

    fn run_ok(&self, uid: u32, namenodes: &str, arguments: &[&str]) -> Result<String> {
        let output = self.run(uid, namenodes, arguments)?;
        ensure!(output.status.success(), "{uid} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    fn check_refused(&self, uid: u32, namenodes: &str, arguments: &[&str], reason: &str) -> Result<()> {
        let output = self.run(uid, namenodes, arguments)?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && stderr.contains(reason), "{uid} {arguments:?}: {stderr:?}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_users_access_files_but_cannot_administer() -> Result<()> {
    if skipped("other_users_access_files_but_cannot_administer", &[no_other_users_here()]) {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let program = SharedBinary::new()?;
    let namenode = cluster.address("nn1")?;
    cluster.ashlar(&["fs", "chmod", "1777", "/"])?;
    let local_file = program.directory.path().join("text");
    fs::write(&local_file, "sample text\n".repeat(10_000))?;
    let local_file = local_file.to_str().context("path is not UTF-8")?;

    program.run_ok(BOB, &namenode, &["fs", "put", local_file, "/bob"])?;
    ensure!(program.run_ok(BOB, &namenode, &["fs", "cat", "/bob"])?.starts_with("sample text\n"));
    ensure!(cluster.ashlar(&["fs", "stat", "--json", "/bob"])?.contains("\"uid\":3002"));
    program.run_ok(BOB, &namenode, &["fs", "setrep", "--wait", "1", "/bob"])?;
    program.run_ok(BOB, &namenode, &["admin", "status"])?;

    program.check_refused(BOB, &namenode, &["admin", "scrub"], "add \"3002\" to trusted_users")?;
    program.check_refused(BOB, &namenode, &["admin", "fsck", "/"], "uid 3002 is not its owner")?;
    let config = program.directory.path().join("client.toml");
    fs::copy(cluster.root().join("client.toml"), &config)?;
    let mut impostor = program.command(BOB);
    impostor.env("ASHLAR_CONFIG", config).env("ASHLAR_CLIENT__USER__UID", "0").env("ASHLAR_CLIENT__USER__GID", "0");
    let output = impostor.args(["fs", "rm", "-y", "/bob"]).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1) && stderr.contains("uid 3002 may not act for uid 0"), "{stderr}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn ordinary_user_can_own_shared_cluster() -> Result<()> {
    if skipped("ordinary_user_can_own_shared_cluster", &[no_other_users_here()]) {
        return Ok(());
    }
    let program = SharedBinary::new()?;
    let directory = program.create_home(ANN)?.join("cluster");
    let mut quickstart = program.command(ANN);
    quickstart
        .args(["quickstart", "--namenodes", "1", "--datanodes", "1", "--s3", "127.0.0.1:0", "--dir"])
        .arg(&directory);
    let mut quickstart = quickstart.stdout(Stdio::piped()).spawn()?;
    let stdout = quickstart.stdout.take().context("stdout is not piped")?;
    let is_ready = BufReader::new(stdout).lines().map_while(Result::ok).any(|line| line == "ashlar is ready");
    ensure!(is_ready, "quickstart exited before it was ready");
    let namenode = namenode_address(&directory)?;

    program.run_ok(ANN, &namenode, &["admin", "scrub"])?;
    program.run_ok(ANN, &namenode, &["fs", "mkdir", "/shared"])?;
    program.run_ok(ANN, &namenode, &["fs", "chmod", "1777", "/shared"])?;
    program.run_ok(BOB, &namenode, &["fs", "mkdir", "/shared/bob"])?;
    program.check_refused(BOB, &namenode, &["fs", "mkdir", "/bob"], "permission denied")?;
    program.check_refused(BOB, &namenode, &["admin", "scrub"], "uid 3002 is not a superuser")?;

    kill_process(Pid::from_raw(i32::try_from(quickstart.id())?).context("invalid pid")?, Signal::INT)?;
    until("quickstart stops", async || Ok(quickstart.try_wait()?.is_some())).await?;
    Ok(())
}

/// Returns the address of the only namenode.
fn namenode_address(directory: &Path) -> Result<String> {
    let text = fs::read_to_string(directory.join("client.toml"))?;
    let line =
        text.lines().find_map(|line| line.strip_prefix("namenodes = [\"")).context("client.toml lists no namenodes")?;
    Ok(line.trim_end_matches("\"]").to_owned())
}
