//! The control messages, encoded as CBOR arrays by field number. Decoders ignore unknown fields, so fields may be
//! appended. A new meaning requires a new number.

use std::net::SocketAddr;

use minicbor::bytes::ByteArray;
use minicbor::{Decode, Encode};
pub use types::limits::MAX_HOPS;
use types::token::Token;
use types::{BlockId, BlockOffset, ByteSize, ClusterId, Code, GenStamp, NodeId, StorageId};

/// The first bytes of every [`Hello`].
pub const MAGIC: [u8; 4] = *b"ASHT";
/// The protocol version of this implementation. Since version 2, requests carry tokens.
pub const VERSION: u32 = 2;
/// The maximum length of a block. It limits the checksum table of a replica to 4 MiB.
pub const MAX_BLOCK: ByteSize = ByteSize::gib(4);
/// The maximum length of the message in a [`Failed`], in bytes.
pub const MAX_REASON: usize = 1024;

/// The message in a control frame.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Control {
    /// The first frame of a connection.
    #[n(0)]
    Hello(#[n(0)] Hello),
    /// The reply to a hello with a matching version and cluster.
    #[n(1)]
    HelloAck(#[n(0)] HelloAck),
    /// Starts a write; answered by [`Control::Ready`] or [`Control::Failed`].
    #[n(2)]
    Setup(#[n(0)] Setup),
    /// This hop and all downstream hops are ready for packets.
    #[n(3)]
    Ready,
    /// The request has failed at the given storage.
    #[n(4)]
    Failed(#[n(0)] Failed),
    /// This hop and all downstream hops have stored every packet up to the given one.
    #[n(5)]
    Ack(#[n(0)] Ack),
    /// The sender is still working on the request, and is monitoring its downstream hop.
    #[n(6)]
    Alive(#[cbor(n(0), default)] Alive),
    /// Starts a read; answered by [`Control::ReadReply`] and pieces, or by [`Control::Failed`].
    #[n(7)]
    Read(#[n(0)] Read),
    #[n(8)]
    ReadReply(#[n(0)] ReadReply),
    /// Requests the file of a replica on a local socket; answered by [`Control::OpenedLocal`] or [`Control::Failed`].
    #[n(9)]
    OpenLocal(#[n(0)] OpenLocal),
    /// The reply that passes the file descriptor, which accompanies the first byte of the frame.
    #[n(10)]
    OpenedLocal(#[n(0)] OpenedLocal),
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Hello {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub magic: [u8; 4],
    #[n(1)]
    pub version: u32,
    #[n(2)]
    pub cluster: ClusterId,
}

impl Hello {
    pub const fn new(cluster: ClusterId) -> Self {
        Self { magic: MAGIC, version: VERSION, cluster }
    }

    /// Checks the protocol, the version and the cluster of a peer's hello. The error is a message for the peer.
    pub fn check(&self, cluster: ClusterId) -> Result<(), String> {
        if self.magic != MAGIC {
            Err("this is the block transfer port, but the peer uses another protocol".to_owned())
        } else if self.version != VERSION {
            Err(format!("this node uses transfer protocol version {VERSION}, not {}", self.version))
        } else if self.cluster != cluster {
            Err(format!("this node belongs to cluster {cluster}, not {}", self.cluster))
        } else {
            Ok(())
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct HelloAck {
    #[n(0)]
    pub version: u32,
}

/// The durability level of a write, which defines the guarantees of a close and of a flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum DurabilityLevel {
    /// The data is in the memory of every hop, and is not synced.
    #[n(0)]
    Memory,
    /// The data is durable once the block is finished.
    #[n(1)]
    Close,
    /// Like [`DurabilityLevel::Close`], and every flush is durable too.
    #[n(2)]
    Always,
}

/// The identity and the address of one datanode in a pipeline.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Hop {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub storage: StorageId,
    #[n(2)]
    pub address: SocketAddr,
    /// The Ed25519 public key of the datanode, if connections to it are encrypted.
    #[n(3)]
    pub key: Option<ByteArray<32>>,
    /// The token that proves to other datanodes that this one belongs to the cluster.
    #[n(4)]
    pub peer_token: Option<Token>,
}

/// The request that sets up a pipeline for one block.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Setup {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    /// The storage of the receiving hop.
    #[n(2)]
    pub storage: StorageId,
    /// The downstream hops, nearest first.
    #[n(3)]
    pub downstream: Vec<Hop>,
    #[n(4)]
    pub level: DurabilityLevel,
    /// The maximum length of the block.
    #[n(5)]
    pub max_length: ByteSize,
    /// The position at which to continue an existing replica, or `None` to start a new one.
    #[n(6)]
    pub resume: Option<Resume>,
    /// The token that permits writing this generation of the block on this hop and all downstream hops.
    #[n(7)]
    pub token: Token,
    /// The number of hops before this one. Clients omit it, as do datanodes before 0.4.0.
    #[n(8)]
    pub upstream_hops: Option<u8>,
}

impl Setup {
    /// Returns the next hop and the request for it, or `None` at the last hop. Its tokens are valid only for the
    /// remaining hops.
    pub fn for_next(&self) -> Option<(&Hop, Self)> {
        let (next, rest) = self.downstream.split_first()?;
        let is_downstream = |node| self.downstream.iter().any(|hop| hop.node == node);
        let restrict = |hop: &Hop| {
            let peer_token = hop.peer_token.as_ref().map(|token| token.only_for(is_downstream));
            Hop { peer_token, ..hop.clone() }
        };
        let downstream = rest.iter().map(restrict).collect();
        let token = self.token.only_for(is_downstream);
        let upstream_hops = Some(self.upstream_hops.unwrap_or(0).saturating_add(1));
        Some((next, Self { storage: next.storage, downstream, token, upstream_hops, ..self.clone() }))
    }
}

/// The position at which a write continues after its pipeline has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Resume {
    /// The generation under which the last byte was acknowledged. Replicas of this generation, or of a generation that
    /// was tried since, hold every acknowledged byte; older ones do not.
    #[n(0)]
    pub from_generation: GenStamp,
    /// The acknowledged length. The bytes before it are kept, and later ones are discarded.
    #[n(1)]
    pub offset: BlockOffset,
}

/// The failure of a request at one storage.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode, thiserror::Error)]
#[error("storage {storage}: {code}: {message}")]
pub struct Failed {
    /// The storage that the sender considers at fault.
    #[n(0)]
    pub storage: StorageId,
    #[n(1)]
    pub code: Code,
    #[n(2)]
    pub message: String,
}

impl Failed {
    /// Creates a failure. `message` is truncated to [`MAX_REASON`] bytes.
    pub fn new(storage: StorageId, code: Code, message: impl std::fmt::Display) -> Self {
        let mut message = message.to_string();
        if message.len() > MAX_REASON {
            let end = (0..=MAX_REASON).rev().find(|index| message.is_char_boundary(*index)).expect("0 is a boundary");
            message.truncate(end);
        }
        Self { storage, code, message }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Ack {
    #[n(0)]
    pub sequence: u64,
    /// The length of the block including this packet.
    #[n(1)]
    pub length: ByteSize,
}

/// A progress report of a pipeline, sent once a second during the setup and while packets are in flight.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Alive {
    /// The longest time that each hop has spent storing a packet since the last report, in microseconds, including a
    /// store in progress. The sender comes first, followed by the downstream hops that have reported. At most
    /// [`MAX_HOPS`] values.
    #[n(0)]
    pub store_times: Vec<u32>,
}

/// A request for a byte range of one replica.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Read {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub storage: StorageId,
    #[n(3)]
    pub offset: BlockOffset,
    #[n(4)]
    pub length: ByteSize,
    /// The token that permits reading this generation of the block.
    #[n(5)]
    pub token: Token,
}

/// The reply to a read. It is followed by pieces that cover `[offset, offset + length)`.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReadReply {
    /// The start of the first requested chunk.
    #[n(0)]
    pub offset: BlockOffset,
    /// The number of bytes up to the end of the last requested chunk, or of the readable data if that comes first.
    #[n(1)]
    pub length: ByteSize,
    /// The readable length of the replica.
    #[n(2)]
    pub total: ByteSize,
    /// Whether the replica is finalized.
    #[n(3)]
    pub complete: bool,
}

/// A request for the file descriptor of a complete replica, to read it without the datanode.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct OpenLocal {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub storage: StorageId,
    /// The token that permits reading this generation of the block.
    #[n(3)]
    pub token: Token,
}

/// The layout of a passed replica file. The file is immutable, and stays readable while it is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct OpenedLocal {
    /// The length of the block.
    #[n(0)]
    pub length: ByteSize,
    /// The file position of the first data byte.
    #[n(1)]
    pub data: u64,
    /// The file position of the first checksum.
    #[n(2)]
    pub words: u64,
}

#[cfg(test)]
mod tests {
    use types::token::{Key, Right, Secret, Subject};
    use types::{InodeId, Timestamp};

    use super::*;

    /// Otherwise a datanode could use the writer's rights on its upstream hops.
    #[test]
    fn hop_gets_no_token_for_upstream_hops() {
        let subject = Subject {
            cluster: ClusterId::from_bytes([7; 16]),
            block: BlockId::new(InodeId::new(7), 0),
            generation: GenStamp::FIRST,
        };
        let key = Key::new(1, &Secret::from_bytes([1; 32]));
        let token = |nodes: &[u64]| {
            let nodes = nodes.iter().map(|node| (NodeId::new(*node), &key));
            key.sign_for(&subject, Right::Write, Timestamp::EPOCH, nodes)
        };
        let storage = |id| StorageId::from_bytes([id; 16]);
        let hop = |id: u8, peers: &[u64]| Hop {
            node: NodeId::new(id.into()),
            storage: storage(id),
            address: SocketAddr::from(([10, 0, 0, id], 9866)),
            key: Some([id; 32].into()),
            peer_token: Some(token(peers)),
        };
        let setup = |id: u8, downstream, nodes: &[u64]| Setup {
            block: subject.block,
            generation: subject.generation,
            storage: storage(id),
            downstream,
            level: DurabilityLevel::Close,
            max_length: ByteSize::new(1),
            resume: None,
            token: token(nodes),
            upstream_hops: (id > 1).then(|| id - 1),
        };
        let first = setup(1, vec![hop(2, &[1, 3]), hop(3, &[1, 2])], &[1, 2, 3]);
        let (next, second) = first.for_next().expect("a next hop");
        assert_eq!((next, &second), (&first.downstream[0], &setup(2, vec![hop(3, &[2])], &[2, 3])));
        let (next, third) = second.for_next().expect("a next hop");
        assert_eq!((next, &third), (&second.downstream[0], &setup(3, Vec::new(), &[3])));
        assert_eq!(third.for_next(), None);
    }
}
