//! The scrubber, which continuously verifies the complete and the open replicas of a volume against their checksums.
//!
//! 1. Every byte is read at least once per `scrub_interval`. A round takes three quarters of the interval. Half of that
//!    time is spread over the bytes and half over the buckets, so that a round over an empty volume is paced too.
//! 2. Reads wait until the disk is idle, unless the scrubber would fall behind its schedule.
//! 3. Suspect replicas, on which a read has failed, are verified first.
//! 4. Damage is confirmed by a second read and then reported. It is never repaired in place: the leader orders a new
//!    replica elsewhere.
//! 5. A requested pass is not paced, and uses all idle time of the disk.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};
use types::inventory::BUCKETS;
use types::{BlockId, GenStamp};

use crate::disk::DiskStopped;
use crate::inventory;
use crate::node::NodeContext;
use crate::store::{ReplicaVerifier, ScrubCursor, StoreError, Volume};

/// The interval at which the progress is saved.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// The lower and upper bounds of the time for which a read yields to other jobs.
const DELAY_BOUNDS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(10));
/// The longest pause within a replica, whose file stays open during the pause.
const MAX_PAUSE_IN_REPLICA: Duration = Duration::from_secs(1);

/// The reason why the scrubber has stopped.
enum ScrubExit {
    Stopped,
    Failed(String),
}

impl From<DiskStopped> for ScrubExit {
    fn from(error: DiskStopped) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Scrubs a volume until `stop` is cancelled or the volume fails.
pub(crate) async fn run(node: Arc<NodeContext>, volume: Arc<Volume>, stop: CancellationToken) {
    let round = node.settings.scrub_interval.mul_f64(0.75);
    let now = Instant::now();
    let mut scrubber = Scrubber { node, volume, stop, round, due: now, last_saved: now };
    loop {
        match scrubber.scrub_bucket().await {
            Ok(()) => {}
            Err(ScrubExit::Stopped) => {
                let volume = Arc::clone(&scrubber.volume);
                return save_progress(&volume).await;
            }
            Err(ScrubExit::Failed(reason)) => {
                return debug!(storage = %scrubber.volume.storage, reason, "scrubbing of the volume stopped");
            }
        }
    }
}

struct Scrubber {
    node: Arc<NodeContext>,
    volume: Arc<Volume>,
    stop: CancellationToken,
    /// The target duration of a round over the volume.
    round: Duration,
    /// The time at which the work done so far is scheduled to end.
    due: Instant,
    last_saved: Instant,
}

impl Scrubber {
    /// Verifies the remaining replicas of the current bucket.
    async fn scrub_bucket(&mut self) -> Result<(), ScrubExit> {
        self.check_suspects().await?;
        let ScrubCursor { bucket, started, after } = self.volume.scrub_cursor();
        let names = match self.run_idle(Duration::ZERO, move |volume| volume.replicas_to_scrub(bucket)).await? {
            Ok(names) => names,
            Err(error) => {
                // The bucket stays current, so that unverified replicas do not count as verified.
                warn!(storage = %self.volume.storage, %error, "cannot list a part of the volume");
                return self.pace(self.bucket_budget(), Duration::MAX).await;
            }
        };
        for (block, generation) in names {
            if after.is_some_and(|after| block <= after) {
                continue;
            }
            self.verify_replica(block, generation).await?;
            self.volume.advance_scrub(bucket, block);
            self.check_suspects().await?;
            if self.volume.scrub_cursor().started != started {
                // A requested pass has restarted the round.
                return Ok(());
            }
        }
        let was_requested = self.volume.has_requested_pass();
        // A requested pass also reports missing replicas.
        if was_requested {
            match inventory::count(&self.node, &self.volume, bucket).await {
                Ok(bucket_count) => (0..bucket_count.lost).for_each(|_| self.volume.record_scrub_damage()),
                Err(error) => warn!(storage = %self.volume.storage, %error, "cannot count a part of the volume"),
            }
        }
        self.volume.finish_scrub_bucket(bucket);
        if was_requested && !self.volume.has_requested_pass() {
            info!(storage = %self.volume.storage, "scrub pass finished");
            self.save_progress().await;
        } else if self.last_saved.elapsed() >= SAVE_INTERVAL {
            self.save_progress().await;
        }
        self.pace(self.bucket_budget(), Duration::MAX).await
    }

    /// Verifies all suspect replicas (invariant 3).
    async fn check_suspects(&mut self) -> Result<(), ScrubExit> {
        while let Some((block, generation)) = self.volume.next_suspect() {
            self.verify_replica(block, generation).await?;
        }
        Ok(())
    }

