//! An episode in which the clocks of all nodes are ahead for a while.

use std::time::Duration;

use anyhow::Result;
use integration_tests::{ShiftedClock, binary};

use crate::checks::{any_finding, apply_remedy, settled};
use crate::world::OperatorState;

/// As if the clocks were set to local time. A lead of days would expire the events that the feed's follower has yet to read.
const LEAD: Duration = Duration::from_secs(2 * 3600);

/// Files are written and removed while the time is ahead. It is set back, and a node is killed as the sweep begins.
pub(crate) async fn rewind_time(world: &mut OperatorState) -> Result<()> {
    let clock = ShiftedClock::build(&world.cluster.root())?;
    let nodes: Vec<_> = ["nn1", "nn2", "nn3"].into_iter().chain(world.shuffled_datanodes()).collect();
    world.coverage.sample().await;
    for node in nodes {
        world.cluster.stop(node).await?;
        world.cluster.spawn_with(node, binary(), &[("LD_PRELOAD", clock.library.clone())])?;
    }
    world.cluster.until_healthy().await?;

    clock.set_ahead(LEAD)?;
    let path = world.new_path();
    let content = vec![world.rng.next() as u8; 1_500_000];
    settled("the time of the state is ahead", async || {
        world.put(&path, &content)?;
        let modified = std::fs::metadata(world.on_mount(0, &path))?.modified()?;
        anyhow::ensure!(modified.elapsed().is_err(), "a new file has the true time");
        Ok(())
    })
    .await?;
    world.stored.insert(path.clone(), content);
    world.try_write()?;
    clock.set_ahead(Duration::ZERO)?;

    any_finding(world, "time-ahead", "ahead of its clocks").await?;
    let rewind = format!("{} --yes", integration_tests::manual::commands("runbook.md", "Time ahead", &[])?[0]);
    settled("check 3: the time is set back", async || world.cluster.shell(&rewind)).await?;
    let victim = world.kill_leader_or_datanode().await?;
    apply_remedy(world, "time-ahead", &[]).await?;
    world.cluster.spawn(&victim)?;
    crate::operations::check_usable(world).await?;
    world.remove(&path)
}
