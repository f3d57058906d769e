//! The view of a running namenode for its HTTP server.

use std::sync::{Arc, Weak};
use std::time::Instant;

use namespace::incident::{self, IncidentKind};

use crate::clients::turns::RequestLane;
use crate::rpc::{self, ServiceContext};

/// A weak handle to a running namenode that refreshes its gauges.
#[derive(Debug, Clone)]
pub struct Probe(Weak<ServiceContext>);

impl Probe {
    pub(crate) fn new(service: &Arc<ServiceContext>) -> Self {
        Self(Arc::downgrade(service))
    }

    /// Returns the providers at which people can sign in to the web page of this namenode.
    pub fn web_clients(&self) -> Vec<oidc::WebClient> {
        self.0.upgrade().map(|service| service.sign_on.web_clients()).unwrap_or_default()
    }

    /// Returns whether another member may hold encryption keys that this one lacks, so that it must not be stopped next.
    pub fn lacks_keys_of_others(&self) -> bool {
        self.0.upgrade().is_some_and(|service| rpc::lacks_keys_of_others(&service))
    }

    /// Refreshes the gauges. If a read fails, logs the error and keeps the previous values.
    pub async fn observe(&self) {
        let Some(service) = self.0.upgrade() else { return };
        let kept_writes = service.clients.kept_writes.problems(Instant::now()).len();
        service.metrics.observed.clients_with_kept_writes.set(i64::try_from(kept_writes).unwrap_or(i64::MAX));
        service.metrics.observed.probe_interval.set(service.clients.watches.probe_interval().as_secs_f64());
        service.metrics.sign_on.observe(service.sign_on.status(), service.state.raft.leadership().serving);
        service.metrics.keyring.observe(&service.keyring.status());
        let (turns, gauges) = (&service.clients.turns, &service.metrics.turns);
        gauges.is_shared.set(turns.is_shared(Instant::now()).into());
        gauges.waiting_commands.set(turns.waiting(RequestLane::Commands) as i64);
        gauges.waiting_queries.set(turns.waiting(RequestLane::Queries) as i64);
        let reader = Arc::clone(&service);
        let observe = move || {
            rpc::usage::observe(&reader)?;
            let gauges = &reader.metrics.observed;
            let state = reader.state.store.state();
            reader.metrics.leader.index_complete.set(namespace::replica_index::is_complete(&state.snapshot())?.into());
            let incidents = incident::unacknowledged(&state.snapshot())?;
            let lost_writes = incidents.iter().filter(|incident| incident.kind == IncidentKind::LostWrites).count();
            gauges.clients_with_lost_writes.set(i64::try_from(lost_writes).unwrap_or(i64::MAX));
            gauges.journals.observe(&state.snapshot())?;
            gauges.feeds.observe(&state.snapshot(), reader.now())?;
            gauges.subscriptions.observe(&state.snapshot(), reader.now())?;
            gauges.snapshots.observe(&state.snapshot(), reader.now())
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(observe).await {
            tracing::warn!(%error, "cannot read the state for the metrics");
        }
        match rpc::status(&service).await {
            Ok(status) => {
                let is_leader = service.state.raft.leadership().serving;
                let throttled = if is_leader { service.datanodes.throttled().len() } else { 0 };
                service.metrics.observed.set_throttled(throttled);
                let now = service.clients.sessions.clock.now();
                let stuck_locks = if is_leader { service.leader.unanswered_recalls.overdue(now).len() } else { 0 };
                service.metrics.observed.files_with_stuck_locks.set(i64::try_from(stuck_locks).unwrap_or(i64::MAX));
                service.metrics.observed.set_space(rpc::space(&service.member.config.settings.member.dir));
                service.metrics.observed.set(
                    &status,
                    service.state.progress.persisted.get(),
                    is_leader,
                    &service.leader.orders.counts(),
                );
            }
            Err(status) => tracing::warn!(%status, "cannot read the metrics of this namenode"),
        }
    }
}
