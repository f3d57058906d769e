//! The usage of buckets, directories and users: its report, its metrics and its alert.

use anyhow::{Result, ensure};
use base64::Engine as _;
use integration_tests::http::get;
use integration_tests::{ClusterOptions, TestCluster, until_alert, until_ok};
use serde_json::{Value, json};

use crate::web::{key, text};

/// A directory whose name a spreadsheet would run, and a label would end at.
const DIRECTORY: &str = "/a;=1+\"2\"";

async fn start(options: ClusterOptions) -> Result<TestCluster> {
    let cluster = TestCluster::start(ClusterOptions { datanodes: 1, superuser: true, ..options }).await?;
    cluster.shell(&format!(
        "ashlar admin user add ann --uid 1000 && ashlar object mb logs && ashlar fs chown ann /s3/logs \
        && printf 12345 | ashlar object put - s3://logs/a && ashlar fs mkdir '{DIRECTORY}' /free \
        && ashlar fs quota --inodes 1 '{DIRECTORY}' && printf 123 | ashlar fs put - '{DIRECTORY}/f'"
    ))?;
    Ok(cluster)
}

fn report(cluster: &TestCluster, options: &str, keys: &[&str]) -> Result<Value> {
    let lines: Vec<Value> = serde_json::from_str(&cluster.shell(&format!("ashlar admin usage --json {options}"))?)?;
    Ok(lines.iter().map(|line| Value::from_iter(keys.iter().map(|key| line[key].clone()))).collect())
}

async fn leader_metrics(cluster: &TestCluster) -> Result<String> {
    Ok(get(cluster.web_address(&cluster.leader().await?)?, "/metrics", &[]).await?.text())
}

#[tokio::test(flavor = "multi_thread")]
async fn report_and_metrics_follow_renames_and_leaders() -> Result<()> {
    let cluster = start(ClusterOptions::default()).await?;
    let directories = || report(&cluster, "", &["bucket", "path", "bytes", "quota_percent"]);
    let actual = directories()?;
    ensure!(actual == json!([["logs", "/s3/logs", 5, null], [null, DIRECTORY, 3, 100]]), "{actual}");
    let users = report(&cluster, "--users", &["uid", "bytes", "written_bytes"])?;
    ensure!(users == json!([[0, 3, 8], [1000, 5, 0]]), "{users}");
    let csv = cluster.ashlar(&["admin", "usage", "--csv"])?;
    ensure!(csv.lines().nth(2).is_some_and(|line| line.starts_with(",\"/a;'=1+\"\"2\"\"\",0,")), "{csv}");
    until_alert(&cluster, &cluster.leader().await?, "AshlarQuotaNearlyFull").await?;
    let metrics = leader_metrics(&cluster).await?;
    for line in [
        r#"ashlar_namenode_usage_directory_bytes{directory="/a;=1+\"2\""} 3.0"#,
        r#"ashlar_namenode_usage_bucket_bytes{bucket="logs"} 5.0"#,
        r#"ashlar_namenode_usage_bucket_written_bytes_total{bucket="logs"} 5"#,
    ] {
        ensure!(metrics.lines().any(|actual| actual == line), "{line} in {metrics}");
    }

    // The next leader knows the quotas that it has never searched for, and those that were set since.
    for (leader, change) in [("nn1", "quota --inodes 4 /free"), ("nn2", &format!("mv '{DIRECTORY}' /moved"))] {
        cluster.lead(leader).await?;
        directories()?;
        cluster.shell(&format!("ashlar fs {change}"))?;
    }
    for leader in ["nn3", "nn1"] {
        cluster.lead(leader).await?;
        let actual = report(&cluster, "", &["path", "quota_percent"])?;
        ensure!(actual == json!([["/s3/logs", null], ["/free", 0], ["/moved", 100]]), "{actual}");
    }
    cluster.shell("ashlar fs rm -r --skip-trash /moved")?;
    until_ok("the removed directory has no series", async || {
        let metrics = leader_metrics(&cluster).await?;
        ensure!(!metrics.contains("/moved") && metrics.contains("directory=\"/free\""), "{metrics}");
        Ok(())
    })
    .await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_superusers_and_trusted_hosts_see_usage() -> Result<()> {
    let cluster = start(ClusterOptions { namenodes: 1, init: vec!["--keys"], ..ClusterOptions::default() }).await?;
    let file = cluster.root().join("ann.toml");
    cluster.shell(&format!("ashlar admin key create --user ann --client-file {}", file.display()))?;
    for arguments in [&["admin", "usage"][..], &["admin", "top", "--users", "--count", "1"]] {
        let output = cluster.command().args(arguments).env("ASHLAR_CONFIG", &file).output()?;
        ensure!(
            output.stdout.is_empty() && String::from_utf8_lossy(&output.stderr).contains("superuser"),
            "{output:?}"
        );
    }
    for (owner, sees_usage) in [("0", true), ("ann", false)] {
        let key = key(&cluster, owner)?;
        let pair = format!("{}:{}", text(&key, "access_key")?, text(&key, "secret_key")?);
        let authorization = format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(pair));
        // A request through a proxy is not trusted for its address.
        let headers = [("authorization", authorization.as_str()), ("x-forwarded-for", "192.0.2.1")];
        let metrics = get(cluster.web_address("nn1")?, "/metrics", &headers).await?.text();
        ensure!(metrics.contains("ashlar_namenode_leads 1") && metrics.contains("_usage_") == sees_usage, "{metrics}");
    }
    cluster.finish(&[]).await
}
