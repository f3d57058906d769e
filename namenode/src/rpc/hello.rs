//! The greeting with which a namenode introduces itself to another member.

use proto::v1;
use types::ClusterLevel;

use crate::rpc::ServiceContext;

/// Returns the greeting with which this member identifies itself to `to`.
pub(super) fn hello(service: &ServiceContext, to: u64) -> v1::RaftHello {
    let own = service.member.roster.local();
    v1::RaftHello {
        to,
        disk: own.disk.map_or_else(Vec::new, |disk| disk.as_bytes().to_vec()),
        instance: own.instance,
        address: own.address.to_string(),
        level: ClusterLevel::HIGHEST.get(),
        version: crate::VERSION.to_owned(),
    }
}
