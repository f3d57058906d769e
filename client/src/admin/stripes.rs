//! The state of erasure coding, from the leader's last full scan.

use proto::v1;
use serde::Serialize;
use types::JobId;

use crate::admin::Admin;
use crate::model::error::Error;

/// The stripes of a cluster, and the blocks that are not stored as their classes request.
///
/// The JSON keys are a stable interface.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
#[non_exhaustive]
pub struct StripeSummary {
    /// The number of stripes for each code and margin.
    pub stripes: Vec<StripeCount>,
    /// The bytes of coded blocks that files or snapshots hold.
    pub live_bytes: u64,
    /// The part of `live_bytes` that was overwritten or truncated.
    pub unused_bytes: u64,
    /// The bytes of deleted blocks that remain because their stripes need them.
    pub dead_bytes: u64,
    /// The bytes of parity blocks.
    pub parity_bytes: u64,
    /// The bytes of additional replicas of coded blocks.
    pub surplus_bytes: u64,
    /// The bytes of replicas on another medium than their class requests.
    pub misplaced_bytes: u64,
    /// The number of stripes that are being retired.
    pub retiring: u64,
    /// The number of stripes whose retirement is blocked. Those not counted in `stuck_lost` or `stuck_hosts` lack free
    /// space.
    pub stuck: u64,
    /// The number of stuck stripes with a block that can be neither read nor decoded.
    pub stuck_lost: u64,
    /// The number of stuck stripes for whose blocks too few hosts or racks are in service.
    pub stuck_hosts: u64,
    /// The number of complete stripes that survive the loss of fewer racks than they should.
    pub crowded: u64,
    /// The number of stripes with a margin of at least 1 that lack only columns on datanodes in maintenance.
    pub in_maintenance: u64,
    /// The number of stripes of which a parity block has no description, so that a restore might not find it.
    pub undescribed: u64,
    /// The blocks that are due to be coded, by class and reason.
    pub waiting: Vec<CodingBacklog>,
    /// The number of checks that have found wrong parity since the leader was elected.
    pub mismatches: u64,
}

/// The number of stripes that have the same code and margin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StripeCount {
    /// The number of data columns.
    pub data: u32,
    /// The number of parity columns.
    pub parity: u32,
    /// The number of further hosts whose loss the stripes survive; negative if some data cannot be decoded.
    pub margin: i32,
    /// The number of stripes.
    pub count: u64,
}

/// The blocks of one class that are due to be coded, and keep their replicas for the same reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CodingBacklog {
    /// The name of the storage class.
    pub class: String,
    /// The reason why the blocks are not coded yet.
    pub reason: BacklogReason,
    /// The number of blocks.
    pub blocks: u64,
    /// The total length of the blocks.
    pub bytes: u64,
}

/// The reason why blocks that are due to be coded still have replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum BacklogReason {
    /// The blocks are queued for coding.
    Queued,
    /// Too few hosts have a volume of the class's medium.
    TooFewHosts,
    /// The racks cannot hold a stripe that survives the loss of one of them.
    TooFewRacks,
    /// There are too few similar blocks on different hosts to fill a stripe.
    TooFewBlocks,
    /// No volumes have room for the parity.
    NoSpace,
    /// The blocks lack replicas, or have none on the class's medium.
    NotInPlace,
    /// The code would tolerate fewer losses than the replicas do.
    TooManyReplicas,
    /// The blocks are longer than a column can be.
    TooLong,
    /// The leader runs a newer version, and reports a reason that this one does not know.
    Unknown,
}

impl Admin {
    /// Starts a job that checks the parity of all stripes. It is listed as a scrub of all datanodes. Requires cluster level 3.
    ///
    /// A request that is repeated with the same nonzero `token` returns the same job.
    pub async fn scrub_stripes(&self, token: u64) -> Result<JobId, Error> {
        let request = v1::ScrubStripesRequest { token, by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.scrub_stripes(request).await }
        });
        let reply = reply.await.map_err(|fault| Error::new("scrub", "the stripes", fault))?;
        Ok(JobId::new(reply.into_inner().job))
    }
}

