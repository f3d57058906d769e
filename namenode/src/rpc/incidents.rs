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
use crate::clients::server_reports::Reporter;

/// The limits on the number of paths in a stored report, and on the bytes of each text.
const MAX_PATHS: usize = 5;
const MAX_TEXT: usize = 512;
/// The number of a user's clients that get an incident of their own. The state keeps 32, so one user cannot evict those of all others.
const MAX_CLIENTS_OF_USER: usize = 4;
const FURTHER_CLIENTS: &str = "further clients";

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
    reporter: Reporter,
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
    let signature = reporter.signature();
    for text in [&mut client, &mut paths] {
        text.truncate(text.floor_char_boundary(MAX_TEXT - signature.len()));
    }
    client += &signature;
    warn!(client, count, paths, "client reported lost writes");
    // Concurrent reports would all see the same count.
    let _turn = service.clients.lost_writes.lock().await;
    let incidents = service.read(|service| incident::unacknowledged(&*service.state.store)).await?;
    let client = choose_subject(reporter, client, &incidents);
    jobs::submit(service, ReportLostWrites { client, paths, count }.into()).await.map(drop)
}

/// Returns the name of a client, or the one that the clients of its user share beyond their limit.
fn choose_subject(reporter: Reporter, client: String, incidents: &[incident::Incident]) -> String {
    let subjects = || incidents.iter().map(|incident| &incident.subject);
    if reporter.has_reached(MAX_CLIENTS_OF_USER, subjects()) && subjects().all(|known| *known != client) {
        format!("{FURTHER_CLIENTS}{}", reporter.signature())
    } else {
        client
    }
}

pub(super) async fn acknowledge(service: &ServiceContext, until: u64) -> Result<(), Status> {
    jobs::submit(service, AcknowledgeIncidents { until: Timestamp::from_nanos(until) }.into()).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_clients_of_one_user_take_five_incidents() {
        let mut incidents: Vec<incident::Incident> = Vec::new();
        for number in 0..40 {
            let subject = choose_subject(Reporter::User(7), format!("{number} (uid 7)"), &incidents);
            incidents.retain(|known| known.subject != subject);
            let (first, last) = (Timestamp::EPOCH, Timestamp::EPOCH);
            let kind = IncidentKind::LostWrites;
            incidents.push(incident::Incident { kind, subject, detail: String::new(), count: 1, first, last });
        }
        assert_eq!(incidents.len(), MAX_CLIENTS_OF_USER + 1);
        for (reporter, client) in
            [(Reporter::User(7), "0 (uid 7)"), (Reporter::User(8), "0 (uid 8)"), (Reporter::Trusted, "0")]
        {
            assert_eq!(choose_subject(reporter, client.to_owned(), &incidents), client);
        }
    }
}
