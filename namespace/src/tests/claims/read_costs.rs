//! The rows that one request reads do not grow with the journals of other files, the snapshots, or the blocks of its session.

use std::cell::Cell;

use types::{ClusterLevel, SnapshotId};

use super::*;
use crate::command::{AllocateBlocks, ReleaseBlocks, SetLevel};
use crate::model::limits::MAX_PENDING;
use crate::model::{MemoryView, Page, PreservedRow, Row, RowWrite, Rows, View, ViewError, codec, key};
use crate::rules::journals;
use crate::rules::snapshots::past::Past;

#[derive(Default)]
struct ScanCounter {
    state: MemoryView,
    rows: Cell<usize>,
}

impl View for ScanCounter {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.state.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        self.state.scan(from, to, limit).inspect(|page| self.rows.set(self.rows.get() + page.len()))
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        self.state.last(from, to)
    }
}

#[test]
fn listing_in_a_snapshot_skips_the_rows_of_other_snapshots() {
    let root = InodeId::ROOT;
    let entries = ["a", "ab", "b", "c", "d"].map(|name| key::entry(root, name.as_bytes()));
    let mut view = ScanCounter::default();
    for id in 10..1010_u64 {
        let value = Some(codec::encode(&PreservedRow { value: Some(id.to_be_bytes().into()) }));
        let write =
            |entry: &Vec<u8>| RowWrite { key: key::preserved(root, entry, SnapshotId::new(id)), value: value.clone() };
        view.state.store(entries.iter().map(write).collect());
    }
    for id in 10..1010 {
        let page = Past::new(&view, root, SnapshotId::new(id)).page(&key::entries(root), 100);
        assert_eq!(page.expect("readable"), entries.clone().map(|entry| (entry, id.to_be_bytes().to_vec())));
        assert!(view.rows.take() < 400);
    }
}

#[test]
fn search_for_journals_scans_no_more_rows_than_it_has_files() {
    let mut view = ScanCounter::default();
    for inode in (100..1100).map(InodeId::new) {
        let row = crate::model::JournalRow {
            block: BlockId::new(inode, 0),
            session: SessionId::new(1),
            checkpoint: 0,
            accepts_loss: false,
        };
        view.state.store(vec![RowWrite { key: key::journal(inode), value: Some(codec::encode(&row)) }]);
    }
    for files in [&[1, 1099][..], &[1, 2, 3, 4, 5, 1099], &[1, 2, 3, 4, 5, 101]] {
        let found = journals::of_files(&view, &files.iter().copied().map(InodeId::new).collect()).expect("readable");
        assert_eq!(found.iter().map(|journal| journal.directory.get()).collect::<Vec<_>>(), files[files.len() - 1..]);
        assert!(view.rows.take() <= files.len());
    }
}

#[test]
fn allocation_counts_the_pending_blocks_only_when_the_allowance_is_used_up() {
    let mut cluster = TestNamespace::formatted();
    let session = cluster.open_session();
    let allocate = |count| AllocateBlocks { wanted: 1, targets: vec![locations(&[1]); count] };
    let Ok(Reply::Blocks { blocks }) = cluster.run_in(session, allocate(10)) else { panic!("expected blocks") };
    assert_eq!(cluster.state.session(session).expect("readable").expect("open").allowance, None);
    cluster.run(SetLevel { level: ClusterLevel::new(4) }).expect("raised");
    let requests: Vec<_> = (10..MAX_PENDING).map(|_| cluster.request(Some(session), allocate(1))).collect();
    let mut view = ScanCounter { state: cluster.state, rows: Cell::new(0) };
    for request in &requests {
        let applied = crate::apply(&view, request).expect("readable");
        applied.reply.expect("within the limit");
        view.state.store(applied.writes);
    }
    assert_eq!(view.rows.get(), 10);
    cluster.state = view.state;
    assert_eq!(code(cluster.run_in(session, allocate(1))), Code::TooLarge);
    cluster.run_in(session, ReleaseBlocks { blocks: vec![blocks[0].block] }).expect("released");
    assert_eq!(code(cluster.run_in(session, allocate(2))), Code::TooLarge);
    cluster.run_in(session, allocate(1)).expect("within the limit");
    invariants::check(&cluster.state);
}
