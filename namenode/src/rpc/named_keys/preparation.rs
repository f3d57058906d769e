//! Makes all members unwrap versions before the leader proposes them.
//!
//! A failure, or a change of the leader, thus leaves no pending state. A minority may be down: a member unwraps all versions before it
//! serves again, and a lost machine must not prevent the rotation of a key.

use std::time::{Duration, Instant};

use encryption::KeyId;
use futures::future::join_all;
use master_keys::{MAX_BATCH, VaultSettings};
use namespace::named_key::{KeyVersionId, WrappedSecret};
use proto::v1;
use proto::v1::raft_client::RaftClient;
use tonic::Status;
use tonic::transport::Endpoint;

use super::conflict;
use crate::rpc::ServiceContext;

/// The interval at which a member that has not answered is checked for other signs of life.
const LIVENESS_INTERVAL: Duration = Duration::from_secs(2);
/// The time for a member's answer, which may take a request to each of two key services.
const ANSWER_TIMEOUT: Duration = VaultSettings::MAX_TIMEOUT.saturating_mul(2);

/// Handles the leader's request.
pub(in crate::rpc) async fn prepare(
    service: &ServiceContext,
    v1::PrepareKeysRequest { master_key, versions }: v1::PrepareKeysRequest,
) -> v1::PrepareKeysReply {
    if versions.len() > MAX_BATCH {
        return v1::PrepareKeysReply { error: format!("the request has more than {MAX_BATCH} versions") };
    }
    let decode = |v1::WrappedKeyVersion { key, version, ciphertext }| {
        ((KeyId::new(key), version), WrappedSecret { master_key: master_key.clone(), ciphertext })
    };
    let result = service.keyring.prepare(&master_key, versions.into_iter().map(decode).collect()).await;
    v1::PrepareKeysReply { error: result.err().map(|error| error.to_string()).unwrap_or_default() }
}

/// Fails unless every running member unwraps these versions with the current master key. Returns the members that are down.
pub(super) async fn prepare_all(
    service: &ServiceContext,
    versions: &[(KeyVersionId, WrappedSecret)],
) -> Result<Vec<u64>, Status> {
    let encode = |((key, version), wrapped): &(KeyVersionId, WrappedSecret)| v1::WrappedKeyVersion {
        key: key.get(),
        version: *version,
        ciphertext: wrapped.ciphertext.clone(),
    };
    let master_key = service.keyring.master_keys().current().map_err(conflict)?.to_owned();
    let request = v1::PrepareKeysRequest { master_key, versions: versions.iter().map(encode).collect() };
    let members: Vec<_> = service.member.roster.group().members.iter().map(|member| member.node).collect();
    let calls: Vec<_> = members.iter().map(|node| prepare_member(service, *node, request.clone())).collect();
    let replies = join_all(calls).await;
    let mut absent_members = Vec::new();
    for (node, reply) in members.iter().zip(replies) {
        match reply {
            Some(reply) if reply.error.is_empty() => {}
            Some(reply) => return Err(conflict(format!("namenode {node} cannot unwrap the key: {}", reply.error))),
            None => absent_members.push(*node),
        }
    }
    if absent_members.len() * 2 >= members.len() {
        return Err(conflict("no majority of the namenodes has unwrapped the key; see ashlar admin status"));
    }
    Ok(absent_members)
}

/// Returns the reply of a member, or `None` if it is down.
async fn prepare_member(
    service: &ServiceContext,
    node: u64,
    request: v1::PrepareKeysRequest,
) -> Option<v1::PrepareKeysReply> {
    if node == service.member.config.settings.member.node {
        return Some(prepare(service, request).await);
    }
    let roster = &service.member.roster;
    let call = async {
        let endpoint = Endpoint::from_shared(format!("http://{}", roster.address(node)?)).ok()?;
        let channel = service.member.connect(&endpoint.timeout(ANSWER_TIMEOUT)).await.ok()?;
        Some(match RaftClient::new(channel).prepare_keys(request).await {
            Ok(reply) => reply.into_inner(),
            Err(status) => v1::PrepareKeysReply { error: format!("the request failed: {}", status.message()) },
        })
    };
    tokio::pin!(call);
    loop {
        match tokio::time::timeout(LIVENESS_INTERVAL, &mut call).await {
            Ok(reply) => return reply,
            Err(_) if roster.unresponsive(Instant::now()).contains(&node) => return None,
            Err(_) => {}
        }
    }
}
