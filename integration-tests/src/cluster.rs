//! Processes of one cluster in one temporary directory.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, bail, ensure};
use client::{Client, Config, User};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use test_ports::ReservedPort;

use crate::loop_disk::LoopDisk;
use crate::network::Network;
use crate::wait::until;

/// Returns the path of the `ashlar` binary under test (invariant 1).
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        if let Some(given) = std::env::var_os("ASHLAR") {
            return given.into();
        }
        let mut build = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/binary.sh"));
        // Cargo sets these for a test, and would build what depends on them again.
        for (name, _) in std::env::vars_os().filter(|(name, _)| is_of_package(name)) {
            build.env_remove(name);
        }
        let output = build.stderr(Stdio::inherit()).output().expect("the script can be started");
        assert!(output.status.success(), "building the binary failed");
        OsStr::from_bytes(output.stdout.trim_ascii_end()).into()
    })
}

fn is_of_package(variable: &OsStr) -> bool {
    variable == "CARGO_MANIFEST_DIR" || variable.as_encoded_bytes().starts_with(b"CARGO_PKG_")
}

/// What a cluster is made of. The settings are short, so that tests see repair within seconds.
#[derive(Debug, Clone)]
pub struct Options {
    pub namenodes: usize,
    pub datanodes: usize,
    /// Each node on a host of its own: a directory and a loopback address that no other has.
    pub hosts: bool,
    /// The network that these hosts are on, with one more of the name `client`, where all other programs run.
    pub network: Option<Arc<Network>>,
    /// What `init` is told beside.
    pub init: Vec<&'static str>,
    /// Environment of every process: overrides of the configuration.
    pub environment: Vec<(&'static str, String)>,
    /// What processes are told beside, by their names: `--set` and a value.
    pub settings: Vec<(&'static str, String)>,
    /// Processes whose directory is on a disk of its own, and its size in MiB.
    pub disks: Vec<(&'static str, u64)>,
    /// What makes the cluster and runs its nodes, until [`Cluster::install`] says otherwise; [`binary`] if absent.
    pub program: Option<PathBuf>,
    /// Commands and clients act as uid 0, even if an ordinary user runs the test. The owner of a cluster may do that.
    pub superuser: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            namenodes: 3,
            datanodes: 3,
            hosts: false,
            network: None,
            init: Vec::new(),
            environment: Vec::new(),
            settings: Vec::new(),
            disks: Vec::new(),
            program: None,
            superuser: false,
        }
    }
}

impl Options {
    pub fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.environment.push((name, value.into()));
        self
    }

    /// One process has another value than the others: `section.key=value`.
    pub fn set(mut self, process: &'static str, setting: impl Into<String>) -> Self {
        self.settings.push((process, setting.into()));
        self
    }

    /// The directory of a process is on a disk of its own; see [`crate::no_disks_here`].
    pub fn on_disk(mut self, process: &'static str, mib: u64) -> Self {
        self.disks.push((process, mib));
        self
    }

    /// A dead datanode is noticed, and its replicas are made anew, within seconds.
    pub fn fast_repair(self) -> Self {
        self.with("ASHLAR_NAMENODE__SUSPECT_AFTER", "2s")
            .with("ASHLAR_NAMENODE__DEAD_AFTER", "3s")
            .with("ASHLAR_NAMENODE__REPAIR_AFTER", "4s")
            .with("ASHLAR_NAMENODE__SCAN_INTERVAL", "500ms")
            .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s")
            .with("ASHLAR_NAMENODE__DELETE_GRACE", "1s")
    }
}

/// A running cluster. Every process dies with it (invariant 2).
#[derive(Debug)]
pub struct Cluster {
    directory: tempfile::TempDir,
    options: Options,
    processes: BTreeMap<String, Child>,
    /// The program of each process that has one of its own.
    programs: BTreeMap<String, PathBuf>,
    disks: BTreeMap<String, LoopDisk>,
    /// Keeps other tests off the ports of the nodes, before they start and while they are down.
    ports: Vec<ReservedPort>,
}

