//! Builds the hello message that identifies a namenode to another member.

use proto::v1;
use types::ClusterLevel;

use crate::rpc::ServiceContext;

/// Returns this member's hello for the member `to`.
pub(super) fn hello(service: &ServiceContext, to: u64) -> v1::RaftHello {
    let local = service.member.roster.local();
    v1::RaftHello {
        to,
        disk: local.disk.map_or_else(Vec::new, |disk| disk.as_bytes().to_vec()),
        instance: local.instance,
        address: local.address.to_string(),
        level: ClusterLevel::HIGHEST.get(),
        version: crate::VERSION.to_owned(),
    }
}
