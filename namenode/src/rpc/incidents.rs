//! Records, lists and acknowledges incidents.

use std::sync::Arc;

use namespace::command::{AcknowledgeIncidents, ReportLostWrites};
use namespace::incident::{self, IncidentKind};
use namespace::query;
use namespace::view::ViewError;
use proto::v1;
use proto::v1::incident::Kind;
use tonic::Status;
use tracing::warn;
use types::{InodeId, Timestamp};

use super::{ServiceContext, jobs};

/// The limits on the number of paths in a stored report, and on the bytes of each text.
const MAX_PATHS: usize = 5;
const MAX_TEXT: usize = 512;

pub(super) fn list(service: &ServiceContext) -> Result<Vec<v1::Incident>, ViewError> {
    let wire = |incident: incident::Incident| {
        let kind = match incident.kind {
            IncidentKind::LostReplicas => Kind::LostReplicas,
            IncidentKind::LostWrites => Kind::LostWrites,
            IncidentKind::Restore => Kind::Restore,
            IncidentKind::LostNotifications => Kind::LostNotifications,
        };
        let incident::Incident { subject, detail, count, first, last, .. } = incident;
        v1::Incident { kind: kind.into(), subject, detail, count, first: first.nanos(), last: last.nanos() }
    };
    Ok(incident::unacknowledged(&*service.state.store)?.into_iter().map(wire).collect())
}

pub(super) async fn report_lost_writes(
    service: &Arc<ServiceContext>,
    request: v1::ReportLostWritesRequest,
) -> Result<(), Status> {
    let v1::ReportLostWritesRequest { mut client, count, inodes } = request;
    let path = |service: &ServiceContext, inode: &u64| {
        let path = query::path(&*service.state.store, InodeId::new(*inode))?;
        Ok(path.map_or_else(|| format!("inode {inode}"), |path| String::from_utf8_lossy(&path).into_owned()))
    };
    let paths: Vec<String> =
        service.read(move |service| inodes.iter().take(MAX_PATHS).map(|inode| path(service, inode)).collect()).await?;
    let mut paths = paths.join(", ");
    for text in [&mut client, &mut paths] {
        text.truncate(text.floor_char_boundary(MAX_TEXT));
    }
    warn!(client, count, paths, "client reported lost writes");
    jobs::submit(service, ReportLostWrites { client, paths, count }.into()).await.map(drop)
}

pub(super) async fn acknowledge(service: &ServiceContext, until: u64) -> Result<(), Status> {
    jobs::submit(service, AcknowledgeIncidents { until: Timestamp::from_nanos(until) }.into()).await.map(drop)
}
