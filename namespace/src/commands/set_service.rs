use minicbor::{Decode, Encode};
use types::NodeId;

use crate::commands::operation::Operation;
use crate::model::{
    AuditedOperation, Error, JobPlan, JobState, NodeRow, Outcome, Reply, Rows, Service, View, key, rows,
};
use crate::rules::jobs::{self, NewJob};
use crate::rules::transaction::Transaction;

/// Sets whether a datanode takes part. The job of a datanode that leaves, or may be away, begins and ends here.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetService {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub service: Service,
    /// Nothing changes if the datanode is in another state by now: so the leader does not undo what an operator asked for
    /// meanwhile.
    #[n(2)]
    pub only_if: Option<Service>,
    /// Who says so, for people; nobody, if it is the leader.
    #[n(3)]
    pub by: Option<String>,
}

impl Operation for SetService {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetService").on(self.node.to_string())
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let Self { node, service, only_if, .. } = *self;
        let by = self.by.as_deref();
        let row: NodeRow = txn.rows.row(&key::node(node))?.ok_or(Error::UnknownNode { node })?;
        let had = row.service();
        let stays = had == service || (had, service) == (Service::Decommissioned, Service::Decommissioning);
        if stays || only_if.is_some_and(|expected| expected != had) {
            return Ok(Reply::Done);
        }
        let remains = |other: &NodeRow| other.id != node && other.service() == Service::InService;
        if service == Service::Decommissioning && !rows::nodes(&txn.rows)?.iter().any(remains) {
            return Err(Error::LastInService { node }.into());
        }
        txn.put(
            key::node(node),
            &NodeRow { service: (service != Service::InService).then_some(service), ..row.clone() },
        );
        end_job(txn, node, service, by)?;
        let (plan, what) = match service {
            Service::Decommissioning => (JobPlan::Decommission { node }, "is to leave"),
            Service::Maintenance { until } => (JobPlan::Maintenance { node, until }, "may be away for a while"),
            Service::InService | Service::Decommissioned => return Ok(Reply::Done),
        };
        // Entries of before there were jobs name nobody, and make none.
        if let Some(owner) = by {
            let reason = format!("datanode {} ({}) {what}", node.get(), row.host);
            jobs::add(txn, &NewJob { plan, owner, reason: &reason, token: 0 })?;
        }
        Ok(Reply::Done)
    }
}

fn end_job<V: View>(txn: &mut Transaction<'_, V>, node: NodeId, service: Service, by: Option<&str>) -> Outcome<()> {
    for (job, row) in jobs::in_the_way(txn, &JobPlan::Decommission { node })? {
        let (state, result) = match (service, by) {
            (Service::Decommissioned, _) => {
                (JobState::Done, "nothing needs the datanode any more; it may be stopped".to_owned())
            }
            (Service::InService, None) => (JobState::Done, "its time is over".to_owned()),
            (Service::InService, Some(by)) => (JobState::Cancelled, format!("put in service again by {by}")),
            (Service::Decommissioning | Service::Maintenance { .. }, by) => {
                (JobState::Cancelled, format!("something else was asked for by {}", by.unwrap_or("the leader")))
            }
        };
        jobs::end(txn, job, &row, state, &result);
    }
    Ok(())
}
