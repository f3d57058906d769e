//! Decodes the registrations, heartbeats and order results of datanodes.

use std::time::Duration;

use namespace::row::{NodeRow, ServiceState};
use proto::{WireError, v1};
use types::{BlockId, ByteSize, Code, GenStamp, NodeId, StorageId, Timestamp};

use super::descriptions::{self, DescriptionPage};
use super::journals::{self, JournalTail};
use super::{MAX_STORAGES, generation, invalid_field, storages};
use crate::MAX_LABEL;
use crate::datanodes::{Heartbeat, StorageReport};

/// The maximum number of bad sources in one result.
const MAX_SOURCES: usize = 4096;
/// The maximum length of the path of a datanode's local socket, which is the general limit for paths.
const MAX_SOCKET_PATH: usize = 4095;
/// The maximum lengths of a volume's path and of the reason why it is out of service, in bytes.
const MAX_PATH: usize = 4095;
const MAX_REASON: usize = 1024;
/// The maximum duration of a maintenance. A datanode that is away for longer must count as lost.
const MAX_MAINTENANCE: Duration = Duration::from_secs(30 * 24 * 3600);

/// Decodes a registration into the row of its datanode.
pub(crate) fn node_row(wire: v1::RegisterRequest) -> Result<NodeRow, WireError> {
    let label = |text: String, field| match text.len() {
        1..=MAX_LABEL => Ok(text),
        _ => Err(invalid_field(field, "is empty or too long")),
    };
    if wire.transfer.parse::<std::net::SocketAddr>().is_err() {
        return Err(invalid_field("RegisterRequest.transfer", "is not an address such as 127.0.0.1:9866"));
    }
    if wire.storages.is_empty() {
        return Err(invalid_field("RegisterRequest.storages", "is empty"));
    }
    Ok(NodeRow {
        id: NodeId::new(wire.node),
        host: label(wire.host, "RegisterRequest.host")?,
        transfer: wire.transfer,
        rack: label(wire.rack, "RegisterRequest.rack")?,
        storages: storages(&wire.storages, "RegisterRequest.storages")?,
        service: None,
    })
}

/// Decodes a request to change the service state of a datanode.
pub(crate) fn service(wire: &v1::SetServiceRequest, now: Timestamp) -> Result<(NodeId, ServiceState), WireError> {
    let requested = v1::Service::try_from(wire.service);
    let service = match requested.map_err(|_| invalid_field("SetServiceRequest.service", "is unknown"))? {
        v1::Service::InService => ServiceState::InService,
        v1::Service::Decommissioning => ServiceState::Decommissioning,
        // Only the leader sets this state, when the drain is complete.
        v1::Service::Decommissioned => return Err(invalid_field("SetServiceRequest.service", "cannot be requested")),
        v1::Service::Maintenance => {
            let duration = Duration::from_millis(wire.for_ms);
            if duration.is_zero() || duration > MAX_MAINTENANCE {
                return Err(invalid_field("SetServiceRequest.for_ms", "must be more than zero and at most 30 days"));
            }
            ServiceState::Maintenance { until: now.saturating_add(duration) }
        }
    };
    Ok((NodeId::new(wire.node), service))
}

/// Decodes the part of a heartbeat that describes the datanode and its volumes.
pub(crate) fn heartbeat(wire: &v1::HeartbeatRequest) -> Result<Heartbeat, WireError> {
    if wire.storages.len() > MAX_STORAGES {
        return Err(invalid_field("HeartbeatRequest.storages", "has too many items"));
    }
    let storages = wire.storages.iter().map(|report| {
        Ok(StorageReport {
            storage: proto::storage_id(&report.storage, "StorageReport.storage")?,
            capacity: report.capacity,
            used: report.used,
            free: report.free,
            replicas: report.replicas,
            failed: report.failed,
            oldest_unverified_ms: report.oldest_unverified_ms,
            scrub: report.scrub.map(Into::into),
        })
    });
    Ok(Heartbeat {
        node: NodeId::new(wire.node),
        transfer: wire.transfer.clone(),
        key: None,
        storages: storages.collect::<Result<_, WireError>>()?,
        writers: wire.writers,
        local: wire.local.clone().map(local_socket).transpose()?,
        instance: wire.instance,
        volumes: wire.volumes.iter().take(2 * MAX_STORAGES).map(volume_details).collect(),
        reads: wire.reads.unwrap_or_default(),
        writes: wire.writes.unwrap_or_default(),
        stopping: wire.stopping,
    })
}

