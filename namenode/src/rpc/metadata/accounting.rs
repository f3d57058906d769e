//! Determines what the requests of a stream cost, and reports that for the usage of their users and for the log of slow requests.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use namespace::audit::AuditedOperation;
use namespace::command::{Command, Delete, Principal, SoftDelete, Trash};
use namespace::{AccessContext, query};
use types::Code;

use super::decode::DecodedOp;
use super::{ClientStream, PendingOperation};
use crate::audit::AuditRecord;
use crate::clients::turns::COST_OF_FREEING;
use crate::usage::{RequestUsage, written_bytes};
use crate::wire::ClientRequest;

impl ClientStream {
    /// Fills in what a request will have used if it succeeds.
    pub(super) fn estimate_usage(&self, request: &DecodedOp, is_shared: bool, usage: &mut RequestUsage) {
        match request {
            DecodedOp::Request(ClientRequest::Command(command, _)) => {
                usage.written_bytes = written_bytes(command);
                // A lone user is spared the lookup.
                usage.later_cost = if is_shared { self.cost_of_removal(command) } else { Duration::ZERO };
            }
            DecodedOp::Request(ClientRequest::WaitForLock { .. }) => usage.is_blocking = true,
            DecodedOp::Request(_) | DecodedOp::Query(_) => {}
        }
    }

    fn cost_of_removal(&self, command: &Command) -> Duration {
        let (Command::Delete(Delete { place, recursive: true })
        | Command::SoftDelete(SoftDelete { place, recursive: true, .. })
        | Command::Trash(Trash { place, recursive: true, .. })) = command
        else {
            return Duration::ZERO;
        };
        // The command reports an error.
        let usage =
            query::stat(&*self.service.state.store, AccessContext::SYSTEM, place).ok().and_then(|row| row.usage);
        let entries = usage.map_or(0, |usage| usage.files + usage.directories);
        COST_OF_FREEING * u32::try_from(entries).unwrap_or(u32::MAX)
    }

    /// Divides the cost of a batch equally among its operations. `started` is the start of their turn, unless they have it already.
    pub(super) fn record_cost(
        &mut self,
        tags: impl ExactSizeIterator<Item = u64>,
        cost: Duration,
        started: Option<Instant>,
    ) {
        let share = cost / tags.len().max(1) as u32;
        for tag in tags {
            if let Some(PendingOperation { usage, .. }) = self.work.pending.get_mut(&tag) {
                usage.cost = share;
                usage.started = started.unwrap_or(usage.started);
            }
        }
    }

    /// Counts an operation whose reply has `reply_bytes`.
    pub(super) fn record_usage(
        &mut self,
        pending: &PendingOperation,
        error_code: Option<Code>,
        reply_bytes: usize,
        now: Instant,
    ) {
        let mut usage = pending.usage;
        if error_code.is_some() {
            (usage.written_bytes, usage.later_cost) = (0, Duration::ZERO);
        } else if !usage.later_cost.is_zero() {
            self.service.clients.turns.charge(usage.user, usage.later_cost);
        }
        // A client must not be able to invent labels.
        let has_bucket = error_code.is_none_or(|code| !matches!(code, Code::NoSuchBucket | Code::InvalidArgument));
        self.work.usage.add(&usage, has_bucket.then_some(&pending.operation), reply_bytes, now);
        let limit = self.service.member.config.settings.audit.slow_request;
        if let Some(times) = usage.times(now).filter(|times| !limit.is_zero() && times.total() >= limit) {
            let record = || self.audit_record(pending.operation.clone(), pending.principal.clone(), error_code);
            self.service.clients.audit.report_slow(record, usage.user, times, now);
        }
    }

    /// Adds the operations that were counted since the last call to the usage of this member.
    pub(super) fn flush_usage(&mut self) {
        let client = (self.stream_id, &self.identity.from.address, self.identity.session);
        self.service.metrics.usage.record(&mut self.work.usage, client, Instant::now());
    }

    pub(super) fn audit_record(
        &self,
        operation: AuditedOperation,
        principal: Option<Arc<Principal>>,
        error_code: Option<Code>,
    ) -> AuditRecord {
        let (from, session) = (self.identity.from.clone(), self.identity.session);
        AuditRecord { at: SystemTime::now(), operation, principal, by: String::new(), from, session, error_code }
    }
}
