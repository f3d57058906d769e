//! A search that fails the first, second or a later system call of one kind during an operation, once or from then on. When the
//! errors end, nothing may be lost. Each block has one replica, and the state has one namenode unless a Raft snapshot needs more, so
//! no redundancy hides a loss.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use client::CreateOptions;
use integration_tests::{
    ClusterOptions, Pattern, SearchEnd, SyscallFault, TestCluster, check_content, no_strace_here, skipped, test_seed,
    until, until_ok,
};
use walkdir::WalkDir;

use crate::erasure_coding::{BLOCK, NumberedFiles, options, path};

const FILES: u64 = 4;
/// The files after those are inline, so that the log and the tables take several reads.
const INLINE_FILES: std::ops::Range<u64> = 10..18;
const INLINE_LENGTH: usize = 16_000;
/// Sockets use `read` and `write` too, so only the calls with an offset fail. Reads are the most common calls.
const CALLS: [&str; 6] = [READS, READS, READS, "pwrite64,pwritev,pwritev2", "fsync,fdatasync", "openat"];
const READS: &str = "pread64,preadv,preadv2";
const ERRORS: [&str; 4] = ["EIO", "EBADMSG", "EMFILE", "ENOMEM"];
/// The time limit of a command that may never succeed while the errors last.
const TIME_LIMIT: &str = "timeout --signal=KILL 5";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    NamenodeStart,
    DatanodeStart,
    Backup,
    CopyAndTrim,
    Scrub,
    Upload,
    Adoption,
    RaftSnapshot,
}

const OPERATIONS: [Operation; 8] = [
    Operation::NamenodeStart,
    Operation::DatanodeStart,
    Operation::Backup,
    Operation::CopyAndTrim,
    Operation::Scrub,
    Operation::Upload,
    Operation::Adoption,
    Operation::RaftSnapshot,
];

#[derive(Debug)]
struct ErrorTrial {
    operation: Operation,
    calls: &'static str,
    /// The error and the calls that get it, in the syntax of strace, which counts the calls of each thread.
    fault: String,
    /// Selects the only file whose calls count, by its share of the stored bytes. The loader alone makes dozens of calls.
    file: Option<u8>,
    /// Whether the receiver of a Raft snapshot gets the errors, and not its sender.
    hits_receiver: bool,
}

impl ErrorTrial {
    fn new(seed: u64) -> Self {
        let random = Pattern(seed).bytes(0, 8);
        let draw = |index: usize, count: usize| usize::from(random[index]) % count;
        let file = (draw(5, 3) > 0).then_some(random[6]);
        // Most operations make few calls on each thread, and a start makes many.
        let position = 1 + draw(0, if file.is_some() { 8 } else { 2 << draw(1, 5) });
        Self {
            operation: OPERATIONS[(seed % OPERATIONS.len() as u64) as usize],
            calls: CALLS[draw(2, CALLS.len())],
            fault: format!("error={}:when={position}{}", ERRORS[draw(3, ERRORS.len())], ["", "+"][draw(4, 2)]),
            file,
            hits_receiver: draw(7, 2) == 0,
        }
    }

    /// Returns the file in the directory of a node to which the errors are limited.
    fn file_of(&self, cluster: &TestCluster, node: &str) -> Option<PathBuf> {
        let entries = WalkDir::new(cluster.root().join(node)).sort_by_file_name().into_iter().filter_map(Result::ok);
        let size = |entry: &walkdir::DirEntry| entry.metadata().map_or(0, |metadata| metadata.len());
        let files: Vec<_> =
            entries.filter(|entry| entry.file_type().is_file()).map(|entry| (size(&entry), entry)).collect();
        let mut offset = files.iter().map(|(size, _)| size).sum::<u64>() * u64::from(self.file?) / 256;
        let mut files = files.into_iter();
        files
            .find(|(size, _)| offset.checked_sub(*size).inspect(|rest| offset = *rest).is_none())
            .map(|(_, entry)| entry.into_path())
    }

    async fn inject(&self, cluster: &TestCluster, node: &str) -> Result<SyscallFault> {
        SyscallFault::inject(cluster.pid(node)?, self.calls, &self.fault, self.file_of(cluster, node)).await
    }

