//! Write journals: their exclusion of other sessions, their end, and their replay.

use proptest::prelude::*;
use types::journal::{MAX_PER_SESSION, PREAMBLE, RecordHeader};
use types::storage_class::ClassId;
use types::{BlockOffset, ClusterLevel, Timestamp};

use super::*;
use crate::command::{
    AcceptJournalLoss, AllocateBlocks, AllowSnapshots, Append, BeginRecovery, CheckpointJournal, CloseJournal,
    CloseSession, CreateSnapshot, Link, OpenJournal, ReplayJournal, Request, SetFileClass, SetLevel, SetQuota,
    Truncate, WriteExtents,
};
use crate::delegation::{Delegation, DelegationGuard};
use crate::journal::{self, JournalRecord};
use crate::model::limits::MAX_JOURNALS;
use crate::model::{ContentTerms, Edit, OwnerAndMode, Principal, Quota};
use crate::restore;

const TERMS: ContentTerms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::ZERO };
const START: u64 = PREAMBLE.len() as u64;
const HEADER: u64 = RecordHeader::SIZE as u64;

/// A session with a journal for /d/f, which has 10 bytes.
struct JournalWriter {
    cluster: TestNamespace,
    session: SessionId,
    block: BlockId,
}

impl TestNamespace {
    fn by_user(&mut self, session: SessionId, uid: u32, command: impl Into<Command>) -> Result<Reply, Error> {
        let principal = Some(Principal { uid, gid: OWNER.gid, groups: Vec::new(), path_check: None, verbatim: None });
        let request = Request { principal, ..self.request(Some(session), command) };
        self.apply(&request).reply
    }

    fn open_journal(&mut self, session: SessionId, uid: u32, path: &str) -> Result<BlockId, Code> {
        match self.by_user(session, uid, OpenJournal { inode: self.stat(path).inode, targets: locations(&[1, 2, 3]) }) {
            Ok(Reply::Created { block: Some(new), .. }) => Ok(new.block),
            other => Err(code(other)),
        }
    }

    fn journal_counts(&self) -> (usize, usize) {
        invariants::check(&self.state);
        journal::count(&self.state).expect("readable")
    }

    /// Returns the block and the position in it of each byte of a file.
    fn sources(&self, path: &str) -> Vec<Option<(BlockId, u64)>> {
        let file = query::open(&self.state, AccessContext::SYSTEM, &at(path), 0, u64::MAX).expect("a file");
        let query::OpenedContent::Blocks { blocks, .. } = file.content else { panic!("expected blocks") };
        let mut sources = vec![None; file.attributes.length.get() as usize];
        for extent in blocks {
            place(&mut sources, extent.offset, extent.length.get(), (extent.block, extent.block_offset.get()));
        }
        sources
    }
}

fn place(file: &mut Vec<Option<(BlockId, u64)>>, offset: u64, length: u64, (block, start): (BlockId, u64)) {
    file.resize(file.len().max((offset + length) as usize), None);
    (0..length).for_each(|at| file[(offset + at) as usize] = Some((block, start + at)));
}

impl JournalWriter {
    fn unconfirmed() -> Self {
        let mut cluster = TestNamespace::formatted();
        let session = cluster.open_session();
        for path in ["/d", "/e"] {
            let ownership = OwnerAndMode { mode: 0o755, ..OWNER };
            cluster.run(Mkdir { place: at(path), ownership, parents: false }).expect("created");
        }
        cluster.write(session, "/d/f");
        cluster.write(session, "/d/other");
        let block = cluster.open_journal(session, OWNER.uid, "/d/f").expect("granted");
        Self { cluster, session, block }
    }

    fn new() -> Self {
        let mut writer = Self::unconfirmed();
        writer.checkpoint(START, None).expect("confirmed");
        writer
    }

    fn checkpoint(&mut self, checkpoint: u64, write: Option<WriteExtents>) -> Result<Reply, Error> {
        self.cluster.by_user(self.session, OWNER.uid, CheckpointJournal { block: self.block, checkpoint, write })
    }