impl Cluster {
    /// A cluster whose files are in [`Self::root`] once `prepare` has put them there. Nothing runs yet.
    pub fn prepared(options: Options, prepare: impl FnOnce(&Path) -> Result<()>) -> Result<Self> {
        let keep = std::env::var_os("ASHLAR_KEEP_CLUSTERS").is_some();
        let directory = tempfile::Builder::new().prefix("ashlar-test-").disable_cleanup(keep).tempdir()?;
        let processes = BTreeMap::new();
        let programs = BTreeMap::new();
        let disks = BTreeMap::new();
        let cluster = Self { directory, options, processes, programs, disks, ports: Vec::new() };
        prepare(&cluster.root())?;
        Ok(cluster)
    }

    /// Formats, starts everything, and waits until it is healthy.
    pub async fn start(options: Options) -> Result<Self> {
        let mut cluster = Self::prepared(options, |_| Ok(()))?;
        let namenodes = cluster.options.namenodes;
        let datanodes = cluster.options.datanodes;
        let mut init = vec!["init".to_owned(), path_text(&cluster.root()).to_owned()];
        init.extend(cluster.options.init.iter().map(|argument| (*argument).to_owned()));
        if cluster.options.hosts {
            let network = cluster.options.network.as_ref();
            let at = |flag: &str, name: String, loopback: usize| {
                let address = network.map(|network| network.address(&name).to_string());
                [flag.to_owned(), address.unwrap_or_else(|| host_address(loopback))]
            };
            init.extend((1..=namenodes).flat_map(|node| at("--namenode-at", format!("nn{node}"), 10 + node)));
            init.extend((1..=datanodes).flat_map(|node| at("--datanode-at", format!("dn{node}"), 20 + node)));
        } else {
            let count = |flag: &str, count: usize| [flag.to_owned(), count.to_string()];
            init.extend(count("--namenodes", namenodes).into_iter().chain(count("--datanodes", datanodes)));
            // Each node has a second port, for HTTP.
            cluster.ports = ReservedPort::consecutive(u16::try_from(2 * (namenodes + datanodes))?)?;
            init.extend(["--ports".to_owned(), cluster.ports[0].address.port().to_string()]);
        }
        let init: Vec<&str> = init.iter().map(String::as_str).collect();
        let made = cluster.command_of(cluster.program("")).args(&init).output()?;
        ensure!(made.status.success(), "init failed: {}", String::from_utf8_lossy(&made.stderr));
        for (name, mib) in cluster.options.disks.clone() {
            cluster.disks.insert(name.to_owned(), LoopDisk::under(&cluster.root().join(name), mib)?);
        }
        for name in cluster.names() {
            cluster.spawn(&name)?;
        }
        cluster.until_healthy().await?;
        // Health is about datanodes that the namenodes have heard of.
        until("every datanode is known", async || Ok(cluster.known_datanodes()? == datanodes)).await?;
        if cluster.options.superuser {
            // It belongs to the user who runs the test, whose uid the test may give to another user.
            cluster.ashlar(&["fs", "chown", "0:0", "/"])?;
        }
        Ok(cluster)
    }

    fn known_datanodes(&self) -> Result<usize> {
        let report: Value = serde_json::from_str(&self.ashlar(&["admin", "report", "--json"])?)?;
        Ok(report["datanodes"].as_array().context("a report lists the datanodes")?.len())
    }

    /// Where the cluster lives: configuration, volumes, logs.
    pub fn root(&self) -> PathBuf {
        self.directory.path().join("cluster")
    }

    /// All names: `nn1`.., `dn1`..
    pub fn names(&self) -> Vec<String> {
        let namenodes = (1..=self.options.namenodes).map(|at| format!("nn{at}"));
        namenodes.chain((1..=self.options.datanodes).map(|at| format!("dn{at}"))).collect()
    }

    /// The program that a process runs from its next start on.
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

