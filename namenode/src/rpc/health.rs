//! Checks whether the cluster is writable, and whether datanodes can be stopped safely.

use std::collections::BTreeSet;
use std::sync::Arc;

use namespace::replica_index::{self, BlockCursor};
use namespace::stripe::ProtectedData;
use namespace::view::ViewError;
use namespace::{availability, stripes};
use proto::v1;
use tonic::Status;
use types::{ByteSize, NodeId};

use super::ServiceContext;
use crate::datanodes::PlacementRequest;

/// The number of blocks read per query.
const PAGE: usize = 10_000;
const MAX_STOPPING: usize = 4096;

/// Returns the placement request of a writer with this replication, or with the cluster's default.
fn placement<'a>(service: &ServiceContext, replication: Option<u8>, exclude: &'a [u64]) -> PlacementRequest<'a> {
    let settings = service.member.settings.current();
    let replicas = replication.unwrap_or(settings.files.replication);
    let min_replicas = settings.min_replicas_of(replicas);
    let block_size = settings.files.block_size;
    PlacementRequest {
        replicas,
        min_replicas,
        block_size,
        exclude,
        only_node: None,
        writer_host: None,
        spread: None,
        medium: None,
        seed: 0,
    }
}

pub(super) fn writable(service: &ServiceContext, request: v1::WritableRequest) -> Result<v1::WritableReply, Status> {
    let replication =
        u8::try_from(request.replication).map_err(|_| Status::invalid_argument("the replication is above 255"))?;
    let request = placement(service, Some(replication).filter(|replication| *replication > 0), &[]);
    let [capacity, free] = service.datanodes.writable(&request);
    Ok(v1::WritableReply {
        replication: request.replicas.into(),
        capacity: capacity.get(),
        free: free.get(),
        refusal: service.datanodes.write_refusal(&request),
        safe_mode: service.member.settings.is_safe_mode(),
        coded_free: service.datanodes.writable_when_coded().map(ByteSize::get),
    })
}

pub(super) async fn check_stop(
    service: &Arc<ServiceContext>,
    request: v1::CheckStopRequest,
) -> Result<v1::CheckStopReply, Status> {
    if request.datanodes.len() > MAX_STOPPING {
        return Err(Status::invalid_argument(format!("at most {MAX_STOPPING} datanodes can be checked at once")));
    }
    service.require_leader()?;
    let refusal = service.datanodes.write_refusal(&placement(service, None, &request.datanodes));
    let stopping = request.datanodes.into_iter().map(NodeId::new).collect();
    let check = move |service: &ServiceContext| {
        let unreadable_blocks = count_unreadable(service, &stopping)?;
        let open_files = super::open_files::on_datanodes(service, &stopping)?;
        Ok(v1::CheckStopReply { unreadable_blocks, refusal, open_files })
    };
    service.read(check).await
}

/// Counts the blocks that become unreadable if these datanodes stop. Reads the state, because the background scan may
/// be outdated.
fn count_unreadable(service: &ServiceContext, stopping: &BTreeSet<NodeId>) -> Result<u64, ViewError> {
    let facts = service.datanodes.health_facts();
    sum_over_data(service, stopping, |data| match data {
        ProtectedData::Block(_, row) => availability::becomes_unreadable(row, &facts, stopping).into(),
        ProtectedData::Stripe(stripe) => stripes::unreadable_after_stop(stripe, &facts, stopping),
    })
}

/// Sums `count` over the replicated blocks and the stripes of some datanodes. `count` may also be called for other
/// data.
pub(super) fn sum_over_data(
    service: &ServiceContext,
    nodes: &BTreeSet<NodeId>,
    count: impl Fn(&ProtectedData) -> u64,
) -> Result<u64, ViewError> {
    let facts = service.datanodes.health_facts();
    let guard = service.state.store.state();
    let state = guard.snapshot_for_scan();
    let locations = facts.members.values().map(|member| member.candidate.location);
    let mut volumes: Vec<_> =
        locations.filter(|location| nodes.contains(&location.node)).map(|location| location.storage).collect();
    // The facts do not name the datanode of a failed or absent volume.
    volumes.extend(
        replica_index::volume_bytes(&state)?
            .unwrap_or_default()
            .into_keys()
            .filter(|storage| !facts.members.contains_key(storage)),
    );
    let mut cursor = BlockCursor::on_volumes(&state, volumes)?;
    let mut sum = 0;
    while !cursor.is_finished() {
        let page = cursor.next_data(&state, PAGE)?;
        service.metrics.leader.add_scanned("request", page.len());
        sum += page.iter().map(&count).sum::<u64>();
    }
    Ok(sum)
}
