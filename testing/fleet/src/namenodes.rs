//! The namenode processes, and the ways in which an operator observes them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use proto::v1;
use proto::v1::admin_client::AdminClient;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

use crate::options::FleetOptions;

/// The unit of processor times in /proc.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Debug)]
pub(crate) struct NamenodeGroup {
    program: PathBuf,
    settings: Vec<String>,
    processes: Vec<Child>,
    /// The CPU time of the processes that were killed, in seconds.
    former_seconds: f64,
    pub(crate) endpoints: Vec<Endpoint>,
    web_addresses: Vec<String>,
    directory: TempDir,
}

impl NamenodeGroup {
    pub(crate) fn start(options: &FleetOptions) -> Result<Self> {
        let directory = TempDir::with_prefix("fleet-")?;
        let program = options.formatted_by.as_ref().unwrap_or(&options.program);
        let mut init = Command::new(program);
        init.arg("init").arg(directory.path()).args([
            "--namenodes",
            &options.namenodes.to_string(),
            "--datanodes",
            "3",
        ]);
        let output = init.output().with_context(|| format!("cannot run {}", program.display()))?;
        ensure!(output.status.success(), "init failed: {}", String::from_utf8_lossy(&output.stderr));
        let mut settings = Vec::from(
            ["dead_after", "repair_after", "rebuild_delay"].map(|name| format!("{name}={}s", options.dead_after)),
        );
        // If datanodes stop together, all must be suspect before the first is declared dead.
        settings.push(format!("suspect_after={}s", options.dead_after * 3 / 5));
        // Disable the grace periods, and keep a slow machine from aborting a namenode.
        let fixed = [
            "delete_grace=0s",
            "delete_holdoff=0s",
            "hold_down=0s",
            "trash_expiry=0s",
            "stall_hand_over=60s",
            "stall_abort=120s",
        ];
        settings.extend(fixed.map(String::from));
        settings.extend(options.set.clone());
        let mut group = Self {
            program: program.clone(),
            settings,
            processes: Vec::new(),
            former_seconds: 0.0,
            endpoints: Vec::new(),
            web_addresses: Vec::new(),
            directory,
        };
        for member in 0..options.namenodes {
            let config: toml::Table = fs::read_to_string(group.file(member, "toml"))?.parse()?;
            let address = config["namenodes"][member].as_str().context("no address")?;
            group.endpoints.push(
                Endpoint::from_shared(format!("http://{address}"))?.timeout(Duration::from_secs(options.timeout)),
            );
            group.web_addresses.push(config["http"]["listen"].as_str().context("no web address")?.to_owned());
            group.processes.push(group.spawn(member)?);
        }
        Ok(group)
    }

    fn file(&self, member: usize, extension: &str) -> PathBuf {
        self.directory.path().join(format!("node-nn{}.{extension}", member + 1))
    }

    fn spawn(&self, member: usize) -> Result<Child> {
        let log = File::options().create(true).append(true).open(self.file(member, "log"))?;
        let mut command = Command::new(&self.program);
        command.args(["namenode", "-c"]).arg(self.file(member, "toml")).stdout(Stdio::null()).stderr(log);
        Ok(command.args(self.settings.iter().map(|setting| format!("--set=namenode.{setting}"))).spawn()?)
    }

    /// Kills a member, and starts it again.
    pub(crate) fn restart(&mut self, member: usize) -> Result<()> {
        self.former_seconds += cpu_seconds(&self.processes[member])?;
        self.processes[member].kill()?;
        self.processes[member].wait()?;
        self.processes[member] = self.spawn(member)?;
        Ok(())
    }

    /// Restarts all members with another program.
    pub(crate) fn replace_program(&mut self, program: &Path) -> Result<()> {
        program.clone_into(&mut self.program);
        (0..self.processes.len()).try_for_each(|member| self.restart(member))
    }

    /// Shuts down the only member cleanly, calls `change` with its state directory, and restarts it.
    pub(crate) fn change_state(&mut self, change: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        let [process] = &mut self.processes[..] else { bail!("old blocks need a single namenode") };
        kill_process(Pid::from_child(process), Signal::TERM)?;
        ensure!(process.wait()?.success(), "the namenode did not shut down cleanly");
        change(&self.state_directory()?)?;
        self.processes[0] = self.spawn(0)?;
        Ok(())
    }

