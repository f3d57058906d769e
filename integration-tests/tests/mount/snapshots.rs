//! `.snapshot` on a mount, as backup tools and databases use it.

use std::fs;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};

const EROFS: Option<i32> = Some(30);

/// Commits transactions that keep the sum at zero, while snapshots are taken. Then it opens a copy of each snapshot.
const DATABASE: &str = r#"
import os, shutil, sqlite3, sys, threading

directory, scratch = sys.argv[1:]
committed, stop, progress = 0, threading.Event(), threading.Semaphore(0)

def transfer():
    global committed
    db = sqlite3.connect(f"{directory}/db", isolation_level=None)
    db.execute("create table ledger (amount, padding)")
    while not stop.is_set():
        db.executescript("begin; insert into ledger values (7, randomblob(3000)), (-7, randomblob(3000)); commit")
        committed += 1
        progress.release()

writer = threading.Thread(target=transfer, daemon=True)
writer.start()
least = []
for number in range(5):
    assert all(progress.acquire(timeout=60) for _ in range(3))
    least.append(committed)
    os.mkdir(f"{directory}/.snapshot/{number}")
stop.set()
writer.join()
for number, transactions in enumerate(least):
    copy = shutil.copytree(f"{directory}/.snapshot/{number}", f"{scratch}/{number}")
    db = sqlite3.connect(f"{copy}/db")
    assert db.execute("pragma integrity_check").fetchall() == [("ok",)]
    rows, total = db.execute("select count(*), sum(amount) from ledger").fetchone()
    assert total == 0 and rows >= 2 * transactions, (rows, total, transactions)
"#;

async fn start() -> Result<TestCluster> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    cluster.ashlar(&["fs", "mkdir", "/data"])?;
    cluster.shell("ASHLAR_CLIENT__USER__UID=0 ASHLAR_CLIENT__USER__GID=0 ashlar fs snapshot allow /data")?;
    Ok(cluster)
}

/// Fills `tree` in the directory of the cluster, and returns its path.
fn local_tree(cluster: &TestCluster) -> Result<String> {
    let tree = cluster.root().join("tree").display().to_string();
    cluster.shell(&format!(
        "mkdir -p {tree}/a/b && cd {tree} && head -c 5000000 /dev/urandom >a/large && echo text >a/b/small && ln a/b/small hard \
         && ln -s a/large soft && truncate -s 3M sparse"
    ))?;
    Ok(tree)
}

const CHANGES: &str = "echo more >>hard && dd if=/dev/zero of=a/large bs=4k seek=9 count=9 conv=notrunc,fsync && rm -r a/b soft && mv a z";

#[tokio::test(flavor = "multi_thread")]
async fn tools_read_a_snapshot_and_cannot_change_it() -> Result<()> {
    if crate::skipped("tools_read_a_snapshot_and_cannot_change_it") {
        return Ok(());
    }
    for option in ["durability=close", "durability=fsync"] {
        let cluster = start().await?;
        let mount = TestMount::start(&cluster, &["-o", option])?;
        let data = mount.path().join("data");
        let tree = local_tree(&cluster)?;
        let run = |line: &str| cluster.shell(&format!("cd {} && {line}", data.display()));
        run(&format!("cp -a {tree}/. . && mkdir .snapshot/one && {CHANGES}"))?;
        ensure!(run("ls -A")? == "hard\nsparse\nz\n" && run("ls .snapshot")? == "one\n");
        run(&format!("diff -r --no-dereference {tree} .snapshot/one >&2"))?;
        run(&format!(
            "mkdir {tree}.tar && tar -C .snapshot/one -cf {tree}.archive . && tar -C {tree}.tar -xf {tree}.archive"
        ))?;
        run(&format!("diff -r {tree} {tree}.tar >&2 && test {tree}.tar/hard -ef {tree}.tar/a/b/small"))?;
        run(&format!("rsync -aH .snapshot/one/ {tree}.rsync && diff -r {tree} {tree}.rsync >&2"))?;
        run(&format!("cp .snapshot/one/a/large again && cmp again {tree}/a/large"))?;

        let one = data.join(".snapshot/one");
        let attempts =
            [fs::write(one.join("hard"), "x"), fs::write(one.join("new"), "x"), fs::remove_file(one.join("soft"))];
        ensure!(
            attempts.iter().all(|result| result.as_ref().err().and_then(std::io::Error::raw_os_error) == EROFS),
            "{attempts:?}"
        );
        fs::remove_dir(&one)?;
        ensure!(run("ls .snapshot")?.is_empty());
        mount.finish().await?;
        cluster.finish(&[]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_starts_from_snapshots_taken_under_load() -> Result<()> {
    if crate::skipped("sqlite_starts_from_snapshots_taken_under_load") {
        return Ok(());
    }
    let cluster = start().await?;
    let mount = TestMount::start(&cluster, &["-o", "durability=fsync"])?;
    let script = cluster.root().join("database.py");
    fs::write(&script, DATABASE)?;
    cluster.shell(&format!(
        "python3 {} {}/data {}",
        script.display(),
        mount.path().display(),
        cluster.root().display()
    ))?;
    mount.finish().await?;
    cluster.finish(&[]).await
}
