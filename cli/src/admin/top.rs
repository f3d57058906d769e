//! `ashlar admin top`: shows the activity of the cluster at regular intervals.

mod users;

use std::time::{Duration, Instant};

use client::health::{Assessment, Facts, Health, leader_first};
use client::{Admin, Config, DatanodeReport, Job, Liveness, MemberStatus};
use serde::Serialize;
use tokio::time::MissedTickBehavior;

use self::users::UsersScreen;
use super::job;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table, thousands};

#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {
    /// Refresh interval
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = types::duration::parse)]
    every: Duration,
    /// Stop after this many updates [default: when interrupted]
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Show the busiest users and their clients
    #[arg(long)]
    users: bool,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// The escape sequence that clears a terminal and moves the cursor to the top.
const CLEAR: &str = "\x1b[H\x1b[2J";

pub(crate) async fn run(config: Config, args: TopArgs) -> Result<(), CliError> {
    if args.users { show_users(&config, &args).await } else { show_cluster(config, &args).await }
}

async fn show_users(config: &Config, args: &TopArgs) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    let admin = Admin::unconnected(config);
    let mut ticks = tokio::time::interval(args.every.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for _ in 0..args.count.unwrap_or(u64::MAX) {
        ticks.tick().await;
        let screen = UsersScreen::new(admin.user_activity().await?);
        if args.json {
            out.json(&screen)?;
        } else {
            out.raw(if out.is_terminal() { CLEAR } else { "" })?;
            screen.print(&mut out)?;
        }
        out.flush()?;
    }
    Ok(())
}

async fn show_cluster(config: Config, args: &TopArgs) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    let mut previous_sample: Option<CounterSample> = None;
    let mut samples = 0;
    // Rates need two samples, so take one more than `count`.
    while args.count.is_none_or(|count| samples <= count) {
        let started = Instant::now();
        let cluster = Assessment::ask(&config).await;
        let health = cluster.health().0;
        let facts = cluster.facts;
        let admin = Admin::unconnected(&leader_first(&config, facts.leader_address()));
        let jobs = admin.jobs().await.unwrap_or_default();
        let sample = CounterSample::new(&facts, started);
        let screen = TopScreen::new(health, &facts, &jobs, &sample, previous_sample.as_ref());
        if previous_sample.is_some() || args.count.is_none() {
            if args.json {
                out.json(&screen)?;
            } else {
                screen.print(&mut out)?;
            }
            out.flush()?;
        }
        previous_sample = Some(sample);
        samples += 1;
        tokio::time::sleep(args.every.saturating_sub(started.elapsed())).await;
    }
    Ok(())
}

/// The values of the cluster's counters at one time.
#[derive(Debug, Clone)]
struct CounterSample {
    sampled_at: Instant,
    /// The leader that the counters were read from. They are per process, so they restart with a new leader.
    leader: Option<u64>,
    commands: u64,
    syncs: u64,
    log_bytes: u64,
    /// The ID and the used bytes of each datanode.
    used: Vec<(u64, u64)>,
}

impl CounterSample {
    fn new(facts: &Facts, sampled_at: Instant) -> Self {
        let leader = facts.leader();
        let log = leader.map(|leader| leader.log).unwrap_or_default();
        let used = facts.datanodes.iter().flatten().map(|datanode| (datanode.node.get(), used_bytes(datanode)));
        Self {
            sampled_at,
            leader: leader.map(|leader| leader.node.get()),
            commands: log.commands,
            syncs: log.syncs,
            log_bytes: log.bytes,
            used: used.collect(),
        }
    }
}

fn used_bytes(datanode: &DatanodeReport) -> u64 {
    datanode.storages.iter().map(|storage| storage.used.get()).sum()
}

/// One update of the display, and its `--json` output, whose keys are a stable interface.
///
/// Rates are per second. They are `None` for the first sample and after a leader change.
#[derive(Debug, Serialize)]
struct TopScreen {
    health: &'static str,
    leader: Option<u64>,
    sessions: u64,
    files: u64,
    commands: Option<f64>,
    syncs: Option<f64>,
    log_bytes: Option<f64>,
    pending_copies: Option<u64>,
    datanodes: Vec<DatanodeActivity>,
    jobs: Vec<String>,
}

#[derive(Debug, Serialize)]
struct DatanodeActivity {
    node: u64,
    host: String,
    state: Liveness,
    writers: u32,
    used: u64,
    /// The change of `used` in bytes per second.
    growth: Option<f64>,
}

/// Returns the increase of a counter per second, or `None` if it was reset or no time has passed.
fn rate(before: u64, now: u64, time: Duration) -> Option<f64> {
    let increase = now.checked_sub(before)?;
    (!time.is_zero()).then(|| increase as f64 / time.as_secs_f64())
}