    async fn verify_replica(&mut self, block: BlockId, generation: GenStamp) -> Result<(), ScrubExit> {
        let open_result = self.run_idle(Duration::ZERO, move |volume| volume.begin_verify(block, generation)).await?;
        let mut verifier = match open_result {
            Ok(Some(verifier)) => verifier,
            Ok(None) => return Ok(()),
            Err(error) => return self.confirm_damage(block, generation, 0, error).await,
        };
        loop {
            let max_delay = self.read_budget(transfer::frame::MAX_DATA as u64);
            let (same_verifier, result) = self.verify_piece(max_delay, verifier).await?;
            verifier = same_verifier;
            match result {
                Ok(0) => return self.pace(Duration::ZERO, Duration::MAX).await,
                Ok(bytes_read) => {
                    self.node.metrics.scrubbed.inc_by(bytes_read);
                    self.pace(self.read_budget(bytes_read), MAX_PAUSE_IN_REPLICA).await?;
                }
                Err(error) => return self.confirm_damage(block, generation, verifier.position(), error).await,
            }
        }
    }

    async fn verify_piece(
        &self,
        max_delay: Duration,
        mut verifier: ReplicaVerifier,
    ) -> Result<(ReplicaVerifier, Result<u64, StoreError>), ScrubExit> {
        self.run_idle(max_delay, move |_| {
            let result = verifier.next_piece();
            (verifier, result)
        })
        .await
    }

    /// Rereads a replica that failed at `offset`, and reports it if it is damaged (invariant 4).
    async fn confirm_damage(
        &mut self,
        block: BlockId,
        generation: GenStamp,
        offset: u64,
        error: StoreError,
    ) -> Result<(), ScrubExit> {
        let storage = self.volume.storage;
        let is_damaged =
            self.run_idle(Duration::ZERO, move |volume| volume.is_damaged(block, generation, offset)).await?;
        match is_damaged {
            Ok(true) => {
                warn!(%block, %generation, %storage, offset, %error, "scrubber found a damaged replica");
                self.node.metrics.scrub_damaged.inc();
                self.volume.record_scrub_damage();
                self.node.report_damaged_replica(storage, block, generation);
            }
            Ok(false) => debug!(%block, %generation, %error, "replica changed during verification"),
            Err(second) => warn!(%block, %generation, %storage, %error, %second, "cannot verify a replica"),
        }
        Ok(())
    }

    /// Returns the time allotted to a bucket in addition to that for its bytes.
    fn bucket_budget(&self) -> Duration {
        self.round.div_f64(2.0 * BUCKETS as f64)
    }

    /// Returns the time allotted to reading `bytes` (invariant 1).
    fn read_budget(&self, bytes: u64) -> Duration {
        let total_bytes = self.volume.usage().bytes.max(bytes).max(1);
        self.round.mul_f64(0.5 * bytes as f64 / total_bytes as f64)
    }

    /// Advances the schedule by `budget`, and sleeps until the next work is due, urgent work arrives, or `max_pause`
    /// has passed.
    async fn pace(&mut self, budget: Duration, max_pause: Duration) -> Result<(), ScrubExit> {
        let now = Instant::now();
        // Time that was lost to a busy disk is recovered, up to 1% of a round.
        let earliest = now.checked_sub(self.round.div_f64(100.0)).unwrap_or(now);
        self.due = self.due.max(earliest) + budget;
        if self.stop.is_cancelled() {
            return Err(ScrubExit::Stopped);
        }
        // A requested pass is not paced (invariant 5).
        if self.volume.has_requested_pass() {
            self.due = now;
            return Ok(());
        }
        let pause = self.due.saturating_duration_since(now).min(max_pause);
        tokio::select! {
            () = self.stop.cancelled() => return Err(ScrubExit::Stopped),
            () = self.volume.wait_for_scrub_work() => {}
            () = tokio::time::sleep(pause) => {}
        }
        Ok(())
    }

    /// Runs `work` as an idle job of the disk (invariant 2).
    async fn run_idle<T: Send + 'static>(
        &self,
        max_delay: Duration,
        work: impl FnOnce(&Volume) -> T + Send + 'static,
    ) -> Result<T, ScrubExit> {
        if self.volume.has_failed() {
            return Err(ScrubExit::Failed("the volume has failed".to_owned()));
        }
        let job_volume = Arc::clone(&self.volume);
        let job = self.volume.disk.run_idle(max_delay.clamp(DELAY_BOUNDS.0, DELAY_BOUNDS.1), move || work(&job_volume));
        tokio::select! {
            () = self.stop.cancelled() => Err(ScrubExit::Stopped),
            result = job => Ok(result?),
        }
    }

    async fn save_progress(&mut self) {
        self.last_saved = Instant::now();
        save_progress(&self.volume).await;
    }
}

async fn save_progress(volume: &Arc<Volume>) {
    let job_volume = Arc::clone(volume);
    match volume.disk.run(move || job_volume.save_scrub_record()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => warn!(storage = %volume.storage, %error, "cannot save scrub progress"),
        Err(gone) => debug!(storage = %volume.storage, %gone, "scrub progress not saved"),
    }
}
