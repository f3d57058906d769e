//! Handles the invitation, joining and expulsion of nodes.

use std::sync::Arc;
use std::time::Duration;

use namespace::command::{ExpelNode, InviteNode, JoinNode};
use namespace::identity::PublicKey;
use namespace::query::{self, KeyedNode};
use namespace::repair::drain;
use namespace::stripe::ProtectedData;
use namespace::stripes;
use namespace::view::ViewError;
use proto::v1;
use tonic::Status;
use tracing::info;
use types::NodeId;

use super::ServiceContext;
use super::access::Requester;

/// How long an invitation may be used.
const INVITATION_TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// Reads a public key from a message.
pub(super) fn public_key(bytes: &[u8]) -> Result<PublicKey, Status> {
    let bytes = bytes.try_into().map_err(|_| Status::invalid_argument("a public key must have 32 bytes"))?;
    Ok(PublicKey::from_bytes(bytes))
}

pub(super) async fn invite(
    service: &ServiceContext,
    request: v1::InviteNodeRequest,
) -> Result<v1::InviteNodeReply, Status> {
    let v1::InviteNodeRequest { name, key, replace, by: _ } = request;
    let valid_nanos = u64::try_from(INVITATION_TTL.as_nanos()).expect("the invitation TTL fits in u64");
    let expires = service.now().saturating_add(INVITATION_TTL);
    let invite = InviteNode { name, key: public_key(&key)?, valid_nanos, replace };
    super::jobs::submit(service, invite.into()).await?;
    Ok(v1::InviteNodeReply { expires: expires.nanos() })
}

pub(super) async fn expel(
    service: &Arc<ServiceContext>,
    request: v1::ExpelNodeRequest,
) -> Result<v1::ExpelNodeReply, Status> {
    let v1::ExpelNodeRequest { name, force, by } = request;
    if !service.state.raft.leadership().serving {
        return Err(Status::failed_precondition("this member is not the leader"));
    }
    let node = find(service, &name).map_err(|error| Status::internal(error.to_string()))?;
    let name = node.as_ref().map_or(name, |node| node.name.clone());
    let datanode = node.and_then(|node| node.datanode);
    if let Some(datanode) = datanode.filter(|_| !force) {
        let reader = Arc::clone(service);
        let result = tokio::task::spawn_blocking(move || count_last_replicas(&reader, datanode)).await;
        let last_replica_count = result
            .map_err(|error| Status::internal(error.to_string()))?
            .map_err(|error| Status::internal(error.to_string()))?;
        if last_replica_count > 0 {
            let blocks = types::count(last_replica_count, "block", "blocks");
            let node = datanode.get();
            let text = format!(
                "{name} has the only good replica of {blocks}, which would be lost; \
                 copy them with ashlar admin decommission {node}, or add --force"
            );
            return Err(Status::failed_precondition(text));
        }
    }
    if let Err(refusal) =
        super::jobs::submit(service, ExpelNode { name: name.clone(), by: super::jobs::operator_name(by)? }.into()).await
    {
        // The request may be repeated, as after a lost reply.
        let is_repeated =
            service.member.config.credentials.is_some() && refusal.code() == tonic::Code::FailedPrecondition;
        let datanode = service.datanodes.expelled(&name).filter(|_| is_repeated).ok_or(refusal)?;
        return Ok(v1::ExpelNodeReply { name, datanode: datanode.get() });
    }
    if let Some(datanode) = datanode {
        service.datanodes.mark_dead(datanode);
    }
    info!(name, "node expelled");
    Ok(v1::ExpelNodeReply { name, datanode: datanode.map_or(0, NodeId::get) })
}

/// Registers the key of a node. The requester must have authenticated with an invitation key.
pub(super) async fn join(
    service: &ServiceContext,
    requester: &Requester,
    request: &v1::JoinNodeRequest,
) -> Result<v1::JoinNodeReply, Status> {
    let Requester::Invited { name, invitation } = requester else {
        return Err(Status::permission_denied(
            "a node needs an invitation to join; create one with ashlar admin invite",
        ));
    };
    if !service.state.raft.leadership().serving {
        return Ok(v1::JoinNodeReply { node: None, leader: service.not_leader().leader });
    }
    let join = JoinNode { invitation: *invitation, key: public_key(&request.key)? };
    super::jobs::submit(service, join.into()).await?;
    info!(%name, "node joined");
    let node = v1::JoinedNode {
        name: name.to_string(),
        cluster: service.member.config.cluster.as_bytes().to_vec(),
        namenodes: service.member.roster.member_addresses().iter().map(ToString::to_string).collect(),
    };
    Ok(v1::JoinNodeReply { node: Some(node), leader: String::new() })
}

/// Returns the node with this name, or the one whose datanode has this id.
fn find(service: &ServiceContext, name: &str) -> Result<Option<KeyedNode>, ViewError> {
    let nodes = query::keyed_nodes(&*service.state.store)?;
    let datanode_id = name.parse().ok().map(NodeId::new);
    Ok(nodes.into_iter().find(|node| node.name == name || datanode_id.is_some() && node.datanode == datanode_id))
}

/// Counts the blocks that would be lost without a datanode. Unlike the background scan, it includes blocks that were
/// just written.
fn count_last_replicas(service: &ServiceContext, datanode: NodeId) -> Result<u64, ViewError> {
    let facts = service.datanodes.repair_facts();
    super::health::sum_over_data(service, &[datanode].into(), |data| match data {
        ProtectedData::Block(_, row) => drain::depends_on(row, &facts, datanode).into(),
        ProtectedData::Stripe(stripe) => stripes::lost_without(stripe, &facts, datanode),
    })
}
