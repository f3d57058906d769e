//! Small files with a single replica, in containers on a disk that loses power or fills up.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use client::{Client, CreateOptions, ErrorKind, Path};
use integration_tests::http::get;
use integration_tests::{
    ClusterOptions, Pattern, SyscallFault, TestCluster, check_content, containers, no_disks_here, no_strace_here,
    skipped, until,
};

const LENGTH: usize = 40_000;

/// The files whose puts were acknowledged.
struct AcknowledgedFiles {
    client: Client,
    ids: BTreeSet<u64>,
    last_id: u64,
}

impl AcknowledgedFiles {
    async fn start() -> Result<(TestCluster, Self)> {
        let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }
            .with("ASHLAR_DATANODE__RESERVE", "0")
            .with("ASHLAR_NAMENODE__BLOCK_SIZE", "64KiB")
            .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s")
            .with("ASHLAR_NAMENODE__DELETE_GRACE", "0s");
        let cluster = TestCluster::start(options.on_disk("dn1", 96)).await?;
        until_containers_are_used(&cluster).await?;
        let files = Self { client: cluster.client().await?, ids: BTreeSet::new(), last_id: 0 };
        Ok((cluster, files))
    }

    fn path(id: u64) -> Path {
        Path::parse(format!("/{id}").as_bytes()).expect("a valid path")
    }

    async fn put(&mut self) -> Result<(), client::Error> {
        self.last_id += 1;
        self.client
            .put(Self::path(self.last_id), Pattern(self.last_id).bytes(0, LENGTH), CreateOptions::default())
            .await?;
        self.ids.insert(self.last_id);
        Ok(())
    }

    async fn put_many(&mut self, count: usize) -> Result<(), client::Error> {
        for _ in 0..count {
            self.put().await?;
        }
        Ok(())
    }

    async fn remove(&mut self, is_removed: impl Fn(u64) -> bool) -> Result<()> {
        for id in self.ids.clone().into_iter().filter(|id| is_removed(*id)) {
            self.ids.remove(&id);
            self.client.delete(Self::path(id), false).await?;
        }
        Ok(())
    }

    /// Cuts the power of a datanode that has died, starts it, and reads every file.
    async fn check_after_power_cut(&mut self, cluster: &mut TestCluster) -> Result<()> {
        cluster.disk("dn1")?.cut_power()?;
        cluster.disk("dn1")?.remount()?;
        cluster.spawn("dn1")?;
        until_containers_are_used(cluster).await?;
        // Use a new client, because the old one avoids the failed datanode.
        self.client = cluster.client().await?;
        for id in &self.ids {
            check_content(&mut self.client.open(Self::path(*id)).await?, Pattern(*id), LENGTH as u64).await?;
        }
        Ok(())
    }
}

/// Waits until the datanode has received a cluster level that enables containers.
async fn until_containers_are_used(cluster: &TestCluster) -> Result<()> {
    until("the datanode has received the cluster level", async || {
        let metrics = get(cluster.web_address("dn1")?, "/metrics", &[]).await?.text();
        let level = metrics.lines().find_map(|line| line.strip_prefix("ashlar_datanode_cluster_level "));
        Ok(level.context("metric not found")?.parse::<u32>()? >= 2)
    })
    .await
}

fn check_all_are_records(cluster: &TestCluster) -> Result<()> {
    let replicas = cluster.replicas("dn1")?;
    ensure!(
        !replicas.is_empty() && replicas.iter().all(|replica| containers::locate(replica).1.is_some()),
        "{replicas:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_loses_no_acknowledged_record() -> Result<()> {
    if skipped("power_cut_loses_no_acknowledged_record", &[no_disks_here(), no_strace_here()]) {
        return Ok(());
    }
    let (mut cluster, mut files) = AcknowledgedFiles::start().await?;
    // The datanode is killed just before a thread makes a system call for the n-th time. After each start it creates a
    // new container, and writes unsynced indexes of the others.
    let steps = [
        ("the new format of the volume", "pwrite64", 1),
        ("its sync", "fsync", 1),
        ("the name of a container", "fsync", 2),
        ("the first record", "pwrite64", 1),
        ("its sync", "fdatasync", 1),
        ("a later record", "pwrite64", 5),
        ("its sync", "fdatasync", 5),
        ("a hole", "fallocate", 2),
        ("the removal of an index", "/^unlink", 1),
        ("the removal of its container", "/^unlink", 2),
    ];
    for (step, call, nth) in steps {
        let is_removal = matches!(call, "fallocate" | "/^unlink");
        if is_removal {
            // Prepare a closed container without a record of an interrupted put.
            files.put_many(40).await?;
            cluster.kill("dn1")?;
            files.check_after_power_cut(&mut cluster).await?;
        }
        let last_old_id = files.last_id.saturating_sub(40);
        let injection =
            SyscallFault::inject(cluster.pid("dn1")?, call, &format!("signal=KILL:when={nth}"), None).await?;
        let work = async {
            if is_removal {
                files.remove(|id| id > last_old_id && (call != "fallocate" || id % 2 == 0)).await?;
            } else {
                ensure!(files.put_many(500).await.is_err(), "the datanode did not crash");
            }
            std::future::pending().await
        };
        tokio::select! {
            result = work => result,
            result = cluster.wait_for_crash("dn1") => result,
        }
        .context(step)?;
        drop(injection);
        files.check_after_power_cut(&mut cluster).await.context(step)?;
    }
    files.put().await?;
    check_all_are_records(&cluster)?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_keeps_records_and_recovers_after_removal() -> Result<()> {
    if skipped("full_disk_keeps_records_and_recovers_after_removal", &[no_disks_here()]) {
        return Ok(());
    }
    let (mut cluster, mut files) = AcknowledgedFiles::start().await?;
    files.put_many(200).await?;
    // Fill the disk, including the blocks reserved for root.
    let filler = cluster.root().join("dn1/other data");
    let fill_error = std::fs::write(&filler, vec![1; 96 << 20]).err().context("the disk did not fill up")?;
    ensure!(fill_error.kind() == std::io::ErrorKind::StorageFull, fill_error);
    let put_error = files.put_many(200).await.err().context("puts succeeded on a full disk")?;
    ensure!(put_error.kind() == ErrorKind::Full, put_error);
    rustix::fs::syncfs(std::fs::File::open(&filler)?)?;
    cluster.kill("dn1")?;
    files.check_after_power_cut(&mut cluster).await?;

    files.remove(|id| id % 20 > 0).await?;
    until("a put succeeds again", async || Ok(files.put().await.is_ok())).await?;
    cluster.kill("dn1")?;
    files.check_after_power_cut(&mut cluster).await?;
    check_all_are_records(&cluster)?;
    cluster.finish(&[]).await
}
