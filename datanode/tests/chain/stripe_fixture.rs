//! A stripe on real datanodes, with one column on each.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use bytes::Bytes;
use datanode::DatanodeSettings;
use proto::v1;
use transfer::{DurabilityLevel, Frame, Read, ReadError, ReadMachine};
use types::token::Right;
use types::{BlockId, BlockOffset, ByteSize, GenStamp, InodeId, NodeId, StorageId, StripeId};

use crate::fixture::{TestConnection, TestDatanode, read, token, until, write};
use crate::namenode::FakeNamenode;

pub(crate) const STRIPE: StripeId = StripeId::new(900);

/// Columns of unequal length that span two steps of a task, with members that end within chunks.
pub(crate) const UNEQUAL: &[&[usize]] = &[&[1_100_001], &[300_000, 1, 4096, 500_123], &[70_000, 600_000]];
pub(crate) const SMALL: &[&[usize]] = &[&[20_000], &[5000, 9000], &[12_288]];

pub(crate) struct Stripe {
    pub(crate) namenode: FakeNamenode,
    /// The datanode of each column, data columns first.
    pub(crate) nodes: Vec<TestDatanode>,
    pub(crate) layout: v1::StripeLayout,
    /// The column, the id and the content of each member.
    pub(crate) members: Vec<(usize, BlockId, Bytes)>,
}

pub(crate) fn location(node: &TestDatanode) -> v1::Location {
    v1::Location {
        node: node.id().expect("registered"),
        storage: node.storage.as_bytes().to_vec(),
        transfer: node.address.to_string(),
        key: node.key().map_or_else(Vec::new, |key| key.as_bytes().to_vec()),
        ..Default::default()
    }
}

pub(crate) fn decoder_of(node: &TestDatanode) -> StorageId {
    StorageId::decoder(NodeId::new(node.id().expect("registered")))
}

pub(crate) fn wire_token(block: BlockId, right: Right) -> Option<v1::Token> {
    Some((&token(block, GenStamp::FIRST, right)).into())
}

fn stripe_block(block: BlockId, length: usize, home: &TestDatanode) -> v1::StripeBlock {
    let sources = vec![location(home)];
    let token = wire_token(block, Right::Copy);
    v1::StripeBlock { block: Some(block.into()), generation: 1, length: length as u64, sources, token }
}

fn random_content(seed: usize, length: usize) -> Bytes {
    let mut state = seed as u64;
    let mut content = Vec::with_capacity(length + 8);
    while content.len() < length {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        content.extend_from_slice(&(state ^ (state >> 29)).to_le_bytes());
    }
    Bytes::from(content).slice(..length)
}

impl Stripe {
    /// Stores members of these lengths, but no parity.
    pub(crate) async fn written(
        namenode: FakeNamenode,
        columns: &[&[usize]],
        m: usize,
        settings: DatanodeSettings,
    ) -> Self {
        let mut nodes = Vec::new();
        for _ in 0..columns.len() + m {
            nodes.push(TestDatanode::with_settings(&namenode, settings.clone()).await);
        }
        let mut members = Vec::new();
        let mut data = Vec::new();
        for (column, lengths) in columns.iter().enumerate() {
            let mut blocks = Vec::new();
            for (index, &length) in lengths.iter().enumerate() {
                let block = BlockId::new(InodeId::new(100 + column as u64), index as u32);
                let content = random_content(members.len(), length);
                write(block, DurabilityLevel::Memory, vec![nodes[column].hop()], &content).await;
                blocks.push(stripe_block(block, length, &nodes[column]));
                members.push((column, block, content));
            }
            data.push(v1::StripeColumn { blocks });
        }
        let chunks = columns.iter().map(|lengths| lengths.iter().map(|length| length.div_ceil(4096)).sum::<usize>());
        let chunks = chunks.max().expect("columns");
        let k = columns.len();
        let parity = |index| stripe_block(STRIPE.parity_block(index), chunks * (4096 + 4 * k), &nodes[k + index]);
        let layout = v1::StripeLayout {
            stripe: STRIPE.get(),
            matrix: 1,
            column_length: 4096 * chunks as u64,
            data,
            parity: (0..m).map(parity).collect(),
            parity_checksums: Vec::new(),
        };
        Self { namenode, nodes, layout, members }
    }

    /// Returns an encoded stripe with two parity columns, which the namenode locates.
    pub(crate) async fn encoded(columns: &[&[usize]]) -> Self {
        Self::written(FakeNamenode::start().await, columns, 2, DatanodeSettings::default()).await.encode().await
    }

    pub(crate) async fn encode(mut self) -> Self {
        let result = self.run_encode(&self.all_targets()).await;
        assert_eq!(result.error, None);
        self.layout.parity_checksums = result.stripe.expect("an outcome").checksums;
        self.publish();
        self
    }

    /// Makes the namenode return the current layout.
    pub(crate) fn publish(&self) {
        self.namenode.with_state(|leader| leader.stripe = Some(self.layout.clone()));
    }

    /// Returns each parity index with the index of its datanode.
    pub(crate) fn all_targets(&self) -> Vec<(usize, usize)> {
        (0..self.layout.parity.len()).map(|index| (index, self.layout.data.len() + index)).collect()
    }

