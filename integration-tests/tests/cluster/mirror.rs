//! A mirror between two clusters with different keys.

use std::process::Stdio;

use anyhow::{Result, ensure};
use integration_tests::http::get;
use integration_tests::{ClusterOptions, Pattern, TestCluster, manual, until};

use crate::snapshots::{check_refused, has_content, put, snapshot_names};

pub(crate) const ROUND: &str = "ashlar mirror --config primary.toml /data --to standby.toml:/data --verify";

pub(crate) struct Sites {
    pub(crate) primary: TestCluster,
    pub(crate) standby: TestCluster,
}

impl Sites {
    pub(crate) async fn start() -> Result<Self> {
        Self::start_with_master_keys(false).await
    }

    pub(crate) async fn start_with_master_keys(master_key: bool) -> Result<Self> {
        let options = ClusterOptions {
            namenodes: 1,
            datanodes: 1,
            init: vec!["--keys"],
            superuser: true,
            master_key,
            ..ClusterOptions::default()
        }
        .with("ASHLAR_NAMENODE__REPLICATION", "1")
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "4MiB")
        .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s")
        .with("ASHLAR_NAMENODE__TTL_INTERVAL", "1s")
        .with("ASHLAR_DATANODE__RESERVE", "4MiB")
        .with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "10s");
        let primary = TestCluster::start(options.clone()).await?;
        let standby = TestCluster::start(options).await?;
        primary.shell("ashlar fs mkdir -p /data/sub")?;
        Ok(Self { primary, standby })
    }

    /// Replaces the file names of the manual with the file names of the clusters.
    pub(crate) fn fill(&self, line: &str) -> String {
        let config = |cluster: &TestCluster| cluster.root().join("client.toml").display().to_string();
        line.replace("primary.toml", &config(&self.primary)).replace("standby.toml", &config(&self.standby))
    }

    /// Runs a command line, and returns its combined stdout and stderr.
    pub(crate) fn run(&self, line: &str) -> Result<String> {
        self.primary
            .shell(&format!("out=$({} 2>&1) && echo \"$out\" || {{ echo \"$out\" >&2; exit 1; }}", self.fill(line)))
    }

    pub(crate) fn run_documented(&self, heading: &str) -> Result<()> {
        manual::commands("mirror.md", heading, &[])?
            .iter()
            .try_for_each(|line| self.primary.shell(&self.fill(line)).map(drop))
    }

    pub(crate) async fn finish(self) -> Result<()> {
        self.primary.finish(&[]).await?;
        self.standby.finish(&[]).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_and_failback_work_as_documented() -> Result<()> {
    let mut sites = Sites::start().await?;
    put(&sites.primary, "/data/sub/old", 1, 5 << 20)?;
    sites.run_documented("Set up a mirror")?;
    put(&sites.primary, "/data/not-mirrored", 2, 300_000)?;
    sites.primary.kill_all()?;

    sites.run_documented("Fail over")?;
    ensure!(has_content(&sites.standby, "/data/sub/old", 1, 5 << 20));
    put(&sites.standby, "/data/on-standby", 3, 300_000)?;

    ["nn1", "dn1"].into_iter().try_for_each(|name| sites.primary.spawn(name))?;
    sites.primary.until_healthy().await?;
    sites.run_documented("Fail back")?;
    ensure!(
        has_content(&sites.primary, "/data/on-standby", 3, 300_000)
            && !has_content(&sites.primary, "/data/not-mirrored", 2, 300_000)
    );
    let kept = snapshot_names(&sites.primary, "/data")?.into_iter().find(|name| name.starts_with("before-mirror-"));
    ensure!(kept.is_some_and(|name| has_content(
        &sites.primary,
        &format!("/data/.snapshot/{name}/not-mirrored"),
        2,
        300_000
    )));
    sites.run(ROUND)?;
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn round_copies_only_changes_and_refuses_changed_target() -> Result<()> {
    let sites = Sites::start().await?;
    put(&sites.primary, "/data/sub/large", 1, 5 << 20)?;
    sites.primary.shell("ashlar fs ln /data/sub/large /data/link && ashlar fs ln -s sub/large /data/symlink")?;
    let first = sites.run(ROUND)?;
    ensure!(first.contains("5.00MiB in") && first.contains("the copy is identical"), "{first}");

    sites
        .primary
        .shell("ashlar fs mv /data/sub /data/moved && ashlar fs chmod 600 /data/link && ashlar fs rm /data/symlink")?;
    put(&sites.primary, "/data/new", 2, 1000)?;
    let second = sites.run(ROUND)?;
    ensure!(second.contains(" 1000B in") && second.contains("the copy is identical"), "{second}");
    ensure!(snapshot_names(&sites.primary, "/data")?.len() == 1 && snapshot_names(&sites.standby, "/data")?.len() == 1);

    put(&sites.standby, "/data/foreign", 3, 10)?;
    check_refused(&sites.primary, &sites.fill(ROUND), "\"foreign\" has changed there")?;
    ensure!(has_content(&sites.standby, "/data/foreign", 3, 10));
    sites.run(&format!("{ROUND} --force"))?;
    ensure!(!has_content(&sites.standby, "/data/foreign", 3, 10));
    check_refused(&sites.primary, &sites.fill("ashlar mirror /data --to primary.toml:/data/moved/copy"), "overlap")?;
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_round_keeps_recovery_point_and_is_continued() -> Result<()> {
    let sites = Sites::start().await?;
    put(&sites.primary, "/data/first", 1, 300_000)?;
    sites.run(ROUND)?;
    let recovery_point = format!("/data/.snapshot/{}", snapshot_names(&sites.standby, "/data")?[0]);
    put(&sites.primary, "/data/first", 2, 5 << 20)?;
    put(&sites.primary, "/data/sub/second", 3, 10)?;

    // The round cannot finish while the datanode of the target is stopped.
    sites.standby.pause("dn1")?;
    let arguments = sites.fill(ROUND);
    let mut round = sites.primary.command().args(arguments.split(' ').skip(1)).stderr(Stdio::null()).spawn()?;
    let started = until("the round has begun", async || Ok(snapshot_names(&sites.standby, "/data")?.len() > 1)).await;
    round.kill()?;
    round.wait()?;
    started?;
    sites.standby.resume("dn1")?;
    sites.standby.until_healthy().await?;
    ensure!(has_content(&sites.standby, &format!("{recovery_point}/first"), 1, 300_000));

    sites.run(ROUND)?;
    ensure!(
        has_content(&sites.standby, "/data/first", 2, 5 << 20) && snapshot_names(&sites.standby, "/data")?.len() == 1
    );
    let web = sites.standby.web_address("nn1")?;
    let lag = "ashlar_namenode_mirror_lag_seconds{directory=\"/data\"}";
    until("the target reports its lag", async || Ok(get(web, "/metrics", &[]).await?.text().contains(lag))).await?;
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn round_merges_only_nearby_ranges() -> Result<()> {
    let sites = Sites::start().await?;
    put(&sites.primary, "/data/file", 1, 1 << 20)?;
    sites.run(ROUND)?;

    let client = sites.primary.client().await?;
    let near = (0..40).map(|index| index * 10);
    let far = (1..=40).map(|index| index * 20_000);
    for offset in near.chain(far) {
        client
            .write_at(&client::Path::parse(b"/data/file")?, offset, vec![7].into(), client::ContentOptions::default())
            .await?;
    }
    let round = sites.run(ROUND)?;
    // One range of 391 bytes, and 40 of one byte.
    ensure!(round.contains(" 431B in") && round.contains("the copy is identical"), "{round}");
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn scattered_pages_share_blocks_and_commits() -> Result<()> {
    // This exceeds the limit of edits per commit by one.
    const PAGES: u64 = 1025;
    let sites = Sites::start().await?;
    put(&sites.primary, "/data/disk", 1, 17 << 20)?;
    sites.run(ROUND)?;
    let client = sites.primary.client().await?;
    let disk = client::Path::parse(b"/data/disk")?;
    let copies = client.stat(&disk).await?.copies();
    for pages in (0..PAGES).collect::<Vec<_>>().chunks(500) {
        let block = client.store_block(Pattern(2).bytes(0, pages.len() * 512), copies, None).await?;
        let edit = |(index, page): (u64, &u64)| client::Edit::Block {
            offset: page * 16_384,
            length: 512,
            block: 0,
            block_offset: index * 512,
        };
        client
            .commit(
                &disk,
                vec![block],
                &(0..).zip(pages).map(edit).collect::<Vec<_>>(),
                false,
                client::ContentOptions::default(),
            )
            .await?;
    }
    let before = sites.standby.replicas("dn1")?.len();
    ensure!(sites.run(&format!("{ROUND} --bandwidth 100MiB"))?.contains("the copy is identical"));
    let added = sites.standby.replicas("dn1")?.len() - before;
    ensure!(added == 2, "the round has added {added} blocks");
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn target_keeps_its_own_quotas_on_request() -> Result<()> {
    let sites = Sites::start().await?;
    let round = format!("{ROUND} --keep-quotas");
    put(&sites.primary, "/data/sub/file", 1, 300_000)?;
    sites.primary.shell("ashlar fs quota --space 400KiB /data/sub")?;
    sites.run(&round)?;
    let client = sites.standby.client().await?;
    let quota = async || anyhow::Ok(client.stat(&client::Path::parse(b"/data/sub")?).await?.quota);
    ensure!(quota().await?.is_none());

    sites.standby.shell("ashlar fs quota --space 9MiB /data/sub")?;
    let own_quota = quota().await?;
    sites.primary.shell("ashlar fs quota --space 500KiB /data/sub")?;
    sites.run(&round)?;
    ensure!(own_quota.is_some() && quota().await? == own_quota);
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_are_copied_and_classes_only_on_request() -> Result<()> {
    let sites = Sites::start().await?;
    put(&sites.primary, "/data/sub/file", 1, 300_000)?;
    sites.primary.shell("ashlar fs quota --space 400KiB /data/sub && ashlar fs setclass STANDARD_IA /data/sub/file")?;
    sites.run(ROUND)?;
    let client = sites.standby.client().await?;
    let file = client::Path::parse(b"/data/sub/file")?;
    ensure!(client.status(&file).await?.storage_class.is_none());
    ensure!(put(&sites.standby, "/data/sub/more", 2, 300_000).is_err_and(|error| error.to_string().contains("quota")));

    // The source exceeds its own quota.
    sites.primary.shell("ashlar fs mv /data/sub/file /data/kept")?;
    put(&sites.primary, "/data/sub/file", 3, 300_000)?;
    sites.primary.shell("ashlar fs quota --space 100KiB /data/sub")?;
    sites.standby.shell("ashlar fs setclass -R STANDARD /data")?;
    sites.run(ROUND)?;
    let kept = client::Path::parse(b"/data/kept")?;
    ensure!(client.status(&kept).await?.storage_class.as_deref() == Some("STANDARD"));
    sites.run(&format!("{ROUND} --classes"))?;
    ensure!(client.status(&kept).await?.storage_class.as_deref() == Some("STANDARD_IA"));
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn time_to_live_waits_for_the_failover() -> Result<()> {
    let sites = Sites::start().await?;
    put(&sites.primary, "/data/sub/old", 1, 10)?;
    sites.primary.shell("ashlar admin job pause time-to-live && ashlar fs ttl set 1s /data/sub")?;
    sites.run(ROUND)?;
    // The leader visits the directories in the order of their creation.
    sites.standby.shell("ashlar fs mkdir /later && ashlar fs ttl set 1s /later")?;
    put(&sites.standby, "/later/old", 1, 10)?;
    until("the TTL rule outside the mirror has run", async || Ok(!has_content(&sites.standby, "/later/old", 1, 10)))
        .await?;
    ensure!(has_content(&sites.standby, "/data/sub/old", 1, 10));
    sites.run_documented("Fail over")?;
    until("the copied rule runs", async || Ok(!has_content(&sites.standby, "/data/sub/old", 1, 10))).await?;
    sites.finish().await
}
