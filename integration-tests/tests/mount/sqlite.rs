//! SQLite on mounts: the commits that a transaction takes, and its durability under faults.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};

use crate::requests::count_requests;

/// For each number on its input, runs as many transactions. Each inserts the successor of the last row and prints it, so
/// a lost or stale transaction makes a number repeat. At the end it checks the database and prints the number of rows.
const WRITER: &str = "import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=120)
assert db.execute('pragma journal_mode=' + sys.argv[2]).fetchone() == (sys.argv[2],)
db.execute('pragma synchronous=full')
db.execute('create table if not exists t (n integer primary key, data)')
for line in sys.stdin:
    for _ in range(int(line)):
        print(db.execute('insert into t (data) values (randomblob(1500))').lastrowid, flush=True)
assert db.execute('pragma integrity_check').fetchall() == [('ok',)]
print(db.execute('select count(*) from t').fetchone()[0])
db.close()";

struct SqliteWriter {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl SqliteWriter {
    fn start(mount: &TestMount, journal_mode: &str) -> Result<Self> {
        let mut command = Command::new("python3");
        command.args(["-c", WRITER]).arg(mount.path().join("db")).arg(journal_mode);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(process.stdout.take().context("stdout is not piped")?).lines();
        Ok(Self { process, output })
    }

    fn begin(&mut self, count: usize) -> Result<()> {
        Ok(writeln!(self.process.stdin.as_mut().context("stdin is not piped")?, "{count}")?)
    }

    /// Returns the rows of the next `count` acknowledged transactions.
    fn wait_for(&mut self, count: usize) -> Result<Vec<usize>> {
        (0..count).map(|_| Ok(self.output.next().context("SQLite has failed")??.parse()?)).collect()
    }

    fn run(&mut self, count: usize) -> Result<Vec<usize>> {
        self.begin(count)?;
        self.wait_for(count)
    }

    /// Kills the mount while transactions run, and returns the rows of the acknowledged ones.
    fn crash(mut self, mount: &mut TestMount) -> Result<Vec<usize>> {
        self.begin(1_000_000)?;
        let mut rows = self.wait_for(20)?;
        mount.kill()?;
        for line in &mut self.output {
            rows.push(line?.parse()?);
        }
        Ok(rows)
    }

    /// Checks that the database has all acknowledged rows, and at most one more from a crash.
    fn finish(mut self, mut rows: Vec<usize>) -> Result<()> {
        drop(self.process.stdin.take());
        let stored = self.wait_for(1)?[0];
        rows.sort_unstable();
        ensure!(rows.is_sorted_by(|a, b| a < b), "a transaction was lost: {rows:?}");
        ensure!(rows.last() == Some(&stored) && stored <= rows.len() + 1, "{stored} rows after {rows:?}");
        ensure!(self.process.wait()?.success());
        Ok(())
    }
}

impl Drop for SqliteWriter {
    fn drop(&mut self) {
        // Both fail only if the process has ended.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_transactions_need_few_commits() -> Result<()> {
    const TRANSACTIONS: usize = 400;
    const COMMANDS: [&str; 9] = [
        "SetLock",
        "ReleaseLocks",
        "DelegateLocks",
        "ReturnLocks",
        "CloseHandles",
        "AllocateBlocks",
        "WriteExtents",
        "OpenJournal",
        "CheckpointJournal",
    ];
    if crate::skipped("wal_transactions_need_few_commits") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let mut writer = SqliteWriter::start(&mount, "wal")?;
    let first_rows = writer.run(50)?;
    let start = Instant::now();
    let work = move || Ok((writer.run(TRANSACTIONS)?, writer));
    let (commits, (rows, writer)) = count_requests(&cluster, &COMMANDS, work).await?;
    // Checkpoints and confirmations follow the clock, so a slow machine makes more of them.
    let limit = TRANSACTIONS as u64 / 10 + 3 * start.elapsed().as_secs();
    ensure!(commits.iter().sum::<u64>() <= limit, "{commits:?} of {COMMANDS:?}");
    writer.finish([first_rows, rows].concat())?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writers_keep_every_transaction_through_faults() -> Result<()> {
    if crate::skipped("concurrent_writers_keep_every_transaction_through_faults") {
        return Ok(());
    }
    write_through_faults("truncate", 2).await
}

/// WAL mode needs shared memory, so only one mount at a time has the database open.
#[tokio::test(flavor = "multi_thread")]
async fn successive_wal_writers_keep_every_transaction_through_faults() -> Result<()> {
    if crate::skipped("successive_wal_writers_keep_every_transaction_through_faults") {
        return Ok(());
    }
    write_through_faults("wal", 1).await
}

/// Runs a writer on each of `writer_count` mounts, and kills the first mount, the leader and a datanode under them.
async fn write_through_faults(journal_mode: &str, writer_count: usize) -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions::default().with("ASHLAR_NAMENODE__RECOVERY_PATIENCE", "3s")).await?;
    let mut mounts = [TestMount::start(&cluster, &[])?, TestMount::start(&cluster, &["-o", "durability=fsync"])?];
    // As the only user, this mount dies with a delegation. Its successor ends its session.
    let mut rows = SqliteWriter::start(&mounts[0], journal_mode)?.crash(&mut mounts[0])?;
    mounts[0].restart(&cluster, &[])?;
    let mut writers = Vec::new();
    for mount in mounts.iter().rev().take(writer_count) {
        writers.push(SqliteWriter::start(mount, journal_mode)?);
        for writer in &mut writers {
            rows.extend(writer.run(5)?);
        }
    }
    for victim in [cluster.leader().await?, "dn1".to_owned()] {
        writers.iter_mut().try_for_each(|writer| writer.begin(10))?;
        rows.extend(writers[0].run(1)?);
        cluster.kill(&victim)?;
        for writer in &mut writers {
            rows.extend(writer.wait_for(10)?);
        }
        // Taking turns makes each writer depend on the last transaction of the other.
        for turn in 0..6 {
            rows.extend(writers[turn % writer_count].run(1)?);
        }
        cluster.spawn(&victim)?;
    }
    writers.into_iter().try_for_each(|writer| writer.finish(rows.clone()))?;
    for mount in mounts {
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}