    /// As [`spawn`](Self::spawn), another program, or with variables of its own.
    pub fn spawn_with(&mut self, name: &str, program: &Path, environment: &[(&str, String)]) -> Result<()> {
        let config = self.config(name);
        let role = match &name[..2] {
            "nn" => "namenode",
            "dn" => "datanode",
            "hd" => "hdfs",
            _ => "s3",
        };
        let log = File::options().create(true).append(true).open(self.log(name))?;
        let mut child = self
            .command_on(name, program)
            .envs(environment.iter().map(|(name, value)| (*name, value)))
            .args([role, "-c", path_text(&config)])
            .args(self.options.settings.iter().filter(|(of, _)| *of == name).flat_map(|(_, set)| ["--set", set]))
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .with_context(|| format!("starting {name}"))?;
        let stdout = child.stdout.take().expect("stdout is piped");
        self.processes.insert(name.to_owned(), child);
        // A process that cannot start closes its output: the wait ends either way.
        let ready = BufReader::new(stdout).lines().map_while(Result::ok).any(|line| line.contains("is ready"));
        ensure!(ready, "{name} did not become ready:\n{}", self.log_of(name));
        Ok(())
    }

    /// Sets the volumes in the file of a datanode, and restarts it.
    pub async fn set_volumes(&mut self, name: &str, volumes: &[&Path]) -> Result<()> {
        let config = self.config(name);
        let line = |line: &str| {
            if line.starts_with("volumes = ") { format!("volumes = {volumes:?}\n") } else { format!("{line}\n") }
        };
        fs::write(&config, fs::read_to_string(&config)?.lines().map(line).collect::<String>())?;
        self.stop(name).await?;
        self.spawn(name)
    }

    /// Gives a datanode with one volume a second one.
    pub async fn add_volume(&mut self, name: &str, volume: &Path) -> Result<()> {
        self.ashlar(&["datanode", "-c", path_text(&self.config(name)), "format", path_text(volume)])?;
        self.set_volumes(name, &[&self.root().join(name), volume]).await?;
        let is_reported =
            async || Ok(self.client().await?.admin().volumes().await?.iter().any(|known| known.path == volume));
        until("the new volume is reported", is_reported).await
    }

    /// The configuration file of a process: on a host of its own, beside its data.
    pub fn config(&self, name: &str) -> PathBuf {
        let file = format!("node-{name}.toml");
        let own = self.root().join(name).join(&file);
        if own.exists() { own } else { self.root().join(file) }
    }

    /// Where a process serves metrics and the web page.
    pub fn web_address(&self, name: &str) -> Result<SocketAddr> {
        let text = fs::read_to_string(self.config(name))?;
        let (_, section) = text.split_once("[http]").context("the file has a section")?;
        let line = section.lines().find_map(|line| line.strip_prefix("listen = ")).context("it says where")?;
        Ok(line.trim_matches('"').parse()?)
    }

    /// The disk of a process that was given one.
    pub fn disk(&self, name: &str) -> Result<&LoopDisk> {
        self.disks.get(name).with_context(|| format!("{name} has no disk of its own"))
    }

