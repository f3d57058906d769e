//! Verifies what a cluster reports (health, findings, free space and acknowledgements) under faults and administrative
//! operations.
//!
//! docs/robustness/operator-thrasher.md describes the checks and the variables that control a run.

mod backups;
mod checks;
mod coding;
mod encryption;
mod faults;
mod feed;
mod locks;
mod logins;
mod margin;
mod master_keys;
mod notifications;
mod operations;
mod scans;
mod world;
mod writers;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use integration_tests::{no_disks_here, no_mounts_here, skipped};

use world::OperatorState;

const SEED: u64 = 1;
const DURATION: Duration = Duration::from_secs(60);
/// A longer run has several rounds, each with the next seed, a new cluster, and restores at its end.
const ROUND: Duration = Duration::from_secs(300);
/// Each round starts with one of these episodes, so that even a short one restores a cluster whose keys have changed.
const OPENING_EPISODES: [&str; 2] = ["encrypt_and_disable", "replace_master_key"];

macro_rules! episodes {
    ($($module:ident::$name:ident,)+) => {
        const EPISODES: &[&str] = &[$(stringify!($name),)+];

        async fn run_episode(episode: &str, world: &mut OperatorState) -> Result<()> {
            match episode {
                $(stringify!($name) => Box::pin($module::$name(world)).await,)+
                _ => bail!("there is no episode {episode}; there are {EPISODES:?}"),
            }
        }
    };
}

episodes! {
    faults::lose_datanode,
    faults::lose_namenode,
    faults::fill_disk,
    faults::exhaust_inodes,
    faults::freeze_disk,
    faults::damage_replica,
    faults::block_port,
    faults::old_program,
    faults::wrong_secrets_key,
    faults::two_faults,
    margin::spend_margin,
    backups::back_up,
    coding::recode,
    coding::damage_column,
    coding::lose_column,
    operations::maintenance,
    operations::forced_maintenance,
    operations::decommission,
    operations::lower_replication,
    operations::balance,
    operations::drain_volume,
    operations::excessive_policy,
    operations::restore_snapshot,
    operations::hold_version,
    writers::safe_mode,
    writers::fill_quota,
    writers::fill_cluster,
    writers::overwrite_file,
    writers::suspend_mount,
    writers::abandon_upload,
    writers::map_file,
    writers::suspend_journal,
    writers::relay_stream,
    writers::resume_mount,
    locks::contend_locks,
    locks::lose_lock_holder,
    scans::scan_tree,
    notifications::fail_target,
    encryption::encrypt_and_disable,
    encryption::replace_master_key,
    encryption::wrong_master_key,
}

fn env_number(variable: &str) -> Result<Option<u64>> {
    let Ok(text) = std::env::var(variable) else { return Ok(None) };
    Ok(Some(text.parse().with_context(|| format!("{variable}={text}"))?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_stay_true_under_faults_and_operations() -> Result<()> {
    if skipped("the operator thrasher", &[no_disks_here(), no_mounts_here()]) {
        return Ok(());
    }
    let seed = env_number("ASHLAR_THRASHER_SEED")?.unwrap_or(SEED);
    let duration = env_number("ASHLAR_THRASHER_SECONDS")?.map_or(DURATION, Duration::from_secs);
    let chosen = std::env::var("ASHLAR_THRASHER_EPISODES").ok();
    let episodes = chosen.as_ref().map_or_else(|| EPISODES.to_vec(), |names| names.split(',').collect());
    let rounds = duration.as_secs().div_ceil(ROUND.as_secs()).max(1);
    for round in 0..rounds {
        run_round(seed + round, duration / rounds as u32, &episodes).await?;
    }
    Ok(())
}

#[expect(clippy::print_stdout, reason = "the seed and the episodes are needed to repeat a failure")]
async fn run_round(seed: u64, duration: Duration, episodes: &[&str]) -> Result<()> {
    let mut world = OperatorState::start(seed).await?;
    println!("ASHLAR_THRASHER_SEED={seed}: {world}");
    let start = Instant::now();
    let mut remaining = vec![OPENING_EPISODES[seed as usize % 2]];
    remaining.retain(|episode| episodes.contains(episode));
    for turn in (seed..).take_while(|_| start.elapsed() < duration) {
        encryption::switch_root_key(&world.cluster, turn)?;
        // Each episode has its turn before one is repeated.
        if remaining.is_empty() {
            remaining = episodes.to_vec();
        }
        let episode = remaining.swap_remove(world.rng.roll(remaining.len() as u64) as usize);
        println!("{:>5} s  {episode}", start.elapsed().as_secs());
        run_episode(episode, &mut world).await.with_context(|| format!("seed {seed}, in {episode}"))?;
        checks::check_recovered(&world).await.with_context(|| format!("seed {seed}, after {episode}"))?;
        world.feed.check_replay(&world.cluster).await.with_context(|| format!("seed {seed}, after {episode}"))?;
        world.coverage.sample().await;
    }
    println!("{:>5} s  revoke", start.elapsed().as_secs());
    logins::revoke(&mut world).await.with_context(|| format!("seed {seed}, in the revocation"))?;
    checks::check_recovered(&world).await.with_context(|| format!("seed {seed}, after the revocation"))?;
    world.coverage.read_audit_logs(&world.cluster)?;
    println!("{}", world.coverage);
    println!("{:>5} s  restore", start.elapsed().as_secs());
    backups::restore(&mut world).await.with_context(|| format!("seed {seed}, in the restore"))?;
    world.finish().await
}
