//! The checks that several episodes share. An error begins with the number of the violated check.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use integration_tests::http::get;
use integration_tests::manual;
use integration_tests::thrasher::{check_space, parity_names, stripes_in};
pub(crate) use integration_tests::until_ok as settled;
use serde_json::Value;

use crate::logins;
use crate::world::OperatorState;

pub(crate) fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// Checks that the reported health is accurate (check 1) and that all views agree (check 2).
pub(crate) async fn check_health_reports(world: &OperatorState) -> Result<()> {
    settled("check 1: the reported health is accurate", async || check_health_is_accurate(world)).await?;
    settled("check 2: all views agree", async || check_views_agree(world).await).await
}

fn check_health_is_accurate(world: &OperatorState) -> Result<()> {
    let io_result = world.try_write().and_then(|()| world.try_read_all());
    if world.admin(&["status"])?["health"] == "healthy" {
        io_result.context("status is healthy")?;
        return survives_one_more_failure(world).context("status is healthy");
    }
    if items(&world.admin(&["doctor"])?).is_empty() {
        io_result.context("doctor finds nothing")?;
    }
    Ok(())
}

fn survives_one_more_failure(world: &OperatorState) -> Result<()> {
    ensure!(!world.offline.iter().any(|node| node.starts_with("nn")), "a namenode is offline");
    let report = world.admin(&["report"])?;
    let is_offline = |datanode: &&Value| datanode["host"].as_str().is_some_and(|host| world.offline.contains(host));
    let offline: Vec<&Value> =
        items(&report["datanodes"]).iter().filter(is_offline).map(|datanode| &datanode["node"]).collect();
    let lines = world.admin(&["fsck", "--blocks"])?;
    stripes_survive_one_more_failure(world, items(&lines), &offline.iter().filter_map(|node| node.as_u64()).collect())?;
    for line in items(&lines) {
        let live_replicas = items(&line["block"]["replicas"]).iter().filter(|node| !offline.contains(node)).count();
        ensure!(
            line["block"]["wanted"].as_u64().is_none_or(|wanted| wanted < 2 || live_replicas >= 2),
            "one replica is left: {line}"
        );
    }
    Ok(())
}

/// Counts the columns that depend on the datanodes in `out`. It finds their parity blocks on their disks.
fn stripes_survive_one_more_failure(world: &OperatorState, lines: &[Value], offline: &BTreeSet<u64>) -> Result<()> {
    let replicas = world.offline.iter().map(|datanode| world.cluster.replicas(datanode)).collect::<Result<Vec<_>>>()?;
    let is_offline =
        |block: &String| replicas.iter().flatten().any(|replica| replica.to_string_lossy().contains(block));
    for (id, stripe) in stripes_in(lines)? {
        let homes: BTreeSet<_> = stripe.members.values().filter(|nodes| nodes.is_subset(offline)).collect();
        let lost = homes.len() + parity_names(id, &stripe).filter(is_offline).count();
        let is_replicated = stripe.members.values().all(|nodes| nodes.difference(offline).count() >= 2);
        ensure!(lost < stripe.parity || is_replicated, "stripe {id} has {lost} columns on {:?}", world.offline);
    }
    Ok(())
}

async fn check_views_agree(world: &OperatorState) -> Result<()> {
    let status = world.admin(&["status"])?;
    let findings = world.admin(&["doctor"])?;
    let health = status["health"].as_str().context("the status has no health")?;
    let has_severity = |severity: &&str| items(&findings).iter().any(|finding| finding["severity"] == *severity);
    let worst = ["unavailable", "degraded"].into_iter().find(has_severity).unwrap_or("healthy");
    // Releases before 0.3.0 have no severities.
    let is_unrated = items(&findings).iter().any(|finding| finding["severity"].is_null());
    ensure!(worst == health || is_unrated, "status is {health}, and doctor finds {findings}");
    for namenode in ["nn1", "nn2", "nn3"].into_iter().filter(|name| !world.offline.contains(name)) {
        let address = world.cluster.web_address(namenode)?;
        let probe: Value = serde_json::from_slice(&get(address, "/healthz", &[]).await?.body)?;
        ensure!(probe["health"] == health, "status is {health}, and /healthz of {namenode} is {probe}");
        // The series that the alert rules use.
        let series = format!("ashlar_cluster_health{{verdict=\"{health}\"}} 1");
        ensure!(get(address, "/metrics", &[]).await?.text().contains(&series), "{namenode} lacks {series}");
    }
    Ok(())
}

