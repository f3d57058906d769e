//! Tests on a 3+2 stripe whose replicas are all on the volumes of one node, so that they need no socket or namenode.

mod columns;
mod decoding;
mod tasks;

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use proto::v1;
use tempfile::TempDir;
use types::checksum::CHUNK;
use types::{BlockId, ByteSize, ClusterId, GenStamp, InodeId, NodeId, StripeId};

use super::run_encode;
use crate::erasure::CAUCHY_MATRIX;
use crate::metrics::DatanodeMetrics;
use crate::namenodes::KnownNamenodes;
use crate::node::NodeContext;
use crate::replica::{ReplicaLayout, final_path};
use crate::replica_builder::{BuildStart, ReplicaBuilder};
use crate::settings::{DatanodeConfig, DatanodeSettings};
use crate::store::Volume;
use crate::stripe::StripeLayout;
use crate::volumes::Volumes;

const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
const NODE: NodeId = NodeId::new(1);
/// A placeholder for the node's address. Nothing connects to it, because all volumes are local.
const ADDRESS: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 0);
const STRIPE: u64 = 9;
const CHUNK_BYTES: u64 = CHUNK as u64;
const COLUMN_LENGTH: u64 = 147 * CHUNK_BYTES;
/// The length of a column and of the table, which has three checksums for each chunk.
const PARITY_LENGTH: u64 = COLUMN_LENGTH + 147 * 3 * 4;

/// The member of column 0. It is long enough for a streamed decode.
const LONG: TestBlock = TestBlock::member(0, 600_000);
/// The first member of column 1.
const SHORT: TestBlock = TestBlock::member(1, 5000);
/// The second member of column 1, which starts at its third chunk.
const TINY: TestBlock = TestBlock::member(2, 100);
/// The member of column 2.
const MEDIUM: TestBlock = TestBlock::member(3, 300_000);

#[derive(Debug, Clone, Copy)]
struct TestBlock {
    id: BlockId,
    length: u64,
}

impl TestBlock {
    const fn member(number: u32, length: u64) -> Self {
        Self { id: BlockId::new(InodeId::new(42), number), length }
    }

    fn parity(index: usize) -> Self {
        Self { id: StripeId::new(STRIPE).parity_block(index), length: PARITY_LENGTH }
    }

    /// Returns the bytes of a member, which differ from every other member's bytes.
    fn content(self) -> Vec<u8> {
        (0..self.length).map(|offset| (offset % 251) as u8 ^ self.id.number() as u8).collect()
    }

    /// Returns the position of the byte at `offset` in the file of a replica.
    fn file_position(self, offset: u64) -> usize {
        ReplicaLayout::new(ByteSize::new(self.length)).data(offset) as usize
    }
}

/// A node with two volumes and one decode slot, and a stripe on its volume 0.
struct LocalStripe {
    node: Arc<NodeContext>,
    wire: v1::StripeLayout,
    _directory: TempDir,
}

