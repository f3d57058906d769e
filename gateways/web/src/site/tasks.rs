//! The background tasks of the leader, as shown on `/jobs`.

use client::BackgroundTask;
use client::health::Assessment;
use types::{count, thousands};

use super::Site;
use super::failure::PageError;
use super::page::{age, format_time, printable, size};

/// The counters of `ashlar admin job tasks`, and the work that the leader's scans have found.
pub(super) struct TasksCard {
    /// The time since the leader's election, which the counters cover.
    pub(super) period: String,
    /// The tasks, with paused, blocked and busy ones first; empty without a leader.
    pub(super) rows: Vec<TaskRow>,
    /// The data that lacks redundancy or waits to be coded. A task may not be able to work on it yet.
    pub(super) backlog: Vec<String>,
}

pub(super) struct TaskRow {
    pub(super) name: String,
    pub(super) unit: String,
    pub(super) done: String,
    pub(super) failed: String,
    pub(super) left: String,
    pub(super) state: &'static str,
    pub(super) tone: &'static str,
    /// The requester of a pause, or the items that block the task.
    pub(super) detail: String,
}

impl TasksCard {
    pub(super) async fn read(site: &Site) -> Result<Self, PageError> {
        let admin = site.superuser().await?.admin();
        let (tasks, assessment) = tokio::join!(admin.background_tasks(), site.cluster.assess());
        let (period, mut tasks) = tasks?;
        tasks.sort_by_key(|task| task.pause.is_none() && task.blocked.is_empty() && task.left == 0);
        Ok(Self {
            period: age(period),
            rows: tasks.iter().map(TaskRow::new).collect(),
            backlog: assessment.as_deref().map(backlog).unwrap_or_default(),
        })
    }
}

impl TaskRow {
    fn new(task: &BackgroundTask) -> Self {
        let (state, tone, detail) = match &task.pause {
            Some(pause) => ("paused", "warn", format!("since {} by {}", format_time(pause.since), pause.by)),
            None if !task.blocked.is_empty() => ("blocked", "warn", task.blocked.join(", ")),
            None if task.left > 0 => ("work left", "lead", String::new()),
            None => ("running", "", String::new()),
        };
        Self {
            name: task.name.clone(),
            unit: task.unit.clone(),
            done: thousands(task.done),
            failed: thousands(task.failed),
            left: thousands(task.left),
            state,
            tone,
            detail: printable(detail.as_bytes()),
        }
    }
}

fn backlog(assessment: &Assessment) -> Vec<String> {
    let nonzero = |number, singular, plural| (number > 0).then(|| count(number, singular, plural));
    let mut lines = Vec::new();
    if let Some(blocks) = assessment.overview().redundancy {
        lines.extend(nonzero(blocks.missing, "missing block", "missing blocks"));
        lines.extend(nonzero(blocks.under_replicated, "under-replicated block", "under-replicated blocks"));
        lines.extend(nonzero(blocks.corrupt_replicas, "damaged replica", "damaged replicas"));
    }
    if let Some(stripes) = &assessment.stripes {
        lines.extend(nonzero(stripes.degraded(), "degraded stripe", "degraded stripes"));
        lines.extend(nonzero(stripes.retiring, "stripe to retire", "stripes to retire"));
        let uncoded_bytes: u64 = stripes.waiting.iter().map(|entry| entry.bytes).sum();
        lines.extend((uncoded_bytes > 0).then(|| format!("{} to code", size(uncoded_bytes))));
    }
    lines
}
