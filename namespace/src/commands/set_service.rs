use minicbor::{Decode, Encode};
use types::NodeId;

use crate::commands::operation::Operation;
use crate::model::{
    AuditedOperation, Error, JobPlan, JobState, NodeRow, Outcome, Reply, Rows, ServiceState, key, rows,
};
use crate::rules::jobs::{self, NewJob};
use crate::rules::transaction::Transaction;

/// Changes the service state of a datanode, and starts or ends its decommission or maintenance job.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetService {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub service: ServiceState,
    /// The expected current state. On a mismatch the command does nothing, so the leader cannot undo a concurrent
    /// change by an operator.
    #[n(2)]
    pub only_if: Option<ServiceState>,
    /// The display name of the operator, or `None` if the leader issued the command.
    #[n(3)]
    pub by: Option<String>,
}

impl Operation for SetService {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetService").on(self.node.to_string())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { node, service, only_if, .. } = *self;
        let operator = self.by.as_deref();
        let row: NodeRow = txn.rows.row(&key::node(node))?.ok_or(Error::UnknownNode { node })?;
        let current = row.service();
        let is_unchanged =
            current == service || (current, service) == (ServiceState::Decommissioned, ServiceState::Decommissioning);
        if is_unchanged || only_if.is_some_and(|expected| expected != current) {
            return Ok(Reply::Done);
        }
        let stays_in_service = |other: &NodeRow| other.id != node && other.service() == ServiceState::InService;
        if service == ServiceState::Decommissioning && !rows::nodes(&txn.rows)?.iter().any(stays_in_service) {
            return Err(Error::LastInService { node }.into());
        }
        txn.put(
            key::node(node),
            &NodeRow { service: (service != ServiceState::InService).then_some(service), ..row.clone() },
        );
        end_job(txn, node, service, operator)?;
        let (plan, description) = match service {
            ServiceState::Decommissioning => (JobPlan::Decommission { node }, "is to leave"),
            ServiceState::Maintenance { until } => (JobPlan::Maintenance { node, until }, "may be away for a while"),
            ServiceState::InService | ServiceState::Decommissioned => return Ok(Reply::Done),
        };
        // Log entries that predate jobs have no operator, and must not create a job.
        if let Some(owner) = operator {
            let reason = format!("datanode {} ({}) {description}", node.get(), row.host);
            jobs::add(txn, &NewJob { plan, owner, reason: &reason, token: 0 })?;
        }
        Ok(Reply::Done)
    }
}

fn end_job(txn: &mut Transaction<'_>, node: NodeId, service: ServiceState, operator: Option<&str>) -> Outcome<()> {
    for (job, row) in jobs::conflicting(txn, &JobPlan::Decommission { node })? {
        let (state, result) = match (service, operator) {
            (ServiceState::Decommissioned, _) => {
                (JobState::Done, "nothing needs the datanode any more; it may be stopped".to_owned())
            }
            (ServiceState::InService, None) => (JobState::Done, "its time is over".to_owned()),
            (ServiceState::InService, Some(operator)) => {
                (JobState::Cancelled, format!("put in service again by {operator}"))
            }
            (ServiceState::Decommissioning | ServiceState::Maintenance { .. }, operator) => {
                (JobState::Cancelled, format!("something else was asked for by {}", operator.unwrap_or("the leader")))
            }
        };
        jobs::end(txn, job, &row, state, &result);
    }
    Ok(())
}