    /// Returns the directory with the state of the first member.
    fn state_directory(&self) -> Result<PathBuf> {
        let config: toml::Table = fs::read_to_string(self.file(0, "toml"))?.parse()?;
        Ok(self.directory.path().join(config["namenode"]["dir"].as_str().context("no directory")?).join("state"))
    }

    /// Returns the size of the first member's table files in MiB, which leaves out its write buffers.
    pub(crate) fn state_size(&self) -> Result<f64> {
        let paths =
            fs::read_dir(self.state_directory()?)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
        let tables = paths.iter().filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
        // A compaction may have removed a file since the listing.
        let bytes: u64 = tables.filter_map(|path| path.metadata().ok()).map(|file| file.len()).sum();
        Ok(bytes as f64 / f64::from(1 << 20))
    }

    /// Returns the position and the status of the leader.
    pub(crate) async fn leader(&self) -> Result<(usize, v1::StatusReply)> {
        for (member, endpoint) in self.endpoints.iter().enumerate() {
            let status = AdminClient::new(endpoint.connect_lazy()).status(v1::StatusRequest::default()).await;
            if let Some(status) =
                status.ok().map(tonic::Response::into_inner).filter(|status| status.leader == status.node)
            {
                return Ok((member, status));
            }
        }
        bail!("no namenode is the leader")
    }

    /// Runs `ashlar` with arguments that contain no spaces.
    pub(crate) async fn command(&self, arguments: &str) -> Result<Output> {
        let mut command = Command::new(&self.program);
        command.args(arguments.split(' '));
        self.output_of(command).await
    }

    /// Like [`Self::command`], but on a terminal, where long reports are abridged. Errors are part of the standard output.
    pub(crate) async fn command_on_terminal(&self, arguments: &str) -> Result<Output> {
        let mut command = Command::new("script");
        command.args(["--quiet", "--return", "--command", &format!("\"$PROGRAM\" {arguments}"), "/dev/null"]);
        command.env("PROGRAM", &self.program).env("SHELL", "/bin/sh").env("NO_COLOR", "1");
        self.output_of(command).await
    }

    async fn output_of(&self, mut command: Command) -> Result<Output> {
        command.env("ASHLAR_CONFIG", self.directory.path().join("client.toml"));
        Ok(tokio::task::spawn_blocking(move || command.output()).await??)
    }

    /// Returns the sum of the leader's metrics whose lines begin with this name and labels.
    pub(crate) async fn metric(&self, name: &str) -> Result<f64> {
        Ok(self.metrics(name).await?.values().sum())
    }

    /// Returns the leader's metrics with the prefix `name`, keyed by the rest of their names and labels.
    pub(crate) async fn metrics(&self, name: &str) -> Result<BTreeMap<String, f64>> {
        let address = &self.web_addresses[self.leader().await?.0];
        let mut connection = TcpStream::connect(address).await?;
        connection.write_all(format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
        let mut text = String::new();
        connection.read_to_string(&mut text).await?;
        ensure!(text.contains("ashlar_namenode_term"), "no metrics: {text}");
        let lines = text.lines().filter_map(|line| line.strip_prefix("ashlar_namenode_")?.strip_prefix(name));
        lines
            .filter_map(|line| line.rsplit_once(' '))
            .map(|(rest, value)| Ok((rest.to_owned(), value.parse()?)))
            .collect()
    }

    /// Returns the processor time of all members.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        Ok(self.former_seconds + self.processes.iter().map(cpu_seconds).sum::<Result<f64>>()?)
    }

    /// Returns the most resident memory that a running member has had, in MiB.
    pub(crate) fn peak_memory(&self) -> Result<f64> {
        self.processes.iter().try_fold(0.0, |peak: f64, process| {
            let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
            let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
            Ok(peak.max(kib.context("a namenode has exited")?.trim().parse::<f64>()? / 1024.0))
        })
    }
}

fn cpu_seconds(process: &Child) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.id()))?;
    let (_, fields) = stat.rsplit_once(')').context("no process name")?;
    let ticks: Result<f64, _> = fields.split_whitespace().skip(11).take(2).map(str::parse::<f64>).sum();
    Ok(ticks? / TICKS_PER_SECOND)
}

impl Drop for NamenodeGroup {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process may have exited already.
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}
