//! The checks that several episodes share. An error begins with the number of the violated check.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use integration_tests::http::get;
use integration_tests::thrasher::{check_space, parity_names, stripes_in};
pub(crate) use integration_tests::until_ok as settled;
use serde_json::Value;

use crate::world::OperatorState;

pub(crate) fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// Checks 1 and 2.
pub(crate) async fn statements_hold(world: &OperatorState) -> Result<()> {
    settled("check 1: health is true", async || health_is_true(world)).await?;
    settled("check 2: all views agree", async || views_agree(world).await).await
}

fn health_is_true(world: &OperatorState) -> Result<()> {
    let works = world.try_write().and_then(|()| world.try_read_all());
    if world.admin(&["status"])?["health"] == "healthy" {
        works.context("status is healthy")?;
        return survives_one_more_failure(world).context("status is healthy");
    }
    if items(&world.admin(&["doctor"])?).is_empty() {
        works.context("doctor finds nothing")?;
    }
    Ok(())
}

fn survives_one_more_failure(world: &OperatorState) -> Result<()> {
    ensure!(!world.out.iter().any(|node| node.starts_with("nn")), "a namenode is out");
    let report = world.admin(&["report"])?;
    let is_out = |datanode: &&Value| datanode["host"].as_str().is_some_and(|host| world.out.contains(host));
    let out: Vec<&Value> =
        items(&report["datanodes"]).iter().filter(is_out).map(|datanode| &datanode["node"]).collect();
    let lines = world.admin(&["fsck", "--blocks"])?;
    stripes_survive_one_more_failure(world, items(&lines), &out.iter().filter_map(|node| node.as_u64()).collect())?;
    for line in items(&lines) {
        let left = items(&line["block"]["replicas"]).iter().filter(|node| !out.contains(node)).count();
        ensure!(
            line["block"]["wanted"].as_u64().is_none_or(|wanted| wanted < 2 || left >= 2),
            "one replica is left: {line}"
        );
    }
    Ok(())
}

/// Counts the columns that depend on the datanodes in `out`. It finds their parity blocks on their disks.
fn stripes_survive_one_more_failure(world: &OperatorState, lines: &[Value], out: &BTreeSet<u64>) -> Result<()> {
    let replicas = world.out.iter().map(|datanode| world.cluster.replicas(datanode)).collect::<Result<Vec<_>>>()?;
    let is_out = |block: &String| replicas.iter().flatten().any(|replica| replica.to_string_lossy().contains(block));
    for (id, stripe) in stripes_in(lines)? {
        let homes: BTreeSet<_> = stripe.members.values().filter(|nodes| nodes.is_subset(out)).collect();
        let lost = homes.len() + parity_names(id, &stripe).filter(is_out).count();
        let is_replicated = stripe.members.values().all(|nodes| nodes.difference(out).count() >= 2);
        ensure!(lost < stripe.parity || is_replicated, "stripe {id} has {lost} columns on {:?}", world.out);
    }
    Ok(())
}

async fn views_agree(world: &OperatorState) -> Result<()> {
    let status = world.admin(&["status"])?;
    let findings = world.admin(&["doctor"])?;
    let health = status["health"].as_str().context("a word")?;
    let has = |severity: &&str| items(&findings).iter().any(|finding| finding["severity"] == *severity);
    let worst = ["unavailable", "degraded"].into_iter().find(has).unwrap_or("healthy");
    // Releases before 0.3.0 have no severities.
    let is_unrated = items(&findings).iter().any(|finding| finding["severity"].is_null());
    ensure!(worst == health || is_unrated, "status is {health}, and doctor finds {findings}");
    for namenode in ["nn1", "nn2", "nn3"].into_iter().filter(|name| !world.out.contains(name)) {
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
pub(crate) async fn first_finding(world: &OperatorState, cause: &str, culprit: &str) -> Result<Vec<String>> {
    settled(&format!("check 3: the first finding is {cause}, of {culprit}"), async || {
        let findings = world.admin(&["doctor"])?;
        // Notices of earlier episodes may remain, such as that of a datanode which was killed several times.
        let matters = |finding: &&Value| finding["severity"] != "notice" || finding["cause"] == cause;
        let first = items(&findings).iter().find(matters).context("doctor finds nothing")?;
        ensure!(
            first["cause"] == cause && first["what"].as_str().is_some_and(|what| what.contains(culprit)),
            "{findings}"
        );
        Ok(items(&first["commands"]).iter().filter_map(Value::as_str).map(str::to_owned).collect())
    })
    .await
}

/// Check 3: some finding has this cause and names the culprit.
pub(crate) async fn any_finding(world: &OperatorState, cause: &str, culprit: &str) -> Result<()> {
    settled(&format!("check 3: a finding is {cause}, of {culprit}"), async || {
        let findings = world.admin(&["doctor"])?;
        let names_it = |finding: &Value| finding["cause"] == cause && finding["what"].to_string().contains(culprit);
        ensure!(items(&findings).iter().any(names_it), "{findings}");
        Ok(())
    })
    .await
}

/// Check 3: the printed commands end a finding.
pub(crate) async fn cure(world: &OperatorState, cause: &str, commands: &[String]) -> Result<()> {
    for command in commands {
        world.cluster.shell(command).context("check 3: a printed command works")?;
    }
    settled(&format!("check 3: {commands:?} end {cause}"), async || {
        let findings = world.admin(&["doctor"])?;
        ensure!(items(&findings).iter().all(|finding| finding["cause"] != cause), "{findings}");
        Ok(())
    })
    .await
}

/// Check 7: no job runs, or each one names one of these reasons.
pub(crate) async fn jobs_end_or_explain(world: &OperatorState, reasons: &[&str]) -> Result<()> {
    settled("check 7: each job ends, or names what it waits for", async || {
        for job in items(&world.admin(&["job", "ls"])?).iter().filter(|job| job["state"] == "running") {
            let job = world.admin(&["job", "show", &job["id"].to_string()])?.to_string();
            ensure!(reasons.iter().any(|reason| job.contains(reason)), "{job}");
        }
        Ok(())
    })
    .await
}

/// All checks of a cluster whose faults are over.
pub(crate) async fn recovered(world: &OperatorState) -> Result<()> {
    world.cluster.until_healthy().await.context("check 3: the remedy ends the finding")?;
    jobs_end_or_explain(world, &[]).await?;
    settled("check 5: acknowledged data is stored", async || world.try_read_all()).await?;
    settled("check 9: space is bounded, and reported as it is", async || {
        check_space(&world.cluster, world.replication)
    })
    .await?;
    statements_hold(world).await
}
