//! A test cluster: real processes, with their files in one temporary directory.

mod options;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write as _};
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;

use anyhow::{Context, Result, bail, ensure};
use client::{Client, Config, User};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use test_ports::ReservedPort;

use crate::keys::create_master_key;
use crate::loop_disk::LoopDisk;
use crate::wait::until;

pub use options::ClusterOptions;

/// Returns the path of the `ashlar` binary under test (invariant 1).
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        if let Some(path) = std::env::var_os("ASHLAR") {
            return path.into();
        }
        let mut build = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/binary.sh"));
        // Cargo sets these variables for tests. Passing them on would rebuild the crates that depend on them.
        for (name, _) in std::env::vars_os().filter(|(name, _)| is_package_variable(name)) {
            build.env_remove(name);
        }
        let output = build.stderr(Stdio::inherit()).output().expect("failed to run scripts/binary.sh");
        assert!(output.status.success(), "building the binary failed");
        OsStr::from_bytes(output.stdout.trim_ascii_end()).into()
    })
}

fn is_package_variable(variable: &OsStr) -> bool {
    variable == "CARGO_MANIFEST_DIR" || variable.as_encoded_bytes().starts_with(b"CARGO_PKG_")
}

/// A running cluster. Dropping it kills all its processes (invariant 2).
#[derive(Debug)]
pub struct TestCluster {
    directory: tempfile::TempDir,
    options: ClusterOptions,
    processes: BTreeMap<String, Child>,
    /// The binary of each process that does not run the default one.
    programs: BTreeMap<String, PathBuf>,
    disks: BTreeMap<String, LoopDisk>,
    /// Keeps other tests off the ports of the nodes, before they start and while they are down.
    ports: Vec<ReservedPort>,
}

impl TestCluster {
    /// Creates a stopped cluster from the files that `prepare` writes to [`Self::root`].
    pub fn prepared(options: ClusterOptions, prepare: impl FnOnce(&Path) -> Result<()>) -> Result<Self> {
        let keep = std::env::var_os("ASHLAR_KEEP_CLUSTERS").is_some();
        let directory = tempfile::Builder::new().prefix("ashlar-test-").disable_cleanup(keep).tempdir()?;
        let processes = BTreeMap::new();
        let programs = BTreeMap::new();
        let disks = BTreeMap::new();
        let cluster = Self { directory, options, processes, programs, disks, ports: Vec::new() };
        prepare(&cluster.root())?;
        Ok(cluster)
    }

    /// Initializes a cluster, starts all nodes, and waits until it is healthy.
    pub async fn start(options: ClusterOptions) -> Result<Self> {
        let mut cluster = Self::prepared(options, |_| Ok(()))?;
        let namenodes = cluster.options.namenodes;
        let datanodes = cluster.options.datanodes;
        let mut init = vec!["init".to_owned(), path_str(&cluster.root()).to_owned()];
        init.extend(cluster.options.init.iter().map(|argument| (*argument).to_owned()));
        if cluster.options.hosts {
            let network = cluster.options.network.as_ref();
            let address_flag = |flag: &str, name: String, loopback: usize| {
                let address = network.map(|network| network.address(&name).to_string());
                [flag.to_owned(), address.unwrap_or_else(|| host_address(loopback))]
            };
            init.extend((1..=namenodes).flat_map(|node| address_flag("--namenode-at", format!("nn{node}"), 10 + node)));
            init.extend((1..=datanodes).flat_map(|node| address_flag("--datanode-at", format!("dn{node}"), 20 + node)));
        } else {
            let count = |flag: &str, count: usize| [flag.to_owned(), count.to_string()];
            init.extend(count("--namenodes", namenodes).into_iter().chain(count("--datanodes", datanodes)));
            // Each node has a second port, for HTTP.
            cluster.ports = ReservedPort::consecutive(u16::try_from(2 * (namenodes + datanodes))?)?;
            init.extend(["--ports".to_owned(), cluster.ports[0].address.port().to_string()]);
        }
        let init: Vec<&str> = init.iter().map(String::as_str).collect();
        let output = cluster.command_of(cluster.program("")).args(&init).output()?;
        ensure!(output.status.success(), "init failed: {}", String::from_utf8_lossy(&output.stderr));
        let mut sections = cluster.options.namenode_sections.clone();
        if cluster.options.master_key {
            let file = cluster.master_key_file();
            create_master_key(&file)?;
            sections = format!("{sections}\n[namenode.encryption]\nmaster_key_file = {:?}\n", path_str(&file));
        }
        for node in 1..=namenodes {
            let mut config = File::options().append(true).open(cluster.config(&format!("nn{node}")))?;
            config.write_all(sections.as_bytes())?;
        }
        for (name, mib) in cluster.options.disks.clone() {
            cluster.disks.insert(name.to_owned(), LoopDisk::create_at(&cluster.root().join(name), mib)?);
        }
        for name in cluster.names() {
            cluster.spawn(&name)?;
        }
        cluster.until_healthy().await?;
        // The health check covers only datanodes that have already registered.
        until("all datanodes have registered", async || Ok(cluster.registered_datanode_count()? == datanodes)).await?;
        if cluster.options.superuser {
            // The root belongs to the user who runs the test, whose uid the test may assign to another user.
            cluster.ashlar(&["fs", "chown", "0:0", "/"])?;
        }
        Ok(cluster)
    }

