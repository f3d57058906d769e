//! Lists and controls jobs and background tasks for operators.

use std::sync::Arc;
use std::time::Instant;

use namespace::background_task::{self, BackgroundTask};
use namespace::command::{Command, Job, PauseTask, Reply};
use namespace::job::{self, JobEntry, JobOrder, JobPlan, JobRow, JobState};
use namespace::query;
use namespace::repair::drain::{self, DrainReason};
use namespace::row::BlockState;
use namespace::stripe::Stripe;
use namespace::stripes::{self, StripeFacts};
use namespace::view::{View, ViewError};
use proto::v1;
use tonic::Status;
use tracing::info;
use types::{BlockId, JobId, NodeId, SessionId};

use super::ServiceContext;
use crate::leader::{TaskCount, unit};
use crate::state::raft::RaftRefusal;

/// The maximum length of an operator's name, in bytes.
const MAX_OPERATOR_NAME: usize = 255;

/// Proposes an operator's command and returns its reply. The command must be idempotent, because clients retry on
/// `Aborted`.
pub(super) async fn submit(service: &ServiceContext, command: Command) -> Result<Reply, Status> {
    service.require_leader()?;
    propose_one(service, command).await?.map_err(|error| Status::failed_precondition(error.to_string()))
}

/// Proposes a command like [`submit`], and returns a refusal of the state machine as the inner error.
pub(super) async fn propose_one(
    service: &ServiceContext,
    command: Command,
) -> Result<Result<Reply, namespace::Error>, Status> {
    match service.propose(vec![command]).await.map(|results| results.outcomes.into_iter().next()) {
        Ok(Some(outcome)) => Ok(outcome),
        Ok(None) => Err(Status::internal("the proposal got no reply")),
        Err(RaftRefusal::Busy | RaftRefusal::Unknown) => Err(Status::aborted("the cluster is busy; try again")),
        Err(RaftRefusal::NotLeader) => Err(Status::aborted("leadership was lost during the request; try again")),
        Err(RaftRefusal::NotFinalized) => Err(Status::failed_precondition(NOT_FINALIZED)),
    }
}

/// Validates the length of the name that an operator supplied.
pub(super) fn operator_name(text: String) -> Result<String, Status> {
    if text.len() > MAX_OPERATOR_NAME {
        return Err(Status::invalid_argument(format!("the requester name is longer than {MAX_OPERATOR_NAME} bytes")));
    }
    Ok(text)
}

pub(super) async fn scrub_stripes(
    service: &ServiceContext,
    token: u64,
    owner: String,
) -> Result<v1::ScrubStripesReply, Status> {
    let owner = operator_name(owner)?;
    let reason = "verify the parity of all stripes".to_owned();
    match submit(service, Job { order: JobOrder::Start { plan: JobPlan::ScrubStripes, owner, reason, token } }.into())
        .await?
    {
        Reply::Job { job } => Ok(v1::ScrubStripesReply { job: job.get() }),
        other => Err(Status::internal(format!("unexpected reply to the start of a job: {other:?}"))),
    }
}

pub(super) async fn list(service: &Arc<ServiceContext>) -> Result<v1::JobsReply, Status> {
    let is_leader = service.state.raft.leadership().serving;
    let reader = service.clone();
    let result = tokio::task::spawn_blocking(move || read_jobs(&reader, is_leader)).await;
    let jobs = result
        .map_err(|error| Status::internal(error.to_string()))?
        .map_err(|error| Status::internal(error.to_string()))?;
    let (term_age, tasks) = service.leader.counters.read().filter(|_| is_leader).unwrap_or_default();
    let paused = background_task::paused(&service.state.store.state().snapshot());
    let paused = paused.map_err(|error| Status::internal(error.to_string()))?;
    let tasks = tasks.into_iter().map(|(task, TaskCount { done, failed, remaining })| {
        let pause = paused.iter().find(|paused| paused.task == task);
        v1::StandingJob {
            name: task.name().to_owned(),
            unit: unit(task).to_owned(),
            done,
            failed,
            left: remaining,
            paused: pause.is_some(),
            paused_by: pause.map_or_else(String::new, |pause| pause.by.clone()),
            paused_since: pause.map_or(0, |pause| pause.since.nanos()),
            blocked: service.leader.counters.blocked(task),
        }
    });
    let is_repair_paused = paused.iter().any(|paused| paused.task == BackgroundTask::Repair);
    let job = |(job, blocking_blocks): (JobEntry, _)| {
        let blocker = blocker(service, &job.1, is_repair_paused).filter(|_| is_leader);
        let job = job_to_wire(service, is_leader, job);
        v1::Job {
            held: blocking_blocks,
            blocked: Some(blocker.is_some()),
            note: blocker.unwrap_or(job.note.clone()),
            ..job
        }
    };
    Ok(v1::JobsReply {
        jobs: jobs.into_iter().map(job).collect(),
        standing: tasks.collect(),
        standing_ms: u64::try_from(term_age.as_millis()).unwrap_or(u64::MAX),
    })
}

