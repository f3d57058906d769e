//! Advances and records the scrub of a volume.

use std::io;
use std::time::{Duration, SystemTime};

use tracing::info;
use types::inventory::Bucket;
use types::{BlockId, GenStamp};

use crate::identity::{self, SCRUB_FILE};
use crate::store::scrub::ScrubCursor;
use crate::store::scrubbing::{MAX_SUSPECTS, ScrubPassProgress, VolumeScrubProgress, timestamp};
use crate::store::volume::Volume;

impl Volume {
    /// Queues a replica on which a read has failed, so that the scrubber verifies it first.
    pub(crate) fn suspect(&self, block: BlockId, generation: GenStamp) {
        let mut suspects = self.scrubbing.suspects();
        if suspects.len() < MAX_SUSPECTS && !suspects.contains(&(block, generation)) {
            suspects.push_back((block, generation));
            self.scrubbing.wakeup.notify_one();
        }
    }

    pub(crate) fn next_suspect(&self) -> Option<(BlockId, GenStamp)> {
        self.scrubbing.suspects().pop_front()
    }

    /// Requests an immediate full pass over the volume.
    pub(crate) fn scrub_now(&self, pass: u64) {
        if self.scrubbing.record().request_pass(pass, timestamp(SystemTime::now())) {
            self.scrubbing.wakeup.notify_one();
        }
    }

    /// Cancels a requested pass. The scrubber returns to its regular pace.
    pub(crate) fn cancel_scrub(&self, pass: u64) {
        if self.scrubbing.record().cancel(pass) {
            info!(storage = %self.storage, pass, "scrub pass cancelled");
        }
    }

    /// Waits until a pass is requested or a suspect is queued.
    pub(crate) async fn wait_for_scrub_work(&self) {
        self.scrubbing.wakeup.notified().await;
    }

    pub(crate) fn scrub_cursor(&self) -> ScrubCursor {
        self.scrubbing.record().next(timestamp(SystemTime::now()))
    }

    pub(crate) fn advance_scrub(&self, bucket: Bucket, block: BlockId) {
        self.scrubbing.record().advance(bucket, block);
    }

    pub(crate) fn finish_scrub_bucket(&self, bucket: Bucket) {
        self.scrubbing.record().finish_bucket(bucket);
    }

    pub(crate) fn record_scrub_damage(&self) {
        self.scrubbing.record().record_damage();
    }

    /// Returns whether a requested pass is in progress.
    pub(crate) fn has_requested_pass(&self) -> bool {
        let record = self.scrubbing.record();
        !Bucket::all().all(|bucket| record.is_verified_in_pass(bucket))
    }

    pub(crate) fn scrub_progress(&self) -> VolumeScrubProgress {
        let usages = self.bucket_usages();
        let record = self.scrubbing.record();
        let oldest = record.oldest(|bucket| usages[bucket.index()].is_none_or(|usage| usage.replicas > 0));
        let requested = record.requested().map(|requested| {
            let bytes_of = |bucket: Bucket| usages[bucket.index()].map_or(0, |usage| usage.bytes);
            let verified_buckets = || Bucket::all().filter(|bucket| record.is_verified_in_pass(*bucket));
            ScrubPassProgress {
                pass: requested.pass,
                checked: verified_buckets().map(bytes_of).sum(),
                bytes: Bucket::all().map(bytes_of).sum(),
                bad: requested.bad,
                ended: verified_buckets().count() == Bucket::all().count(),
            }
        });
        let now = timestamp(SystemTime::now());
        VolumeScrubProgress { oldest_unverified: oldest.map_or(Duration::ZERO, |oldest| now.since(oldest)), requested }
    }

    /// Saves the scrub record durably. Does nothing on a failed volume.
    pub(crate) fn save_scrub_record(&self) -> io::Result<()> {
        if self.has_failed() {
            return Ok(());
        }
        let bytes = self.scrubbing.record().encode();
        self.check_present()?;
        identity::replace_file(&self.root, SCRUB_FILE, &bytes)
    }
}