/// Copies the details of a volume. Long texts are truncated instead of refused, because they are only displayed.
fn volume_details(wire: &v1::VolumeDetails) -> v1::VolumeDetails {
    let v1::VolumeDetails { storage, path, failure, disk, obstacle, stalled, medium, work_reserve, drain: _ } = wire;
    v1::VolumeDetails {
        storage: storage.iter().copied().take(16).collect(),
        path: path.iter().copied().take(MAX_PATH).collect(),
        failure: failure[..failure.floor_char_boundary(MAX_REASON)].to_owned(),
        disk: *disk,
        obstacle: obstacle[..obstacle.floor_char_boundary(MAX_REASON)].to_owned(),
        stalled: *stalled,
        medium: *medium,
        work_reserve: *work_reserve,
        drain: None,
    }
}

fn local_socket(wire: v1::LocalSocket) -> Result<v1::LocalSocket, WireError> {
    if wire.boot.len() != 16 {
        return Err(invalid_field("LocalSocket.boot", "does not have 16 bytes"));
    }
    if wire.path.first() != Some(&b'/') || wire.path.len() > MAX_SOCKET_PATH {
        return Err(invalid_field("LocalSocket.path", "is not absolute, or too long"));
    }
    Ok(wire)
}

/// Identifies one generation of a block on one volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReportedReplica {
    pub(crate) storage: StorageId,
    pub(crate) block: BlockId,
    pub(crate) generation: GenStamp,
}

/// The result of an order, as its datanode reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TaskOutcome {
    Deleted {
        replica: ReportedReplica,
        due: Timestamp,
        error: Option<String>,
    },
    Copied {
        replica: ReportedReplica,
        error: Option<String>,
        bad_sources: Vec<StorageId>,
        /// For a move, the replica that the copy replaces.
        instead_of: Option<StorageId>,
    },
    Gathered {
        replica: ReportedReplica,
        /// The checksum of the new replica, or the reason for the failure.
        made: Result<u32, String>,
        /// The sources that were damaged or missing.
        bad: Vec<ReportedReplica>,
    },
    /// A replica was verified. The code gives its defect, or the reason why it could not be read.
    Checked {
        replica: ReportedReplica,
        /// Whether only the visible bytes of an open block were read.
        is_open: bool,
        error: Option<Code>,
    },
    Offered {
        replica: ReportedReplica,
        offered: Result<RecoveryOffer, String>,
    },
    Ended {
        replica: ReportedReplica,
        length: ByteSize,
        /// The recovered records, if the block is a write journal.
        tail: Option<JournalTail>,
        error: Option<String>,
    },
    /// A stripe was encoded or checked.
    Coded {
        replica: ReportedReplica,
        is_check: bool,
        /// The checksums of the parity that was written.
        outcome: Result<Vec<u32>, StripeFailure>,
        bad: Vec<ReportedReplica>,
    },
    /// The result of storing the description of a stripe beside this parity block.
    Described {
        replica: ReportedReplica,
        error: Option<String>,
    },
    /// The result of listing the descriptions on a volume, after a given block.
    Listed {
        storage: StorageId,
        after: BlockId,
        page: Result<DescriptionPage, String>,
    },
    /// The datanode has started a scrub pass.
    Scrubs {
        pass: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StripeFailure {
    pub(crate) reason: String,
    /// Whether the sources were intact but the parity did not match.
    pub(crate) is_mismatch: bool,
}

/// The state of a replica that its datanode offers for recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecoveryOffer {
    pub(crate) length: ByteSize,
    pub(crate) intact: bool,
    pub(crate) reaches_sync_mark: bool,
}