/// Returns the condition of the cluster that keeps a job from moving replicas, with the command that ends it.
fn blocker(service: &ServiceContext, job: &JobRow, is_repair_paused: bool) -> Option<String> {
    let holdoff = service.leader.grace.remaining_holdoff(Instant::now());
    match job.plan {
        _ if job.state != JobState::Running => None,
        JobPlan::Balance { .. } | JobPlan::Decommission { .. } if service.member.settings.is_safe_mode() => {
            Some("waits for the end of safe mode: ashlar admin safemode leave".to_owned())
        }
        JobPlan::Decommission { .. } if is_repair_paused => {
            Some("waits because repair is paused: ashlar admin job resume repair".to_owned())
        }
        JobPlan::Balance { .. } if !holdoff.is_zero() => {
            Some(format!("waits {} s for the end of the new leader's delete_holdoff", holdoff.as_secs() + 1))
        }
        _ => None,
    }
}

/// Returns all jobs. On the leader, each decommission comes with a sample of the blocks that delay it.
fn read_jobs(service: &ServiceContext, is_leader: bool) -> Result<Vec<(JobEntry, Vec<v1::HeldBlock>)>, ViewError> {
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let facts = service.leader.stripe_facts(
        &service.datanodes,
        &service.member.config.settings,
        service.state.progress.level.get(),
    );
    let with_blocking_blocks = |job: JobEntry| match job.1.plan {
        JobPlan::Decommission { node } if is_leader && !job.1.state.has_ended() => {
            let blocks =
                explain_blocking_blocks(&state, service.leader.redundancy.blocking_blocks(node), &facts, node)?;
            Ok((job, blocks))
        }
        _ => Ok((job, Vec::new())),
    };
    job::all(&state)?.into_iter().map(with_blocking_blocks).collect()
}

/// Returns the reason why each block delays the drain of `node`. Omits blocks that no longer do.
fn explain_blocking_blocks(
    state: &dyn View,
    blocks: Vec<BlockId>,
    facts: &StripeFacts,
    node: NodeId,
) -> Result<Vec<v1::HeldBlock>, ViewError> {
    let mut blocking_blocks = Vec::new();
    for block in blocks {
        let Some(row) = query::block(state, block)? else { continue };
        let explanation = match Stripe::of_block(state, &row)? {
            Some(stripe) => stripes::explain(&stripe, &stripes::plan(&stripe, facts), block, &facts.facts, node),
            None => drain::explain(block, &row, &facts.facts, node),
        };
        let Some(explanation) = explanation else { continue };
        let writer =
            if explanation.reason == DrainReason::Written { query::writer(state, block.inode())? } else { None };
        let client = writer.map(|session| query::client_of(state, session)).transpose()?.flatten();
        let reason = match explanation.reason {
            DrainReason::Written if row.state == BlockState::Pending => v1::HoldReason::Allocated,
            DrainReason::Written => v1::HoldReason::Written,
            DrainReason::Waiting => v1::HoldReason::Waiting,
            DrainReason::NoTarget if explanation.lacks_room => v1::HoldReason::NoRoom,
            DrainReason::NoTarget => v1::HoldReason::NoHost,
            DrainReason::NoSource => v1::HoldReason::NoSource,
        };
        blocking_blocks.push(v1::HeldBlock {
            block: Some(block.into()),
            path: query::path(state, block.inode())?.unwrap_or_default(),
            length: row.length.get(),
            reason: reason.into(),
            last: explanation.last,
            session: writer.map_or(0, SessionId::get),
            client: client.unwrap_or_default(),
            silent: explanation.dead_nodes.iter().map(|node| node.get()).collect(),
        });
    }
    Ok(blocking_blocks)
}