impl StripeSummary {
    /// Returns the number of all stripes.
    pub fn total(&self) -> u64 {
        self.count_if(|_| true)
    }

    /// Returns the number of stripes that survive fewer losses than their code provides for.
    pub fn degraded(&self) -> u64 {
        self.count_if(StripeCount::is_degraded)
    }

    /// Returns the coded bytes that files or snapshots still refer to.
    pub const fn referenced_bytes(&self) -> u64 {
        self.live_bytes.saturating_sub(self.unused_bytes)
    }

    /// Returns the bytes on disks for each referenced byte of coded data, or `None` if there is none.
    pub fn raw_per_live_byte(&self) -> Option<f64> {
        let raw = [self.live_bytes, self.dead_bytes, self.parity_bytes, self.surplus_bytes].map(|bytes| bytes as f64);
        let referenced = self.referenced_bytes();
        (referenced > 0).then(|| raw.iter().sum::<f64>() / referenced as f64)
    }

    pub(crate) fn count_if(&self, condition: impl Fn(&StripeCount) -> bool) -> u64 {
        self.stripes.iter().filter(|stripes| condition(stripes)).map(|stripes| stripes.count).sum()
    }
}

impl StripeCount {
    /// Returns whether the stripes survive fewer losses than their code provides for.
    pub fn is_degraded(&self) -> bool {
        i64::from(self.margin) < i64::from(self.parity)
    }
}

impl BacklogReason {
    /// Returns a short phrase for the reason, such as `too few hosts`.
    pub const fn description(self) -> &'static str {
        match self {
            Self::Queued => "queued",
            Self::TooFewHosts => "too few hosts",
            Self::TooFewRacks => "too few racks",
            Self::TooFewBlocks => "too few similar blocks for a stripe",
            Self::NoSpace => "no space for parity",
            Self::NotInPlace => "replicas are missing or on another medium",
            Self::TooManyReplicas => "the code tolerates fewer losses than the replicas",
            Self::TooLong => "longer than 2 GiB",
            Self::Unknown => "unknown reason",
        }
    }
}

pub(crate) fn summary(wire: v1::StripeSummary) -> StripeSummary {
    let count = |v1::StripeCount { data, parity, margin, count }| StripeCount { data, parity, margin, count };
    let mut stripes: Vec<_> = wire.stripes.into_iter().map(count).filter(|stripes| stripes.count > 0).collect();
    stripes.sort_by_key(|stripes| (stripes.margin, stripes.data, stripes.parity));
    StripeSummary {
        stripes,
        live_bytes: wire.live_bytes,
        unused_bytes: wire.unused_bytes,
        dead_bytes: wire.dead_bytes,
        parity_bytes: wire.parity_bytes,
        surplus_bytes: wire.surplus_bytes,
        misplaced_bytes: wire.misplaced_bytes,
        retiring: wire.retiring,
        stuck: wire.stuck,
        stuck_lost: wire.stuck_lost,
        stuck_hosts: wire.stuck_hosts,
        crowded: wire.crowded,
        in_maintenance: wire.in_maintenance,
        undescribed: wire.undescribed,
        waiting: wire.waiting.into_iter().map(backlog).filter(|backlog| backlog.blocks > 0).collect(),
        mismatches: wire.mismatches,
    }
}

fn backlog(wire: v1::CodingBacklog) -> CodingBacklog {
    use v1::coding_backlog::Reason;
    let reason = match wire.reason() {
        Reason::Unspecified => BacklogReason::Unknown,
        Reason::Queued => BacklogReason::Queued,
        Reason::TooFewHosts => BacklogReason::TooFewHosts,
        Reason::TooFewRacks => BacklogReason::TooFewRacks,
        Reason::TooFewBlocks => BacklogReason::TooFewBlocks,
        Reason::NoSpace => BacklogReason::NoSpace,
        Reason::NotInPlace => BacklogReason::NotInPlace,
        Reason::TooManyReplicas => BacklogReason::TooManyReplicas,
        Reason::TooLong => BacklogReason::TooLong,
    };
    CodingBacklog { class: wire.class, reason, blocks: wire.blocks, bytes: wire.bytes }
}
