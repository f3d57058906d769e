//! `ashlar admin job`: shows and controls jobs and background tasks.

use std::time::Duration;

use client::health::{Facts, leader_first};
use client::{BackgroundTask, Config, DatanodeReport, HeldBlock, HoldReason, Job, JobAction, JobPlan, JobState};
use serde::Serialize;
use types::{JobId, NodeId};

use super::{admin, nodes};
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table, count, local_minutes, rfc3339, thousands};

#[derive(Debug, clap::Args)]
pub(crate) struct JobArgs {
    #[command(subcommand)]
    command: JobCommand,
}

#[derive(Debug, clap::Subcommand)]
enum JobCommand {
    /// List running and finished jobs
    Ls {
        /// List only unfinished jobs
        #[arg(long)]
        running: bool,
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// List the background tasks of the leader, with their progress since its election
    #[command(visible_alias = "standing")]
    Tasks {
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// Show the plan, requester, reason and progress of a job
    Show {
        /// Job number
        #[arg(value_parser = parse_job_id)]
        job: JobId,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Pause a job or a background task; transfers in progress are completed
    Pause {
        /// Job ID or task name
        #[arg(value_parser = parse_job_or_task)]
        job: JobOrTask,
    },
    /// Resume a job or a background task
    Resume {
        /// Job ID or task name
        #[arg(value_parser = parse_job_or_task)]
        job: JobOrTask,
    },
    /// Cancel a job; a datanode that is being drained or is in maintenance returns to service
    Cancel {
        /// Job number
        #[arg(value_parser = parse_job_id)]
        job: JobId,
    },
}

/// The target of `pause` or `resume`.
#[derive(Debug, Clone, PartialEq, Eq)]
enum JobOrTask {
    Job(JobId),
    /// A background task, by its name.
    Task(String),
}

/// Parses a job ID (`7`, `job_7`) or the name of a background task (`repair`).
fn parse_job_or_task(text: &str) -> Result<JobOrTask, String> {
    match parse_job_id(text) {
        Ok(job) => Ok(JobOrTask::Job(job)),
        Err(_) if text.starts_with(|first: char| first.is_ascii_lowercase()) && !text.starts_with("job_") => {
            Ok(JobOrTask::Task(text.to_owned()))
        }
        Err(reason) => Err(format!("{reason}, or the name of a background task; see ashlar admin job tasks")),
    }
}

/// Parses a job ID, written as `7` or `job_7`.
fn parse_job_id(text: &str) -> Result<JobId, String> {
    let invalid_id = || format!("{text:?} is not a job number, such as 7");
    text.parse::<u64>().map(JobId::new).or_else(|_| text.parse()).map_err(|_| invalid_id())
}

pub(crate) async fn run(config: Config, args: JobArgs) -> Result<(), CliError> {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    let admin = admin(&leader_first(&config, leader));
    let mut out = CommandOutput::stdout();
    match args.command {
        JobCommand::Ls { running, json } => {
            let mut jobs = admin.jobs().await?;
            jobs.retain(|job| !running || !job.state.has_ended());
            if json {
                out.json(&jobs.iter().map(JobJson::new).collect::<Vec<_>>())?;
            } else if jobs.is_empty() {
                out.line("there are no jobs")?;
            } else {
                job_table(&jobs, &admin.report().await?).print(&mut out)?;
            }
        }
        JobCommand::Tasks { json } => {
            let (leader_uptime, tasks) = admin.background_tasks().await?;
            if json {
                out.json(&tasks)?;
            } else if tasks.is_empty() {
                out.line("no namenode leads")?;
            } else {
                let uptime = Duration::from_secs(leader_uptime.as_secs());
                out.line(format!("since this leader was elected {} ago:", humantime::format_duration(uptime)))?;
                task_table(&tasks).print(&mut out)?;
            }
        }
        JobCommand::Show { job, json } => {
            let job = admin.job(job).await?;
            if json {
                out.json(&JobJson::new(&job))?;
            } else {
                details_table(&job, &admin.report().await?).print(&mut out)?;
                held_block_lines(&job).into_iter().try_for_each(|line| out.line(line))?;
            }
        }
        JobCommand::Pause { job: JobOrTask::Job(job) } => {
            admin.control_job(job, JobAction::Pause).await?;
            out.line(format!("{job} is paused; resume it with ashlar admin job resume {}", job.get()))?;
        }
        JobCommand::Pause { job: JobOrTask::Task(task) } => {
            admin.pause_task(&task, true).await?;
            out.line(format!("{task} is paused until ashlar admin job resume {task}"))?;
        }
        JobCommand::Resume { job: JobOrTask::Job(job) } => {
            admin.control_job(job, JobAction::Resume).await?;
            out.line(format!("{job} goes on"))?;
        }
        JobCommand::Resume { job: JobOrTask::Task(task) } => {
            admin.pause_task(&task, false).await?;
            out.line(format!("{task} goes on"))?;
        }
        JobCommand::Cancel { job } => {
            admin.control_job(job, JobAction::Cancel).await?;
            out.line(format!("{job} is cancelled"))?;
        }
    }
    out.flush()
}

/// The `--json` output of a job. Its keys are a stable interface.
#[derive(Debug, Serialize)]
pub(super) struct JobJson<'a> {
    id: u64,
    kind: &'static str,
    plan: JobPlanJson,
    owner: &'a str,
    reason: &'a str,
    state: JobState,
    started: String,
    changed: String,
    /// The completed work, measured in `unit`.
    done: u64,
    total: u64,
    unit: Option<&'static str>,
    eta_ms: Option<u64>,
    note: &'a str,
    result: Option<&'a str>,
    /// A sample of the blocks that delay a drain. `held_total` counts all of them.
    held: Vec<HeldBlockJson<'a>>,
    held_total: u64,
}

/// The `--json` output of a block that delays a drain. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct HeldBlockJson<'a> {
    block: String,
    path: Option<&'a str>,
    length: u64,
    reason: HoldReason,
    why: String,
    last: bool,
    session: Option<u64>,
    client: Option<&'a str>,
    silent: Vec<u64>,
}

impl<'a> HeldBlockJson<'a> {
    fn new(block: &'a HeldBlock) -> Self {
        Self {
            block: block.block.to_string(),
            path: block.path.as_deref(),
            length: block.length.get(),
            reason: block.reason,
            why: block.why(),
            last: block.last,
            session: block.session.map(|session| session.get()),
            client: block.client.as_deref(),
            silent: block.silent.iter().map(|node| node.get()).collect(),
        }
    }
}

#[derive(Debug, Default, Serialize)]
struct JobPlanJson {
    node: Option<u64>,
    until: Option<String>,
    threshold: Option<f64>,
    bandwidth: Option<u64>,
}

impl<'a> JobJson<'a> {
    pub(super) fn new(job: &'a Job) -> Self {
        let plan = match job.plan {
            JobPlan::Balance { threshold_permille, bandwidth } => JobPlanJson {
                threshold: Some(f64::from(threshold_permille) / 1000.0),
                bandwidth: Some(bandwidth.get()),
                ..JobPlanJson::default()
            },
            JobPlan::Decommission { node } => JobPlanJson { node: Some(node.get()), ..JobPlanJson::default() },
            JobPlan::Maintenance { node, until } => {
                JobPlanJson { node: Some(node.get()), until: Some(rfc3339(until)), ..JobPlanJson::default() }
            }
            JobPlan::Scrub { node, .. } => JobPlanJson { node: node.map(|node| node.get()), ..JobPlanJson::default() },
        };
        Self {
            id: job.id.get(),
            kind: job.plan.kind(),
            plan,
            owner: &job.owner,
            reason: &job.reason,
            state: job.state,
            started: rfc3339(job.started),
            changed: rfc3339(job.changed),
            done: job.done,
            total: job.total,
            unit: progress_unit(&job.plan),
            eta_ms: job.eta.map(|eta| u64::try_from(eta.as_millis()).unwrap_or(u64::MAX)),
            note: &job.note,
            result: job.result.as_deref(),
            held: job.held.iter().map(HeldBlockJson::new).collect(),
            held_total: job.held_total,
        }
    }
}

const fn progress_unit(plan: &JobPlan) -> Option<&'static str> {
    match plan {
        JobPlan::Balance { .. } | JobPlan::Scrub { .. } => Some("bytes"),
        JobPlan::Decommission { .. } => Some("blocks"),
        JobPlan::Maintenance { .. } => None,
    }
}

