//! The registrations and service states of datanodes.

use minicbor::{Decode, Encode};
use types::{NodeId, StorageId, Timestamp};

use crate::model::key;
use crate::model::view::RowWrite;

/// The registration of a datanode.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NodeRow {
    /// The datanode id. It is zero in the `RegisterDatanode` of a node that has no id yet.
    #[n(0)]
    pub id: NodeId,
    /// The host name, which is unique per machine. Two replicas of a block are never placed on one host.
    #[n(1)]
    pub host: String,
    /// The address of the transfer server, as `ip:port`.
    #[n(2)]
    pub transfer: String,
    #[n(3)]
    pub rack: String,
    #[n(4)]
    pub storages: Vec<StorageId>,
    /// The service state, or `None` while in service. `RegisterDatanode` does not change it.
    #[n(5)]
    pub service: Option<ServiceState>,
}

impl NodeRow {
    pub fn service(&self) -> ServiceState {
        self.service.unwrap_or_default()
    }
}

impl RowWrite {
    /// Returns whether the write changes a datanode row, a node key, or the drain state of a volume.
    pub fn affects_datanode(&self) -> bool {
        [key::nodes(), key::node_keys(), key::draining_volumes()]
            .iter()
            .any(|rows| rows.from <= self.key && self.key < rows.to)
    }
}

/// The administrative state of a datanode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub enum ServiceState {
    #[default]
    #[n(0)]
    InService,
    /// The datanode receives no new replicas, and its replicas are copied to others.
    #[n(1)]
    Decommissioning,
    /// The datanode has been drained and may be stopped.
    #[n(2)]
    Decommissioned,
    /// The datanode may be offline until the given time without triggering repair.
    #[n(3)]
    Maintenance {
        #[n(0)]
        until: Timestamp,
    },
}
