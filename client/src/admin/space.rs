//! Space that removed files still take, and how to have it at once.

use std::time::Duration;

use proto::v1;
use types::{ByteSize, Timestamp};

use crate::admin::Admin;
use crate::model::error::Error;

/// What removed files still take on all datanodes together, with all replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct RemovedSpace {
    /// What can be had back: the trash of all users, and what [`BURIED`](crate::BURIED) has.
    pub trash: ByteSize,
    /// Replicas that stay for their grace period. Before cluster level 2 these are not counted.
    pub deleted: ByteSize,
    /// When the last of these go.
    pub until: Option<Timestamp>,
    /// The parts of incomplete uploads, which no directory shows either.
    pub uploads: ByteSize,
}

/// How far [`Admin::reclaim`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reclaimed {
    /// Replicas that running datanodes have still to delete, or some of them.
    pub left: u64,
    /// A new leader deletes nothing for so long.
    pub pause: Duration,
    /// Replicas that were deleted since the leader began.
    pub deleted: u64,
    /// The space of the replicas that the first request lets go.
    pub space: ByteSize,
    until: u64,
}

impl Admin {
    /// What removed files still take.
    pub async fn removed_space(&self) -> Result<RemovedSpace, Error> {
        let report = self.report_with_details().await;
        let removed = report.map(|report| report.removed.unwrap_or_default());
        removed.map_err(|fault| Error::new("get the space of", "removed files", fault))
    }

    /// Has the replicas deleted that only wait for their grace period: those of all that was removed before. Programs that
    /// still read removed files get errors from then on. Given what it returned last, it returns how far that is.
    pub async fn reclaim(&self, last: Option<Reclaimed>) -> Result<Reclaimed, Error> {
        let request = v1::ReclaimRequest { until: last.map_or(0, |last| last.until), by: self.by().to_owned() };
        let answer = self.ask_leader(|mut leader| {
            let request = request.clone();
            async move { leader.reclaim(request).await }
        });
        let answer = answer.await.map_err(|fault| Error::new("reclaim", "the space of removed files", fault))?;
        let v1::ReclaimReply { until, left, wait_ms, deleted, bytes } = answer.into_inner();
        Ok(Reclaimed { left, pause: Duration::from_millis(wait_ms), deleted, space: ByteSize::new(bytes), until })
    }
}

pub(crate) fn removed(wire: v1::RemovedSpace) -> RemovedSpace {
    let v1::RemovedSpace { trash, deleted, until, uploads } = wire;
    let until = (until != 0).then(|| Timestamp::from_nanos(until));
    RemovedSpace {
        trash: ByteSize::new(trash),
        deleted: ByteSize::new(deleted),
        until,
        uploads: ByteSize::new(uploads),
    }
}
