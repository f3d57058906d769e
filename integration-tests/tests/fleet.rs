//! Real namenodes with simulated datanodes. These tests compare counts; times belong to the benchmark.

use anyhow::{Result, ensure};
use fleet::{Fleet, FleetOptions, Scenario};
use integration_tests::binary;

/// The maximum number of output lines, which fits a terminal.
const MAX_OUTPUT_LINES: f64 = 30.0;

/// Returns options under which only events start a repair, and a busy machine makes no datanode suspect.
fn options(datanodes: usize) -> FleetOptions {
    let set = vec!["scan_interval=1h".to_owned(), "coding_interval=2s".to_owned()];
    FleetOptions {
        datanodes,
        volumes: 4,
        blocks: 12_000,
        dead_after: 20,
        speedup: 100,
        set,
        ..FleetOptions::new(binary())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn work_for_a_block_is_the_same_with_100_and_1000_datanodes() -> Result<()> {
    for datanodes in [100, 1000] {
        let mut fleet = Fleet::start(FleetOptions { heartbeat: 4, dead_after: 25, ..options(datanodes) }).await?;
        let fill = fleet.fill().await?;
        ensure!(fill["placements that ranked all volumes"] == 0.0, "{fill:?}");
        let loss = fleet.run(Scenario::Rack).await?;
        ensure!(loss["lost replicas"] > 0.0 && loss["copies"] == loss["lost replicas"], "{loss:?}");
        ensure!(loss["blocks read by audits"] == 0.0, "{loss:?}");
        ensure!(loss["status: lines"].max(loss["doctor: lines"]) <= MAX_OUTPUT_LINES, "{loss:?}");
        // With 1,000 datanodes the report has two pages.
        ensure!(fleet.command("admin report").await?.matches(".fleet.invalid").count() == datanodes);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_prioritizes_last_replicas() -> Result<()> {
    let mut fleet = Fleet::start(FleetOptions { rack: 8, blocks: 1000, old_blocks: 17_000, ..options(24) }).await?;
    fleet.fill().await?;
    let loss = fleet.run(Scenario::Rack).await?;
    ensure!(loss["lost replicas"] > 15_000.0 && loss["% of other copies ahead of a last replica"] < 5.0, "{loss:?}");
    fleet.command("admin fsck").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn mass_failure_waits_for_approval() -> Result<()> {
    let mut fleet = Fleet::start(FleetOptions { rack: 4, blocks: 2000, ..options(40) }).await?;
    fleet.fill().await?;
    let failure = fleet.run(Scenario::MassFailure).await?;
    ensure!(
        failure["blocks that wait for approval"] > 0.0 && failure["blocks repaired without approval"] == 0.0,
        "{failure:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_and_stripes_keep_their_racks_while_leaders_change() -> Result<()> {
    // The copies of a former leader leave surplus replicas, which only the regular audits and comparisons are sure to find.
    let set = vec!["digest_interval=20s".to_owned(), "coding_interval=2s".to_owned()];
    let options = FleetOptions { set, rack: 5, coded_blocks: 600, sessions: 50, leader_changes: true, ..options(50) };
    let mut fleet = Fleet::start(options).await?;
    fleet.fill().await?;
    for scenario in [Scenario::Disk, Scenario::Expansion, Scenario::Removal, Scenario::Drain] {
        fleet.run(scenario).await?;
    }
    fleet.command("admin fsck").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn more_than_a_thousand_mounts_probe_less_often() -> Result<()> {
    let mut fleet = Fleet::start(FleetOptions { rack: 1, mounts: 1250, ..options(3) }).await?;
    let probes = fleet.run(Scenario::Probes).await?;
    ensure!(probes["seconds between two probes of a mount"] == 1.25, "{probes:?}");
    ensure!(probes["seconds that the leader asks for"] == 1.25, "{probes:?}");
    Ok(())
}
