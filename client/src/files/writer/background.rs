//! Stores a block whose write is already acknowledged.
//!
//! All later deferred changes wait for it, and the leader waits for a recalled delegation only 30 seconds. So the upload
//! never gives up while its session lasts, and does not depend on the longer timeouts of a pipeline.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tracing::warn;
use transfer::DurabilityLevel;
use types::NodeId;
use types::deferred::SLOW_UPLOAD;

use super::spares::AllocatedBlock;
use super::whole_block::{StoredBlock, store_in};
use crate::client::Client;
use crate::model::placement::Copies;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval of keep-alives. It is well below the silence after which the leader revokes a recalled delegation.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The content of a block, and how it is to be stored.
pub(crate) struct BackgroundUpload {
    /// A client that is bound to the session of the delegation.
    pub(crate) client: Client,
    pub(crate) pieces: Vec<Bytes>,
    pub(crate) copies: Copies,
    pub(crate) level: DurabilityLevel,
}

impl BackgroundUpload {
    /// Stores the content in `first` or in another block. Returns `None` if the session ends before that.
    pub(crate) async fn run(&self, first: AllocatedBlock) -> Option<StoredBlock> {
        let session = first.session;
        let targets: Vec<_> = first.new.targets.iter().map(|hop| hop.node).collect();
        tokio::select! {
            block = self.store_with_retries(first) => Some(block),
            Some(block) = self.hedge(&targets) => Some(block),
            () = self.client.0.metadata.session_ended(session) => None,
            never = self.keep_session_alive() => match never {},
        }
    }

    async fn store_with_retries(&self, first: AllocatedBlock) -> StoredBlock {
        let mut allocation = Some(first);
        loop {
            let is_first = allocation.is_some();
            match store_in(&self.client, allocation.take(), self.pieces.clone(), self.copies, self.level).await {
                Ok(block) => return block,
                Err(fault) if is_first => warn!(%fault, "a deferred write cannot be stored now and is kept in memory"),
                Err(_) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Competes with a slow upload, in case a disk hangs. Each attempt avoids another of its `targets`.
    async fn hedge(&self, targets: &[NodeId]) -> Option<StoredBlock> {
        sleep(SLOW_UPLOAD).await;
        for suspect in targets {
            let deadline = Instant::now() + SLOW_UPLOAD;
            let attempt = async {
                let allocation = self.client.0.spares.take(&self.client, self.copies, &[*suspect]).await?;
                store_in(&self.client, Some(allocation), self.pieces.clone(), self.copies, self.level).await
            };
            if let Ok(Ok(block)) = timeout_at(deadline, attempt).await {
                return Some(block);
            }
            sleep_until(deadline).await;
        }
        None
    }

    async fn keep_session_alive(&self) -> Infallible {
        loop {
            sleep(KEEP_ALIVE_INTERVAL).await;
            self.client.0.metadata.call_leader(Op::KeepAlive(v1::KeepAlive {})).await.ok();
        }
    }
}
