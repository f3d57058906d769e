//! Describes the open files that repair waits for.

use std::collections::BTreeSet;

use namespace::query::{self, OpenBlock, OpenBlockCursor};
use namespace::view::{View, ViewError};
use namespace::{availability, repair};
use proto::v1;
use types::{NodeId, SessionId};

use super::ServiceContext;

/// The number of leases and of journals read per query.
const PAGE: usize = 10_000;
/// The maximum number of files that are named as obstacles to a stop.
const MAX_OBSTACLES: usize = 10;

/// Returns the files whose writers do not follow a recall.
pub(super) fn overdue(service: &ServiceContext) -> Result<Vec<v1::DegradedOpenFile>, ViewError> {
    let guard = service.state.store.state();
    let state = guard.snapshot();
    service.leader.redundancy.overdue_open_blocks().iter().map(|open| describe(&state, open)).collect()
}

/// Returns files whose open block awaits repair, and would lose another replica if these datanodes stopped.
pub(super) fn on_datanodes(
    service: &ServiceContext,
    stopping: &BTreeSet<NodeId>,
) -> Result<Vec<v1::DegradedOpenFile>, ViewError> {
    let guard = service.state.store.state();
    let state = guard.snapshot_for_scan();
    let facts = service.datanodes.repair_facts();
    let is_obstacle = |open: &OpenBlock| {
        availability::is_served_by(&open.row, &facts, stopping) && repair::awaits_commit(open.block, &open.row, &facts)
    };
    let mut cursor = OpenBlockCursor::default();
    let mut obstacles = Vec::new();
    while !cursor.is_finished() && obstacles.len() < MAX_OBSTACLES {
        obstacles.extend(cursor.next_blocks(&state, PAGE)?.into_iter().filter(is_obstacle));
    }
    obstacles.iter().take(MAX_OBSTACLES).map(|open| describe(&state, open)).collect()
}

fn describe(state: &dyn View, open: &OpenBlock) -> Result<v1::DegradedOpenFile, ViewError> {
    let inode = open.block.inode();
    Ok(v1::DegradedOpenFile {
        inode: inode.get(),
        path: query::path(state, inode)?.unwrap_or_default(),
        session: open.writer.map_or(0, SessionId::get),
        client: open.writer.map_or(Ok(None), |writer| query::client_of(state, writer))?.unwrap_or_default(),
        journal: open.is_journal,
    })
}
