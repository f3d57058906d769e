//! Past events that stay on record until an operator acknowledges them.

use minicbor::{Decode, Encode};
use types::{ClusterLevel, Timestamp};

use crate::model::key;
use crate::model::rows::Rows;
use crate::model::view::{View, ViewError};

/// Incidents of one kind that are kept. The incident with the oldest last event is evicted.
const MAX_OF_KIND: usize = 32;
/// The bytes that are kept of a subject or a detail.
const MAX_TEXT: usize = 512;

/// The kind of an [`Incident`], which defines its subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum IncidentKind {
    /// Replicas were damaged or gone. The subject is the id of their storage.
    #[n(0)]
    LostReplicas,
    /// A client lost writes that it had acknowledged. The subject describes the client, and the detail has paths.
    #[n(1)]
    LostWrites,
    /// The state was restored. `first` is the time of the backup.
    #[n(2)]
    Restore,
    /// Events were deleted before their delivery. The subject names the bucket and the target. From level 4 on.
    #[n(3)]
    LostNotifications,
}

/// Events of one kind and subject.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Incident {
    #[n(0)]
    pub kind: IncidentKind,
    #[n(1)]
    pub subject: String,
    /// The detail text of the last event.
    #[n(2)]
    pub detail: String,
    #[n(3)]
    pub count: u64,
    #[n(4)]
    pub first: Timestamp,
    #[n(5)]
    pub last: Timestamp,
}

/// All incidents, in the order of their last events.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct IncidentsRow {
    #[n(0)]
    pub(crate) incidents: Vec<Incident>,
}

impl IncidentsRow {
    pub(crate) const SINCE: ClusterLevel = ClusterLevel::new(3);

    pub(crate) fn load(view: &dyn View) -> Result<Self, ViewError> {
        Ok(view.row(key::INCIDENTS)?.unwrap_or_default())
    }

    /// Adds an incident, or merges it with the one of the same kind and subject.
    pub(crate) fn record(&mut self, mut new: Incident) {
        for text in [&mut new.subject, &mut new.detail] {
            text.truncate(text.floor_char_boundary(MAX_TEXT));
        }
        let incidents = &mut self.incidents;
        let of_kind: Vec<usize> = (0..incidents.len()).filter(|at| incidents[*at].kind == new.kind).collect();
        if let Some(at) = of_kind.iter().find(|at| incidents[**at].subject == new.subject) {
            let old = incidents.remove(*at);
            (new.count, new.first) = (new.count.saturating_add(old.count), new.first.min(old.first));
        } else if of_kind.len() >= MAX_OF_KIND {
            incidents.remove(of_kind[0]);
        }
        incidents.push(new);
    }
}

/// Returns the incidents that are not acknowledged, in the order of their last events.
pub fn unacknowledged(view: &dyn View) -> Result<Vec<Incident>, ViewError> {
    Ok(IncidentsRow::load(view)?.incidents)
}