/// Formats the progress as `1.00GiB of 4.00GiB (25%)`. Returns an empty string if the total is unknown.
pub(super) fn progress(job: &Job) -> String {
    let Some(unit) = progress_unit(&job.plan) else { return String::new() };
    if job.total == 0 {
        return String::new();
    }
    let format_amount = |amount| if unit == "bytes" { SizeFormat::Human.show(amount) } else { thousands(amount) };
    let percent = u128::from(job.done) * 100 / u128::from(job.total);
    let suffix = if unit == "blocks" { " blocks" } else { "" };
    format!("{} of {}{suffix} ({percent}%)", format_amount(job.done), format_amount(job.total))
}

fn format_eta(job: &Job) -> String {
    let seconds = |eta: Duration| Duration::from_secs(eta.as_secs());
    job.eta.map_or_else(String::new, |eta| humantime::format_duration(seconds(eta)).to_string())
}

/// Describes the target or the parameters of a job.
fn describe_plan(plan: &JobPlan, datanodes: &[DatanodeReport]) -> String {
    let name = |node: &NodeId| {
        let report = datanodes.iter().find(|datanode| datanode.node == *node);
        report.map_or_else(|| format!("datanode {}", node.get()), nodes::name)
    };
    match plan {
        JobPlan::Balance { threshold_permille, bandwidth } => {
            let percent = f64::from(*threshold_permille) / 10.0;
            format!("within {percent}%, {} per second", SizeFormat::Human.show(bandwidth.get()))
        }
        JobPlan::Decommission { node } => name(node),
        JobPlan::Maintenance { node, until } => format!("{} until {}", name(node), local_minutes(*until)),
        JobPlan::Scrub { node, .. } => node.as_ref().map_or_else(|| "all datanodes".to_owned(), name),
    }
}

