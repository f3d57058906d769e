//! The leader's report on the datanodes.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::v1;
use proto::v1::admin_client::AdminClient;
use types::NodeId;

use crate::admin::Admin;
use crate::admin::space;
use crate::admin::space::RemovedSpace;
use crate::admin::status;
use crate::admin::status::DatanodeReport;
use crate::admin::volumes::{self, VolumeDetails};
use crate::boxed;
use crate::model::error::{Error, Fault};

/// A process that claims the identity of a datanode running elsewhere.
///
/// One of the two has a copy of the other's disk.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Duplicate {
    /// The id of the datanode that both processes claim.
    pub node: NodeId,
    /// The address on which the duplicate listens.
    pub address: String,
}

/// The known reason why a datanode is not alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Absence {
    Stopped,
    Refused(String),
}

/// The reports on all datanodes, with the details that [`DatanodeReport`] has no fields for.
#[derive(Debug, Default)]
pub(crate) struct DetailedReport {
    pub(crate) datanodes: Vec<DatanodeReport>,
    pub(crate) volumes: Vec<VolumeDetails>,
    pub(crate) duplicates: Vec<Duplicate>,
    pub(crate) absences: BTreeMap<NodeId, Absence>,
    /// The time for which each datanode has kept refusing new writes.
    pub(crate) busy_times: BTreeMap<NodeId, Duration>,
    pub(crate) removed: Option<RemovedSpace>,
}

impl Admin {
    /// Returns the leader's view of all datanodes.
    ///
    /// If no leader is known, it returns the view of the first member that replies.
    pub async fn report(&self) -> Result<Vec<DatanodeReport>, Error> {
        let report = self.report_with_details().await;
        report.map(|report| report.datanodes).map_err(|fault| Error::new("get the report on", "the datanodes", fault))
    }

    #[boxed]
    pub(crate) async fn report_with_details(&self) -> Result<DetailedReport, Fault> {
        let mut report = DetailedReport::default();
        let mut datanodes: Vec<v1::DatanodeReport> = Vec::new();
        loop {
            let after = datanodes.last().map_or(0, |last| last.node);
            let request = |mut member: AdminClient<_>| async move {
                member.report(v1::ReportRequest { after: Some(after) }).await
            };
            let mut page = self.call_leader_first(request).await?.into_inner();
            report.removed = report.removed.or(page.removed.map(space::removed));
            // An older namenode returns all datanodes.
            page.datanodes.retain(|datanode| datanode.node > after);
            let is_last = !page.more || page.datanodes.is_empty();
            datanodes.append(&mut page.datanodes);
            if is_last {
                break;
            }
        }
        for mut datanode in datanodes {
            for volume in std::mem::take(&mut datanode.volumes) {
                report.volumes.push(volumes::details(datanode.node, volume)?);
            }
            let node = NodeId::new(datanode.node);
            report.duplicates.extend(datanode.duplicates.drain(..).map(|address| Duplicate { node, address }));
            report.busy_times.insert(node, Duration::from_millis(datanode.busy_ms));
            if !datanode.refusal.is_empty() {
                report.absences.insert(node, Absence::Refused(std::mem::take(&mut datanode.refusal)));
            } else if datanode.stopped {
                report.absences.insert(node, Absence::Stopped);
            }
            report.datanodes.push(status::datanode(datanode)?);
        }
        Ok(report)
    }
}

impl Admin {
    /// Returns the volumes of all datanodes with their paths. Datanodes before version 0.2.0 do not report them.
    pub async fn volumes(&self) -> Result<Vec<VolumeDetails>, Error> {
        let report = self.report_with_details().await;
        report.map(|report| report.volumes).map_err(|fault| Error::new("get the volumes of", "the datanodes", fault))
    }
}