    fn registered_datanode_count(&self) -> Result<usize> {
        let report: Value = serde_json::from_str(&self.ashlar(&["admin", "report", "--json"])?)?;
        Ok(report["datanodes"].as_array().context("the report has no datanode list")?.len())
    }

    /// Returns the directory with the cluster's configuration and data.
    pub fn root(&self) -> PathBuf {
        self.directory.path().join("cluster")
    }

    /// Returns the path of the master key, which exists with [`ClusterOptions::master_key`].
    pub fn master_key_file(&self) -> PathBuf {
        self.directory.path().join("master.key")
    }

    /// Returns the names of all nodes: `nn1`, `nn2`, ..., then `dn1`, `dn2`, ...
    pub fn names(&self) -> Vec<String> {
        let namenodes = (1..=self.options.namenodes).map(|id| format!("nn{id}"));
        namenodes.chain((1..=self.options.datanodes).map(|id| format!("dn{id}"))).collect()
    }

    /// Sets the binary that a process runs from its next start.
    pub fn install(&mut self, name: &str, program: &Path) {
        self.programs.insert(name.to_owned(), program.to_owned());
    }

    fn program(&self, name: &str) -> &Path {
        self.programs.get(name).or(self.options.program.as_ref()).map_or_else(|| binary(), PathBuf::as_path)
    }

    /// Starts one process and waits for its ready line.
    pub fn spawn(&mut self, name: &str) -> Result<()> {
        let program = self.program(name).to_owned();
        self.spawn_with(name, &program, &[])
    }

    /// Starts a process like [`spawn`](Self::spawn), with a given binary and additional environment variables.
    pub fn spawn_with(&mut self, name: &str, program: &Path, environment: &[(&str, String)]) -> Result<()> {
        let config = self.config(name);
        let role = match &name[..2] {
            "nn" => "namenode",
            "dn" => "datanode",
            "hd" => "hdfs",
            _ => "s3",
        };
        let log = File::options().create(true).append(true).open(self.log_path(name))?;
        let mut child = self
            .command_on(name, program)
            .envs(environment.iter().map(|(name, value)| (*name, value)))
            .args([role, "-c", path_str(&config)])
            .args(
                self.options
                    .settings
                    .iter()
                    .filter(|(process, _)| *process == name)
                    .flat_map(|(_, setting)| ["--set", setting]),
            )
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .with_context(|| format!("starting {name}"))?;
        let stdout = child.stdout.take().expect("stdout is piped");
        self.processes.insert(name.to_owned(), child);
        // A process that fails to start closes its output, so this wait always ends.
        let is_ready = BufReader::new(stdout).lines().map_while(Result::ok).any(|line| line.contains("is ready"));
        ensure!(is_ready, "{name} did not become ready:\n{}", self.log_of(name));
        Ok(())
    }

    /// Replaces the volumes in a datanode's configuration, and restarts it.
    pub async fn set_volumes(&mut self, name: &str, volumes: &[&Path]) -> Result<()> {
        self.configure_volumes(name, volumes)?;
        self.stop(name).await?;
        self.spawn(name)
    }

    /// Replaces the volumes in a datanode's configuration.
    pub fn configure_volumes(&self, name: &str, volumes: &[&Path]) -> Result<()> {
        let config = self.config(name);
        let line = |line: &str| {
            if line.starts_with("volumes = ") { format!("volumes = {volumes:?}\n") } else { format!("{line}\n") }
        };
        Ok(fs::write(&config, fs::read_to_string(&config)?.lines().map(line).collect::<String>())?)
    }

