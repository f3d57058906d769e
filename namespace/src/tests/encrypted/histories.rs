//! Random histories with lost proposals, lost replies, lagging leaders, rotations and restores.
//!
//! The key stream of each proposal is recovered from its plaintext and ciphertext, and no part of it may occur twice.

use std::collections::BTreeSet;

use encryption::Cipher;
use proptest::prelude::*;
use types::{BlockId, Code, Timestamp};

use super::*;
use crate::command::{AllocateBlocks, CloneRange, Create, Punch, RotateNamedKey, Truncate};
use crate::model::RequestEncryption;
use crate::named_key::NamedKeyRow;
use crate::tests::{CLUSTER, locations};
use crate::{invariants, restore};

const FILES: [&str; 2] = ["/red/a", "/red/b"];
/// The length of the pieces of key stream that are compared. A repetition by chance is out of the question.
const WINDOW: usize = 8;

#[derive(Debug, Clone)]
enum Step {
    Put(Vec<u8>),
    /// Two edits with these bytes, which may overlap.
    Write([usize; 2], Vec<u8>),
    Truncate(usize),
    Punch(usize, usize),
    CloneOther {
        offset: usize,
        to_offset: usize,
    },
    Allocate,
    Stream,
    Rekey(KeyId),
    Rotate,
    Backup,
    Restore,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    /// The first attempt reaches a log, but is not committed.
    LostProposal,
    LostReply,
    /// The first attempt is encrypted before the previous step is applied.
    LaggingLeader,
}

fn steps() -> impl Strategy<Value = Vec<(usize, Step, Fault)>> {
    let bytes = || prop::collection::vec(any::<u8>(), WINDOW..20);
    let offset = || 0..48_usize;
    let step = prop_oneof![
        2 => bytes().prop_map(Step::Put),
        4 => ([offset(), 20..70], bytes()).prop_map(|(offsets, bytes)| Step::Write(offsets, bytes)),
        1 => offset().prop_map(Step::Truncate),
        1 => (offset(), 0..9_usize).prop_map(|(offset, length)| Step::Punch(offset, length)),
        2 => (offset(), offset()).prop_map(|(offset, to_offset)| Step::CloneOther { offset, to_offset }),
        7 => prop::sample::select(vec![
            Step::Allocate,
            Step::Stream,
            Step::Rekey(RED),
            Step::Rekey(BLUE),
            Step::Rotate,
            Step::Backup,
            Step::Restore,
        ]),
    ];
    let fault = prop::sample::select(vec![Fault::None, Fault::LostProposal, Fault::LostReply, Fault::LaggingLeader]);
    prop::collection::vec((0..FILES.len(), step, fault), 4..14)
}

struct History {
    leader: EncryptingLeader,
    contents: [Vec<u8>; 2],
    backup: (MemoryView, [Vec<u8>; 2]),
    previous_state: MemoryView,
    restores: u32,
    key_streams: BTreeSet<Vec<u8>>,
    /// The block of each cipher, with the number of restores before it: block ids may repeat after one.
    blocks: BTreeMap<Cipher, (u32, BlockId)>,
}

impl History {
    fn new() -> Self {
        let mut leader = EncryptingLeader::new();
        for path in FILES {
            leader.run(put(path, b"")).expect("created");
        }
        leader.options.name = Some("red".to_owned());
        let state = leader.cluster.state.clone();
        Self {
            leader,
            contents: Default::default(),
            backup: (state.clone(), Default::default()),
            previous_state: state,
            restores: 0,
            // The key stream of plaintext.
            key_streams: [vec![0; WINDOW]].into(),
            blocks: BTreeMap::new(),
        }
    }

    fn run(&mut self, file: usize, step: Step, fault: Fault) {
        let state = self.leader.cluster.state.clone();
        match step {
            Step::Rekey(key) => self.rekey(file, key),
            Step::Rotate => {
                let version = NamedKeyRow::load(&state, RED).expect("a key").active_version.expect("a version") + 1;
                let wrapped = create_key(1, "red").wrapped;
                self.leader.cluster.run(RotateNamedKey { key: RED, version, wrapped, token: 0 }).expect("rotated");
            }
            Step::Backup => self.backup = (state.clone(), self.contents.clone()),
            Step::Restore => {
                (self.leader.cluster.state, self.contents) = self.backup.clone();
                let writes = restore::writes(&self.backup.0, CLUSTER, Timestamp::EPOCH).expect("restored");
                self.leader.cluster.state.store(writes);
                self.restores += 1;
            }
            step => {
                let (command, expected) = self.plan(file, step);
                let result = self.send(command, fault).map(drop).map_err(|error| error.code());
                assert_eq!(result, expected.map(|content| self.contents[file] = content));
            }
        }
        self.previous_state = state;
        assert_eq!(self.leader.read(FILES[file]).as_ref(), Ok(&self.contents[file]));
    }

