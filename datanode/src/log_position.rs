//! Keeps the last position in the Raft log that a leader has sent. A later leader that lacks this entry has been rolled back.

use std::sync::Arc;
use std::time::Duration;

use nonpoison::Mutex;
use proto::v1;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::identity::{self, LogPosition};
use crate::store::Volume;

/// The interval at which a new position is stored. It costs two syncs on each volume.
const STORE_INTERVAL: Duration = Duration::from_secs(60);

/// The position in memory, and the volumes that store it.
#[derive(Debug)]
pub(crate) struct KnownLogPosition {
    current: Mutex<Option<LogPosition>>,
    volumes: Vec<Arc<Volume>>,
}

impl KnownLogPosition {
    /// Reads the latest position on these volumes.
    pub(crate) fn load(volumes: Vec<Arc<Volume>>) -> Self {
        let read = |volume: &Arc<Volume>| {
            identity::read_log_position(&volume.root).unwrap_or_else(|error| {
                warn!(storage = %volume.storage, %error, "ignoring the recorded log position");
                None
            })
        };
        Self { current: Mutex::new(volumes.iter().filter_map(read).max()), volumes }
    }

    pub(crate) fn to_wire(&self) -> Option<v1::LogPosition> {
        self.current.lock().map(|LogPosition { term, index }| v1::LogPosition { term, index })
    }

    /// Replaces the position. A leader sends an earlier one after it has recorded the rollback.
    pub(crate) fn set(&self, v1::LogPosition { term, index }: v1::LogPosition) {
        *self.current.lock() = Some(LogPosition { term, index });
    }

    /// Stores each change at the next interval, and once more when `stop` is cancelled.
    pub(crate) async fn keep_stored(self: Arc<Self>, stop: CancellationToken) {
        let mut stored = *self.current.lock();
        while !stop.is_cancelled() {
            stop.run_until_cancelled(tokio::time::sleep(STORE_INTERVAL)).await;
            let current = *self.current.lock();
            if let Some(position) = current.filter(|_| current != stored) {
                futures::future::join_all(self.volumes.iter().map(|volume| store(volume, position))).await;
                stored = current;
            }
        }
    }
}

async fn store(volume: &Arc<Volume>, position: LogPosition) {
    if volume.has_failed() {
        return;
    }
    let job_volume = Arc::clone(volume);
    let record =
        move || job_volume.check_present().and_then(|()| identity::record_log_position(&job_volume.root, position));
    if let Ok(Err(error)) = volume.disk.run(record).await {
        warn!(storage = %volume.storage, %error, "cannot record the log position");
    }
}