    /// Commits a new block over a range. Returns the block.
    fn write_back(&mut self, checkpoint: u64, offset: u64, length: u64) -> BlockId {
        let allocated =
            self.cluster.run_in(self.session, AllocateBlocks { wanted: 3, targets: vec![locations(&[1, 2, 3])] });
        let Ok(Reply::Blocks { blocks }) = allocated else { panic!("{allocated:?}") };
        let block = blocks[0].block;
        let write = WriteExtents {
            place: inode(self.block.inode().get(), ""),
            blocks: vec![block_done(block, length, &[1, 2, 3])],
            edits: vec![Edit::Block { offset, length: ByteSize::new(length), block, block_offset: BlockOffset::ZERO }],
            append: false,
            min_replicas: 2,
            terms: TERMS,
            inline: None,
            verified: None,
        };
        self.checkpoint(checkpoint, Some(write)).expect("committed");
        block
    }

    fn transfer_usage(&mut self) {
        self.cluster.run(CloseJournal { block: self.block, replay: true }).expect("handed over");
    }

    fn replay(&mut self, length: u64, records: &[(u64, u32)]) -> Result<Reply, Error> {
        let Reply::Generation { generation } = self.cluster.run(BeginRecovery { block: self.block })? else {
            return Ok(Reply::Done);
        };
        self.cluster.run(ReplayJournal {
            recovered: BlockDone { generation, ..block_done(self.block, length, &[1, 2]) },
            records: records.iter().map(|&(offset, length)| JournalRecord { offset, length }).collect(),
            mtime: Timestamp::from_nanos(77),
            grace_nanos: 0,
        })
    }

