//! Adds and removes members of the Raft group, and truncates the log, at an operator's request.

use std::time::Duration;

use proto::v1;
use proto::v1::admin_client::AdminClient;
use tls::NodeAddress;
use tonic::Status;
use tonic::transport::Endpoint;
use types::{ClusterLevel, DiskId};

use super::ServiceContext;
use crate::rpc::parts;
use crate::state::raft::{ChangeError, ChangeFailure, GroupMember, MembershipChange};

/// How long to wait for the status of the namenode that is being added.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to wait for the joint phase of a change to end.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Adds the namenode at `address` to the group, and returns its node id.
pub(super) async fn add(service: &ServiceContext, address: &str) -> Result<u64, Status> {
    let address = &address.parse::<NodeAddress>().map_err(|error| Status::invalid_argument(error.to_string()))?;
    service.member.config.check_address(address).map_err(Status::invalid_argument)?;
    // Check this before contacting the new namenode, so that a refused request has no effect.
    if !service.state.raft.leadership().serving {
        return Err(to_status(&ChangeError::NotLeader.into()));
    }
    let unreachable_error = |reason: String| {
        Status::unavailable(format!("no namenode answers at {address} ({reason}); start it first: ashlar namenode"))
    };
    let response = tokio::time::timeout(STATUS_TIMEOUT, fetch_status(&service.member, address)).await;
    let status = response.map_err(|_| unreachable_error("it is silent".to_owned()))?.map_err(unreachable_error)?;
    if status.cluster != service.member.config.cluster.as_bytes() {
        return Err(Status::invalid_argument(format!("the namenode at {address} belongs to another cluster")));
    }
    let Ok(disk) = <[u8; 16]>::try_from(status.disk.as_slice()) else {
        let text =
            format!("the directory of the namenode at {address} has no disk id; create it with ashlar init --join");
        return Err(Status::invalid_argument(text));
    };
    let level = ClusterLevel::reported(status.highest_level);
    let required_level = service.state.progress.level.get();
    if level < required_level {
        let text = format!(
            "the namenode at {address} supports cluster level {level}, but the cluster has {required_level}: upgrade its \
             program first"
        );
        return Err(Status::failed_precondition(text));
    }
    let member = GroupMember { node: status.node, address: address.to_string(), disk: Some(DiskId::from_bytes(disk)) };
    let group = service.member.roster.group();
    if group.member(member.node) != Some(&member) {
        service.state.raft.change(MembershipChange::Add(member)).await.map_err(|failure| to_status(&failure))?;
    }
    Ok(status.node)
}

async fn fetch_status(local: &parts::MemberContext, address: &NodeAddress) -> Result<v1::StatusReply, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| super::error_chain(&error))?;
    let result = local.connect(&endpoint.connect_timeout(STATUS_TIMEOUT)).await;
    let channel = result.map_err(|error| super::error_chain(&error))?;
    let mut client = AdminClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE);
    let reply = client.status(v1::StatusRequest {}).await.map_err(|status| status.message().to_owned())?;
    Ok(reply.into_inner())
}

/// Removes a member permanently. Idempotent.
pub(super) async fn remove(service: &ServiceContext, node: u64) -> Result<(), Status> {
    if !(service.state.raft.leadership().serving && service.member.roster.group().removed.contains(&node)) {
        service.state.raft.change(MembershipChange::Remove(node)).await.map_err(|failure| to_status(&failure))?;
    }
    let result = tokio::time::timeout(SETTLE_TIMEOUT, service.member.roster.settled()).await;
    result.map_err(|_| Status::unknown(format!("the removal of node {node} is not finished yet; check the status")))
}

/// Flushes the state and truncates the log. Returns the persisted index.
pub(super) async fn snapshot(service: &ServiceContext) -> Result<u64, Status> {
    let store = service.state.store.clone();
    let failures = service.lifetime.failures.clone();
    let flush = move || match store.flush().and_then(|()| store.persisted()) {
        Ok(index) => index,
        // As in the flush thread, a failed sync must not be retried.
        Err(error) => failures.abort("flush", error),
    };
    let result = tokio::task::spawn_blocking(flush).await;
    let index = result.map_err(|error| Status::internal(error.to_string()))?;
    service.state.progress.persisted.raise(index);
    service.state.raft.truncate_log();
    Ok(index)
}

fn to_status(failure: &ChangeFailure) -> Status {
    let text = failure.to_string();
    match failure {
        ChangeFailure::Refused(error) => match error {
            ChangeError::Taken(_) | ChangeError::Removed(_) => Status::already_exists(text),
            ChangeError::NotMember(_) => Status::not_found(text),
            ChangeError::Full => Status::resource_exhausted(text),
            ChangeError::Pending => Status::aborted(text),
            ChangeError::NotLeader | ChangeError::IsLeader(_) | ChangeError::NoQuorum { .. } => {
                Status::failed_precondition(text)
            }
        },
        ChangeFailure::Lost(_) => Status::unknown(text),
    }
}
