//! Detects that all namenodes were reset to an earlier state, for example to snapshots of their machines.
//!
//! Each datanode keeps the position of an applied entry, and reports it. A leader whose log lacks that entry would use ids again,
//! and free data that it does not know. It therefore enters safe mode. A restore passes, because its log begins far ahead.

use std::time::Duration;

use namespace::command::SetPolicy;
use namespace::policy::Policy;
use proto::v1;
use tracing::error;
use types::{ClusterLevel, NodeId};

use super::ServiceContext;

/// The cluster level from which datanodes store a position.
const SINCE: ClusterLevel = ClusterLevel::new(5);
/// The time for which a heartbeat waits for the check. The next one repeats it.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Checks the position that a datanode reports, and returns the one that replaces it. Returns `None` while the datanode must keep
/// its own, because it is unchecked or safe mode is not committed.
pub(super) async fn check(
    service: &ServiceContext,
    node: NodeId,
    reported: Option<v1::LogPosition>,
) -> Option<v1::LogPosition> {
    let (term, index) = *service.state.progress.applied_entry.lock();
    match reported {
        None if service.state.progress.level.get() < SINCE => return None,
        // This leader has sent the position itself.
        Some(reported) if reported.term == term && reported.index <= index => {}
        Some(reported) => tokio::time::timeout(CHECK_TIMEOUT, compare(service, node, reported)).await.ok()??,
        None => {}
    }
    Some(v1::LogPosition { term, index })
}

async fn compare(
    service: &ServiceContext,
    node: NodeId,
    v1::LogPosition { term, index }: v1::LogPosition,
) -> Option<()> {
    if !service.state.raft.contradicts(term, index).await? {
        return Some(());
    }
    error!(%node, term, index, "a datanode knows a log entry that is lost: the namenodes were rolled back; entering safe mode");
    // An unchanged policy keeps its author, so an operator's safe mode ends first. Both commands share an entry.
    let set = |value| SetPolicy { policy: Policy::SafeMode, value, by: Some(proto::ROLLBACK_CHECK.to_owned()) }.into();
    service.propose(vec![set(None), set(Some(1))]).await.ok().map(drop)
}