pub(crate) fn task_outcome(wire: v1::TaskResult) -> Result<TaskOutcome, WireError> {
    use v1::task::Kind;
    let code = wire.error.as_ref().map(v1::Error::typed_code);
    let error = wire.error.map(|error| error.message);
    match wire.task.and_then(|task| task.kind).ok_or(invalid_field("TaskResult.task", "is missing"))? {
        Kind::Delete(delete) => Ok(TaskOutcome::Deleted {
            replica: replica(&delete.storage, delete.block, delete.generation, "DeleteReplica")?,
            due: Timestamp::from_nanos(delete.due),
            error,
        }),
        Kind::Copy(copy) => Ok(TaskOutcome::Copied {
            replica: replica(&copy.storage, copy.block, copy.generation, "CopyReplica")?,
            error,
            bad_sources: storages(&wire.bad_sources, "TaskResult.bad_sources")?,
            instead_of: match &copy.instead_of[..] {
                [] => None,
                storage => Some(proto::storage_id(storage, "CopyReplica.instead_of")?),
            },
        }),
        Kind::Gather(gather) => {
            let v1::Gathered { checksum, bad } =
                wire.gathered.ok_or(invalid_field("TaskResult.gathered", "is missing"))?;
            Ok(TaskOutcome::Gathered {
                replica: replica(&gather.storage, gather.block, gather.generation, "GatherReplica")?,
                made: error.map_or(Ok(checksum), Err),
                bad: bad_replicas(bad)?,
            })
        }
        Kind::Check(check) => Ok(TaskOutcome::Checked {
            replica: replica(&check.storage, check.block, check.generation, "CheckReplica")?,
            is_open: check.is_open,
            error: code,
        }),
        Kind::Offer(offer) => Ok(TaskOutcome::Offered {
            replica: replica(&offer.storage, offer.block, offer.generation, "OfferReplica")?,
            offered: match (error, wire.offered) {
                (Some(error), _) => Err(error),
                (None, Some(v1::Offered { length, intact, reaches_sync_mark, .. })) => {
                    Ok(RecoveryOffer { length: ByteSize::new(length), intact, reaches_sync_mark })
                }
                (None, None) => return Err(invalid_field("TaskResult.offered", "is missing")),
            },
        }),
        Kind::End(end) => Ok(TaskOutcome::Ended {
            replica: replica(&end.storage, end.block, end.generation, "EndReplica")?,
            length: ByteSize::new(end.length),
            tail: wire.records.map(journals::tail).transpose()?,
            error,
        }),
        Kind::Scrub(scrub) => Ok(TaskOutcome::Scrubs { pass: scrub.pass }),
        Kind::DescribeStripe(task) => Ok(TaskOutcome::Described {
            replica: replica(&task.storage, task.block, task.generation, "DescribeStripe")?,
            error,
        }),
        Kind::ListDescriptions(task) => Ok(TaskOutcome::Listed {
            storage: proto::storage_id(&task.storage, "ListDescriptions.storage")?,
            after: proto::block_id(task.after, "ListDescriptions.after")?,
            page: error.map_or_else(|| Ok(descriptions::page(wire.descriptions.unwrap_or_default())), Err),
        }),
        Kind::EncodeStripe(task) => stripe_outcome(
            replica(&task.storage, task.block, task.generation, "EncodeStripe")?,
            false,
            wire.stripe,
            error,
        ),
        Kind::CheckStripe(task) => stripe_outcome(
            replica(&task.storage, task.block, task.generation, "CheckStripe")?,
            true,
            wire.stripe,
            error,
        ),
    }
}

fn stripe_outcome(
    replica: ReportedReplica,
    is_check: bool,
    wire: Option<v1::StripeOutcome>,
    error: Option<String>,
) -> Result<TaskOutcome, WireError> {
    let v1::StripeOutcome { checksums, bad, mismatch } = wire.unwrap_or_default();
    let outcome = match error {
        None if !mismatch => Ok(checksums),
        error => Err(StripeFailure { reason: error.unwrap_or_default(), is_mismatch: mismatch }),
    };
    let bad = bad.into_iter().take(MAX_SOURCES).map(suspect).collect::<Result<_, _>>()?;
    Ok(TaskOutcome::Coded { replica, is_check, outcome, bad })
}

pub(crate) fn suspect(wire: v1::SuspectReplica) -> Result<ReportedReplica, WireError> {
    replica(&wire.storage, wire.block, wire.generation, "SuspectReplica")
}

fn bad_replicas(wire: Vec<v1::BadReplica>) -> Result<Vec<ReportedReplica>, WireError> {
    if wire.len() > MAX_SOURCES {
        return Err(invalid_field("Gathered.bad", "has too many items"));
    }
    wire.into_iter().map(bad_replica).collect()
}

pub(crate) fn bad_replica(wire: v1::BadReplica) -> Result<ReportedReplica, WireError> {
    replica(&wire.storage, wire.block, wire.generation, "BadReplica")
}

fn replica(
    storage: &[u8],
    block: Option<v1::BlockId>,
    stamp: u64,
    field: &'static str,
) -> Result<ReportedReplica, WireError> {
    Ok(ReportedReplica {
        storage: proto::storage_id(storage, field)?,
        block: proto::block_id(block, field)?,
        generation: generation(stamp, field)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_service_state_or_duration_is_refused() {
        let now = Timestamp::from_nanos(5);
        let decode = |requested: i32, for_ms| {
            service(&v1::SetServiceRequest { node: 3, service: requested, for_ms, by: String::new() }, now).ok()
        };
        let decommission = v1::Service::Decommissioning.into();
        let maintenance = v1::Service::Maintenance.into();
        let until = Timestamp::from_nanos(2_000_005);
        assert_eq!(decode(maintenance, 2), Some((NodeId::new(3), ServiceState::Maintenance { until })));
        assert_eq!(decode(decommission, 0), Some((NodeId::new(3), ServiceState::Decommissioning)));
        let max_ms = 30 * 24 * 3_600_000;
        assert!(decode(maintenance, max_ms).is_some(), "the maximum duration is accepted");
        for (requested, for_ms) in [
            (maintenance, 0),
            (maintenance, max_ms + 1),
            (maintenance, u64::MAX),
            (v1::Service::Decommissioned.into(), 0),
            (4, 0),
            (-1, 0),
        ] {
            assert_eq!(decode(requested, for_ms), None, "{requested} {for_ms}");
        }
    }
}