impl TopScreen {
    fn new(
        health: Health,
        facts: &Facts,
        jobs: &[Job],
        current_sample: &CounterSample,
        previous_sample: Option<&CounterSample>,
    ) -> Self {
        let leader: Option<&MemberStatus> = facts.leader();
        let baseline = previous_sample.filter(|previous_sample| {
            previous_sample.leader == current_sample.leader && current_sample.leader.is_some()
        });
        let rate_of = |count: fn(&CounterSample) -> u64| {
            baseline.and_then(|previous| {
                rate(count(previous), count(current_sample), current_sample.sampled_at - previous.sampled_at)
            })
        };
        let datanodes = facts.datanodes.iter().flatten().map(|datanode| {
            let node = datanode.node.get();
            let used = used_bytes(datanode);
            let previous =
                previous_sample.and_then(|previous_sample| previous_sample.used.iter().find(|(id, _)| *id == node));
            let growth = previous_sample.zip(previous).map(|(previous_sample, (_, previous))| {
                let seconds = (current_sample.sampled_at - previous_sample.sampled_at).as_secs_f64().max(f64::EPSILON);
                (used as f64 - *previous as f64) / seconds
            });
            let host = datanode.host.clone();
            let state = datanode.liveness;
            let writers = datanode.writers;
            DatanodeActivity { node, host, state, writers, used, growth }
        });
        let running_jobs = jobs.iter().filter(|job| !job.state.has_ended());
        Self {
            health: health.word(),
            leader: current_sample.leader,
            sessions: leader.map_or(0, |leader| leader.sessions),
            files: leader.map_or(0, |leader| leader.files),
            commands: rate_of(|sample| sample.commands),
            syncs: rate_of(|sample| sample.syncs),
            log_bytes: rate_of(|sample| sample.log_bytes),
            pending_copies: leader.and_then(|leader| leader.redundancy).map(|redundancy| redundancy.pending_copies),
            datanodes: datanodes.collect(),
            jobs: running_jobs.map(|job| format!("{} {} {}", job.id, job.plan.kind(), job::progress(job))).collect(),
        }
    }

    fn print(&self, out: &mut CommandOutput) -> Result<(), CliError> {
        use Align::{Left, Right};
        if out.is_terminal() {
            out.raw(CLEAR)?;
        }
        let leader = self.leader.map_or_else(|| "no leader".to_owned(), |leader| format!("namenode {leader} leads"));
        let sessions = thousands(self.sessions);
        let files = thousands(self.files);
        out.line(format!("{}; {leader}; {sessions} sessions, {files} files", self.health))?;
        let format_rate =
            |rate: Option<f64>| rate.map_or_else(|| "-".to_owned(), |rate| thousands(rate.round() as u64));
        let bytes = self.log_bytes.map_or_else(|| "-".to_owned(), |rate| SizeFormat::Human.show(rate.round() as u64));
        let copies = self.pending_copies.map_or_else(|| "-".to_owned(), thousands);
        out.line(format!(
            "{} changes/s, {} syncs/s, {bytes}/s of log; {copies} copies queued",
            format_rate(self.commands),
            format_rate(self.syncs)
        ))?;
        let mut table = Table::new(&[Right, Left, Left, Right, Right, Right]);
        table.row(["NODE", "HOST", "STATE", "WRITERS", "USED", "GROWTH/s"]);
        for row in &self.datanodes {
            let state = match row.state {
                Liveness::Alive => "alive",
                Liveness::Suspect => "suspect",
                Liveness::Dead => "dead",
            };
            let growth = row.growth.map_or_else(
                || "-".to_owned(),
                |growth| {
                    let sign = if growth < 0.0 { "-" } else { "" };
                    format!("{sign}{}", SizeFormat::Human.show(growth.abs().round() as u64))
                },
            );
            let used = SizeFormat::Human.show(row.used);
            table.row([
                row.node.to_string(),
                row.host.clone(),
                state.to_owned(),
                row.writers.to_string(),
                used,
                growth,
            ]);
        }
        table.print(out)?;
        self.jobs.iter().try_for_each(|job| out.line(job))
    }
}

#[cfg(test)]
mod tests {
    use client::health::sample::healthy;
    use types::ByteSize;

    use super::*;

    #[test]
    fn rates_are_per_second_and_reset_on_leader_change() {
        let mut facts = healthy();
        let start = Instant::now();
        let before = CounterSample::new(&facts, start);
        let leader = facts.namenodes[1].status.as_mut().expect("the leader is reachable");
        leader.log.commands += 500;
        facts.datanodes.as_mut().expect("the sample has datanodes")[0].storages[0].used = ByteSize::mib(1004);
        let now = CounterSample::new(&facts, start + Duration::from_secs(2));
        let screen = TopScreen::new(Health::Healthy, &facts, &[], &now, Some(&before));
        assert_eq!((screen.commands, screen.syncs), (Some(250.0), Some(0.0)));
        assert_eq!(screen.datanodes[0].growth, Some(-10.0 * f64::from(1 << 20)));
        assert_eq!(screen.datanodes[1].growth, Some(0.0));
        assert_eq!(
            TopScreen::new(Health::Healthy, &facts, &[], &now, None).commands,
            None,
            "the first sample has no rate"
        );
        let other_leader_sample = CounterSample { leader: Some(9), ..before.clone() };
        assert_eq!(
            TopScreen::new(Health::Healthy, &facts, &[], &now, Some(&other_leader_sample)).commands,
            None,
            "a leader change must reset the rate"
        );
        let pre_restart_sample = CounterSample { commands: u64::MAX, ..before };
        assert_eq!(
            TopScreen::new(Health::Healthy, &facts, &[], &now, Some(&pre_restart_sample)).commands,
            None,
            "a counter reset must not yield a rate"
        );
    }
}