    /// Returns the command of a client, and the content of the file after it or the code of its refusal.
    fn plan(&self, file: usize, step: Step) -> (Command, Result<Vec<u8>, Code>) {
        let path = FILES[file];
        let mut content = self.contents[file].clone();
        let mut refusal = None;
        let command = match step {
            Step::Put(bytes) => {
                content = bytes;
                put(path, &content)
            }
            Step::Write(offsets, bytes) => {
                offsets.iter().for_each(|offset| overwrite(&mut content, *offset, &bytes));
                refusal = (offsets[0] + bytes.len() > offsets[1]).then_some(Code::InvalidArgument);
                let edits = offsets.map(|offset| Edit::Bytes { offset: offset as u64, content: bytes.clone() }).into();
                WriteExtents { edits, ..write(path, 0, b"") }.into()
            }
            Step::Truncate(length) => {
                content.resize(length, 0);
                Truncate { place: at(path), length: length as u64, terms: TERMS }.into()
            }
            Step::Punch(offset, length) => {
                content.iter_mut().skip(offset).take(length).for_each(|byte| *byte = 0);
                Punch { place: at(path), offset: offset as u64, length: length as u64, terms: TERMS }.into()
            }
            Step::CloneOther { offset, to_offset } => {
                let other = FILES[1 - file];
                let bytes: Vec<u8> = self.contents[1 - file].iter().skip(offset).take(30).copied().collect();
                if !bytes.is_empty() {
                    overwrite(&mut content, to_offset, &bytes);
                    refusal = (self.leader.stat(path).key != self.leader.stat(other).key).then_some(Code::NotSupported);
                }
                let offset = offset as u64;
                let to_offset = to_offset as u64;
                CloneRange {
                    from: at(other),
                    offset,
                    length: 30,
                    to: at(path),
                    to_offset,
                    terms: TERMS,
                    snapshot: None,
                    large_step: None,
                }
                .into()
            }
            Step::Allocate => AllocateBlocks { wanted: 1, targets: vec![locations(&[1]); 3] }.into(),
            Step::Stream => Create {
                destination: Some(over("/red/stream")),
                ownership: OWNER,
                layout: LAYOUT,
                targets: locations(&[1]),
            }
            .into(),
            Step::Rekey(_) | Step::Rotate | Step::Backup | Step::Restore => unreachable!("a step of the operator"),
        };
        (command, refusal.map_or(Ok(content), Err))
    }

    fn rekey(&mut self, file: usize, key: KeyId) {
        let Some(Command::SetFileKey(command)) = self.leader.rekey_command(FILES[file], key) else { return };
        self.record_key_stream(&self.contents[file].clone(), &command.content);
        self.leader.cluster.run(command).expect("changed");
    }

    /// Sends a command as a client does, which repeats it with the same sequence number.
    fn send(&mut self, command: Command, fault: Fault) -> Result<Reply, Error> {
        let request = self.leader.request(command);
        let first = self.propose(&request, fault == Fault::LaggingLeader);
        let first_reply = (fault != Fault::LostProposal).then(|| self.apply(&first));
        match first_reply.filter(|reply| !reply.as_ref().is_err_and(|error| error.code() == Code::Busy)) {
            Some(reply) if fault != Fault::LostReply => reply,
            lost_reply => {
                let second = self.propose(&request, false);
                let reply = self.apply(&second);
                assert!(lost_reply.is_none_or(|lost_reply| lost_reply == reply));
                reply
            }
        }
    }

    fn propose(&mut self, request: &Request, lags: bool) -> Request {
        let proposed = self.leader.propose(request, lags.then_some(&self.previous_state)).expect("the keys are usable");
        assert!(matches!(proposed.encryption, Some(RequestEncryption::Cipher(_))));
        self.record_key_stream(&bytes_of(&request.command), &bytes_of(&proposed.command));
        proposed
    }

    fn apply(&mut self, request: &Request) -> Result<Reply, Error> {
        let reply = self.leader.apply(request)?;
        for new in reply.new_blocks() {
            let block = (self.restores, new.block);
            assert_eq!(*self.blocks.entry(new.cipher.expect("a cipher")).or_insert(block), block);
        }
        Ok(reply)
    }

    fn record_key_stream(&mut self, plaintext: &[u8], ciphertext: &[u8]) {
        let key_stream: Vec<u8> = plaintext.iter().zip(ciphertext).map(|(plain, cipher)| plain ^ cipher).collect();
        for window in key_stream.windows(WINDOW) {
            assert!(self.key_streams.insert(window.to_vec()), "the key stream {window:?} is used twice");
        }
    }
}

fn overwrite(content: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    content.resize(content.len().max(offset + bytes.len()), 0);
    content[offset..][..bytes.len()].copy_from_slice(bytes);
}

fn bytes_of(command: &Command) -> Vec<u8> {
    let bytes_of_edit = |edit: &Edit| match edit {
        Edit::Bytes { content, .. } => content.clone(),
        Edit::Block { .. } => Vec::new(),
    };
    match command {
        Command::PutInline(put) => put.content.clone(),
        Command::WriteExtents(write) => write.edits.iter().flat_map(bytes_of_edit).collect(),
        _ => Vec::new(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn key_streams_are_never_reused(steps in steps()) {
        let mut history = History::new();
        for (file, step, fault) in steps {
            history.run(file, step, fault);
        }
        invariants::check(&history.leader.cluster.state);
    }
}
