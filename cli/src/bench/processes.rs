//! A cluster with one process per server, so that servers can be killed and measured individually.
//!
//! 1. No server outlives the benchmark, unless the benchmark itself is killed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use client::Config;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::cost::CostMeter;
use super::report::BenchReporter;
use super::testbed::{BenchClusterSize, ScratchDirArgs};
use crate::base::exit::CliError;
use crate::config;
use crate::init::layout;
use crate::serve::quickstart::{QuickstartOptions, claim};
use crate::serve::ready;

/// How long a server may take to exit after SIGTERM before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const MIB: u64 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BenchServerRole {
    Namenode,
    Datanode,
}

/// The server processes of a cluster, by node name (`nn1`, `dn1`, ...).
pub(super) struct BenchProcesses {
    dir: PathBuf,
    roles: BTreeMap<String, BenchServerRole>,
    children: BTreeMap<String, Child>,
    replication: usize,
    client: Config,
    /// Overrides of the configuration, for every server.
    environment: Vec<(&'static str, &'static str)>,
    /// The temporary directory to remove at the end, if the user did not supply one.
    temp_dir: Option<TempDir>,
    _lock: File,
}

impl BenchProcesses {
    /// Lays out a cluster in `dir`, which is kept, or else in a temporary directory. Starts no server.
    pub(super) fn prepare(
        dir: Option<&Path>,
        cluster_size: BenchClusterSize,
        scratch: &ScratchDirArgs,
        reporter: &BenchReporter,
    ) -> anyhow::Result<Self> {
        let temp_dir = if dir.is_none() { Some(scratch.create(reporter)?) } else { None };
        let dir = match (dir, &temp_dir) {
            (Some(dir), _) => dir.to_owned(),
            (None, Some(temp_dir)) => temp_dir.path().join("cluster"),
            (None, None) => unreachable!("a temporary directory is created if `dir` is unset"),
        };
        let dir = layout::create_dir(&dir).map_err(to_anyhow)?;
        let options = QuickstartOptions::existing_or_new(dir.clone(), cluster_size.namenodes, cluster_size.datanodes)
            .map_err(to_anyhow)?;
        let (layout, lock) = claim(&options).map_err(to_anyhow)?;
        let client_file = layout::client_file(&dir);
        let file = config::load(&client_file, &[])?;
        file.use_credentials(&client_file)?;
        let namenodes = layout.namenode_names().into_iter().map(|name| (name, BenchServerRole::Namenode));
        let datanodes = layout.datanode_names().into_iter().map(|name| (name, BenchServerRole::Datanode));
        Ok(Self {
            roles: namenodes.chain(datanodes).collect(),
            children: BTreeMap::new(),
            replication: layout.replication(),
            client: Config { namenodes: file.namenodes, ..file.client },
            environment: Vec::new(),
            temp_dir,
            dir,
            _lock: lock,
        })
    }

    pub(super) fn client_config(&self) -> Config {
        self.client.clone()
    }

    /// Overrides a setting of the servers that are started from now on.
    pub(super) fn set(&mut self, name: &'static str, value: &'static str) {
        self.environment.push((name, value));
    }

