//! Past events that the cluster keeps on record until an operator acknowledges them. They need cluster level 3.

use proto::v1;
use proto::v1::incident::Kind;
use types::{InodeId, Timestamp};

use crate::admin::Admin;
use crate::model::error::Error;

/// The kind of an [`Incident`], which defines its subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum IncidentKind {
    /// Replicas were damaged or missing. The subject is their storage id.
    LostReplicas,
    /// A client lost writes that it had acknowledged. The subject describes the client, and the detail lists paths.
    LostWrites,
    /// The metadata was restored. `first` is the time of the backup.
    Restore,
    /// Changes were deleted from a feed before their delivery. The subject names the bucket and the target.
    LostNotifications,
}

/// A record of past events with the same kind and subject, kept until an operator acknowledges it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incident {
    /// The kind of the events.
    pub kind: IncidentKind,
    /// The affected component, as defined by [`IncidentKind`].
    pub subject: String,
    /// Additional information, depending on the kind.
    pub detail: String,
    /// The number of events.
    pub count: u64,
    /// The time of the first event.
    pub first: Timestamp,
    /// The time of the latest event.
    pub last: Timestamp,
}

/// Decodes incidents, skipping unknown kinds.
pub(crate) fn from_wire(incidents: Vec<v1::Incident>) -> Vec<Incident> {
    let incident = |wire: v1::Incident| {
        let kind = match wire.kind() {
            Kind::LostReplicas => IncidentKind::LostReplicas,
            Kind::LostWrites => IncidentKind::LostWrites,
            Kind::Restore => IncidentKind::Restore,
            Kind::LostNotifications => IncidentKind::LostNotifications,
            Kind::Unspecified => return None,
        };
        let first = Timestamp::from_nanos(wire.first);
        let last = Timestamp::from_nanos(wire.last);
        Some(Incident { kind, subject: wire.subject, detail: wire.detail, count: wire.count, first, last })
    };
    incidents.into_iter().filter_map(incident).collect()
}

impl Admin {
    /// Returns the unacknowledged incidents, ordered by their latest event.
    pub async fn incidents(&self) -> Result<Vec<Incident>, Error> {
        let reply = self.call_leader(|mut leader| async move { leader.examine(v1::ExamineRequest {}).await }).await;
        reply
            .map(|reply| from_wire(reply.into_inner().incidents))
            .map_err(|fault| Error::new("list", "the incidents", fault))
    }

    /// Acknowledges and removes the incidents that have no event after `until`.
    pub async fn acknowledge(&self, until: Timestamp) -> Result<(), Error> {
        let request = v1::AcknowledgeRequest { until: until.nanos(), by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.acknowledge(request).await }
        });
        reply.await.map(drop).map_err(|fault| Error::new("acknowledge", "the incidents", fault))
    }

    /// Records that `client` has lost `count` acknowledged writes in the given files or directories.
    pub async fn report_lost_writes(&self, client: &str, count: u64, inodes: &[InodeId]) -> Result<(), Error> {
        let inodes = inodes.iter().map(|inode| inode.get()).collect();
        let request = v1::ReportLostWritesRequest { client: client.to_owned(), count, inodes };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.report_lost_writes(request).await }
        });
        reply.await.map(drop).map_err(|fault| Error::new("report", "lost writes", fault))
    }
}
