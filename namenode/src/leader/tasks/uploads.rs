//! Ends multipart uploads that have no future: nobody went on with them for long, or their bucket is gone. What they hold
//! fills disks and is seen nowhere.

use std::time::{Duration, Instant};

use namespace::command::{Command, ExpireUpload};
use namespace::query::{self, AbandonedUpload};
use namespace::view::ViewError;
use tracing::{debug, info};
use types::Timestamp;

use super::{BackgroundTask, LOOK, Next, Task};
use crate::clock::wall_clock;
use crate::leader::context::Context;
use crate::leader::events::Events;

/// Uploads looked at in one go.
const PAGE: usize = 1000;
/// Uploads that one proposal ends, each with up to ten thousand parts.
const AT_ONCE: usize = 8;
/// Between two rounds over all uploads: this part of their time, within these bounds.
const SHARE: u32 = 64;
const SHORTEST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(60);

/// How far a round over all uploads has come, or when the next is due.
pub(super) struct Uploads {
    due: Instant,
    after: Option<AbandonedUpload>,
}

impl Uploads {
    pub(super) fn new(now: Instant) -> Self {
        Self { due: now, after: None }
    }
}

impl Task for Uploads {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Uploads)
    }

    /// Looks at one more page of uploads, and ends those whose time has passed.
    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        let now = Instant::now();
        if now < self.due {
            return Ok(Next::Wait);
        }
        let expiry = ctx.settings.removal.upload_expiry;
        let age = u64::try_from(expiry.as_nanos()).unwrap_or(u64::MAX);
        let before = Timestamp::from_nanos(wall_clock().nanos().saturating_sub(age));
        let state = ctx.store.state();
        let (found, next) = query::abandoned_uploads(&state.snapshot(), self.after.as_ref(), before, PAGE)?;
        drop(state);
        for some in found.chunks(AT_ONCE) {
            let end = |upload: &AbandonedUpload| {
                info!(upload = %upload.id, "aborting an abandoned upload");
                let AbandonedUpload { directory, key, id } = upload.clone();
                Command::ExpireUpload(ExpireUpload { directory, key, id })
            };
            for outcome in ctx.propose(some.iter().map(end).collect()) {
                match outcome {
                    Ok(_) => ctx.status.counters.done(BackgroundTask::Uploads, 1),
                    Err(error) => {
                        debug!(%error, "cannot abort an abandoned upload");
                        ctx.status.counters.failed(BackgroundTask::Uploads);
                    }
                }
            }
        }
        self.due = now + if next.is_some() { LOOK } else { (expiry / SHARE).clamp(SHORTEST, LONGEST) };
        self.after = next;
        Ok(Next::Wait)
    }
}