fn job_to_wire(service: &ServiceContext, is_leader: bool, (job, row): JobEntry) -> v1::Job {
    use v1::job::Plan;
    let plan = match row.plan {
        JobPlan::Balance { threshold_permille, bandwidth } => {
            Plan::Balance(v1::BalancePlan { threshold_permille, bandwidth: bandwidth.get() })
        }
        JobPlan::Decommission { node } => Plan::Decommission(node.get()),
        JobPlan::Maintenance { node, until } => {
            Plan::Maintenance(v1::MaintenancePlan { node: node.get(), until: until.nanos() })
        }
        JobPlan::Scrub { node, pass } => Plan::Scrub(v1::ScrubPlan { node: node.map_or(0, |node| node.get()), pass }),
        // Released clients refuse a list with an unknown plan.
        JobPlan::ScrubStripes => Plan::Scrub(v1::ScrubPlan { node: 0, pass: row.token }),
    };
    let state = match row.state {
        JobState::Running => v1::JobState::Running,
        JobState::Paused => v1::JobState::Paused,
        JobState::Done => v1::JobState::Done,
        JobState::Failed => v1::JobState::Failed,
        JobState::Cancelled => v1::JobState::Cancelled,
    };
    let progress = service.leader.jobs.progress(job).filter(|_| is_leader && !row.state.has_ended());
    let (done, total) = progress.as_ref().map_or((row.done, row.total), |progress| (progress.done, progress.total));
    let eta = progress.as_ref().and_then(|progress| progress.eta).filter(|_| row.state == JobState::Running);
    let held_total = match row.plan {
        JobPlan::Decommission { node } if is_leader && !row.state.has_ended() => {
            service.leader.redundancy.drain_tally(node).map_or(0, |tally| tally.left())
        }
        _ => 0,
    };
    v1::Job {
        blocked: Some(false),
        id: job.get(),
        plan: Some(plan),
        owner: row.owner,
        reason: row.reason,
        state: state.into(),
        started: row.started.nanos(),
        changed: row.changed.nanos(),
        done,
        total,
        eta_ms: eta.map(|eta| u64::try_from(eta.as_millis()).unwrap_or(u64::MAX)),
        note: progress.map(|progress| progress.note).unwrap_or_default(),
        result: row.result.unwrap_or_default(),
        held: Vec::new(),
        held_total,
    }
}

pub(super) async fn control(service: &ServiceContext, request: v1::ControlJobRequest) -> Result<(), Status> {
    let action = request.action();
    let job = JobId::new(request.job);
    let by = operator_name(request.by)?;
    if !request.task.is_empty() {
        return control_task(service, &request.task, action, by).await;
    }
    let job_order = match action {
        v1::JobAction::Pause => JobOrder::Pause { job, pause: true },
        v1::JobAction::Resume => JobOrder::Pause { job, pause: false },
        v1::JobAction::Cancel => JobOrder::Cancel { job, by: by.clone() },
        v1::JobAction::Unspecified => return Err(Status::invalid_argument("ControlJobRequest.action is unknown")),
    };
    submit(service, Command::Job(Job { order: job_order })).await?;
    info!(%job, ?action, by, "job control request applied");
    Ok(())
}

/// Pauses a background task, or resumes it.
async fn control_task(service: &ServiceContext, name: &str, action: v1::JobAction, by: String) -> Result<(), Status> {
    let Some(task) = BackgroundTask::named(name) else {
        let task_names = BackgroundTask::ALL.map(BackgroundTask::name).join(", ");
        return Err(Status::not_found(format!("unknown background task {name:?}; the tasks are {task_names}")));
    };
    let paused = match action {
        v1::JobAction::Pause => true,
        v1::JobAction::Resume => false,
        v1::JobAction::Cancel => {
            return Err(Status::invalid_argument(format!("{name} cannot be cancelled; it can be paused")));
        }
        v1::JobAction::Unspecified => return Err(Status::invalid_argument("ControlJobRequest.action is unknown")),
    };
    info!(name, paused, by, "background task control request applied");
    submit(service, PauseTask { task, paused, by }.into()).await?;
    if task == BackgroundTask::Repair && !paused {
        service.leader.brake.release();
    }
    Ok(())
}

/// The error message for an operation that needs a higher cluster level.
pub(crate) const NOT_FINALIZED: &str =
    "not supported until the upgrade of the cluster is finalized; see ashlar admin upgrade status";