impl LocalStripe {
    /// Returns a stripe whose members are stored, and whose parity is not.
    async fn unencoded() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let mut stripe = Self { node: open_node(&directory), wire: v1::StripeLayout::default(), _directory: directory };
        let source = stripe.location(0);
        let block = |block: &TestBlock| v1::StripeBlock {
            block: Some(block.id.into()),
            generation: GenStamp::FIRST.get(),
            length: block.length,
            sources: vec![source.clone()],
            token: None,
        };
        let column = |members: &[TestBlock]| v1::StripeColumn { blocks: members.iter().map(block).collect() };
        stripe.wire = v1::StripeLayout {
            stripe: STRIPE,
            matrix: CAUCHY_MATRIX,
            column_length: COLUMN_LENGTH,
            data: vec![column(&[LONG]), column(&[SHORT, TINY]), column(&[MEDIUM])],
            parity: vec![block(&TestBlock::parity(0)), block(&TestBlock::parity(1))],
            parity_checksums: Vec::new(),
        };
        for member in [LONG, SHORT, TINY, MEDIUM] {
            stripe.store(0, member, member.content()).await;
        }
        stripe
    }

    /// Returns a stripe with stored parity and recorded parity checksums.
    async fn encoded() -> Self {
        let mut stripe = Self::unencoded().await;
        let result = run_encode(&stripe.node, &stripe.encode_task(&[0, 1])).await;
        assert_eq!(result.error, None);
        stripe.wire.parity_checksums = result.stripe.expect("the result has a stripe outcome").checksums;
        stripe
    }

    fn layout(&self) -> StripeLayout {
        StripeLayout::read(&self.wire).expect("a valid layout")
    }

    /// Returns a task that stores the parity blocks with these indexes on volume 0.
    fn encode_task(&self, indexes: &[u32]) -> v1::EncodeStripe {
        let target = |&index| v1::ParityTarget { index, location: Some(self.location(0)), token: None };
        v1::EncodeStripe {
            storage: self.location(0).storage,
            block: Some(TestBlock::parity(indexes[0] as usize).id.into()),
            generation: GenStamp::FIRST.get(),
            layout: Some(self.wire.clone()),
            targets: indexes.iter().map(target).collect(),
            rate: 0,
        }
    }

    fn volume(&self, volume: usize) -> &Arc<Volume> {
        self.node.volumes.values().nth(volume).expect("the volume exists")
    }

    fn location(&self, volume: usize) -> v1::Location {
        let storage = self.volume(volume).storage.as_bytes().to_vec();
        v1::Location { storage, transfer: SocketAddr::from(ADDRESS).to_string(), ..Default::default() }
    }

    fn path(&self, volume: usize, block: TestBlock) -> PathBuf {
        final_path(&self.volume(volume).root, block.id, GenStamp::FIRST)
    }

    /// Returns the sources that the layout lists for a block.
    fn sources(&mut self, block: TestBlock) -> &mut Vec<v1::Location> {
        let members = self.wire.data.iter_mut().flat_map(|column| &mut column.blocks);
        let stripe_block =
            members.chain(&mut self.wire.parity).find(|stripe_block| stripe_block.block == Some(block.id.into()));
        &mut stripe_block.expect("the block belongs to the stripe").sources
    }

    async fn store(&self, volume: usize, block: TestBlock, content: Vec<u8>) {
        let start = ReplicaBuilder::begin(self.volume(volume), block.id, GenStamp::FIRST, ByteSize::new(block.length));
        let Ok(BuildStart::Started(mut builder)) = start.await else { panic!("cannot start {block:?}") };
        builder.append(content.into()).await.expect("stores");
        builder.finish().await.expect("finishes");
    }

    /// Deletes the replica on volume 0. The layout still lists it.
    fn delete(&self, block: TestBlock) {
        self.volume(0).delete(block.id, GenStamp::FIRST).expect("deletes");
    }

    /// Flips a bit of a replica, so that it does not match its checksums.
    fn damage(&self, volume: usize, block: TestBlock, offset: u64) {
        let mut file = fs::read(self.path(volume, block)).expect("reads");
        file[block.file_position(offset)] ^= 1;
        fs::write(self.path(volume, block), file).expect("writes");
    }

    /// Flips a bit of a parity block and recomputes its checksums, as a faulty encoder would.
    async fn falsify_parity(&self, index: usize, offset: u64) {
        let block = TestBlock::parity(index);
        let mut content = fs::read(self.path(0, block)).expect("reads").split_off(block.file_position(0));
        content[offset as usize] ^= 1;
        self.delete(block);
        self.store(0, block, content).await;
    }
}

fn open_node(directory: &TempDir) -> Arc<NodeContext> {
    let paths = ["a", "b"].map(|name| directory.path().join(name));
    for path in &paths {
        crate::format(path, CLUSTER).expect("formats");
    }
    let settings = DatanodeSettings {
        volumes: paths.map(Into::into).into(),
        reserve: ByteSize::ZERO,
        max_decodes: 1,
        ..Default::default()
    };
    let config = DatanodeConfig { cluster: CLUSTER, namenodes: Vec::new(), credentials: None, settings };
    let volumes = Volumes::open(&config, &Arc::default()).expect("opens");
    let namenodes = Arc::new(KnownNamenodes::new([], BTreeSet::new(), None));
    let metrics = DatanodeMetrics::default();
    let node = NodeContext::new(CLUSTER, config.settings, ADDRESS.into(), None, volumes, namenodes, metrics);
    node.set_id(NODE);
    Arc::new(node)
}