fn job_table(jobs: &[Job], datanodes: &[DatanodeReport]) -> Table {
    use Align::{Left, Right};
    let mut table = Table::new(&[Right, Left, Left, Left, Left, Left, Left, Left]);
    table.row(["JOB", "KIND", "ABOUT", "STATE", "OWNER", "STARTED", "DONE", "LEFT"]);
    for job in jobs {
        table.row([
            job.id.get().to_string(),
            job.plan.kind().to_owned(),
            describe_plan(&job.plan, datanodes),
            job.state.word().to_owned(),
            job.owner.clone(),
            local_minutes(job.started),
            progress(job),
            format_eta(job),
        ]);
    }
    table
}

fn task_table(tasks: &[BackgroundTask]) -> Table {
    use Align::{Left, Right};
    let mut table = Table::new(&[Left, Right, Right, Right, Left, Left]);
    table.row(["TASK", "DONE", "FAILED", "LEFT", "WHAT", "STATE"]);
    for task in tasks {
        let state = task.pause.as_ref().map_or_else(
            || "running".to_owned(),
            |pause| format!("paused since {} by {}", local_minutes(pause.since), types::Printable::new(&pause.by)),
        );
        let [done_count, failed_count, remaining_count] = [task.done, task.failed, task.left].map(thousands);
        table.row([task.name.clone(), done_count, failed_count, remaining_count, task.unit.clone(), state]);
    }
    table
}

fn details_table(job: &Job, datanodes: &[DatanodeReport]) -> Table {
    let mut table = Table::new(&[Align::Left, Align::Left]);
    let state = format!("{} since {}", job.state.word(), local_minutes(job.changed));
    let rows = [
        ("job", job.id.get().to_string()),
        ("kind", format!("{}: {}", job.plan.kind(), describe_plan(&job.plan, datanodes))),
        ("owner", job.owner.clone()),
        ("reason", job.reason.clone()),
        ("started", local_minutes(job.started)),
        ("state", state),
        ("done", progress(job)),
        ("left", format_eta(job)),
        ("now", job.note.clone()),
        ("result", job.result.clone().unwrap_or_default()),
    ];
    for (name, value) in rows {
        if !value.is_empty() {
            table.row([name.to_owned(), value]);
        }
    }
    table
}

