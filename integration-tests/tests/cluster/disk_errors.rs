//! A search that fails the first, second or a later system call of one kind during an operation, once or from then on. When the
//! errors end, nothing may be lost. Each block has one replica and the state has one namenode, so no redundancy hides a loss.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration_tests::{
    Pattern, SearchEnd, SyscallFault, TestCluster, no_strace_here, skipped, test_seed, until, until_ok,
};

use crate::erasure_coding::{BLOCK, NumberedFiles, options, path};

const FILES: u64 = 4;
/// Sockets use `read` and `write` too, so only the calls with an offset fail.
const CALLS: [&str; 4] = ["pread64,preadv,preadv2", "pwrite64,pwritev,pwritev2", "fsync,fdatasync", "openat"];
const ERRORS: [&str; 4] = ["EIO", "EBADMSG", "EMFILE", "ENOMEM"];
/// The time limit of a command that may never succeed while the errors last.
const TIME_LIMIT: &str = "timeout --signal=KILL 5";

#[derive(Debug, Clone, Copy)]
enum Operation {
    NamenodeStart,
    DatanodeStart,
    Backup,
    CopyAndTrim,
    Scrub,
    Upload,
}

const OPERATIONS: [Operation; 6] = [
    Operation::NamenodeStart,
    Operation::DatanodeStart,
    Operation::Backup,
    Operation::CopyAndTrim,
    Operation::Scrub,
    Operation::Upload,
];

#[derive(Debug)]
struct ErrorTrial {
    operation: Operation,
    calls: &'static str,
    /// The error and the calls that get it, in the syntax of strace, which counts the calls of each thread.
    fault: String,
}

impl ErrorTrial {
    fn new(seed: u64) -> Self {
        let random = Pattern(seed).bytes(0, 8);
        let draw = |index: usize, count: usize| usize::from(random[index]) % count;
        // Most operations make few calls on each thread, and a start makes many.
        let position = 1 + draw(0, 2 << draw(1, 5));
        Self {
            operation: OPERATIONS[(seed % OPERATIONS.len() as u64) as usize],
            calls: CALLS[draw(2, CALLS.len())],
            fault: format!("error={}:when={position}{}", ERRORS[draw(3, ERRORS.len())], ["", "+"][draw(4, 2)]),
        }
    }

    async fn run(&self) -> Result<()> {
        let mut cluster = TestCluster::start(options(2).with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
        let files = NumberedFiles::write(&cluster, FILES, BLOCK).await?;
        let victim = match self.operation {
            Operation::NamenodeStart | Operation::Backup => "nn1".to_owned(),
            _ => cluster.fullest_datanode()?,
        };
        let [backup, upload] = ["backup", "upload"].map(|name| cluster.root().join(name).display().to_string());
        fs::write(&upload, Pattern(FILES).bytes(0, 4 * BLOCK))?;
        let paths = files.numbers.clone().map(|file| path(file).to_string()).collect::<Vec<_>>().join(" ");
        let command = match self.operation {
            Operation::NamenodeStart | Operation::DatanodeStart => None,
            Operation::Backup => Some(format!("ashlar admin backup {backup}")),
            Operation::CopyAndTrim => {
                Some(format!("sh -c 'ashlar fs setrep -w 2 {paths} && ashlar fs setrep -w 1 {paths}'"))
            }
            Operation::Scrub => Some("ashlar admin scrub".to_owned()),
            Operation::Upload => Some(format!("ashlar fs put {upload} /upload")),
        };
        let has_succeeded = if let Some(command) = command {
            let _fault = SyscallFault::inject(cluster.pid(&victim)?, self.calls, &self.fault, None).await?;
            cluster.shell(&format!("{TIME_LIMIT} {command}")).is_ok()
        } else {
            cluster.kill(&victim)?;
            let program = SyscallFault::wrap_binary(&cluster.root(), self.calls, &self.fault, None)?;
            cluster.spawn_with(&victim, &program, &[]).is_ok()
        };
        // A namenode may have exited, and a volume may have been taken out of service.
        cluster.kill(&victim)?;
        if let (Operation::Backup, true) = (self.operation, has_succeeded) {
            restore(&mut cluster, &backup).await?;
        } else {
            cluster.spawn(&victim)?;
        }

        until_ok("the files are readable", async || files.check(&cluster).await).await?;
        if let (Operation::Upload, true) = (self.operation, has_succeeded) {
            let compare = format!("ashlar fs cat /upload | cmp - {upload}");
            until_ok("the upload is readable", async || cluster.shell(&compare)).await?;
        }
        until_ok("repair has finished", async || cluster.ashlar(&["admin", "fsck", "--verify"])).await?;
        Ok(())
    }
}

/// Replaces the directory of the stopped namenode with a backup, and follows the printed advice.
async fn restore(cluster: &mut TestCluster, backup: &str) -> Result<()> {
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