    /// Starts a stopped node with errors on the files of `owner`. The start may fail.
    fn start_with_errors(&self, cluster: &mut TestCluster, node: &str, owner: &str) -> Result<()> {
        let file = self.file_of(cluster, owner);
        let program = SyscallFault::wrap_binary(&cluster.root(), self.calls, &self.fault, file.as_deref())?;
        let _ = cluster.spawn_with(node, &program, &[]);
        Ok(())
    }

    /// Runs a command while a node has errors, restarts that node, and returns whether the command has succeeded.
    async fn run_command(&self, cluster: &mut TestCluster, node: &str, command: &str) -> Result<bool> {
        let fault = self.inject(cluster, node).await?;
        let has_succeeded = cluster.shell(&format!("{TIME_LIMIT} {command}")).is_ok();
        drop(fault);
        restart(cluster, node)?;
        Ok(has_succeeded)
    }

    async fn run(&self) -> Result<()> {
        let namenodes = if self.operation == Operation::RaftSnapshot { 3 } else { 1 };
        let options = ClusterOptions { namenodes, ..options(2) }.with("ASHLAR_NAMENODE__REPLICATION", "1");
        let mut cluster = TestCluster::start(options).await?;
        if self.operation == Operation::RaftSnapshot {
            cluster.lead("nn1").await?;
            cluster.stop("nn3").await?;
        }
        let files = NumberedFiles::write(&cluster, FILES, BLOCK).await?;
        let client = cluster.client().await?;
        for file in INLINE_FILES {
            client.put(&path(file), Pattern(file).bytes(0, INLINE_LENGTH), CreateOptions::default()).await?;
        }
        client.close().await?;

        self.operate(&mut cluster).await?;

        until_ok("the files are readable", async || files.check(&cluster).await).await?;
        let client = cluster.client().await?;
        for file in INLINE_FILES {
            check_content(&mut client.open(&path(file)).await?, Pattern(file), INLINE_LENGTH as u64).await?;
        }
        until_ok("repair has finished", async || cluster.ashlar(&["admin", "fsck", "--verify"])).await.map(drop)
    }

    async fn operate(&self, cluster: &mut TestCluster) -> Result<()> {
        let datanode = &cluster.fullest_datanode()?;
        let local_file = cluster.root().join("local").display().to_string();
        match self.operation {
            Operation::NamenodeStart | Operation::DatanodeStart => {
                let node = if self.operation == Operation::NamenodeStart { "nn1" } else { datanode };
                cluster.kill(node)?;
                self.start_with_errors(cluster, node, node)?;
                restart(cluster, node)?;
            }
            Operation::Backup => {
                if self.run_command(cluster, "nn1", &format!("ashlar admin backup {local_file}")).await? {
                    restore(cluster, &local_file).await?;
                }
            }
            Operation::CopyAndTrim => {
                let paths = (0..FILES).map(|file| path(file).to_string()).collect::<Vec<_>>().join(" ");
                let command = format!("sh -c 'ashlar fs setrep -w 2 {paths} && ashlar fs setrep -w 1 {paths}'");
                self.run_command(cluster, datanode, &command).await?;
            }
            Operation::Scrub => drop(self.run_command(cluster, datanode, "ashlar admin scrub").await?),
            Operation::Upload => {
                fs::write(&local_file, Pattern(FILES).bytes(0, 4 * BLOCK))?;
                if self.run_command(cluster, datanode, &format!("ashlar fs put {local_file} /upload")).await? {
                    let compare = format!("ashlar fs cat /upload | cmp - {local_file}");
                    until_ok("the upload is readable", async || cluster.shell(&compare)).await?;
                }
            }
            Operation::Adoption => self.adopt(cluster, datanode).await?,
            Operation::RaftSnapshot => self.send_raft_snapshot(cluster).await?,
        }
        Ok(())
    }