/// Check 3: returns the commands of the first finding, once it has this cause and names the culprit.
pub(crate) async fn first_finding(world: &OperatorState, cause: &str, subject: &str) -> Result<Vec<String>> {
    settled(&format!("check 3: the first finding is {cause}, of {subject}"), async || {
        let findings = world.admin(&["doctor"])?;
        // Notices of earlier episodes may remain, such as the notice about a datanode that was killed several times.
        let is_relevant = |finding: &&Value| finding["severity"] != "notice" || finding["cause"] == cause;
        let first = items(&findings).iter().find(is_relevant).context("doctor finds nothing")?;
        ensure!(
            first["cause"] == cause && first["what"].as_str().is_some_and(|summary| summary.contains(subject)),
            "{findings}"
        );
        Ok(items(&first["commands"]).iter().filter_map(Value::as_str).map(str::to_owned).collect())
    })
    .await
}

/// Check 3: some finding has this cause and names the culprit.
pub(crate) async fn any_finding(world: &OperatorState, cause: &str, subject: &str) -> Result<()> {
    settled(&format!("check 3: a finding is {cause}, of {subject}"), async || {
        let findings = world.admin(&["doctor"])?;
        let is_match = |finding: &Value| finding["cause"] == cause && finding["what"].to_string().contains(subject);
        ensure!(items(&findings).iter().any(is_match), "{findings}");
        Ok(())
    })
    .await
}

/// Check 3: the runbook's section for a cause has a command, with placeholders for its values.
fn check_documented(cause: &str, command: &str) -> Result<()> {
    let heading = cause[..1].to_uppercase() + &cause[1..].replace('-', " ");
    let documented = manual::commands("runbook.md", &heading, &[])?;
    let words: Vec<&str> = command.split(' ').filter(|word| *word != "--yes").collect();
    let is_match = |line: &String| {
        let pattern: Vec<&str> = line.split(' ').filter(|word| *word != "--yes").collect();
        let fits = |(pattern, word): (&&str, &&str)| pattern == word || pattern.starts_with(char::is_uppercase);
        pattern.len() == words.len() && pattern.iter().zip(&words).all(fits)
    };
    ensure!(documented.iter().any(is_match), "check 3: {heading} has {documented:?}, and not {command:?}");
    Ok(())
}

/// Runs commands that the runbook has for a cause, and waits until the finding is cleared (check 3).
pub(crate) async fn apply_remedy(world: &OperatorState, cause: &str, commands: &[String]) -> Result<()> {
    for command in commands {
        check_documented(cause, command)?;
        world.cluster.shell(command).context("check 3: running a suggested command")?;
    }
    settled(&format!("check 3: {commands:?} end {cause}"), async || {
        let findings = world.admin(&["doctor"])?;
        ensure!(items(&findings).iter().all(|finding| finding["cause"] != cause), "{findings}");
        Ok(())
    })
    .await
}

/// Waits until every running job reports one of `reasons` (check 7).
pub(crate) async fn check_jobs(world: &OperatorState, reasons: &[&str]) -> Result<()> {
    settled("check 7: each job finishes or reports why it is blocked", async || {
        for job in items(&world.admin(&["job", "ls"])?).iter().filter(|job| job["state"] == "running") {
            let job = world.admin(&["job", "show", &job["id"].to_string()])?.to_string();
            ensure!(reasons.iter().any(|reason| job.contains(reason)), "{job}");
        }
        Ok(())
    })
    .await
}

/// Runs all checks that apply after the faults of an episode have ended.
pub(crate) async fn check_recovered(world: &OperatorState) -> Result<()> {
    world.cluster.until_healthy().await.context("check 3: the remedy ends the finding")?;
    check_jobs(world, &[]).await?;
    logins::check_mount(world).await?;
    settled("check 5: acknowledged data is stored", async || world.try_read_all()).await?;
    settled("check 9: space is bounded and reported accurately", async || {
        check_space(&world.cluster, world.replication)
    })
    .await?;
    check_health_reports(world).await
}
