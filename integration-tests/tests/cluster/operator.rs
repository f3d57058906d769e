//! Helpers that inspect and repair a cluster through the admin commands, for the erasure coding tests.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use integration_tests::thrasher::name_on_disk;
use integration_tests::{TestCluster, manual, until_ok};
use serde_json::Value;

/// Returns the JSON output of an `admin` command, whatever its exit code.
pub(crate) fn admin(cluster: &TestCluster, arguments: &[&str]) -> Result<Value> {
    let output = cluster.ashlar_raw(&[&["admin"], arguments, &["--json"]].concat());
    serde_json::from_slice(&output.stdout).with_context(|| format!("admin {arguments:?}: {output:?}"))
}

pub(crate) fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// Waits for a finding whose description or consequences contain `text`.
pub(crate) async fn until_finding(cluster: &TestCluster, text: &str) -> Result<Value> {
    until_ok(&format!("doctor reports {text:?}"), async || {
        let findings = admin(cluster, &["doctor"])?;
        items(&findings)
            .iter()
            .find(|finding| finding.to_string().contains(text))
            .cloned()
            .context(findings.to_string())
    })
    .await
}

pub(crate) async fn until_no_finding(cluster: &TestCluster, text: &str) -> Result<()> {
    until_ok(&format!("doctor does not report {text:?}"), async || {
        let findings = admin(cluster, &["doctor"])?;
        ensure!(!findings.to_string().contains(text), "{findings}");
        Ok(())
    })
    .await
}

pub(crate) async fn until_margin(cluster: &TestCluster, hosts: i64, racks: i64) -> Result<()> {
    until_ok(&format!("the margin is {hosts} hosts and {racks} racks"), async || {
        let status = admin(cluster, &["status"])?;
        ensure!(status["margin"]["hosts"] == hosts && status["margin"]["racks"] == racks, "{status}");
        Ok(())
    })
    .await
}

/// Runs the commands of a section of the runbook.
pub(crate) fn apply_runbook(cluster: &TestCluster, heading: &str, values: &[(&str, &str)]) -> Result<()> {
    manual::commands("runbook.md", heading, values)?.iter().try_for_each(|command| cluster.shell(command).map(drop))
}

/// The only replica of a coded block, or of a parity block.
#[derive(Debug, Clone)]
pub(crate) struct StripeReplica {
    pub(crate) host: String,
    pub(crate) file: PathBuf,
    /// The path of the file that owns the block, or `None` for parity.
    pub(crate) path: Option<String>,
}

impl StripeReplica {
    /// Changes a byte in a chunk, which is counted from the end of the replica.
    pub(crate) fn damage(&self, chunk: u64) -> Result<()> {
        let file = File::options().read(true).write(true).open(&self.file)?;
        let offset = file.metadata()?.len() - 4096 * chunk;
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset)?;
        Ok(file.write_all_at(&[!byte[0]], offset)?)
    }
}

/// Returns the replicas of one stripe, for each data column and for the parity blocks. The stripe must be
/// settled.
pub(crate) fn first_stripe(cluster: &TestCluster) -> Result<(Vec<Vec<StripeReplica>>, Vec<StripeReplica>)> {
    let lines = admin(cluster, &["fsck", "--blocks"])?;
    let id =
        items(&lines).iter().find_map(|line| line["block"]["stripe"]["id"].as_u64()).context("there is no stripe")?;
    let mut paths = BTreeMap::new();
    for line in items(&lines).iter().filter(|line| line["block"]["stripe"]["id"] == id) {
        paths.insert(name_on_disk(&line["block"])?, line["path"].as_str().map(str::to_owned));
    }
    let mut columns = Vec::new();
    let mut parity = Vec::new();
    for host in cluster.names().into_iter().filter(|name| name.starts_with("dn")) {
        let mut column = Vec::new();
        for file in cluster.replicas(&host)? {
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let (block, _generation) = name.rsplit_once('-').context("malformed replica name")?;
            let replica = StripeReplica { host: host.clone(), file, path: paths.get(block).cloned().flatten() };
            if replica.path.is_some() {
                column.push(replica);
            } else if block.starts_with(&format!("{id:016x}-")) {
                parity.push(replica);
            }
        }
        columns.extend((!column.is_empty()).then_some(column));
    }
    Ok((columns, parity))
}
