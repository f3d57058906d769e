//! Plans and starts a balance, which evens out the usage of the volumes.

use std::time::Duration;

use proto::v1;
use serde::Serialize;
use types::{ByteSize, JobId, NodeId, StorageId};

use crate::admin::Admin;
use crate::model::error::protocol_fault;
use crate::model::error::{Error, Fault};

/// The threshold and the bandwidth limit of a balance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalanceOptions {
    /// The allowed deviation of a volume from the mean usage, in thousandths of its capacity. Defaults to 50.
    pub threshold_permille: u32,
    /// The maximum amount that a datanode sends or receives per second. Defaults to 100 MiB.
    pub bandwidth: ByteSize,
}

impl Default for BalanceOptions {
    fn default() -> Self {
        Self { threshold_permille: 50, bandwidth: ByteSize::mib(100) }
    }
}

/// The predicted effect of a balance, as returned by [`Admin::plan_balance`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BalanceOutline {
    /// The number of replicas to move.
    pub moves: u64,
    /// The total size of the replicas to move.
    pub bytes: ByteSize,
    /// The estimated duration if the busiest datanode uses its full bandwidth.
    pub eta: Duration,
    /// The used share of the capacity of all volumes together, in millionths.
    pub mean_millionths: u64,
    /// The effect on each volume.
    pub volumes: Vec<BalanceVolume>,
}

/// The predicted effect of a balance on one volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BalanceVolume {
    /// The datanode that has the volume.
    pub node: NodeId,
    /// The storage id of the volume.
    pub storage: StorageId,
    /// The capacity of the volume.
    pub capacity: ByteSize,
    /// The space that replicas use before the balance.
    pub used: ByteSize,
    /// The space that replicas would use after the balance.
    pub used_after: ByteSize,
    /// Whether the volume would still deviate from the mean by more than the threshold.
    pub outside: bool,
}

impl Admin {
    /// Returns the plan that [`balance`](Self::balance) would follow now, without moving anything.
    pub async fn plan_balance(&self, options: BalanceOptions) -> Result<BalanceOutline, Error> {
        let reply = self.call_balance(self.balance_request(options, true, 0)).await;
        let decoded =
            reply.and_then(|reply| decode_outline(reply.outline.ok_or_else(|| protocol_fault("a plan is missing"))?));
        decoded.map_err(|fault| Error::new("plan", "a balance", fault))
    }

    /// Starts a job that moves replicas until every volume is within the threshold of the mean usage.
    ///
    /// `token` must be a previously unused number. Repeating a request with the same token yields the same job.
    pub async fn balance(&self, options: BalanceOptions, token: u64) -> Result<JobId, Error> {
        let reply = self.call_balance(self.balance_request(options, false, token)).await;
        reply.map(|reply| JobId::new(reply.job)).map_err(|fault| Error::new("start", "a balance", fault))
    }

    fn balance_request(&self, options: BalanceOptions, dry_run: bool, token: u64) -> v1::BalanceRequest {
        let BalanceOptions { threshold_permille, bandwidth } = options;
        v1::BalanceRequest {
            threshold_permille,
            bandwidth: bandwidth.get(),
            dry_run,
            by: self.operator().to_owned(),
            token,
        }
    }

    async fn call_balance(&self, request: v1::BalanceRequest) -> Result<v1::BalanceReply, Fault> {
        let reply = self
            .call_leader(|mut leader| {
                let request = request.clone();
                async move { leader.balance(request).await }
            })
            .await?;
        Ok(reply.into_inner())
    }
}

fn decode_outline(wire: v1::BalanceOutline) -> Result<BalanceOutline, Fault> {
    let volume = |volume: v1::BalanceVolume| {
        Ok(BalanceVolume {
            node: NodeId::new(volume.node),
            storage: proto::storage_id(&volume.storage, "BalanceVolume.storage")?,
            capacity: ByteSize::new(volume.capacity),
            used: ByteSize::new(volume.used),
            used_after: ByteSize::new(volume.used_after),
            outside: volume.outside,
        })
    };
    Ok(BalanceOutline {
        moves: wire.moves,
        bytes: ByteSize::new(wire.bytes),
        eta: Duration::from_millis(wire.eta_ms),
        mean_millionths: wire.mean_millionths,
        volumes: wire.volumes.into_iter().map(volume).collect::<Result<_, Fault>>()?,
    })
}
