//! A firewall in front of a datanode.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, skipped, until};

use crate::doctor::until_no_findings;

fn nft(rules: &str) -> Result<()> {
    ensure!(Command::new("nft").arg(rules).status()?.success(), "nft failed: {rules}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_reports_blocked_port_of_idle_cluster() -> Result<()> {
    let shared_firewall =
        std::env::var_os("ASHLAR_ISOLATED").is_none().then_some("it has no network namespace of its own");
    if skipped("status_reports_blocked_port_of_idle_cluster", &[shared_firewall]) {
        return Ok(());
    }
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let report: serde_json::Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let address = report["datanodes"][0]["address"].as_str().context("an address")?;
    let (_, port) = address.rsplit_once(':').context("a port")?;
    nft("add table inet incident; add chain inet incident input { type filter hook input priority 0; }")?;
    nft(&format!("add rule inet incident input tcp dport {port} drop"))?;
    until("status reports the blocked port", async || {
        let status = String::from_utf8(cluster.ashlar_raw(&["admin", "status"]).stdout)?;
        Ok(status.contains(&format!("{address} does not answer")))
    })
    .await?;
    nft("delete table inet incident")?;
    until_no_findings(&cluster).await?;
    cluster.finish(&[]).await
}