    /// Formats a second volume, adds it to a datanode, and waits until it is reported.
    pub async fn add_volume(&mut self, name: &str, volume: &Path) -> Result<()> {
        self.ashlar(&["datanode", "-c", path_str(&self.config(name)), "format", path_str(volume)])?;
        self.set_volumes(name, &[&self.root().join(name), volume]).await?;
        let is_reported =
            async || Ok(self.client().await?.admin().volumes().await?.iter().any(|status| status.path == volume));
        until("the new volume is reported", is_reported).await
    }

    /// Returns the configuration file of a process. A node with its own host has it in its directory.
    pub fn config(&self, name: &str) -> PathBuf {
        let file = format!("node-{name}.toml");
        let host_config = self.root().join(name).join(&file);
        if host_config.exists() { host_config } else { self.root().join(file) }
    }

    /// Returns the address at which a process serves metrics and the web page.
    pub fn web_address(&self, name: &str) -> Result<SocketAddr> {
        let text = fs::read_to_string(self.config(name))?;
        let (_, section) = text.split_once("[http]").context("the configuration has no [http] section")?;
        let line = section
            .lines()
            .find_map(|line| line.strip_prefix("listen = "))
            .context("the [http] section has no listen address")?;
        Ok(line.trim_matches('"').parse()?)
    }

    /// Returns the dedicated disk of a process. Fails if it has none.
    pub fn disk(&self, name: &str) -> Result<&LoopDisk> {
        self.disks.get(name).with_context(|| format!("{name} has no dedicated disk"))
    }

