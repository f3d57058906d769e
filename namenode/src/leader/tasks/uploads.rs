//! Aborts multipart uploads that have been inactive for too long or whose bucket is gone. Their parts would otherwise
//! use space invisibly.

use std::time::{Duration, Instant};

use namespace::command::{Command, ExpireUpload};
use namespace::query::{self, AbandonedUpload};
use namespace::view::ViewError;
use tracing::{debug, info};
use types::Timestamp;

use super::{BackgroundTask, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The number of uploads examined per step.
const PAGE: usize = 1000;
/// The maximum number of uploads aborted in one proposal. Each has up to 10,000 parts.
const BATCH_SIZE: usize = 8;
/// The number of scans per `upload_expiry`. The resulting interval is clamped to the next two constants.
const SCANS_PER_EXPIRY: u32 = 64;
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// The background task that scans for abandoned uploads.
pub(super) struct UploadExpiry {
    next_scan_at: Instant,
    cursor: Option<AbandonedUpload>,
}

impl UploadExpiry {
    pub(super) fn new(now: Instant) -> Self {
        Self { next_scan_at: now, cursor: None }
    }
}

impl LeaderTask for UploadExpiry {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Uploads)
    }

    /// Examines the next page of uploads, and aborts the abandoned ones.
    fn expires_data(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let now = Instant::now();
        if now < self.next_scan_at {
            return Ok(NextStep::Wait);
        }
        let expiry = ctx.settings.removal.upload_expiry;
        let age = u64::try_from(expiry.as_nanos()).unwrap_or(u64::MAX);
        let cutoff = Timestamp::from_nanos(ctx.now().nanos().saturating_sub(age));
        let state = ctx.store.state();
        let (uploads, next_cursor) = query::abandoned_uploads(&state.snapshot(), self.cursor.as_ref(), cutoff, PAGE)?;
        drop(state);
        for batch in uploads.chunks(BATCH_SIZE) {
            let abort = |upload: &AbandonedUpload| {
                info!(upload = %upload.id, "aborting an abandoned upload");
                let AbandonedUpload { directory, key, id } = upload.clone();
                Command::ExpireUpload(ExpireUpload { directory, key, id })
            };
            for outcome in ctx.propose(batch.iter().map(abort).collect()) {
                match outcome {
                    Ok(_) => ctx.status.counters.record_done(BackgroundTask::Uploads, 1),
                    Err(error) => {
                        debug!(%error, "cannot abort an abandoned upload");
                        ctx.status.counters.record_failure(BackgroundTask::Uploads);
                    }
                }
            }
        }
        self.next_scan_at = now
            + if next_cursor.is_some() {
                POLL_INTERVAL
            } else {
                (expiry / SCANS_PER_EXPIRY).clamp(MIN_INTERVAL, MAX_INTERVAL)
            };
        self.cursor = next_cursor;
        Ok(NextStep::Wait)
    }
}