    fn blocks(&self, session: Option<SessionId>, query: impl Fn(&DelegationGuard<'_>)) -> Vec<Delegation> {
        let guard = DelegationGuard::new(&self.cluster.state).expect("readable");
        query(&guard);
        guard.conflicts(session, &[]).expect("readable")
    }
}

#[test]
fn replayed_journal_gets_the_present_class_and_a_commit_time() {
    let mut writer = JournalWriter::new();
    writer.cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    let other = writer.cluster.open_session();
    let class = Some(ClassId::STANDARD_IA);
    let change = SetFileClass { place: at("/d/f"), class, offset: 0 };
    assert!(matches!(writer.cluster.by_user(other, 0, change.clone()), Err(Error::Delegated { .. })));
    writer.cluster.by_user(writer.session, 0, change).expect("changed");
    writer.transfer_usage();
    writer.replay(START + HEADER + 4, &[(0, 4)]).expect("replayed");
    let row = query::block(&writer.cluster.state, writer.block).expect("readable").expect("committed");
    assert_eq!((row.class, row.committed_at), (class, Some(Timestamp::from_nanos(writer.cluster.clock))));
}

#[test]
fn other_sessions_wait_for_a_journal() {
    let mut writer = JournalWriter::new();
    let other = writer.cluster.open_session();
    let held = Delegation { directory: writer.block.inode(), session: writer.session };
    for is_linked in [false, true] {
        for (path, conflicts) in [("/d/f", true), ("/d/other", false), ("/d", false), ("/e/link", is_linked)] {
            let stat = |view: &DelegationGuard<'_>| drop(query::stat(view, AccessContext::SYSTEM, &at(path)));
            assert_eq!(writer.blocks(Some(other), stat), Vec::from_iter(conflicts.then_some(held)), "{path}");
            assert_eq!(writer.blocks(Some(writer.session), stat), [], "{path}");
        }
        for (path, conflicts) in [("/d", true), ("/", false), ("/e", is_linked)] {
            let found = writer.blocks(None, |view| drop(query::list(view, AccessContext::SYSTEM, &at(path), b"", 10)));
            assert_eq!(found, Vec::from_iter(conflicts.then_some(held)), "listing {path}");
        }
        let commands =
            [Truncate { place: at("/d/f"), length: 0, terms: TERMS }.into(), delete("/d/f"), put(over("/d/f"), b"x")];
        for command in commands {
            assert_eq!(writer.cluster.by_user(other, 0, command), Err(Error::Delegated { delegations: vec![held] }));
        }
        let linked = writer.cluster.by_user(writer.session, 0, Link { from: at("/d/f"), to: at("/e/link") });
        assert_eq!(linked.is_ok(), !is_linked);
    }
    writer.cluster.run_in(other, CloseJournal { block: writer.block, replay: false }).expect("ignored");
    assert_eq!(writer.cluster.journal_counts(), (1, 0), "only the writer can close its journal");
    writer.cluster.run_in(writer.session, CloseJournal { block: writer.block, replay: false }).expect("closed");
    assert_eq!(writer.cluster.journal_counts(), (0, 0));
    writer.cluster.by_user(other, 0, delete("/d/f")).expect("the file is free");
}

#[test]
fn snapshot_waits_for_journals_below_it_even_in_the_same_session() {
    let mut writer = JournalWriter::new();
    for (path, expected) in [("/e", None), ("/d", Some(Code::Busy))] {
        writer.cluster.run(AllowSnapshots { place: at(path), limit: 4 }).expect("allowed");
        let create = CreateSnapshot { place: at(path), name: "s".to_owned(), origin: None };
        assert_eq!(writer.cluster.by_user(writer.session, 0, create).err().map(|error| error.code()), expected);
    }
}

#[test]
fn journal_is_refused_where_a_replay_would_be_wrong() {
    let JournalWriter { mut cluster, session, .. } = JournalWriter::new();
    cluster.run(put(to("/d/inline"), b"x")).expect("created");
    cluster.create(session, Some(to("/d/stream")));
    assert_eq!(cluster.open_journal(session, 0, "/d/inline"), Err(Code::NotSupported));
    assert!(cluster.open_journal(session, 0, "/d/stream").is_err());
    assert_eq!(cluster.open_journal(session, 0, "/d/f"), Err(Code::NotSupported));
    assert_eq!(cluster.open_journal(session, OWNER.uid + 1, "/d/other"), Err(Code::Denied));
    cluster.run(SetQuota { place: at("/d"), quota: Quota { raw_bytes: Some(1000), inodes: None } }).expect("set");
    assert_eq!(cluster.open_journal(session, 0, "/d/other"), Err(Code::NotSupported));
    for number in 1..=MAX_PER_SESSION {
        cluster.write(session, &format!("/e/{number}"));
        assert_eq!(cluster.open_journal(session, 0, &format!("/e/{number}")).is_ok(), number < MAX_PER_SESSION);
    }
}

#[test]
fn cluster_has_a_limit_on_journals() {
    let JournalWriter { mut cluster, mut session, .. } = JournalWriter::new();
    for number in 1..=MAX_JOURNALS {
        if number % MAX_PER_SESSION as u64 == 0 {
            session = cluster.open_session();
        }
        let path = format!("/e/{number}");
        cluster.write(session, &path);
        let expected = if number < MAX_JOURNALS { Ok(()) } else { Err(Code::NotSupported) };
        assert_eq!(cluster.open_journal(session, 0, &path).map(drop), expected);
    }
}

#[test]
fn end_of_a_session_hands_over_only_confirmed_journals() {
    for (mut writer, recovering) in [(JournalWriter::unconfirmed(), 0), (JournalWriter::new(), 1)] {
        writer.cluster.run(CloseSession { session: writer.session }).expect("closed");
        assert_eq!(writer.cluster.journal_counts(), (0, recovering));
    }
}

#[test]
fn writer_that_lost_its_journal_is_fenced() {
    let mut writer = JournalWriter::new();
    writer.transfer_usage();
    writer.cluster.run_in(writer.session, CloseJournal { block: writer.block, replay: false }).expect("ignored");
    assert_eq!(writer.cluster.journal_counts(), (0, 1));
    assert_eq!(code(writer.checkpoint(99, None)), Code::Busy);
    writer.replay(START, &[]).expect("recovered");
    assert_eq!(code(writer.checkpoint(99, None)), Code::LeaseLost);
    assert_eq!(writer.cluster.journal_counts(), (0, 0));
}

#[test]
fn replay_ignores_quotas_and_refuses_records_outside_the_journal() {
    let mut writer = JournalWriter::new();
    writer.cluster.run(SetQuota { place: at("/d"), quota: Quota { raw_bytes: Some(1), inodes: None } }).expect("set");
    writer.transfer_usage();
    for records in [[(10, 6)], [(10, 0)], [(u64::MAX, 5)]] {
        assert_eq!(code(writer.replay(START + HEADER + 5, &records)), Code::InvalidArgument);
    }
    writer.replay(START + HEADER + 5, &[(10, 5)]).expect("replayed");
    let file = writer.cluster.stat("/d/f");
    assert_eq!(
        (file.length.get(), file.mtime, writer.cluster.journal_counts()),
        (15, Timestamp::from_nanos(77), (0, 0))
    );
}

#[test]
fn journal_of_a_removed_or_streamed_file_is_dropped() {
    for command in [delete("/d/f"), delete("/d"), Append { place: at("/d/f"), holder: None }.into()] {
        let mut writer = JournalWriter::new();
        writer.cluster.run_in(writer.session, command).expect("permitted for the journal's session");
        writer.cluster.collect();
        writer.transfer_usage();
        assert_eq!(writer.cluster.run(BeginRecovery { block: writer.block }), Ok(Reply::Done));
        assert_eq!(writer.cluster.journal_counts(), (0, 0));
    }
}

#[test]
fn only_the_owner_accepts_a_loss_during_recovery() {
    let mut writer = JournalWriter::new();
    let accept = |writer: &mut JournalWriter, uid| {
        writer.cluster.by_user(writer.session, uid, AcceptJournalLoss { place: at("/d/f") })
    };
    assert_eq!(code(accept(&mut writer, OWNER.uid)), Code::InvalidArgument);
    writer.transfer_usage();
    assert_eq!(code(accept(&mut writer, OWNER.uid + 1)), Code::NotPermitted);
    accept(&mut writer, OWNER.uid).expect("accepted");
    let waiting = query::recovering_journals(&writer.cluster.state, 9).expect("readable");
    assert!(waiting[0].journal.is_some_and(|journal| journal.accepts_loss));
}

#[test]
fn restore_drops_journals() {
    let JournalWriter { mut cluster, .. } = JournalWriter::new();
    cluster.state.store(restore::writes(&cluster.state, CLUSTER, Timestamp::EPOCH).expect("restored"));
    assert_eq!(cluster.journal_counts(), (0, 0));
}

proptest! {
    /// Each step is a record, or a write-back of its range that supersedes the records so far.
    #[test]
    fn replay_applies_the_records_behind_the_checkpoint_in_order(
        steps in prop::collection::vec((0_u64..30, 1_u32..12, prop::bool::weighted(0.2)), 0..12),
    ) {
        let mut writer = JournalWriter::new();
        let mut expected = writer.cluster.sources("/d/f");
        let mut length = START;
        let mut records = Vec::new();
        for (offset, size, is_committed) in steps {
            if is_committed {
                let block = writer.write_back(length, offset, size.into());
                (expected, records) = (writer.cluster.sources("/d/f"), Vec::new());
                prop_assert_eq!(expected[offset as usize], Some((block, 0)));
            } else {
                place(&mut expected, offset, size.into(), (writer.block, length + HEADER));
                length += HEADER + u64::from(size);
                records.push((offset, size));
            }
        }
        writer.transfer_usage();
        writer.replay(length, &records).expect("replayed");
        prop_assert_eq!(writer.cluster.sources("/d/f"), expected);
        prop_assert_eq!(writer.cluster.journal_counts(), (0, 0));
    }
}

#[test]
fn replay_keeps_its_outcome_and_the_replicas_that_it_left_out() {
    let mut writer = JournalWriter::new();
    writer.cluster.run(SetLevel { level: ClusterLevel::new(5) }).expect("raised");
    writer.transfer_usage();
    // The block ends inside a second record.
    writer.replay(START + 2 * HEADER + 3, &[(10, 2)]).expect("replayed");
    let JournalWriter { cluster, block, .. } = writer;
    let outcome = Reply::Written { attributes: cluster.stat("/d/f"), offset: START + HEADER + 2, next: None };
    assert_eq!(crate::outcomes::of_replay(&cluster.state, block).expect("readable"), Some(outcome));
    assert_eq!(query::block(&cluster.state, block).expect("readable").expect("committed").former(), [location(3)]);
    invariants::check(&cluster.state);
}