    /// Kills a process with SIGKILL and waits for it to exit.
    pub fn kill(&mut self, name: &str) -> Result<()> {
        let mut child = self.processes.remove(name).with_context(|| format!("{name} is not running"))?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Suspends a process with SIGSTOP, which simulates a hung machine.
    pub fn pause(&self, name: &str) -> Result<()> {
        self.signal(name, Signal::STOP)
    }

    /// Resumes a suspended process with SIGCONT.
    pub fn resume(&self, name: &str) -> Result<()> {
        self.signal(name, Signal::CONT)
    }

    fn signal(&self, name: &str, signal: Signal) -> Result<()> {
        let child = self.processes.get(name).with_context(|| format!("{name} is not running"))?;
        let pid = Pid::from_raw(i32::try_from(child.id())?).context("invalid pid")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Returns the RPC address of a namenode.
    pub fn address(&self, name: &str) -> Result<String> {
        let status: Value = serde_json::from_slice(&self.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
        let node = name.strip_prefix("nn").and_then(|node| node.parse::<u64>().ok());
        let members = status["members"].as_array().context("the status has no member list")?;
        let member = members.iter().find(|member| member["node"].as_u64() == node);
        let address = member.and_then(|member| member["address"].as_str());
        Ok(address.with_context(|| format!("{name} is not a member"))?.to_owned())
    }

    /// Kills all processes at once: each gets SIGKILL before any is waited for.
    pub fn kill_all(&mut self) -> Result<()> {
        for child in self.processes.values_mut() {
            child.kill()?;
        }
        for child in self.processes.values_mut() {
            child.wait()?;
        }
        self.processes.clear();
        Ok(())
    }

    /// Kills every process, discards what these nodes have not synced to their disks, and starts them again.
    pub fn cut_power_and_restart(&mut self, nodes: &[&str]) -> Result<()> {
        // In the other order, a process could notice the failure of its disk, which it cannot in a power cut.
        self.kill_all()?;
        nodes.iter().try_for_each(|name| self.disk(name)?.cut_power())?;
        nodes.iter().try_for_each(|name| self.disk(name)?.remount().and_then(|()| self.spawn(name)))
    }

    /// Returns the pid of a running process.
    pub fn pid(&self, name: &str) -> Result<u32> {
        Ok(self.processes.get(name).with_context(|| format!("{name} is not running"))?.id())
    }

    /// Waits until a process exits by itself. Fails if its exit status is success.
    pub async fn wait_for_crash(&mut self, name: &str) -> Result<()> {
        let mut child = self.processes.remove(name).with_context(|| format!("{name} is not running"))?;
        let wait_result = until(&format!("{name} ends"), async || Ok(child.try_wait()?.is_some())).await;
        if wait_result.is_err() {
            child.kill()?;
        }
        let status = child.wait()?;
        wait_result?;
        ensure!(!status.success(), "{name} exited with {status}");
        Ok(())
    }

    /// Stops a process with SIGTERM. Fails unless it exits successfully before the deadline.
    pub async fn stop(&mut self, name: &str) -> Result<()> {
        let mut child = self.processes.remove(name).with_context(|| format!("{name} is not running"))?;
        let pid = Pid::from_raw(i32::try_from(child.id())?).context("invalid pid")?;
        kill_process(pid, Signal::TERM)?;
        let wait_result = until(&format!("{name} stops"), async || Ok(child.try_wait()?.is_some())).await;
        if wait_result.is_err() {
            child.kill()?;
        }
        let status = child.wait()?;
        wait_result?;
        ensure!(status.success(), "{name} stopped with {status}:\n{}", self.log_of(name));
        Ok(())
    }

    /// Waits until there is a leader, and returns its name.
    pub async fn leader(&self) -> Result<String> {
        crate::until_some("a leader is elected", async || {
            let status = self.ashlar_raw(&["admin", "status", "--json"]);
            let leader = serde_json::from_slice::<Value>(&status.stdout).ok().and_then(|json| json["leader"].as_u64());
            Ok(leader.filter(|leader| *leader > 0).map(|leader| format!("nn{leader}")))
        })
        .await
    }

    /// Transfers the leadership to a namenode.
    pub async fn lead(&self, name: &str) -> Result<()> {
        let node = name.trim_start_matches("nn");
        until(&format!("{name} leads"), async || {
            // The transfer is rejected until the target has caught up.
            self.ashlar_raw(&["admin", "raft", "transfer", node]);
            Ok(self.leader().await? == name)
        })
        .await
    }

    /// Waits until `admin status` reports a healthy cluster.
    pub async fn until_healthy(&self) -> Result<()> {
        until("the cluster is healthy", async || Ok(self.ashlar_raw(&["admin", "status"]).status.success()))
            .await
            .with_context(|| String::from_utf8_lossy(&self.ashlar_raw(&["admin", "status"]).stdout).into_owned())
    }

    /// Returns whether the last scan found all blocks fully replicated.
    pub fn is_redundant(&self) -> Result<bool> {
        Ok(self.defect_count()? == Some(0))
    }

    /// Returns whether the last scan found missing or corrupt replicas.
    pub fn is_under_replicated(&self) -> Result<bool> {
        Ok(self.defect_count()?.is_some_and(|count| count > 0))
    }

    /// Returns the number of under-replicated blocks, missing blocks and corrupt replicas in the last scan, or `None`
    /// if the leader has not scanned yet.
    fn defect_count(&self) -> Result<Option<u64>> {
        let json: Value = serde_json::from_slice(&self.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
        if json["redundancy"].is_null() {
            return Ok(None);
        }
        let count =
            |key: &str| json["redundancy"][key].as_u64().with_context(|| format!("the status lacks {key}: {json}"));
        Ok(Some(count("under_replicated")? + count("missing")? + count("corrupt_replicas")?))
    }

    /// Returns whether `admin fsck` currently finds all replicas of every block on live datanodes.
    pub fn passes_fsck(&self) -> bool {
        self.ashlar_raw(&["admin", "fsck"]).status.success()
    }

    /// Runs `ashlar` against this cluster, and returns its output regardless of the exit status.
    pub fn ashlar_raw(&self, arguments: &[&str]) -> Output {
        self.command().args(arguments).output().expect("failed to run ashlar")
    }

    /// Runs `ashlar` against this cluster and returns its stdout. Fails with its error output if it fails.
    pub fn ashlar(&self, arguments: &[&str]) -> Result<String> {
        let output = self.ashlar_raw(arguments);
        if !output.status.success() {
            let message =
                String::from_utf8_lossy(if output.stderr.is_empty() { &output.stdout } else { &output.stderr });
            bail!("ashlar {} exited with {}: {message}", arguments.join(" "), output.status);
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a shell command in which `ashlar` is the binary under test. Returns its stdout, or an error if it fails.
    pub fn shell(&self, line: &str) -> Result<String> {
        let directory = binary().parent().context("the binary has no parent directory")?.display().to_string();
        let path = format!("{directory}:{}", std::env::var("PATH").unwrap_or_default());
        let output = self.command_of(Path::new("sh")).args(["-c", line]).env("PATH", path).output()?;
        ensure!(output.status.success(), "{line}: {}: {}", output.status, String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns a command that runs the binary with the configuration of this cluster.
    pub fn command(&self) -> Command {
        self.command_of(binary())
    }

    /// Returns a command like [`command`](Self::command) for another program.
    pub fn command_of(&self, program: &Path) -> Command {
        self.command_on("client", program)
    }

    fn command_on(&self, host: &str, program: &Path) -> Command {
        let network = self.options.network.as_ref();
        let mut command = network.map_or_else(|| Command::new(program), |network| network.command(host, program));
        command.env("ASHLAR_CONFIG", self.root().join("client.toml")).env_remove("ASHLAR_CLUSTER").stdin(Stdio::null());
        // Tests restart datanodes more often than operators do.
        command.env("ASHLAR_NAMENODE__HOLD_DOWN", "1s");
        if self.options.superuser {
            command.env("ASHLAR_CLIENT__USER__UID", "0").env("ASHLAR_CLIENT__USER__GID", "0");
        }
        command.envs(self.options.environment.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Connects a new client to this cluster.
    pub async fn client(&self) -> Result<Client> {
        let config = self.client_config()?;
        if !self.options.init.contains(&"--keys") {
            return Ok(Client::connect(config).await?);
        }
        let settings = client_config::load(None, Some(self.root().join("client.toml")))?;
        Ok(Client::connect_with(config, &settings.credentials.context("client.toml has no credentials")?).await?)
    }

    /// Returns a client configuration for this cluster, which a test can adjust.
    pub fn client_config(&self) -> Result<Config> {
        // Ignore the exit status, because tests also need clients of an unhealthy cluster.
        let json: Value = serde_json::from_slice(&self.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
        let members = json["members"].as_array().context("the status has no member list")?;
        let namenodes = members.iter().filter_map(|member| member["address"].as_str()).map(str::to_owned).collect();
        let user =
            if self.options.superuser { User { uid: 0, gid: 0, groups: Vec::new() } } else { User::of_process() };
        Ok(Config { namenodes, user, ..Config::default() })
    }

    /// Returns the paths of all finalized replicas of a datanode, both files and [records](crate::containers).
    pub fn replicas(&self, name: &str) -> Result<Vec<PathBuf>> {
        let mut replicas = Vec::new();
        let mut pending = vec![self.root().join(name)];
        while let Some(directory) = pending.pop() {
            for entry in fs::read_dir(&directory)? {
                let path = entry?.path();
                if path.is_dir() {
                    pending.push(path);
                } else if path.to_string_lossy().contains("/final/") {
                    replicas.push(path);
                } else if directory.ends_with("containers") {
                    replicas.extend(crate::containers::records(&path)?);
                }
            }
        }
        replicas.sort();
        Ok(replicas)
    }

    /// Returns the name of the datanode with the most replicas. Placement is random, so a particular datanode may have none.
    pub fn fullest_datanode(&self) -> Result<String> {
        let datanodes = self.names().into_iter().filter(|name| name.starts_with("dn"));
        let counts = datanodes.map(|name| Ok((self.replicas(&name)?.len(), name))).collect::<Result<Vec<_>>>()?;
        let fullest = counts.into_iter().filter(|(count, _)| *count > 0).max();
        fullest.map(|(_, name)| name).context("no datanode has a replica")
    }

    /// Stops all processes gracefully, and fails on any ERROR in a log that does not contain one of `expected_errors`
    /// (invariant 4).
    pub async fn finish(mut self, expected_errors: &[&str]) -> Result<()> {
        for name in self.processes.keys().cloned().collect::<Vec<_>>().into_iter().rev() {
            self.stop(&name).await?;
        }
        let is_error = |line: &&str| line.contains("\"level\":\"ERROR\"") || line.contains("panicked at");
        for entry in fs::read_dir(self.directory.path())? {
            let path = entry?.path();
            if path.extension().is_none_or(|extension| extension != "log") {
                continue;
            }
            for line in fs::read_to_string(&path)?.lines().filter(is_error) {
                let name = path.file_stem().unwrap_or_default().display();
                ensure!(expected_errors.iter().any(|text| line.contains(text)), "{name} logged: {line}");
            }
        }
        // Unmount the disks before their parent directory is removed.
        self.disks.clear();
        Ok(())
    }

    fn log_path(&self, name: &str) -> PathBuf {
        self.directory.path().join(format!("{name}.log"))
    }

    /// Returns the log of a process so far.
    pub fn log_of(&self, name: &str) -> String {
        fs::read_to_string(self.log_path(name)).unwrap_or_default()
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        for child in self.processes.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
        self.disks.clear();
        if std::thread::panicking() {
            self.directory.disable_cleanup(true);
        }
    }
}

/// Returns a loopback address for a host, in a subnet derived from the pid so that parallel tests do not collide.
pub fn host_address(host: usize) -> String {
    let process = std::process::id();
    format!("127.{}.{}.{host}", 64 + process % 128, process / 128 % 256)
}

fn path_str(path: &Path) -> &str {
    path.to_str().expect("path is UTF-8")
}
