//! Invariant 4 of the crate: every operation, with every token that is not good.

use std::time::Duration;

use transfer::{OpenLocal, Read, Resume};
use types::token::{ParitySubject, Subject};
use types::{BlockOffset, NodeId, Timestamp};

use super::*;
use crate::bench::{FIRST_KEYED, NOW, key, sign};

const LENGTH: u64 = 100_000;

macro_rules! operations {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// What can be done to a block.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        enum Operation {
            $($(#[$doc])* $name),*
        }

        impl Operation {
            const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

operations! {
    /// Write a new block.
    Begin,
    /// Write on in the next generation.
    Resume,
    Read,
    /// Get the open file of a replica.
    OpenLocal,
}

impl Operation {
    /// Returns what a message asks for, if that is something to be done to a block. A new message fails the build here, and an
    /// operation without a request below.
    const fn of(message: &Control) -> Option<Self> {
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

    /// The rights of which it needs one.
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

    fn request(self, node: &Node, token: Token) -> Control {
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
        let level = Level::Close;
        Control::Setup(Setup { block, generation, storage, downstream, level, max_length: MAX, resume, token })
    }

    /// Returns the code with which a datanode refuses it, if it does.
    async fn refused(self, node: &Node, token: Token) -> Option<Code> {
        let request = self.request(node, token);
        assert_eq!(Self::of(&request), Some(self));
        let answer = if self == Self::OpenLocal {
            Some(Frame::Control(local::ask(node, request).await.0))
        } else {
            let mut wire = Wire::to(&node.hop()).await.expect("connects");
            wire.send(&Frame::Control(request)).await;
            wire.next().await
        };
        match answer.expect("an answer") {
            Frame::Control(Control::Failed(failed)) => Some(failed.code),
            _ => None,
        }
    }
}

/// What is wrong with a token for a datanode, and what that one says to it.
fn bad_tokens(node: NodeId, subject: Subject, rights: &[Right]) -> Vec<(&'static str, Token, Code)> {
    let later = NOW.saturating_add(Duration::from_secs(3600));
    let right = rights[0];
    let other = NodeId::new(node.get() + 1);
    let sign_for = |id, subject: Subject, right, until| sign(id, &subject, right, until, &[node]);
    let good = || sign_for(1, subject, right, later);
    let change = |change: fn(&mut Vec<u8>)| {
        let mut bytes = good().as_bytes().to_vec();
        change(&mut bytes);
        Token::from_bytes(&bytes)
    };
    // A key that another datanode has, or nobody.
    let foreign = proto::token_key(&bench::own_key(other, &key(1))).expect("a key");
    let next = GenStamp::new(subject.generation.get() + 1);
    let mut bad = vec![
        ("none", Token::default(), Code::Denied),
        ("rubbish", Token::from_bytes(b"rubbish"), Code::Denied),
        ("another block", sign_for(1, Subject { block: block(2), ..subject }, right, later), Code::Denied),
        ("another generation", sign_for(1, Subject { generation: next, ..subject }, right, later), Code::Denied),
        (
            "another cluster",
            sign_for(1, Subject { cluster: ClusterId::from_bytes([1; 16]), ..subject }, right, later),
            Code::Denied,
        ),
        ("a flipped bit", change(|bytes| bytes[40] ^= 1), Code::Denied),
        ("half of it", change(|bytes| bytes.truncate(30)), Code::Denied),
        ("made by another datanode", foreign.sign_for(&subject, right, later, [(node, &foreign)]), Code::Denied),
        ("for another datanode", sign(1, &subject, right, later, &[other]), Code::TokenExpired),
        ("expired", sign_for(1, subject, right, NOW), Code::TokenExpired),
        ("a key that nobody has told", sign_for(2, subject, right, later), Code::Busy),
    ];
    let weak = Right::ALL.into_iter().filter(|weak| !rights.contains(weak));
    bad.extend(weak.map(|weak| ("another right", sign_for(1, subject, weak, later), Code::Denied)));
    bad
}

/// The same that every datanode without a key pair accepts.
fn for_all(id: u32, subject: &Subject, right: Right, expires: Timestamp) -> Token {
    proto::token_key(&key(id)).expect("a key").sign(subject, right, expires)
}

async fn nothing_is_done_without_a_good_token(namenode: &Namenode) {
    let node = Node::start(namenode).await;
    let id = NodeId::new(node.id().expect("registered"));
    let has_own_keys = id.get() >= FIRST_KEYED;
    let content = content(LENGTH as usize);
    write(block(1), Level::Close, vec![node.hop()], &content).await;
    let is_as_before = async || {
        let writing = std::fs::read_dir(node.directory.path().join("writing")).expect("lists").count();
        (writing, node.complete().len()) == (0, 1)
            && read(&node, block(1), 1, 0, LENGTH).await.expect("reads") == content
    };
    let later = NOW.saturating_add(Duration::from_secs(3600));
    for operation in Operation::ALL {
        let subject = operation.subject();
        let rights = operation.rights();
        let mut bad = bad_tokens(id, subject, rights);
        let for_all = for_all(1, &subject, rights[0], later);
        if has_own_keys {
            bad.push(("for datanodes without keys", for_all.clone(), Code::TokenExpired));
        }
        for (flaw, token, code) in bad {
            assert_eq!(operation.refused(&node, token).await, Some(code), "{operation:?}: {flaw}");
            assert!(is_as_before().await, "{operation:?}: {flaw}");
        }
    }
    // The first ones change what the others read.
    for operation in Operation::ALL.iter().rev() {
        let subject = operation.subject();
        let rights = operation.rights();
        for right in rights {
            assert_eq!(operation.refused(&node, sign(1, &subject, *right, later, &[id])).await, None, "{operation:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_done_to_a_block_without_a_good_token() {
    nothing_is_done_without_a_good_token(&Namenode::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_datanode_with_keys_of_its_own_does_nothing_without_a_token_for_itself() {
    nothing_is_done_without_a_good_token(&Namenode::start_with_keys().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_is_not_copied_without_a_good_token_and_its_source_is_not_blamed() {
    let namenode = Namenode::start().await;
    let [source, target] = [Node::start(&namenode).await, Node::start(&namenode).await];
    write(block(1), Level::Close, vec![source.hop()], &content(LENGTH as usize)).await;
    let id = NodeId::new(source.id().expect("registered"));
    let subject = Subject { cluster: CLUSTER, block: block(1), generation: GenStamp::FIRST };
    for (flaw, token, code) in bad_tokens(id, subject, &[Right::Copy, Right::Read]) {
        let mut task = copy(&[&source], &target, LENGTH);
        if let Some(v1::task::Kind::Copy(copy)) = &mut task.kind {
            copy.token = Some((&token).into());
        }
        let result = result_of(&namenode, &target, task).await;
        assert_eq!(result.error.map(|error| error.typed_code()), Some(code), "{flaw}");
        assert_eq!((result.bad_sources.len(), target.complete().len()), (0, 0), "{flaw}");
        namenode.seen(|seen| seen.results.clear());
    }
}

/// A node that was just started knows nobody's rights: it serves nobody, and says that this will pass.
#[tokio::test(flavor = "multi_thread")]
async fn before_it_has_heard_a_leader_a_node_serves_nobody() {
    let namenode = Namenode::start().await;
    let mut node = Node::start(&namenode).await;
    write(block(1), Level::Close, vec![node.hop()], &content(LENGTH as usize)).await;
    node.stop().await;
    namenode.seen(|seen| seen.keys.clear());
    node.launch().await;
    assert_eq!(failed_with(read(&node, block(1), 1, 0, 1).await), Code::Busy);
    assert_eq!(Operation::Resume.refused(&node, second()).await, Some(Code::Busy));
    namenode.seen(|seen| seen.keys = vec![key(1)]);
    let deadline = std::time::Instant::now() + Duration::from_secs(20);
    while read(&node, block(1), 1, 0, 1).await.is_err() {
        assert!(std::time::Instant::now() < deadline, "it hears the keys again");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// While a file is open the keys change: old tokens are good as long as their key is told.
#[tokio::test(flavor = "multi_thread")]
async fn keys_come_and_go_with_heartbeats() {
    let namenode = Namenode::start().await;
    let node = Node::start(&namenode).await;
    write(block(1), Level::Close, vec![node.hop()], &content(LENGTH as usize)).await;
    let [old, new] = [1, 2].map(|id| {
        let subject = Subject { cluster: CLUSTER, block: block(1), generation: GenStamp::FIRST };
        for_all(id, &subject, Right::Read, NOW.saturating_add(Duration::from_secs(3600)))
    });
    for (keys, expected) in [
        (vec![key(1), key(2)], (None, None)),
        (vec![key(2)], (Some(Code::Busy), None)),
        (vec![key(1)], (None, Some(Code::Busy))),
    ] {
        namenode.seen(|seen| seen.keys = keys);
        let deadline = std::time::Instant::now() + Duration::from_secs(20);
        loop {
            let found =
                (Operation::Read.refused(&node, old.clone()).await, Operation::Read.refused(&node, new.clone()).await);
            if found == expected {
                break;
            }
            assert!(std::time::Instant::now() < deadline, "{found:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn parity_token_permits_only_the_write_of_its_block() {
    let namenode = Namenode::start().await;
    let node = Node::start(&namenode).await;
    let signer = proto::token_key(&key(1)).expect("a key");
    let later = NOW.saturating_add(Duration::from_secs(3600));
    let token = |operation: Operation| signer.sign(&ParitySubject(operation.subject()), Right::Write, later);
    assert_eq!(Operation::Read.refused(&node, token(Operation::Read)).await, Some(Code::Denied));
    assert_eq!(Operation::Begin.refused(&node, token(Operation::Read)).await, Some(Code::Denied));
    assert_eq!(Operation::Begin.refused(&node, token(Operation::Begin)).await, None);
}
