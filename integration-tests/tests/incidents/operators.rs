//! Incidents that follow from the actions of operators.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use integration_tests::{ClusterOptions, TestCluster, binary, host_address, manual, until};

use crate::doctor::{DoctorFinding, until_finding, until_no_findings};

async fn apply_remedy(
    cluster: &TestCluster,
    finding: &DoctorFinding,
    heading: &str,
    values: &[(&str, &str)],
) -> Result<()> {
    for command in finding.runbook_commands(heading, values)? {
        cluster.shell(&command)?;
    }
    until_no_findings(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }.fast_repair();
    let mut cluster = TestCluster::start(options.set("s3", format!("s3.listen={}:9000", host_address(120)))).await?;
    cluster.shell("seq 100000 | ashlar fs put - /file")?;
    too_few_datanodes(&cluster).await.context("too few datanodes")?;
    lost_writes(&cluster).await.context("lost writes")?;
    broken_gateway(&mut cluster).await.context("broken gateway")?;
    restored_cluster(&mut cluster).await.context("restored")?;
    cluster.finish(&["the gateway does not work"]).await
}

async fn too_few_datanodes(cluster: &TestCluster) -> Result<()> {
    cluster.ashlar(&["admin", "maintenance", "dn2", "--for", "1h"])?;
    let finding = until_finding(cluster, "too-few-datanodes").await?;
    let node = finding.commands[0].rsplit(' ').next().context("expected a number")?;
    apply_remedy(cluster, &finding, "Too few datanodes", &[("NODE", node)]).await
}

async fn lost_writes(cluster: &TestCluster) -> Result<()> {
    let client = cluster.client().await?;
    let file = client.stat(&types::Path::parse(b"/file")?).await?;
    client.admin().report_lost_writes("the mount on h:/mnt", 2, &[file.inode]).await?;
    let finding = until_finding(cluster, "lost-writes").await?;
    ensure!(finding.summary.contains("/file"), "{}", finding.summary);
    apply_remedy(cluster, &finding, "Lost writes", &[]).await
}

async fn broken_gateway(cluster: &mut TestCluster) -> Result<()> {
    cluster.ashlar(&["admin", "key", "create", "--user", "0"])?;
    let wrong = cluster.root().join("wrong.key");
    cluster.shell(&format!("umask 77; printf %064d 7 >{}", wrong.display()))?;
    cluster.spawn_with("s3", binary(), &[("ASHLAR_S3__SECRETS_KEY", wrong.display().to_string())])?;
    until_finding(cluster, "broken-gateway").await?;
    ensure!(cluster.ashlar(&["admin", "status"]).is_err(), "the cluster must be degraded");
    cluster.stop("s3").await?;
    cluster.spawn("s3")?;
    until_no_findings(cluster).await?;
    cluster.stop("s3").await
}

async fn restored_cluster(cluster: &mut TestCluster) -> Result<()> {
    let backup = cluster.root().join("backup");
    let config = cluster.config("nn1");
    cluster.shell(&format!("ashlar admin backup {}", backup.display()))?;
    cluster.kill("nn1")?;
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    cluster.shell(&format!("ashlar restore -c {} {}", config.display(), backup.display()))?;
    cluster.spawn("nn1")?;
    for command in until_finding(cluster, "safe-mode").await?.runbook_commands("Safe mode", &[])? {
        cluster.shell(&command)?;
    }
    let is_compared = async || Ok(until_finding(cluster, "restored").await?.summary.contains("from a backup of"));
    until("the volumes are compared with the restored state", is_compared).await?;
    apply_remedy(cluster, &until_finding(cluster, "restored").await?, "Restored", &[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expelled_datanode_is_admitted_again() -> Result<()> {
    let mut cluster = TestCluster::start(
        ClusterOptions { namenodes: 1, init: vec!["--keys"], ..ClusterOptions::default() }.fast_repair(),
    )
    .await?;
    cluster.shell("seq 100000 | ashlar fs put - /file")?;
    let root = cluster.root().display().to_string();
    let seed = cluster.address("nn1")?;
    let expelled = cluster.ashlar(&["admin", "expel", "dn3"])?;
    ensure!(cluster.ashlar(&["admin", "expel", "dn3"])? == expelled, "expel must be idempotent");
    until_finding(&cluster, "refused-datanode").await?;

    cluster.stop("dn3").await?;
    fs::remove_file(cluster.config("dn3"))?;
    fs::remove_file(cluster.root().join("dn3.key"))?;
    let listen = format!("{}:9866", host_address(121));
    let volume = format!("{root}/dn3");
    let values = [("NAME", "dn3"), ("DIR", &root), ("ADDRESS", &seed), ("HOST:PORT", &listen), ("VOLUME", &volume)];
    let [invite, init, recommission] = &manual::commands("runbook.md", "Refused datanode", &values)?[..] else {
        bail!("expected three commands");
    };
    cluster.shell(&format!("{invite} | {init}"))?;
    cluster.spawn("dn3")?;
    cluster.shell(recommission)?;
    cluster.until_healthy().await?;
    until("the replica on dn3 is live again", async || Ok(cluster.passes_fsck())).await?;
    cluster.shell("[ $(ashlar fs cat /file | wc -l) = 100000 ]")?;
    cluster.finish(&[]).await
}
