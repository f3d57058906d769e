//! The check of a tree, as the leader tells it.

use std::time::Duration;

use proto::v1;
use tonic::Streaming;
use types::{BlockId, ByteSize, GenStamp, InodeId, NodeId, Path};

use crate::admin::Admin;
use crate::model::error::broken;
use crate::model::error::{Error, Fault};

/// The leader tells how far it is several times a second; one that is silent for so long is gone.
const SILENCE: Duration = Duration::from_secs(30);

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
}

impl Fsck {
    pub(crate) const fn new(path: Path, stream: Streaming<v1::FsckBatch>) -> Self {
        Self { path, stream, done: false }
    }

    /// Returns the findings since the last call and the current progress, or `None` when the check is complete.
    ///
    /// # Errors
    ///
    /// Fails if the leader becomes unreachable or loses leadership. The findings returned so far are valid but
    /// incomplete.
    pub async fn next(&mut self) -> Result<Option<(Vec<Finding>, Looked)>, Error> {
        if self.done {
            return Ok(None);
        }
        let batch = match tokio::time::timeout(SILENCE, self.stream.message()).await {
            Ok(Ok(Some(batch))) => self.understand(batch),
            Ok(Ok(None)) => Err(broken("the fsck stream ended before the check was complete")),
            Ok(Err(status)) => Err(crate::admin::failed(&status)),
            Err(_) => {
                Err(Fault::NoAnswer { after: SILENCE, reason: "the leader stopped reporting progress".to_owned() })
            }
        };
        batch.map(Some).map_err(|fault| Error::new("check", &self.path, fault))
    }

    fn understand(&mut self, batch: v1::FsckBatch) -> Result<(Vec<Finding>, Looked), Fault> {
        self.done = batch.done;
        let v1::FsckLooked { files, directories, blocks, bytes } = batch.looked.unwrap_or_default();
        let findings = batch.told.into_iter().map(finding).collect::<Result<_, _>>()?;
        Ok((findings, Looked { files, directories, blocks, bytes }))
    }
}

fn finding(wire: v1::FsckTold) -> Result<Finding, Fault> {
    let what = match wire.what {
        Some(v1::fsck_told::What::Broken(what)) => Found::Broken(what),
        Some(v1::fsck_told::What::Block(block)) => Found::Block(CheckedBlock {
            block: proto::block_id(block.block, "FsckBlock.block")?,
            generation: GenStamp::new(block.generation),
            offset: block.offset,
            length: ByteSize::new(block.length),
            writing: block.writing,
            wanted: block.wanted,
            live: block.live,
            unreachable: block.unreachable,
            replicas: block.replicas.into_iter().map(place).collect(),
            bad: block.bad.into_iter().map(place).collect(),
            found_bad: block.found_bad.into_iter().map(place).collect(),
            unverified: block.unverified.into_iter().map(place).collect(),
        }),
        None => return Err(broken("fsck reply without a finding")),
    };
    let inode = (wire.inode != 0).then(|| InodeId::new(wire.inode));
    Ok(Finding { path: wire.path, inode, what })
}

fn place(wire: v1::Location) -> ReplicaPlace {
    ReplicaPlace { node: NodeId::new(wire.node), host: wire.host, address: wire.transfer }
}

impl Admin {
    /// Starts a check of the subtree at `path`: the namespace invariants, and each block against its replicas.
    ///
    /// With `blocks`, every block is reported, not only the unhealthy ones. With `verify`, datanodes read every
    /// replica, and any damage they find is repaired. The check changes nothing else and sees one consistent state.
    pub async fn fsck(&self, path: &Path, blocks: bool, verify: bool) -> Result<Fsck, Error> {
        let request = v1::FsckRequest { path: path.to_bytes(), blocks, verify };
        let answer = self.ask_leader(|mut leader| {
            let request = request.clone();
            async move { leader.fsck(request).await }
        });
        let stream = answer.await.map_err(|fault| Error::new("check", path, fault))?;
        Ok(Fsck::new(path.clone(), stream.into_inner()))
    }
}