    /// kill -9.
    pub fn kill(&mut self, name: &str) -> Result<()> {
        let mut child = self.processes.remove(name).with_context(|| format!("{name} does not run"))?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// SIGSTOP: the process is there and does nothing, as on a machine that hangs.
    pub fn pause(&self, name: &str) -> Result<()> {
        self.signal(name, Signal::STOP)
    }

    /// SIGCONT: it goes on as if nothing had been.
    pub fn resume(&self, name: &str) -> Result<()> {
        self.signal(name, Signal::CONT)
    }

    fn signal(&self, name: &str, signal: Signal) -> Result<()> {
        let child = self.processes.get(name).with_context(|| format!("{name} does not run"))?;
        let pid = Pid::from_raw(i32::try_from(child.id())?).context("a process has an id")?;
        Ok(kill_process(pid, signal)?)
    }

    /// The RPC address of a namenode.
    pub fn address(&self, name: &str) -> Result<String> {
        let status: Value = serde_json::from_slice(&self.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
        let node = name.strip_prefix("nn").and_then(|node| node.parse::<u64>().ok());
        let members = status["members"].as_array().context("status lists the members")?;
        let member = members.iter().find(|member| member["node"].as_u64() == node);
        let address = member.and_then(|member| member["address"].as_str());
        Ok(address.with_context(|| format!("{name} is not a member"))?.to_owned())
    }

    /// kill -9 of every process, before any of them is waited for.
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

    /// The id of a running process.
    pub fn pid(&self, name: &str) -> Result<u32> {
        Ok(self.processes.get(name).with_context(|| format!("{name} does not run"))?.id())
    }

    /// Waits until a process has ended by itself, without success.
    pub async fn gone(&mut self, name: &str) -> Result<()> {
        let mut child = self.processes.remove(name).with_context(|| format!("{name} does not run"))?;
        let ended = until(&format!("{name} ends"), async || Ok(child.try_wait()?.is_some())).await;
        if ended.is_err() {
            child.kill()?;
        }
        let status = child.wait()?;
        ended?;
        ensure!(!status.success(), "{name} ended with {status}");
        Ok(())
    }

    /// SIGTERM; the process must end by itself, with success.
    pub async fn stop(&mut self, name: &str) -> Result<()> {
        let mut child = self.processes.remove(name).with_context(|| format!("{name} does not run"))?;
        let pid = Pid::from_raw(i32::try_from(child.id())?).context("a process has an id")?;
        kill_process(pid, Signal::TERM)?;
        let ended = until(&format!("{name} stops"), async || Ok(child.try_wait()?.is_some())).await;
        if ended.is_err() {
            child.kill()?;
        }
        let status = child.wait()?;
        ended?;
        ensure!(status.success(), "{name} stopped with {status}:\n{}", self.log_of(name));
        Ok(())
    }

    /// The name of the leader, as a majority of the namenodes see it.
    pub async fn leader(&self) -> Result<String> {
        crate::until_some("there is a leader", async || {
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
            // Refused while it has not caught up.
            self.ashlar_raw(&["admin", "raft", "transfer", node]);
            Ok(self.leader().await? == name)
        })
        .await
    }

    /// Waits until `admin status` says healthy.
    pub async fn until_healthy(&self) -> Result<()> {
        until("the cluster is healthy", async || Ok(self.ashlar_raw(&["admin", "status"]).status.success()))
            .await
            .with_context(|| String::from_utf8_lossy(&self.ashlar_raw(&["admin", "status"]).stdout).into_owned())
    }

    /// Whether the last scan found every block with all its replicas.
    pub fn is_redundant(&self) -> Result<bool> {
        Ok(self.wanting()? == Some(0))
    }

    /// Whether the last scan found blocks without all their replicas.
    pub fn is_short(&self) -> Result<bool> {
        Ok(self.wanting()?.is_some_and(|count| count > 0))
    }

    /// How many blocks and replicas the last scan found not as they should be; a new leader has not scanned yet.
    fn wanting(&self) -> Result<Option<u64>> {
        let json: Value = serde_json::from_slice(&self.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
        if json["redundancy"].is_null() {
            return Ok(None);
        }
        let count = |key: &str| json["redundancy"][key].as_u64().with_context(|| format!("status has {key}: {json}"));
        Ok(Some(count("under_replicated")? + count("missing")? + count("corrupt_replicas")?))
    }

    /// Whether every block has all its copies now, as `admin fsck` finds it, on datanodes that are not dead.
    pub fn is_whole(&self) -> bool {
        self.ashlar_raw(&["admin", "fsck"]).status.success()
    }

    /// Runs the command line against this cluster; whatever comes out.
    pub fn ashlar_raw(&self, arguments: &[&str]) -> Output {
        self.command().args(arguments).output().expect("the binary can be started")
    }

    /// Runs the command line against this cluster; its output when it succeeds, an error with what it said otherwise.
    pub fn ashlar(&self, arguments: &[&str]) -> Result<String> {
        let output = self.ashlar_raw(arguments);
        if !output.status.success() {
            let said = String::from_utf8_lossy(if output.stderr.is_empty() { &output.stdout } else { &output.stderr });
            bail!("ashlar {} ended with {}: {said}", arguments.join(" "), output.status);
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a line in a shell where `ashlar` is the program under test; its output when it succeeds.
    pub fn shell(&self, line: &str) -> Result<String> {
        let directory = binary().parent().context("the program is in a directory")?.display().to_string();
        let path = format!("{directory}:{}", std::env::var("PATH").unwrap_or_default());
        let output = self.command_of(Path::new("sh")).args(["-c", line]).env("PATH", path).output()?;
        ensure!(output.status.success(), "{line}: {}: {}", output.status, String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// A command that runs the binary with the configuration of this cluster.
    pub fn command(&self) -> Command {
        self.command_of(binary())
    }

    /// As [`command`](Self::command), with another program.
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

    /// A client of this cluster, as the configuration for clients says.
    pub async fn client(&self) -> Result<Client> {
        let config = self.client_config()?;
        if !self.options.init.contains(&"--keys") {
            return Ok(Client::connect(config).await?);
        }
        let settings = client_config::load(None, Some(self.root().join("client.toml")))?;
        Ok(Client::connect_with(config, &settings.credentials.context("the file has keys")?).await?)
    }

    /// Of a client of this cluster, to be changed.
    pub fn client_config(&self) -> Result<Config> {
        // Whether it is well or not: a client is wanted then too.
        let json: Value = serde_json::from_slice(&self.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
        let members = json["members"].as_array().context("status lists the members")?;
        let namenodes = members.iter().filter_map(|member| member["address"].as_str()).map(str::to_owned).collect();
        let user =
            if self.options.superuser { User { uid: 0, gid: 0, groups: Vec::new() } } else { User::of_process() };
        Ok(Config { namenodes, user, ..Config::default() })
    }

    /// All complete replicas of one datanode: files, and [records](crate::containers).
    pub fn replicas(&self, name: &str) -> Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        let mut left = vec![self.root().join(name)];
        while let Some(directory) = left.pop() {
            for entry in fs::read_dir(&directory)? {
                let path = entry?.path();
                if path.is_dir() {
                    left.push(path);
                } else if path.to_string_lossy().contains("/final/") {
                    found.push(path);
                } else if directory.ends_with("containers") {
                    found.extend(crate::containers::records(&path)?);
                }
            }
        }
        found.sort();
        Ok(found)
    }

    /// Stops everything in order, and fails on any ERROR in a log that does not contain one of `expected` (invariant 4).
    pub async fn finish(mut self, expected: &[&str]) -> Result<()> {
        for name in self.processes.keys().cloned().collect::<Vec<_>>().into_iter().rev() {
            self.stop(&name).await?;
        }
        let bad = |line: &&str| line.contains("\"level\":\"ERROR\"") || line.contains("panicked at");
        for entry in fs::read_dir(self.directory.path())? {
            let path = entry?.path();
            if path.extension().is_none_or(|extension| extension != "log") {
                continue;
            }
            for line in fs::read_to_string(&path)?.lines().filter(bad) {
                let name = path.file_stem().unwrap_or_default().display();
                ensure!(expected.iter().any(|text| line.contains(text)), "{name} logged: {line}");
            }
        }
        // Before the directory that they are mounted in goes.
        self.disks.clear();
        Ok(())
    }

    fn log(&self, name: &str) -> PathBuf {
        self.directory.path().join(format!("{name}.log"))
    }

    /// What a process has logged so far.
    pub fn log_of(&self, name: &str) -> String {
        fs::read_to_string(self.log(name)).unwrap_or_default()
    }
}

impl Drop for Cluster {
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

/// A loopback address for a host, in a network that no other test process has.
pub fn host_address(host: usize) -> String {
    let process = std::process::id();
    format!("127.{}.{}.{host}", 64 + process % 128, process / 128 % 256)
}

fn path_text(path: &Path) -> &str {
    path.to_str().expect("temporary directories have plain names")
}
