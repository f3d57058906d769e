//! A mirror whose target is full, locked or down.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Child;

use anyhow::{Result, ensure};
use client::{LockFamily, LockKind, LockRequest};
use integration_tests::{SmallDisks, TestCluster, until, until_some};
use types::Path;

use crate::mirror::{ROUND, Sites};
use crate::snapshot_faults::skipped_without_root;
use crate::snapshots::{check_refused, has_content, put, snapshot_names};

/// A mirror in the background, which ends with the test.
struct MirrorProcess {
    child: Child,
    stderr: PathBuf,
}

impl MirrorProcess {
    fn spawn(cluster: &TestCluster, line: &str, environment: &[(&str, &str)]) -> Result<Self> {
        let stderr = cluster.root().join("mirror.stderr");
        let mut command = cluster.command();
        command.args(line.split(' ').skip(1)).envs(environment.iter().copied());
        Ok(Self { child: command.stderr(File::create(&stderr)?).spawn()?, stderr })
    }

    async fn until_printed(&mut self, text: &str) -> Result<()> {
        until(&format!("the mirror prints {text:?}"), async || {
            let exit_status = self.child.try_wait()?;
            let printed = fs::read_to_string(&self.stderr)?;
            ensure!(printed.contains(text) || exit_status.is_none(), "the mirror exited: {printed}");
            Ok(printed.contains(text))
        })
        .await
    }
}

impl Drop for MirrorProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rounds_resume_after_an_exceeded_quota() -> Result<()> {
    let sites = Sites::start().await?;
    sites.standby.shell("ashlar fs mkdir /data && ashlar fs quota --space 400KiB /data")?;
    put(&sites.primary, "/data/first", 1, 300_000)?;
    put(&sites.primary, "/data/sub/second", 2, 300_000)?;
    check_refused(&sites.primary, &sites.fill(ROUND), "quota exceeded")?;
    sites.standby.shell("ashlar fs quota --space 700KiB /data")?;
    put(&sites.primary, "/data/later", 4, 0)?;
    let resumed = sites.run(ROUND)?;
    ensure!(resumed.contains("293KiB in"), "the completed file must not be copied again: {resumed}");
    ensure!(
        has_content(&sites.standby, "/data/later", 4, 0),
        "the round must include all files that existed at its start"
    );

    let recovery_point = format!("/data/.snapshot/{}", snapshot_names(&sites.standby, "/data")?[0]);
    sites.primary.shell("ashlar fs mv /data/first /data/moved")?;
    put(&sites.primary, "/data/third", 3, 300_000)?;
    check_refused(&sites.primary, &sites.fill(ROUND), "quota exceeded")?;
    ensure!(has_content(&sites.standby, &format!("{recovery_point}/first"), 1, 300_000));
    ensure!(
        sites.standby.ashlar(&["fs", "ls", "/data"])? == "first\nlater\nsub/\n",
        "the failed round must be rolled back"
    );
    sites.standby.shell("ashlar fs quota --space none /data")?;
    ensure!(sites.run(ROUND)?.contains("the copy is identical") && snapshot_names(&sites.standby, "/data")?.len() == 1);
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn round_resumes_after_a_full_disk() -> Result<()> {
    if skipped_without_root("a mirror to a full disk") {
        return Ok(());
    }
    let mut sites = Sites::start().await?;
    let _disks = SmallDisks::mount_for(&mut sites.standby, &["dn1"], "24m").await?;
    put(&sites.primary, "/data/first", 1, 300_000)?;
    sites.run(ROUND)?;
    let recovery_point = format!("/data/.snapshot/{}", snapshot_names(&sites.standby, "/data")?[0]);
    sites.primary.shell("ashlar fs mv /data/first /data/moved")?;
    put(&sites.primary, "/data/large", 2, 28 << 20)?;
    check_refused(&sites.primary, &sites.fill(ROUND), "space")?;
    ensure!(has_content(&sites.standby, &format!("{recovery_point}/first"), 1, 300_000));

    sites.primary.shell("ashlar fs truncate -s 2MiB /data/large")?;
    let round = until_some("the space of the failed copy is free again", async || match sites.run(ROUND) {
        Err(error) if error.to_string().contains("space") => Ok(None),
        result => result.map(Some),
    });
    ensure!(round.await?.contains("the copy is identical") && has_content(&sites.standby, "/data/large", 2, 2 << 20));
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn periodic_mirror_survives_an_outage_of_the_target() -> Result<()> {
    let mut sites = Sites::start().await?;
    let line = sites.fill(&format!("{ROUND} --every 1s"));
    let mut mirror = MirrorProcess::spawn(&sites.primary, &line, &[("ASHLAR_CLIENT__OP_TIMEOUT", "5s")])?;
    mirror.until_printed("the recovery point is").await?;
    sites.standby.kill_all()?;
    put(&sites.primary, "/data/new", 1, 300_000)?;
    mirror.until_printed("retrying in 1s").await?;
    ["nn1", "dn1"].into_iter().try_for_each(|name| sites.standby.spawn(name))?;
    mirror.until_printed("293KiB: the copy is identical").await?;
    drop(mirror);
    ensure!(has_content(&sites.standby, "/data/new", 1, 300_000));
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_reports_its_wait_for_the_lock() -> Result<()> {
    let cluster = crate::snapshots::start().await?;
    cluster.shell("ashlar fs mkdir /copy")?;
    let client = cluster.client().await?;
    let family = LockFamily::Ranges;
    let kind = Some(LockKind::Write);
    let request = LockRequest { owner: 1, family, first: 0, last: u64::MAX - 1, kind, pid: 1 };
    client.lock(client.stat(&Path::parse(b"/copy")?).await?.inode, request).await?;
    let line = format!("ashlar mirror /data --to {}:/copy", cluster.root().join("client.toml").display());
    let mut mirror = MirrorProcess::spawn(&cluster, &line, &[])?;
    mirror.until_printed("for the lock of another mirror or restore").await?;
    client.close().await?;
    mirror.until_printed("the recovery point is").await?;
    cluster.finish(&[]).await
}
