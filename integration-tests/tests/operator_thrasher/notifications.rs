//! An episode in which the target of a bucket's notifications fails.

use anyhow::{Result, ensure};
use integration_tests::{TestWebhook, manual, until};

use crate::checks::{apply_remedy, first_finding};
use crate::world::OperatorState;

/// A webhook refuses all events while a node is lost. The operator skips one, or the backlog exceeds its retention.
pub(crate) async fn fail_target(world: &mut OperatorState) -> Result<()> {
    let bucket = format!("events{}", world.new_path().replace('/', "-"));
    let directory = format!("/s3/{bucket}");
    let values = [("DIR", directory.as_str())];
    world.cluster.shell(&format!("ashlar fs mkdir -p /s3 && ashlar object mb {bucket}"))?;
    let webhook = TestWebhook::subscribe(&world.cluster, &bucket).await?;
    webhook.set_failing(true);
    world.put(&format!("{directory}/dropped"), b"1")?;
    world.cluster.spawn("s3")?;
    first_finding(world, "failed-notifications", "503").await?;

    if world.rng.roll(2) == 0 {
        world.cluster.ashlar(&["admin", "target", "skip", &bucket, "--bucket", &bucket])?;
    } else {
        world.cluster.ashlar(&["fs", "feed", "enable", &directory, "--max-age", "1s"])?;
        let commands = first_finding(world, "lost-notifications", &bucket).await?;
        apply_remedy(world, "lost-notifications", &commands).await?;
    }
    apply_remedy(world, "late-notifications", &manual::commands("runbook.md", "Late notifications", &values)?).await?;
    world.put(&format!("{directory}/kept"), b"2")?;
    let commands = first_finding(world, "failed-notifications", &bucket).await?;

    let node = world.kill_leader_or_datanode().await?;
    world.cluster.spawn(&node)?;
    world.cluster.until_healthy().await?;
    webhook.set_failing(false);
    until("the backlog is delivered", async || Ok(!webhook.received("key").is_empty())).await?;
    apply_remedy(world, "failed-notifications", &commands).await?;
    let received = webhook.received("key");
    ensure!(received == ["ObjectCreated:Put kept"], "check 13: the webhook has received {received:?}");
    world.cluster.stop("s3").await?;
    world.cluster.ashlar(&["admin", "target", "rm", "--force", &bucket])?;
    world.remove(&directory)
}
