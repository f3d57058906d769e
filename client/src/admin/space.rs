//! Reports and reclaims the space that removed files still occupy.

use std::time::Duration;

use proto::v1;
use types::{ByteSize, Timestamp};

use crate::admin::Admin;
use crate::model::error::Error;

/// The space that removed files still occupy on all datanodes, counting all replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct RemovedSpace {
    /// The space of restorable files: the trash of all users, including [`BURIED`](crate::BURIED).
    pub trash: ByteSize,
    /// The space of replicas in their grace period. It is not counted below cluster level 2.
    pub deleted: ByteSize,
    /// The time at which the last grace period ends.
    pub until: Option<Timestamp>,
    /// The space of the parts of incomplete uploads, which also appear in no directory.
    pub uploads: ByteSize,
    /// The part of `deleted` that compaction has replaced and a backup still needs.
    pub retained: ByteSize,
    /// The space of deleted blocks that their stripes need until they are retired.
    pub in_stripes: ByteSize,
    /// The space of overwritten and truncated bytes in blocks that are still in use.
    pub overwritten: ByteSize,
}

/// The progress of [`Admin::reclaim`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reclaimed {
    /// A lower bound on the number of replicas that running datanodes still have to delete.
    pub left: u64,
    /// The time for which a newly elected leader postpones deletions.
    pub pause: Duration,
    /// The number of replicas deleted since the leader took over.
    pub deleted: u64,
    /// The space of the replicas that the first request releases.
    pub space: ByteSize,
    /// Whether compaction or the retirement of stripes has work left that frees more space.
    pub is_rewriting: bool,
    until: u64,
}

impl Admin {
    /// Returns the space that removed files still occupy.
    pub async fn removed_space(&self) -> Result<RemovedSpace, Error> {
        let report = self.report_with_details().await;
        let removed = report.map(|report| report.removed.unwrap_or_default());
        removed.map_err(|fault| Error::new("get the space of", "removed files", fault))
    }

    /// Deletes the replicas of all previously removed files without waiting for their grace period.
    ///
    /// Programs that still read removed files get errors from then on. Pass `None` to start, and the previous result to
    /// poll the progress.
    pub async fn reclaim(&self, last: Option<Reclaimed>) -> Result<Reclaimed, Error> {
        let request = v1::ReclaimRequest { until: last.map_or(0, |last| last.until), by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.reclaim(request).await }
        });
        let reply = reply.await.map_err(|fault| Error::new("reclaim", "the space of removed files", fault))?;
        let v1::ReclaimReply { until, left, wait_ms, deleted, bytes, rewriting } = reply.into_inner();
        Ok(Reclaimed {
            left,
            pause: Duration::from_millis(wait_ms),
            deleted,
            space: ByteSize::new(bytes),
            is_rewriting: rewriting,
            until,
        })
    }
}

pub(crate) fn removed(wire: v1::RemovedSpace) -> RemovedSpace {
    let v1::RemovedSpace { trash, deleted, until, uploads, retained, in_stripes, overwritten } = wire;
    let until = (until != 0).then(|| Timestamp::from_nanos(until));
    RemovedSpace {
        trash: ByteSize::new(trash),
        deleted: ByteSize::new(deleted),
        until,
        uploads: ByteSize::new(uploads),
        retained: ByteSize::new(retained),
        in_stripes: ByteSize::new(in_stripes),
        overwritten: ByteSize::new(overwritten),
    }
}
