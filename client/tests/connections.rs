//! Block writes share connections, and survive those that a datanode has closed.

mod cluster;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use client::{Client, CreateOptions};
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use transfer::message::Ack;
use transfer::{Control, Failed, Flags, Frame};
use types::{ByteSize, Code};

use cluster::{
    MockAction, MockDataConnection, MockDatanode, MockNamenode, connect, content, done, file, location, path, storage,
};

/// The reaction of the datanode to the second setup on a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reuse {
    Serve,
    /// It closes the connection without a reply.
    Close,
    /// It has also begun the replica, and refuses the same setup on the next connection.
    BeginAndClose,
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    connections: AtomicU32,
    blocks: AtomicU32,
    /// The number of the block that was begun on a connection that was then closed.
    begun: AtomicU32,
}

/// Answers Ready only after the first packet, so a client that waits for Ready fails.
async fn serve(mut peer: MockDataConnection, reuse: Reuse, counts: Arc<ConnectionCounts>) {
    counts.connections.fetch_add(1, Ordering::Relaxed);
    let mut is_reused = false;
    while let Some(Frame::Control(Control::Setup(setup))) = peer.receive().await {
        let Some(Frame::Packet(packet)) = peer.receive().await else { return };
        assert!(packet.flags.has(Flags::FINISH));
        let number = setup.block.number();
        if is_reused && reuse != Reuse::Serve {
            return counts.begun.store(number, Ordering::Relaxed);
        }
        if reuse == Reuse::BeginAndClose && counts.begun.load(Ordering::Relaxed) == number {
            return peer.send_control(Control::Failed(Failed::new(storage(1), Code::StaleGeneration, "exists"))).await;
        }
        counts.blocks.fetch_add(1, Ordering::Relaxed);
        peer.send_control(Control::Ready).await;
        peer.send_control(Control::Ack(Ack { sequence: packet.sequence, length: ByteSize::new(packet.end()) })).await;
        is_reused = true;
    }
}

/// Stores small files. Returns the number of connections and the number of requests to release blocks.
async fn put_files(files: u32, reuse: Reuse) -> (u32, usize) {
    let counts = Arc::new(ConnectionCounts::default());
    let shared = Arc::clone(&counts);
    let datanode = MockDatanode::start(move |peer| serve(peer, reuse, Arc::clone(&shared))).await;
    let target = location(1, datanode.address);
    let next = AtomicU32::new(1);
    let new_block = move || v1::NewBlock {
        block: Some(v1::BlockId { inode: 9, number: next.fetch_add(1, Ordering::Relaxed) }),
        generation: 1,
        targets: vec![target.clone()],
        token: Some(v1::Token { bytes: vec![1] }),
        read_token: None,
        key: None,
    };
    let namenode = MockNamenode::lead(move |received| match &received.op {
        Op::AllocateBlocks(request) => {
            assert!(request.exclude.is_empty(), "the datanode must not be excluded");
            MockAction::Reply(Reply::Blocks(v1::NewBlocks {
                blocks: (0..request.count).map(|_| new_block()).collect(),
            }))
        }
        Op::PutBlocks(_) => MockAction::Reply(Reply::Attributes(file(1))),
        _ => done(),
    })
    .await;
    let client: Client = connect(&namenode).await;
    for _ in 0..files {
        client.put(&path("/file"), content(20_000), CreateOptions::default()).await.expect("stored");
    }
    assert_eq!(counts.blocks.load(Ordering::Relaxed), files);
    let released = namenode.received().iter().filter(|received| matches!(received.op, Op::ReleaseBlocks(_))).count();
    (counts.connections.load(Ordering::Relaxed), released)
}

#[tokio::test]
async fn hundred_small_blocks_open_one_connection() {
    assert_eq!(put_files(100, Reuse::Serve).await.0, 1);
}

#[tokio::test]
async fn closed_connection_is_replaced() {
    assert_eq!(put_files(5, Reuse::Close).await, (5, 0));
}

#[tokio::test]
async fn refused_repeat_setup_uses_new_block() {
    assert_eq!(put_files(2, Reuse::BeginAndClose).await.0, 3);
}