    /// Moves the disk of a datanode that has died to the other one.
    async fn adopt(&self, cluster: &mut TestCluster, dead: &str) -> Result<()> {
        let heir = if dead == "dn1" { "dn2" } else { "dn1" };
        cluster.kill(dead)?;
        until("the datanode is dead", async || Ok(cluster.ashlar(&["admin", "report"])?.contains("dead"))).await?;
        cluster.stop(heir).await?;
        let [own, moved] = [heir, dead].map(|name| cluster.root().join(name));
        cluster.shell(&format!("ashlar datanode -c {} adopt {}", cluster.config(heir).display(), moved.display()))?;
        cluster.configure_volumes(heir, &[&own, &moved])?;
        self.start_with_errors(cluster, heir, dead)?;
        let _ = cluster.shell(&format!("{TIME_LIMIT} sh -c 'until ashlar admin fsck; do :; done'"));
        restart(cluster, heir)
    }

    /// Lets the stopped third namenode catch up, and then lead.
    async fn send_raft_snapshot(&self, cluster: &mut TestCluster) -> Result<()> {
        // The command reports the stopped member, and truncates the logs of the others.
        cluster.ashlar_raw(&["admin", "raft", "snapshot"]);
        let transfer = "sh -c 'until ashlar admin raft transfer 3; do :; done'";
        if self.hits_receiver {
            self.start_with_errors(cluster, "nn3", "nn3")?;
            let _ = cluster.shell(&format!("{TIME_LIMIT} {transfer}"));
            restart(cluster, "nn3")?;
        } else {
            let fault = self.inject(cluster, "nn1").await?;
            cluster.spawn("nn3")?;
            let _ = cluster.shell(&format!("{TIME_LIMIT} {transfer}"));
            drop(fault);
            restart(cluster, "nn1")?;
        }
        cluster.lead("nn3").await
    }
}

/// Restarts a node without errors. A namenode may have exited, and a volume may have been taken out of service.
fn restart(cluster: &mut TestCluster, node: &str) -> Result<()> {
    cluster.kill(node)?;
    cluster.spawn(node)
}

/// Replaces the directory of the namenode with a backup, and follows the printed advice.
pub(crate) async fn restore(cluster: &mut TestCluster, backup: &str) -> Result<()> {
    cluster.kill("nn1")?;
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    let output = cluster.shell(&format!("ashlar restore -c {} {backup}", cluster.config("nn1").display()))?;
    cluster.spawn("nn1")?;
    until("the datanodes are back", async || Ok(cluster.ashlar(&["admin", "report"])?.matches("alive").count() == 2))
        .await?;
    let commands: Vec<&str> = output.lines().filter(|line| line.starts_with("  ashlar admin")).collect();
    ensure!(!commands.is_empty(), "{output}");
    commands.into_iter().try_for_each(|command| cluster.shell(command).map(drop))
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_when_disk_errors_end() -> Result<()> {
    if skipped("nothing_is_lost_when_disk_errors_end", &[no_strace_here()]) {
        return Ok(());
    }
    let end = SearchEnd::from_env("ASHLAR_DISK_ERRORS_SECONDS", OPERATIONS.len() as u64)?;
    let first_seed = test_seed();
    for round in (0..).take_while(|round| !end.is_reached(*round)) {
        let seed = first_seed + round;
        let trial = ErrorTrial::new(seed);
        trial.run().await.with_context(|| format!("ASHLAR_TEST_SEED={seed}: {trial:?}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn second_restore_of_one_backup_is_not_a_rollback() -> Result<()> {
    let mut cluster = TestCluster::start(options(2).with("ASHLAR_NAMENODE__REPLICATION", "2")).await?;
    let backup = cluster.root().join("backup").display().to_string();
    cluster.ashlar(&["admin", "backup", &backup])?;
    // The first history is the longer one.
    for changes in [100, 1] {
        restore(&mut cluster, &backup).await?;
        NumberedFiles::write(&cluster, changes, 1).await?;
        // A datanode stores the position of the log when it stops.
        for datanode in ["dn1", "dn2"] {
            cluster.stop(datanode).await?;
            cluster.spawn(datanode)?;
        }
        cluster.until_healthy().await?;
    }
    ensure!(!cluster.log_of("nn1").contains("rolled back"));
    cluster.finish(&[]).await
}
