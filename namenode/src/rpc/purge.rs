//! Removes replaced and deleted values from the files of this member: its checkpoints, its log and its tables.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use proto::v1;
use tokio::time::Instant;
use tonic::{Request, Status};
use tracing::info;

use super::peer::RpcPeer;
use super::{ServiceContext, jobs, membership};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// The idle time after which a checkpoint is released early. A member that pulls one uses it more often.
const CHECKPOINT_IDLE: Duration = Duration::from_secs(2);

pub(super) async fn serve(
    service: &Arc<ServiceContext>,
    request: Request<v1::PurgeStateRequest>,
) -> Result<v1::PurgeStateReply, Status> {
    let from = RpcPeer::source_of(&request);
    let v1::PurgeStateRequest { index, by, timeout_ms } = request.into_inner();
    let by = jobs::operator_name(by)?;
    let purge = StatePurge { service, deadline: Instant::now() + Duration::from_millis(timeout_ms).min(MAX_TIMEOUT) };
    let result = service.lifetime.stop.run_until_cancelled(purge.run(index)).await;
    let result = result.unwrap_or_else(|| Err(Status::failed_precondition("the namenode is stopping")));
    service.audit_operator(from, by, "PurgeState", format!("log index {index}"), result).await?;
    info!(index, "state purged");
    Ok(v1::PurgeStateReply {})
}

struct StatePurge<'a> {
    service: &'a Arc<ServiceContext>,
    deadline: Instant,
}

impl StatePurge<'_> {
    async fn run(&self, index: u64) -> Result<(), Status> {
        let state = &self.service.state;
        while state.progress.applied.get() < index {
            self.pause("it has not applied the latest changes").await?;
        }
        // A checkpoint also holds back the truncation of the log.
        let checkpoints = entries(state.store.dir().parent(), |name| name.starts_with("state-"))?;
        while checkpoints.iter().any(|path| path.exists()) {
            state.exports.expire(CHECKPOINT_IDLE);
            self.pause("a backup or another namenode still reads a checkpoint").await?;
        }
        membership::snapshot(self.service).await?;
        // The leader permits the truncation once every member has flushed, as each does in its own purge.
        while !state.raft.erase_log(index).await {
            state.raft.truncate_log();
            self.pause("another namenode still needs its log").await?;
        }
        self.rewrite_tables().await
    }

    async fn rewrite_tables(&self) -> Result<(), Status> {
        let store = self.service.state.store.clone();
        let sequence = store.sequence();
        while store.has_reader_before(sequence) {
            self.pause("a check such as fsck still reads an earlier state").await?;
        }
        let tables = entries(Some(store.dir()), |name| Path::new(name).extension().is_some_and(|end| end == "sst"))?;
        let compaction = self.service.lifetime.tasks.spawn_blocking(move || store.compact());
        // The compaction reports no error. It has succeeded if the old tables are gone.
        while !compaction.is_finished() || tables.iter().any(|path| path.exists()) {
            self.pause("its state is not rewritten yet").await?;
        }
        Ok(())
    }

    /// Waits for the next poll, or fails with the obstacle at the deadline.
    async fn pause(&self, obstacle: &str) -> Result<(), Status> {
        if Instant::now() >= self.deadline {
            return Err(Status::failed_precondition(format!("the time is up, and {obstacle}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

fn entries(dir: Option<&Path>, is_wanted: impl Fn(&str) -> bool) -> Result<Vec<PathBuf>, Status> {
    let dir = dir.unwrap_or(Path::new("."));
    let paths =
        dir.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>());
    let mut paths = paths.map_err(|error| Status::internal(format!("cannot list {}: {error}", dir.display())))?;
    paths.retain(|path| path.file_name().and_then(|name| name.to_str()).is_some_and(&is_wanted));
    Ok(paths)
}
