//! `admin ok-to-stop` and `admin wait`.

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, until};

use crate::operator::{admin, items};

fn run_admin(cluster: &TestCluster, arguments: &[&str]) -> (Option<i32>, String) {
    let output = cluster.ashlar_raw(&[&["admin"], arguments].concat());
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn ok_to_stop_counts_unavailable_nodes() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    cluster.shell("head -c 300000 /dev/zero | ashlar fs put - /file")?;
    ensure!(cluster.ashlar(&["admin", "ok-to-stop", "dn1", "nn1"])? == "ok to stop dn1, nn1\n");
    cluster.ashlar(&["admin", "maintenance", "dn1", "--for", "1h"])?;
    cluster.stop("nn3").await?;
    cluster.leader().await?;
    // A follower discards heartbeats until it has applied the registration, so a new leader may have none yet.
    until("the leader has a heartbeat of each datanode", async || {
        let report = admin(&cluster, &["report"])?;
        Ok(items(&report["datanodes"]).iter().all(|datanode| datanode["state"] == "alive"))
    })
    .await?;
    for (nodes, code, text) in [
        (&["dn2"][..], 3, "writes would be refused: 1 host can take a block, and a write needs 2"),
        (&["dn2", "dn3"], 3, "1 block has no other replica"),
        (&["nn1"], 3, "1 of 3 namenodes would be left"),
        (&["nn3", "dn1"], 0, "ok to stop"),
        (&["dn9"], 1, "there is no datanode dn9"),
    ] {
        let outcome = run_admin(&cluster, &[&["ok-to-stop"], nodes].concat());
        ensure!(outcome.0 == Some(code) && outcome.1.contains(text), "{nodes:?}: {outcome:?}");
    }
    let refused = run_admin(&cluster, &["maintenance", "dn2", "--for", "1h"]);
    ensure!(refused.0 == Some(1) && refused.1.contains("add --yes"), "{refused:?}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_needs_a_heartbeat_of_the_new_process() -> Result<()> {
    let options =
        ClusterOptions { namenodes: 1, ..ClusterOptions::default() }.with("ASHLAR_NAMENODE__SUSPECT_AFTER", "25s");
    let mut cluster = TestCluster::start(options).await?;
    cluster.kill("dn1")?;
    let outcome = run_admin(&cluster, &["wait", "--restarted", "dn1", "--timeout", "2s"]);
    ensure!(outcome.0 == Some(3) && outcome.1.contains("(dn1) has sent no heartbeat since its restart"), "{outcome:?}");
    cluster.spawn("dn1")?;
    ensure!(cluster.ashlar(&["admin", "wait", "--restarted", "dn1", "--timeout", "80s"])? == "healthy\n");
    cluster.finish(&[]).await
}