    /// Returns the directory of the cluster.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Starts every server that is not running.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        for name in self.roles.keys().cloned().collect::<Vec<_>>() {
            if !self.children.contains_key(&name) {
                self.start_one(&name)?;
            }
        }
        Ok(())
    }

    pub(super) fn start_one(&mut self, name: &str) -> anyhow::Result<()> {
        let role = match self.roles.get(name) {
            Some(BenchServerRole::Namenode) => "namenode",
            Some(BenchServerRole::Datanode) => "datanode",
            None => return Err(anyhow!("there is no server {name}")),
        };
        let path = self.dir.join("logs").join(format!("{name}.log"));
        let log = fs::create_dir_all(self.dir.join("logs"))
            .and_then(|()| File::options().create(true).append(true).open(&path))
            .with_context(|| path.display().to_string())?;
        let child = Command::new(std::env::current_exe()?)
            .args([role, "--log-level", "info,raft_engine=warn,raft=warn", "--config"])
            .arg(layout::node_file(&self.dir, name))
            .envs(self.environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            // Keep Ctrl-C from the servers, so that the benchmark can stop them in order.
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        self.children.insert(name.to_owned(), child);
        Ok(())
    }

    /// Waits until a file can be written with full replication.
    pub(super) async fn ready(&self) -> anyhow::Result<()> {
        ready::wait(self.client_config(), self.replication).await.map_err(to_anyhow)
    }

    /// Kills a server with SIGKILL. Unlike a power failure, this preserves the page cache.
    pub(super) fn kill(&mut self, name: &str) -> anyhow::Result<()> {
        let mut child = self.children.remove(name).ok_or_else(|| anyhow!("{name} is not running"))?;
        child.kill().with_context(|| format!("cannot kill {name}"))?;
        child.wait().with_context(|| format!("cannot wait for {name}"))?;
        Ok(())
    }

    pub(super) fn kill_all(&mut self) -> anyhow::Result<()> {
        let names: Vec<String> = self.children.keys().cloned().collect();
        names.iter().try_for_each(|name| self.kill(name))
    }

    /// Fails if a server has exited unexpectedly.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        for (name, child) in &mut self.children {
            if let Some(status) = child.try_wait()? {
                let log = self.dir.join("logs").join(format!("{name}.log"));
                return Err(anyhow!("{name} ended with {status}; see {}", log.display()));
            }
        }
        Ok(())
    }

    /// Measures this process and every server.
    pub(super) fn meter(&self) -> CostMeter {
        CostMeter::start_with(&self.children.values().map(Child::id).collect::<Vec<_>>())
    }

    /// Returns the largest resident memory of any running namenode, in MiB.
    pub(super) fn namenode_memory_mib(&self) -> Option<f64> {
        let namenodes =
            self.children.iter().filter(|(name, _)| self.roles.get(*name) == Some(&BenchServerRole::Namenode));
        let bytes = namenodes.filter_map(|(_, child)| resident_bytes(child.id())).max()?;
        Some(bytes as f64 / MIB as f64)
    }

    /// Stops all servers gracefully and removes the temporary directory.
    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        // Stop the datanodes first, so that they can notify the namenodes.
        for role in [BenchServerRole::Datanode, BenchServerRole::Namenode] {
            let names = self.children.keys().filter(|name| self.roles.get(*name) == Some(&role));
            let names: Vec<String> = names.cloned().collect();
            let terminations: Vec<_> =
                names.iter().filter_map(|name| self.children.remove(name)).map(terminate).collect();
            for result in futures::future::join_all(terminations).await {
                result?;
            }
        }
        if let Some(temp_dir) = self.temp_dir.take() {
            temp_dir.close()?;
        }
        Ok(())
    }
}

/// Kills the remaining servers, which upholds invariant 1.
impl Drop for BenchProcesses {
    fn drop(&mut self) {
        for child in self.children.values_mut() {
            // The server may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

async fn terminate(child: Child) -> anyhow::Result<()> {
    let pid = Pid::from_child(&child);
    // The server may have exited already.
    let _ = kill_process(pid, Signal::TERM);
    let mut wait_task = tokio::task::spawn_blocking(move || {
        let mut child = child;
        child.wait()
    });
    match tokio::time::timeout(STOP_TIMEOUT, &mut wait_task).await {
        Ok(result) => drop(result??),
        Err(_) => {
            // The child has not been reaped, so its PID cannot have been reused.
            let _ = kill_process(pid, Signal::KILL);
            wait_task.await??;
        }
    }
    Ok(())
}

fn to_anyhow(failure: CliError) -> anyhow::Error {
    anyhow!("{failure}")
}

/// Returns the resident memory of a process in bytes; see proc_pid_status(5).
fn resident_bytes(pid: u32) -> Option<u64> {
    parse_resident(&fs::read_to_string(format!("/proc/{pid}/status")).ok()?)
}

fn parse_resident(status: &str) -> Option<u64> {
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.trim().strip_suffix("kB")?;
    Some(kib.trim().parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_parsed_from_status() {
        assert_eq!(parse_resident("Name:\tx\nVmHWM:\t   9 kB\nVmRSS:\t   42 kB\n"), Some(42 * 1024));
        assert_eq!(parse_resident("Name:\tkernel thread\n"), None);
        assert!(resident_bytes(std::process::id()).is_some_and(|bytes| bytes > MIB));
    }
}
