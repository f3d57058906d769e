//! Runs a file system check on the leader and streams its findings.

pub(crate) mod encryption;

use std::collections::BTreeMap;
use std::time::Duration;

use proto::v1;
use serde::Serialize;
use tonic::Streaming;
use types::{BlockId, ByteSize, GenStamp, InodeId, NodeId, Path, StripeId};

use self::encryption::EncryptionFinding;
use crate::admin::Admin;
use crate::admin::protection::{self, Margin};
use crate::model::error::protocol_fault;
use crate::model::error::{Error, Fault};
use crate::model::named_key::EncryptionKeyVersion;

/// The timeout of each batch. A healthy leader reports its progress several times a second.
const BATCH_TIMEOUT: Duration = Duration::from_secs(30);

/// One result of a file system check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The path of the affected entry.
    pub path: Vec<u8>,
    /// The affected inode; `None` if the entry cannot be read.
    pub inode: Option<InodeId>,
    /// The problem or block that is reported.
    pub what: Found,
}

/// The content of a [`Finding`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// A violated namespace invariant, with its description.
    Broken(String),
    /// The state of one block.
    Block(CheckedBlock),
}

/// The state of one block of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedBlock {
    /// The id of the block.
    pub block: BlockId,
    /// The current generation of the block.
    pub generation: GenStamp,
    /// The offset in the file, in bytes.
    pub offset: u64,
    /// The number of the file's bytes in the block.
    pub length: ByteSize,
    /// Whether the block is not committed yet, so that no replication target applies.
    pub writing: bool,
    /// The target number of replicas.
    pub wanted: u32,
    /// The number of good replicas on datanodes that are not dead.
    pub live: u32,
    /// The number of good replicas on the remaining datanodes.
    pub unreachable: u32,
    /// The locations of the replicas.
    pub replicas: Vec<ReplicaPlace>,
    /// The replicas that are known to be damaged.
    pub bad: Vec<ReplicaPlace>,
    /// The replicas that verification has newly found to be damaged or missing.
    pub found_bad: Vec<ReplicaPlace>,
    /// The replicas that verification could not read at this time.
    pub unverified: Vec<ReplicaPlace>,
}

/// The stripe of an erasure-coded block. The replication target of such a block is one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CheckedStripe {
    /// The id of the stripe.
    pub id: StripeId,
    /// The number of data columns.
    pub data: u32,
    /// The number of parity columns.
    pub parity: u32,
    /// The number of further hosts whose loss the stripe survives; negative if some of its data cannot be decoded.
    pub margin: i32,
    /// Whether the block has no live replica but can be decoded.
    pub decodable: bool,
}

/// A [`Finding`] with the protection of its block.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DetailedFinding {
    /// The finding.
    pub finding: Finding,
    /// The stripe, if the finding is an erasure-coded block.
    pub stripe: Option<CheckedStripe>,
    /// The margin, if the finding is a committed block of a file. Leaders up to version 0.3.0 do not report it.
    pub margin: Option<Margin>,
    /// Whether the block has all its replicas or columns, but on a hung volume or in too few racks.
    pub is_exposed: bool,
    /// The number of replicas at the end of [`CheckedBlock::replicas`] whose datanode is dead or whose volume has failed. Leaders up to
    /// version 0.4.0 do not report it.
    pub dead_replicas: usize,
}

/// The readability and redundancy of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum BlockCondition {
    /// The block is not committed yet.
    Writing,
    /// The block has all its replicas, or its stripe has all its columns.
    Healthy,
    /// The block can be read, and has too few replicas.
    UnderReplicated,
    /// The block can be read or decoded, and its stripe survives fewer losses than its code provides for.
    Degraded,
    /// The block has no live replica and cannot be decoded.
    Missing,
}

impl CheckedBlock {
    /// Returns the condition of the block, given its stripe if it has one.
    pub fn condition(&self, stripe: Option<&CheckedStripe>) -> BlockCondition {
        match stripe {
            _ if self.writing => BlockCondition::Writing,
            Some(stripe) if stripe.decodable => BlockCondition::Degraded,
            _ if self.live == 0 => BlockCondition::Missing,
            Some(stripe) if i64::from(stripe.margin) < i64::from(stripe.parity) => BlockCondition::Degraded,
            _ if self.live < self.wanted => BlockCondition::UnderReplicated,
            _ => BlockCondition::Healthy,
        }
    }
}

/// The datanode that holds a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaPlace {
    /// The id of the datanode.
    pub node: NodeId,
    /// The host name of the datanode.
    pub host: String,
    /// The address of the datanode's transfer server, as `ip:port`.
    pub address: String,
}

/// The progress counters of a file system check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Looked {
    /// The number of files checked so far.
    pub files: u64,
    /// The number of directories checked so far.
    pub directories: u64,
    /// The number of blocks checked so far. A shared block counts once for each file.
    pub blocks: u64,
    /// The number of bytes covered so far.
    pub bytes: u64,
}

/// A file system check in progress, created by [`Admin::fsck`].
#[derive(Debug)]
pub struct Fsck {
    path: Path,
    stream: Streaming<v1::FsckBatch>,
    done: bool,
    encryption: Vec<EncryptionFinding>,
    key_versions: BTreeMap<EncryptionKeyVersion, u64>,
}

impl Fsck {
    pub(crate) const fn new(path: Path, stream: Streaming<v1::FsckBatch>) -> Self {
        Self { path, stream, done: false, encryption: Vec::new(), key_versions: BTreeMap::new() }
    }

