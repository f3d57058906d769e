//! Verifies what a cluster reports (health, findings, free space and acknowledgements) under faults and administrative
//! operations.
//!
//! docs/robustness/operator-thrasher.md describes the checks and the variables that control a run.

mod backups;
mod checks;
mod clocks;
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
use integration_tests::{SearchEnd, env_number, no_disks_here, no_mounts_here, seed_from, skipped};

use world::OperatorState;

/// The largest number of episodes in a default run, after the opening one.
const SHARE_SIZE: usize = 5;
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
    clocks::rewind_time,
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
    encryption::retire_and_destroy,
}

const SHARES: usize = EPISODES.len().div_ceil(SHARE_SIZE);

/// Returns the episodes of a default run. They are spread over the list, so that each run has several kinds.
fn share(test_round: u64) -> Vec<&'static str> {
    EPISODES.iter().copied().skip((test_round % SHARES as u64) as usize).step_by(SHARES).collect()
}

#[test]
fn consecutive_shares_have_each_episode_once() {
    let mut expected = EPISODES.to_vec();
    expected.sort_unstable();
    for first in [0, 1, u64::MAX - SHARES as u64] {
        let mut episodes: Vec<_> = (first..first + SHARES as u64).flat_map(share).collect();
        episodes.sort_unstable();
        assert_eq!(episodes, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(clippy::print_stdout, reason = "the share is needed to repeat a failure")]
async fn statements_stay_true_under_faults_and_operations() -> Result<()> {
    if skipped("the operator thrasher", &[no_disks_here(), no_mounts_here()]) {
        return Ok(());
    }
    let seed = seed_from("ASHLAR_THRASHER_SEED")?;
    let chosen = std::env::var("ASHLAR_THRASHER_EPISODES").ok();
    let episodes = chosen.as_ref().map_or_else(|| EPISODES.to_vec(), |names| names.split(',').collect());
    let opening = |seed: u64| Some(OPENING_EPISODES[seed as usize % 2]).filter(|episode| episodes.contains(episode));
    let Some(seconds) = env_number("ASHLAR_THRASHER_SECONDS")? else {
        let test_round = env_number("ASHLAR_TEST_ROUND")?.unwrap_or(0);
        println!("to repeat these episodes, set ASHLAR_TEST_ROUND={test_round}");
        let mut episodes = if chosen.is_some() { episodes.clone() } else { share(test_round) };
        episodes.retain(|episode| Some(*episode) != opening(seed));
        return run_round(seed, opening(seed), &episodes, None).await;
    };
    let rounds = seconds.div_ceil(ROUND.as_secs()).max(1);
    for seed in seed..seed + rounds {
        run_round(seed, opening(seed), &episodes, Some(Duration::from_secs(seconds) / rounds as u32)).await?;
    }
    Ok(())
}

/// Runs `opening`, and then the episodes in a random order: repeatedly for `duration`, or else each of them once.
#[expect(clippy::print_stdout, reason = "the seed and the episodes are needed to repeat a failure")]
async fn run_round(seed: u64, opening: Option<&str>, episodes: &[&str], duration: Option<Duration>) -> Result<()> {
    let mut world = OperatorState::start(seed).await?;
    println!("ASHLAR_THRASHER_SEED={seed}: {world}");
    let start = Instant::now();
    let mut remaining = Vec::from_iter(opening);
    let each_once = SearchEnd::Steps((remaining.len() + episodes.len()) as u64);
    let end = duration.map_or(each_once, |duration| SearchEnd::Time(start + duration));
    for turn in (seed..).take_while(|turn| !end.is_reached(turn - seed)) {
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