/// Returns one line for each listed block that delays a drain, and one that counts the rest.
fn held_block_lines(job: &Job) -> Vec<String> {
    let mut lines: Vec<String> = job.held.iter().map(held_block_line).collect();
    let unlisted_count = job.held_total.saturating_sub(job.held.len() as u64);
    if unlisted_count > 0 && !job.held.is_empty() {
        lines.push(format!("  and {}", count(unlisted_count, "more block", "more blocks")));
    }
    lines
}

/// Formats a block that delays a drain: `  /a/b (blk_17.0): to be copied`.
pub(super) fn held_block_line(block: &HeldBlock) -> String {
    format!("  {}: {}", types::Printable::new(&block.name()), block.why())
}

#[cfg(test)]
mod tests {
    use types::{ByteSize, NodeId, Timestamp};

    use super::*;

    fn job(plan: JobPlan) -> Job {
        Job {
            id: JobId::new(7),
            plan,
            owner: "root".to_owned(),
            reason: "a test".to_owned(),
            state: JobState::Running,
            started: Timestamp::from_nanos(1_000_000_000),
            changed: Timestamp::from_nanos(1_000_000_000),
            done: 1 << 20,
            total: 4 << 20,
            eta: Some(Duration::from_millis(61_900)),
            note: String::new(),
            result: None,
            held: Vec::new(),
            held_total: 0,
        }
    }

    #[test]
    fn jobs_are_named_by_number_or_id() {
        assert_eq!((parse_job_id("7"), parse_job_id("job_7")), (Ok(JobId::new(7)), Ok(JobId::new(7))));
        assert!(parse_job_id("seven").is_err() && parse_job_id("-1").is_err() && parse_job_id("").is_err());
        assert_eq!(
            (parse_job_or_task("7"), parse_job_or_task("repair")),
            (Ok(JobOrTask::Job(JobId::new(7))), Ok(JobOrTask::Task("repair".to_owned())))
        );
        assert!(
            parse_job_or_task("job_x").is_err() && parse_job_or_task("-1").is_err() && parse_job_or_task("").is_err()
        );
    }

    #[test]
    fn job_output_includes_plan_and_progress() {
        let balance = JobPlan::Balance { threshold_permille: 25, bandwidth: ByteSize::mib(100) };
        let lines = job_table(&[job(balance), job(JobPlan::Scrub { node: None, pass: 3 })], &[]).lines();
        assert!(lines[1].contains("within 2.5%, 100MiB per second"), "{lines:?}");
        assert!(lines[1].ends_with("1.00MiB of 4.00MiB (25%)  1m 1s"), "{lines:?}");
        assert!(lines[2].contains("scrub    all datanodes"), "{lines:?}");
        let drain_job = Job { total: 0, ..job(JobPlan::Decommission { node: NodeId::new(101) }) };
        let json = serde_json::to_value(JobJson::new(&drain_job)).expect("the job serializes");
        assert_eq!((&json["kind"], &json["plan"]["node"]), (&"decommission".into(), &101.into()));
        assert_eq!(
            (&json["state"], &json["unit"], &json["eta_ms"]),
            (&"running".into(), &"blocks".into(), &61900.into())
        );
        assert_eq!(json["started"], "1970-01-01T00:00:01Z");
        let held_block = HeldBlock {
            block: types::BlockId::new(types::InodeId::new(17), 0),
            path: Some("/a\u{1b}b".to_owned()),
            length: ByteSize::mib(1),
            reason: HoldReason::NoSource,
            last: false,
            session: None,
            client: None,
            silent: vec![NodeId::new(103)],
        };
        let blocked_job = Job { held: vec![held_block], held_total: 3, ..drain_job.clone() };
        let line = "  /a\\u{1b}b (blk_17.0): it or its stripe cannot be read: bring back datanode 103";
        assert_eq!(held_block_lines(&blocked_job), [line, "  and 2 more blocks"]);
        let json = serde_json::to_value(JobJson::new(&blocked_job)).expect("the job serializes");
        assert_eq!((&json["held"][0]["reason"], &json["held_total"]), (&"no-source".into(), &3.into()));
        assert!(
            !details_table(&drain_job, &[]).lines().iter().any(|line| line.starts_with("done")),
            "progress must be hidden if the total is unknown"
        );
    }
}
