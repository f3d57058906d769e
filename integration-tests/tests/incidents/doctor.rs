//! Helpers that run `admin doctor` and extract its findings and remedies.

use std::process::Output;

use anyhow::{Context, Result, ensure};
use integration_tests::{TestCluster, manual, until, until_some};
use serde_json::Value;

/// One finding of the doctor.
#[derive(Debug)]
pub(crate) struct DoctorFinding {
    pub(crate) summary: String,
    pub(crate) remedy: String,
    pub(crate) commands: Vec<String>,
}

/// Waits until the doctor's first finding has `cause`, and returns it.
pub(crate) async fn until_finding(cluster: &TestCluster, cause: &str) -> Result<DoctorFinding> {
    let mut stdout = String::new();
    let description = format!("the doctor names {cause} first");
    let finding = until_some(&description, async || {
        let output = cluster.ashlar_raw(&["admin", "doctor", "--json"]);
        stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        first_finding(&output, cause)
    });
    let finding = finding.await;
    finding.with_context(|| format!("the doctor printed: {stdout}"))
}

/// Returns the first finding in the doctor's output, or `None` if it has another cause or there is none.
pub(crate) fn first_finding(output: &Output, cause: &str) -> Result<Option<DoctorFinding>> {
    let findings: Value =
        serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    let findings = findings.as_array().context("expected an array")?;
    ensure!(output.status.code() == Some(if findings.is_empty() { 0 } else { 3 }), "{output:?}");
    let Some(first) = findings.first().filter(|first| first["cause"] == cause) else { return Ok(None) };
    let text = |key: &str| first[key].as_str().map(str::to_owned).with_context(|| format!("{key}: {first}"));
    let commands = first["commands"].as_array().context("the finding has no command list")?;
    let commands = commands.iter().filter_map(|command| command.as_str().map(str::to_owned)).collect();
    Ok(Some(DoctorFinding { summary: text("what")?, remedy: text("way_out")?, commands }))
}

/// Waits until the doctor has no findings.
pub(crate) async fn until_no_findings(cluster: &TestCluster) -> Result<()> {
    let mut stdout = String::new();
    let result = until("the doctor finds nothing", async || {
        let output = cluster.ashlar_raw(&["admin", "doctor"]);
        stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        Ok(stdout == "nothing is wrong\n")
    });
    let result = result.await;
    result.with_context(|| format!("the doctor printed: {stdout}"))
}

impl DoctorFinding {
    /// Returns the suggested commands, with `values` substituted for their placeholders. Fails unless the runbook has
    /// the same commands under `heading`.
    pub(crate) fn runbook_commands(&self, heading: &str, values: &[(&str, &str)]) -> Result<Vec<String>> {
        let suggested: Vec<String> = self.commands.iter().map(|command| manual::fill(command, values)).collect();
        let documented = manual::commands("runbook.md", heading, values)?;
        ensure!(suggested == documented, "the doctor printed {suggested:?}, and the runbook {documented:?}");
        Ok(suggested)
    }
}
