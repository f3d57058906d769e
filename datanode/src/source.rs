//! A replica that this datanode reads from.

use std::net::SocketAddr;

use proto::{WireError, v1};
use tls::PublicKey;
use types::StorageId;

use crate::connection::DatanodePeer;

/// A volume or a decoder, and the address of its datanode.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaSource {
    pub(crate) storage: StorageId,
    pub(crate) peer: DatanodePeer,
    /// Set if the namenode has not received a heartbeat of the datanode recently.
    pub(crate) silent: bool,
}

impl ReplicaSource {
    pub(crate) fn read(location: &v1::Location) -> Result<Self, WireError> {
        let key = proto::location_key(location)?.map(PublicKey::from_bytes);
        let address = location.transfer.parse::<SocketAddr>().ok();
        let invalid_address = WireError { field: "Location.transfer", problem: "is not ip:port" };
        let peer = DatanodePeer { address: address.ok_or(invalid_address)?, key };
        Ok(Self { storage: proto::location_storage(location)?, peer, silent: location.silent })
    }
}
