//! Advances and records the scrub of a volume.

use std::io;
use std::time::{Duration, SystemTime};

use tracing::info;
use types::inventory::Bucket;
use types::{BlockId, GenStamp};

use crate::identity::{self, SCRUB_FILE};
use crate::store::scrub::UnderWay;
use crate::store::scrubbing::{Pass, Progress, SUSPECTS, timestamp};
use crate::store::volume::Volume;

impl Volume {
    /// Something was wrong when the replica was read: it is checked before all others.
    pub(crate) fn suspect(&self, block: BlockId, generation: GenStamp) {
        let mut suspects = self.scrubbing.suspects();
        if suspects.len() < SUSPECTS && !suspects.contains(&(block, generation)) {
            suspects.push_back((block, generation));
            self.scrubbing.wishes.notify_one();
        }
    }

    pub(crate) fn next_suspect(&self) -> Option<(BlockId, GenStamp)> {
        self.scrubbing.suspects().pop_front()
    }

    /// Has everything on the volume checked as soon as possible.
    pub(crate) fn scrub_now(&self, pass: u64) {
        if self.scrubbing.record().ask(pass, timestamp(SystemTime::now())) {
            self.scrubbing.wishes.notify_one();
        }
    }

    /// Ends a pass that was asked for. The scrubber goes on at its own pace.
    pub(crate) fn cancel_scrub(&self, pass: u64) {
        if self.scrubbing.record().cancel(pass) {
            info!(storage = %self.storage, pass, "scrub pass cancelled");
        }
    }

    /// Resolves when a scrub is requested.
    pub(crate) async fn scrub_wished(&self) {
        self.scrubbing.wishes.notified().await;
    }

    pub(crate) fn scrub_next(&self) -> UnderWay {
        self.scrubbing.record().next(timestamp(SystemTime::now()))
    }

    pub(crate) fn scrub_passed(&self, bucket: Bucket, block: BlockId) {
        self.scrubbing.record().passed(bucket, block);
    }

    pub(crate) fn scrub_ended(&self, bucket: Bucket) {
        self.scrubbing.record().ended(bucket);
    }

    pub(crate) fn scrub_found_bad(&self) {
        self.scrubbing.record().found_bad();
    }

    /// Whether a pass that was asked for has not ended.
    pub(crate) fn scrub_is_asked(&self) -> bool {
        let record = self.scrubbing.record();
        !Bucket::all().all(|bucket| record.has_passed(bucket))
    }

    pub(crate) fn scrub_progress(&self) -> Progress {
        let held = self.held();
        let record = self.scrubbing.record();
        let oldest = record.oldest(|bucket| held[bucket.index()].is_none_or(|usage| usage.replicas > 0));
        let asked = record.asked().map(|asked| {
            let bytes_of = |bucket: Bucket| held[bucket.index()].map_or(0, |usage| usage.bytes);
            let passed = || Bucket::all().filter(|bucket| record.has_passed(*bucket));
            Pass {
                pass: asked.pass,
                checked: passed().map(bytes_of).sum(),
                bytes: Bucket::all().map(bytes_of).sum(),
                bad: asked.bad,
                ended: passed().count() == Bucket::all().count(),
            }
        });
        let now = timestamp(SystemTime::now());
        Progress { oldest_unverified: oldest.map_or(Duration::ZERO, |oldest| now.since(oldest)), asked }
    }

    /// Keeps the record over a restart.
    pub(crate) fn remember_scrub(&self) -> io::Result<()> {
        if self.has_failed() {
            return Ok(());
        }
        let bytes = self.scrubbing.record().encode();
        self.check_present()?;
        identity::replace_file(&self.root, SCRUB_FILE, &bytes)
    }
}
