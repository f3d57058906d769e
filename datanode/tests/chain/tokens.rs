//! Checks invariant 4 of the crate by trying every operation with every kind of invalid token.

use std::time::Duration;

use transfer::{OpenLocal, Read, Resume};
use types::token::{ParitySubject, Subject};
use types::{BlockOffset, NodeId, Timestamp};

use super::*;
use crate::fixture::{FIRST_KEYED, NOW, key, sign};

const LENGTH: u64 = 100_000;

macro_rules! operations {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// An operation on a block that requires a token.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        enum BlockOperation {
            $($(#[$doc])* $name),*
        }

        impl BlockOperation {
            const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

operations! {
    /// Write a new block.
    Begin,
    /// Resume a write in the next generation.
    Resume,
    Read,
    /// Get the open file of a replica.
    OpenLocal,
}

impl BlockOperation {
    /// Returns the block operation that a message requests, if any. The matches here and in `request` are exhaustive,
    /// so a new message or operation fails the build until it is covered.
    const fn from_message(message: &Control) -> Option<Self> {
        match message {
            Control::Setup(Setup { resume: None, .. }) => Some(Self::Begin),
            Control::Setup(Setup { resume: Some(_), .. }) => Some(Self::Resume),
            Control::Read(_) => Some(Self::Read),
            Control::OpenLocal(_) => Some(Self::OpenLocal),
            Control::Hello(_)
            | Control::HelloAck(_)
            | Control::Ready
            | Control::Failed(_)
            | Control::Ack(_)
            | Control::Alive(_)
            | Control::ReadReply(_)
            | Control::OpenedLocal(_) => None,
        }
    }

    /// Returns the rights that permit the operation. One of them is sufficient.
    const fn rights(self) -> &'static [Right] {
        match self {
            Self::Begin | Self::Resume => &[Right::Write],
            Self::Read => &[Right::Read, Right::Copy],
            // Copies go over the network.
            Self::OpenLocal => &[Right::Read],
        }
    }

    const fn subject(self) -> Subject {
        let (block, generation) = match self {
            Self::Begin => (block(3), GenStamp::FIRST),
            Self::Resume => (block(1), GenStamp::new(2)),
            Self::Read | Self::OpenLocal => (block(1), GenStamp::FIRST),
        };
        Subject { cluster: CLUSTER, block, generation }
    }

    fn request(self, node: &TestDatanode, token: Token) -> Control {
        let Subject { block, generation, .. } = self.subject();
        let storage = node.storage;
        let offset = BlockOffset::new(0);
        let resume = match self {
            Self::Begin => None,
            Self::Resume => Some(Resume { from_generation: GenStamp::FIRST, offset: BlockOffset::new(10) }),
            Self::Read => {
                return Control::Read(Read {
                    block,
                    generation,
                    storage,
                    offset,
                    length: ByteSize::new(LENGTH),
                    token,
                });
            }
            Self::OpenLocal => return Control::OpenLocal(OpenLocal { block, generation, storage, token }),
        };
        let downstream = Vec::new();
        let level = DurabilityLevel::Close;
        Control::Setup(Setup {
            block,
            generation,
            storage,
            downstream,
            level,
            max_length: MAX,
            resume,
            token,
            upstream_hops: None,
        })
    }

    /// Attempts the operation. Returns the error code, or `None` if the datanode accepts it.
    async fn attempt(self, node: &TestDatanode, token: Token) -> Option<Code> {
        let request = self.request(node, token);
        assert_eq!(Self::from_message(&request), Some(self));
        let reply = if self == Self::OpenLocal {
            Some(Frame::Control(local::send_request(node, request).await.0))
        } else {
            let mut connection = TestConnection::connect_to_hop(&node.hop()).await.expect("connects");
            connection.send(&Frame::Control(request)).await;
            connection.next().await
        };
        match reply.expect("the datanode replies") {
            Frame::Control(Control::Failed(failure)) => Some(failure.code),
            _ => None,
        }
    }
}

/// Returns invalid tokens for a datanode, each with a description and the expected error code.
fn bad_tokens(node: NodeId, subject: Subject, rights: &[Right]) -> Vec<(&'static str, Token, Code)> {
    let expires = NOW.saturating_add(Duration::from_secs(3600));
    let right = rights[0];
    let other_node = NodeId::new(node.get() + 1);
    let sign_for = |id, subject: Subject, right, expiry| sign(id, &subject, right, expiry, &[node]);
    let valid_token = || sign_for(1, subject, right, expires);
    let change = |change: fn(&mut Vec<u8>)| {
        let mut bytes = valid_token().as_bytes().to_vec();
        change(&mut bytes);
        Token::from_bytes(&bytes)
    };
    // A key that was derived for another datanode.
    let foreign_key = proto::token_key(&fixture::own_key(other_node, &key(1))).expect("the key is valid");
    let next_generation = GenStamp::new(subject.generation.get() + 1);
    let mut cases = vec![
        ("none", Token::default(), Code::Denied),
        ("malformed", Token::from_bytes(b"rubbish"), Code::Denied),
        ("another block", sign_for(1, Subject { block: block(2), ..subject }, right, expires), Code::Denied),
        (
            "another generation",
            sign_for(1, Subject { generation: next_generation, ..subject }, right, expires),
            Code::Denied,
        ),
        (
            "another cluster",
            sign_for(1, Subject { cluster: ClusterId::from_bytes([1; 16]), ..subject }, right, expires),
            Code::Denied,
        ),
        ("a flipped bit", change(|bytes| bytes[40] ^= 1), Code::Denied),
        ("half of it", change(|bytes| bytes.truncate(30)), Code::Denied),
        (
            "made by another datanode",
            foreign_key.sign_for(&subject, right, expires, [(node, &foreign_key)]),
            Code::Denied,
        ),
        ("for another datanode", sign(1, &subject, right, expires, &[other_node]), Code::TokenExpired),
        ("expired", sign_for(1, subject, right, NOW), Code::TokenExpired),
        ("an unknown key", sign_for(2, subject, right, expires), Code::Busy),
    ];
    let other_right = Right::ALL.into_iter().filter(|other_right| !rights.contains(other_right));
    cases.extend(
        other_right.map(|other_right| ("another right", sign_for(1, subject, other_right, expires), Code::Denied)),
    );
    cases
}

/// Signs a token that every datanode without a key pair accepts.
fn shared_token(id: u32, subject: &Subject, right: Right, expires: Timestamp) -> Token {
    proto::token_key(&key(id)).expect("the key is valid").sign(subject, right, expires)
}

async fn check_all_operations(namenode: &FakeNamenode) {
    let node = TestDatanode::start(namenode).await;
    let id = NodeId::new(node.id().expect("registered"));
    let has_own_keys = id.get() >= FIRST_KEYED;
    let content = content(LENGTH as usize);
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content).await;
    let is_unchanged = async || {
        let incomplete_count = std::fs::read_dir(node.directory.path().join("writing")).expect("lists").count();
        (incomplete_count, node.complete_replicas().len()) == (0, 1)
            && read(&node, block(1), 1, 0, LENGTH).await.expect("reads") == content
    };
    let expires = NOW.saturating_add(Duration::from_secs(3600));
    for operation in BlockOperation::ALL {
        let subject = operation.subject();
        let rights = operation.rights();
        let mut cases = bad_tokens(id, subject, rights);
        let shared_token = shared_token(1, &subject, rights[0], expires);
        if has_own_keys {
            cases.push(("for datanodes without keys", shared_token.clone(), Code::TokenExpired));
        }
        for (flaw, token, code) in cases {
            assert_eq!(operation.attempt(&node, token).await, Some(code), "{operation:?}: {flaw}");
            assert!(is_unchanged().await, "{operation:?}: {flaw}");
        }
    }
    // Run in reverse order, because the writes change the replica that the reads need.
    for operation in BlockOperation::ALL.iter().rev() {
        let subject = operation.subject();
        let rights = operation.rights();
        for right in rights {
            assert_eq!(
                operation.attempt(&node, sign(1, &subject, *right, expires, &[id])).await,
                None,
                "{operation:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_requires_valid_token() {
    check_all_operations(&FakeNamenode::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn datanode_with_own_keys_requires_its_own_token() {
    check_all_operations(&FakeNamenode::start_with_keys().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_with_invalid_token_fails_without_blaming_source() {
    let namenode = FakeNamenode::start().await;
    let [source, target] = [TestDatanode::start(&namenode).await, TestDatanode::start(&namenode).await];
    write(block(1), DurabilityLevel::Close, vec![source.hop()], &content(LENGTH as usize)).await;
    let id = NodeId::new(source.id().expect("registered"));
    let subject = Subject { cluster: CLUSTER, block: block(1), generation: GenStamp::FIRST };
    for (flaw, token, code) in bad_tokens(id, subject, &[Right::Copy, Right::Read]) {
        let mut task = copy(&[&source], &target, LENGTH);
        if let Some(v1::task::Kind::Copy(copy)) = &mut task.kind {
            copy.token = Some((&token).into());
        }
        let result = run_task(&namenode, &target, task).await;
        assert_eq!(result.error.map(|error| error.typed_code()), Some(code), "{flaw}");
        assert_eq!((result.bad_sources.len(), target.complete_replicas().len()), (0, 0), "{flaw}");
        namenode.with_state(|leader| leader.results.clear());
    }
}

/// A node that has just started cannot verify tokens, so it refuses every request with a transient error.
#[tokio::test(flavor = "multi_thread")]
async fn node_is_busy_until_it_receives_keys() {
    let namenode = FakeNamenode::start().await;
    let mut node = TestDatanode::start(&namenode).await;
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content(LENGTH as usize)).await;
    node.stop().await;
    namenode.with_state(|leader| leader.keys.clear());
    node.launch().await;
    assert_eq!(refusal_code(read(&node, block(1), 1, 0, 1).await), Code::Busy);
    assert_eq!(BlockOperation::Resume.attempt(&node, resume_token()).await, Some(Code::Busy));
    namenode.with_state(|leader| leader.keys = vec![key(1)]);
    let deadline = std::time::Instant::now() + Duration::from_secs(20);
    while read(&node, block(1), 1, 0, 1).await.is_err() {
        assert!(std::time::Instant::now() < deadline, "the datanode received no keys");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Keys may rotate while a file is open. An old token is valid as long as the leader sends its key.
#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_add_and_remove_keys() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content(LENGTH as usize)).await;
    let [old_token, new_token] = [1, 2].map(|id| {
        let subject = Subject { cluster: CLUSTER, block: block(1), generation: GenStamp::FIRST };
        shared_token(id, &subject, Right::Read, NOW.saturating_add(Duration::from_secs(3600)))
    });
    for (keys, expected) in [
        (vec![key(1), key(2)], (None, None)),
        (vec![key(2)], (Some(Code::Busy), None)),
        (vec![key(1)], (None, Some(Code::Busy))),
    ] {
        namenode.with_state(|leader| leader.keys = keys);
        let deadline = std::time::Instant::now() + Duration::from_secs(20);
        loop {
            let actual = (
                BlockOperation::Read.attempt(&node, old_token.clone()).await,
                BlockOperation::Read.attempt(&node, new_token.clone()).await,
            );
            if actual == expected {
                break;
            }
            assert!(std::time::Instant::now() < deadline, "{actual:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn parity_token_permits_only_the_write_of_its_block() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    let signer = proto::token_key(&key(1)).expect("the key is valid");
    let expires = NOW.saturating_add(Duration::from_secs(3600));
    let token = |operation: BlockOperation| signer.sign(&ParitySubject(operation.subject()), Right::Write, expires);
    assert_eq!(BlockOperation::Read.attempt(&node, token(BlockOperation::Read)).await, Some(Code::Denied));
    assert_eq!(BlockOperation::Begin.attempt(&node, token(BlockOperation::Read)).await, Some(Code::Denied));
    assert_eq!(BlockOperation::Begin.attempt(&node, token(BlockOperation::Begin)).await, None);
}