    /// Returns the task for pairs of a parity index and a datanode.
    pub(crate) fn encode_task(&self, targets: &[(usize, usize)]) -> v1::EncodeStripe {
        let target = |&(index, node): &(usize, usize)| v1::ParityTarget {
            index: index as u32,
            location: Some(location(&self.nodes[node])),
            token: wire_token(STRIPE.parity_block(index), Right::Write),
        };
        v1::EncodeStripe {
            storage: self.nodes[targets[0].1].storage.as_bytes().to_vec(),
            block: Some(STRIPE.parity_block(targets[0].0).into()),
            generation: 1,
            layout: Some(self.layout.clone()),
            targets: targets.iter().map(target).collect(),
            rate: 0,
        }
    }

    pub(crate) async fn run_encode(&self, targets: &[(usize, usize)]) -> v1::TaskResult {
        self.run(targets[0].1, v1::task::Kind::EncodeStripe(self.encode_task(targets))).await
    }

    /// Checks the stripe on the last datanode.
    pub(crate) async fn run_check(&self) -> v1::TaskResult {
        let node = self.nodes.len() - 1;
        let storage = self.nodes[node].storage.as_bytes().to_vec();
        let block = self.layout.parity[0].block;
        let task = v1::CheckStripe { storage, block, generation: 1, layout: Some(self.layout.clone()), rate: 0 };
        self.run(node, v1::task::Kind::CheckStripe(task)).await
    }

    pub(crate) async fn run(&self, node: usize, kind: v1::task::Kind) -> v1::TaskResult {
        let id = self.nodes[node].id().expect("registered");
        self.namenode.with_state(|leader| {
            leader.results.clear();
            leader.tasks.entry(id).or_default().push(v1::Task { kind: Some(kind) });
        });
        until("the task result is reported", || self.namenode.with_state(|leader| !leader.results.is_empty())).await;
        self.namenode.with_state(|leader| leader.results.remove(0))
    }

    pub(crate) async fn read_parity(&self, index: usize, node: usize) -> Result<Vec<u8>, ReadError> {
        read(&self.nodes[node], STRIPE.parity_block(index), 1, 0, self.layout.parity[index].length).await
    }

    /// Replaces a parity block by a changed one that matches its own checksums and the recorded one, as a faulty encoder would store it.
    pub(crate) async fn falsify_parity(&mut self, index: usize, change: impl FnOnce(&mut Vec<u8>)) {
        let block = STRIPE.parity_block(index);
        let home = self.layout.data.len() + index;
        let mut content = self.read_parity(index, home).await.expect("reads");
        change(&mut content);
        let mut checksums = Vec::new();
        types::checksum::append_words(block, 0, &content, &mut checksums);
        self.layout.parity_checksums[index] = crc32fast::hash(&checksums);
        let node = TestDatanode::start(&self.namenode).await;
        write(block, DurabilityLevel::Memory, vec![node.hop()], &content.into()).await;
        self.layout.parity[index].sources = vec![location(&node)];
        self.nodes[home] = node;
        self.publish();
    }

    /// Flips a byte in the file of a member, and returns the replica as a suspect.
    pub(crate) fn damage(&self, member: usize, offset: usize) -> v1::SuspectReplica {
        let (column, block, content) = &self.members[member];
        let holds_member = |path: &_| std::fs::read(path).expect("reads").ends_with(content);
        let path = self.nodes[*column].complete_replicas().into_iter().find(holds_member).expect("a replica file");
        let file = File::options().write(true).open(path).expect("opens");
        let data = file.metadata().expect("reads the metadata").len() - content.len() as u64;
        file.write_all_at(&[!content[offset]], data + offset as u64).expect("writes");
        let storage = self.nodes[*column].storage.as_bytes().to_vec();
        v1::SuspectReplica { storage, block: Some((*block).into()), generation: 1 }
    }

    /// Returns a client's request to the decoder of a datanode.
    pub(crate) fn request(&self, node: usize, member: usize, offset: usize, length: usize) -> Read {
        let block = self.members[member].1;
        Read {
            block,
            generation: GenStamp::FIRST,
            storage: decoder_of(&self.nodes[node]),
            offset: BlockOffset::new(offset as u64),
            length: ByteSize::new(length as u64),
            token: token(block, GenStamp::FIRST, Right::Read),
        }
    }

    /// Sends a request, and returns the connection with its reader.
    pub(crate) async fn send(&self, node: usize, request: Read) -> (TestConnection, ReadMachine) {
        let mut connection = TestConnection::connect_to_hop(&self.nodes[node].hop()).await.expect("connects");
        let reader = ReadMachine::new(request);
        connection.send(&Frame::Control(reader.request())).await;
        (connection, reader)
    }

    /// Reads a whole member from the decoder of a datanode, and compares it with its content.
    pub(crate) async fn decode(&self, node: usize, member: usize) -> Result<(), ReadError> {
        let content = &self.members[member].2;
        let decoded = receive(self.send(node, self.request(node, member, 0, content.len())).await).await?;
        assert!(decoded == *content, "member {member}");
        Ok(())
    }
}

pub(crate) async fn receive((mut connection, mut reader): (TestConnection, ReadMachine)) -> Result<Vec<u8>, ReadError> {
    let mut bytes = Vec::new();
    while !reader.is_done() {
        let frame = connection.next().await.expect("the connection stays open");
        bytes.extend_from_slice(&reader.handle(frame)?.unwrap_or_default());
    }
    Ok(bytes)
}