    /// Returns the findings since the last call and the current progress, or `None` when the check is complete.
    ///
    /// An erasure-coded block without a live replica may still be readable; [`Self::next_detailed`] reports that.
    ///
    /// # Errors
    ///
    /// Fails if the leader becomes unreachable or loses leadership. The findings returned so far are valid but
    /// incomplete.
    pub async fn next(&mut self) -> Result<Option<(Vec<Finding>, Looked)>, Error> {
        let batch = self.next_detailed().await?;
        Ok(batch
            .map(|(findings, progress)| (findings.into_iter().map(|detailed| detailed.finding).collect(), progress)))
    }

    /// Returns the same as [`Self::next`], with the stripe of each erasure-coded block.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::next`].
    pub async fn next_detailed(&mut self) -> Result<Option<(Vec<DetailedFinding>, Looked)>, Error> {
        if self.done {
            return Ok(None);
        }
        let batch = match tokio::time::timeout(BATCH_TIMEOUT, self.stream.message()).await {
            Ok(Ok(Some(batch))) => self.decode_batch(batch),
            Ok(Ok(None)) => Err(protocol_fault("the fsck stream ended before the check was complete")),
            Ok(Err(status)) => Err(crate::admin::fault_from_status(&status)),
            Err(_) => Err(Fault::NoAnswer {
                after: BATCH_TIMEOUT,
                reason: "the leader stopped reporting progress".to_owned(),
            }),
        };
        batch.map(Some).map_err(|fault| Error::new("check", &self.path, fault))
    }

    /// Returns the findings about encryption in the latest batch of [`Admin::fsck_with_encryption`].
    pub fn encryption_findings(&self) -> &[EncryptionFinding] {
        &self.encryption
    }

    /// Returns the number of files with content under each version of a key, when [`Admin::fsck_with_encryption`] is complete.
    pub const fn files_by_key_version(&self) -> &BTreeMap<EncryptionKeyVersion, u64> {
        &self.key_versions
    }

    fn decode_batch(&mut self, batch: v1::FsckBatch) -> Result<(Vec<DetailedFinding>, Looked), Fault> {
        self.done = batch.done;
        for v1::FsckKeyVersion { encryption_key: key, version, files } in batch.key_versions {
            self.key_versions.insert(EncryptionKeyVersion { key, version }, files);
        }
        self.encryption = batch.encryption.into_iter().map(encryption::decode).collect::<Result<_, _>>()?;
        let v1::FsckLooked { files, directories, blocks, bytes } = batch.looked.unwrap_or_default();
        let findings = batch.told.into_iter().map(decode_finding).collect::<Result<_, _>>()?;
        Ok((findings, Looked { files, directories, blocks, bytes }))
    }
}

fn decode_finding(wire: v1::FsckTold) -> Result<DetailedFinding, Fault> {
    let (stripe, margin, is_exposed, dead_replicas) = match &wire.what {
        Some(v1::fsck_told::What::Block(block)) => {
            let dead_replicas = block.replicas.iter().rev().take_while(|replica| replica.silent).count();
            (block.stripe.map(stripe), block.margin.map(protection::margin), block.exposed, dead_replicas)
        }
        Some(v1::fsck_told::What::Broken(_)) | None => (None, None, false, 0),
    };
    let what = match wire.what {
        Some(v1::fsck_told::What::Broken(description)) => Found::Broken(description),
        Some(v1::fsck_told::What::Block(block)) => Found::Block(CheckedBlock {
            block: proto::block_id(block.block, "FsckBlock.block")?,
            generation: GenStamp::new(block.generation),
            offset: block.offset,
            length: ByteSize::new(block.length),
            writing: block.writing,
            wanted: block.wanted,
            live: block.live,
            unreachable: block.unreachable,
            replicas: block.replicas.into_iter().map(decode_location).collect(),
            bad: block.bad.into_iter().map(decode_location).collect(),
            found_bad: block.found_bad.into_iter().map(decode_location).collect(),
            unverified: block.unverified.into_iter().map(decode_location).collect(),
        }),
        None => return Err(protocol_fault("fsck reply without a finding")),
    };
    let inode = (wire.inode != 0).then(|| InodeId::new(wire.inode));
    Ok(DetailedFinding { finding: Finding { path: wire.path, inode, what }, stripe, margin, is_exposed, dead_replicas })
}

const fn stripe(v1::FsckStripe { id, data, parity, margin, decodable }: v1::FsckStripe) -> CheckedStripe {
    CheckedStripe { id: StripeId::new(id), data, parity, margin, decodable }
}

fn decode_location(wire: v1::Location) -> ReplicaPlace {
    ReplicaPlace { node: NodeId::new(wire.node), host: wire.host, address: wire.transfer }
}

impl Admin {
    /// Starts a check of the subtree at `path`: the namespace invariants, and each block against its replicas.
    ///
    /// With `blocks`, every block is reported, not only the unhealthy ones. With `verify`, datanodes read every
    /// replica, and any damage they find is repaired. The check changes nothing else and sees one consistent state.
    pub async fn fsck(&self, path: &Path, blocks: bool, verify: bool) -> Result<Fsck, Error> {
        self.start_fsck(path, v1::FsckRequest { path: path.to_bytes(), blocks, verify, ..Default::default() }).await
    }

    /// Starts a check like [`Self::fsck`] that also returns [`Fsck::encryption_findings`].
    pub async fn fsck_with_encryption(&self, path: &Path, blocks: bool, verify: bool) -> Result<Fsck, Error> {
        self.start_fsck(
            path,
            v1::FsckRequest { path: path.to_bytes(), blocks, verify, encryption: true, required_keys: true },
        )
        .await
    }

    async fn start_fsck(&self, path: &Path, request: v1::FsckRequest) -> Result<Fsck, Error> {
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.fsck(request).await }
        });
        let stream = reply.await.map_err(|fault| Error::new("check", path, fault))?;
        Ok(Fsck::new(path.clone(), stream.into_inner()))
    }
}
