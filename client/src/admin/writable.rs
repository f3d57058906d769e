//! Whether the cluster accepts writes, and how much more fits.

use proto::v1;
use types::{ByteSize, Code, count};

use crate::admin::Admin;
use crate::admin::status::DatanodeReport;
use crate::admin::status::is_serving;
use crate::model::attributes::Defaults;
use crate::model::error::Error;

/// The space available to files of one replication, as computed by block placement. Quotas are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Writable {
    /// The replication that the figures apply to.
    pub replication: u8,
    /// The total length of the files that would fit on empty disks.
    pub capacity: ByteSize,
    /// The total length of the files that still fit.
    pub free: ByteSize,
    /// The total length of the files that still fit once they are erasure-coded; `None` unless the default class ends with a code.
    pub coded_free: Option<ByteSize>,
    /// The reason why no block can be placed, if any.
    pub refusal: Option<WriteRefusal>,
    /// Whether the cluster is in safe mode.
    pub is_safe_mode: bool,
}

/// The reason why no block can be placed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WriteRefusal {
    /// Whether enough datanodes are in service but too few of them have free space.
    pub is_full: bool,
    /// A human-readable explanation.
    pub reason: String,
}

impl Admin {
    /// Returns the space available to files with the given replication, or with the cluster's default for `None`.
    ///
    /// # Errors
    ///
    /// Fails if no namenode replies. Namenodes before version 0.3.0 cause [`Code::NotSupported`] unless this `Admin`
    /// was created from a [`Client`](crate::Client).
    pub async fn writable(&self, replication: Option<u8>) -> Result<Writable, Error> {
        let request = v1::WritableRequest { replication: replication.map_or(0, u32::from) };
        let reply = self.call_leader_first(|mut member| async move { member.writable(request).await }).await;
        let writable = match (reply, self.defaults()) {
            (Err(fault), Some(defaults)) if fault.code() == Code::NotSupported => {
                self.report_with_details().await.map(|report| estimate(&report.datanodes, defaults, replication))
            }
            (reply, _) => reply.map(|reply| from_wire(reply.into_inner())),
        };
        writable.map_err(|fault| Error::new("get the space of", "the cluster", fault))
    }
}

fn from_wire(reply: v1::WritableReply) -> Writable {
    Writable {
        replication: u8::try_from(reply.replication).unwrap_or(u8::MAX),
        capacity: ByteSize::new(reply.capacity),
        free: ByteSize::new(reply.free),
        coded_free: reply.coded_free.map(ByteSize::new),
        refusal: reply.refusal.map(|refusal| WriteRefusal { is_full: refusal.full, reason: refusal.reason }),
        is_safe_mode: reply.safe_mode,
    }
}

/// Estimates the writable space for namenodes before version 0.3.0, which report only the volumes.
fn estimate(datanodes: &[DatanodeReport], defaults: &Defaults, replication: Option<u8>) -> Writable {
    let replication = replication.unwrap_or(defaults.replication).max(1);
    let min_replicas = usize::from(defaults.min_replicas.clamp(1, replication));
    let serving = || datanodes.iter().filter(|datanode| is_serving(datanode) && !datanode.storages.is_empty());
    let has_capacity =
        |datanode: &&DatanodeReport| datanode.storages.iter().any(|volume| volume.free >= defaults.block_size);
    let eligible = serving().filter(has_capacity).count();
    let volumes = || serving().flat_map(|datanode| &datanode.storages);
    Writable {
        replication,
        capacity: ByteSize::new(volumes().map(|volume| volume.capacity.get() / u64::from(replication)).sum()),
        free: ByteSize::new(volumes().map(|volume| volume.free.get() / u64::from(replication)).sum()),
        coded_free: None,
        refusal: (eligible < min_replicas).then(|| WriteRefusal {
            is_full: serving().count() >= min_replicas,
            reason: format!(
                "{} can take a block, and a write needs {min_replicas}",
                count(eligible as u64, "datanode", "datanodes")
            ),
        }),
        is_safe_mode: false,
    }
}
