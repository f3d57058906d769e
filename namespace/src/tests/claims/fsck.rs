//! Tests of the findings of fsck.

use super::*;
use crate::checks::fsck::{BrokenInvariant, FindingKind, Fsck, FsckProgress, PathFinding};
use crate::model::{BlockRow, DirectoryRow, ExtentRow, QueryError, RowWrite, Rows, SpreadRule, Usage, codec, key};
use crate::planning::repair::{ClusterFacts, Health};
use crate::rules::access::AccessContext;
use types::BlockOffset;

/// Checks `path`, and returns all findings and the final progress.
fn fsck(cluster: &TestNamespace, path: &str) -> (Vec<PathFinding>, FsckProgress) {
    let mut fsck = Fsck::new(&cluster.state, AccessContext::SYSTEM, &at(path)).expect("the lookup succeeds");
    let mut findings = Vec::new();
    while !fsck
        .step(&cluster.state, &ClusterFacts::default(), 1, &mut |finding| findings.push(finding))
        .expect("in-memory reads cannot fail")
    {}
    (findings, fsck.progress())
}

/// Returns the violated invariants with their paths.
fn violations(cluster: &TestNamespace) -> Vec<(String, BrokenInvariant)> {
    let violations = fsck(cluster, "/").0.into_iter().filter_map(|finding| match finding.kind {
        FindingKind::Broken(invariant) => Some((String::from_utf8(finding.path).expect("valid UTF-8"), invariant)),
        FindingKind::Block { .. } => None,
    });
    violations.collect()
}

/// Creates `/a/b/f` with one block.
fn tree() -> (TestNamespace, BlockId) {
    let mut cluster = TestNamespace::formatted();
    let session = cluster.open_session();
    cluster.run(mkdir("/a/b")).expect("created");
    let block = cluster.write(session, "/a/b/f");
    (cluster, block)
}

impl TestNamespace {
    fn damage(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.state.store(vec![RowWrite { key, value }]);
    }

    /// Modifies an existing row.
    fn change<T>(&mut self, key: Vec<u8>, change: impl FnOnce(&mut T))
    where
        T: for<'b> minicbor::Decode<'b, ()> + minicbor::Encode<()>,
    {
        let mut row: T = self.state.require(&key).expect("the lookup succeeds");
        change(&mut row);
        self.damage(key, Some(codec::encode(&row)));
    }
}

#[test]
fn every_block_is_reported_with_its_health() {
    let (cluster, block) = tree();
    let (findings, progress) = fsck(&cluster, "/a");
    let row = cluster.state.block(block).expect("the query succeeds").expect("the block exists");
    let health = Health { wanted: 3, live: 0, counted: 0, unreachable: 3, bad: 0 };
    let kind = FindingKind::Block { offset: 0, length: ByteSize::new(10), block, row, health };
    assert_eq!(findings, [PathFinding { path: b"/a/b/f".to_vec(), inode: block.inode(), kind }]);
    assert_eq!(progress, FsckProgress { files: 1, directories: 2, blocks: 1, bytes: 10 });
    assert_eq!(fsck(&cluster, "/a/b/f").1, FsckProgress { files: 1, directories: 0, blocks: 1, bytes: 10 });
}

#[test]
fn wrong_usage_is_reported_only_at_its_origin() {
    let (mut cluster, _) = tree();
    let inode = cluster.stat("/a/b").inode;
    let counted = cluster.stat("/a/b").usage.expect("expected a directory");
    cluster.change(key::directory(inode), |row: &mut DirectoryRow| row.usage.bytes += 5);
    let stored = Usage { bytes: counted.bytes + 5, ..counted };
    let expected = [("/a/b".to_owned(), BrokenInvariant::Sums { stored, counted })];
    assert_eq!(violations(&cluster), expected);
    for ancestor in [cluster.stat("/a").inode, InodeId::ROOT] {
        cluster.change(key::directory(ancestor), |row: &mut DirectoryRow| row.usage.bytes += 5);
    }
    assert_eq!(violations(&cluster), expected, "the error has propagated to the ancestors");
}

#[test]
fn damaged_row_is_reported_and_check_continues() {
    let (mut cluster, block) = tree();
    let session = cluster.open_session();
    cluster.write(session, "/a/b/g");
    let inode = cluster.stat("/a/b").inode;
    cluster.damage(key::entry(inode, b"f"), Some(vec![9, 9, 9]));
    cluster.damage(key::block(block), None);
    let findings = violations(&cluster);
    assert_eq!(findings.len(), 2, "{findings:?}");
    assert!(matches!(&findings[0], (path, BrokenInvariant::Unreadable(_)) if path == "/a/b/f"), "{findings:?}");
    assert!(matches!(&findings[1], (path, BrokenInvariant::Sums { .. }) if path == "/a/b"), "{findings:?}");
    assert_eq!(fsck(&cluster, "/").1.files, 1);
}

#[test]
fn missing_or_wrong_back_link_is_reported() {
    let (mut cluster, block) = tree();
    cluster.damage(key::link(block.inode()), None);
    assert_eq!(violations(&cluster)[0], ("/a/b/f".to_owned(), BrokenInvariant::MissingBackLink));
    let (mut cluster, _) = tree();
    let inode = cluster.stat("/a/b").inode;
    cluster.change(key::directory(inode), |row: &mut DirectoryRow| row.name = b"other".to_vec());
    assert_eq!(violations(&cluster), [("/a/b".to_owned(), BrokenInvariant::WrongBackLink)]);
}

#[test]
fn inconsistent_extents_are_reported() {
    let (mut cluster, block) = tree();
    let inode = block.inode();
    let single_violation = |invariant: BrokenInvariant| vec![("/a/b/f".to_owned(), invariant)];

    let mut missing_block = cluster.clone();
    missing_block.damage(key::block(block), None);
    assert_eq!(violations(&missing_block), single_violation(BrokenInvariant::NoBlock { offset: 0, block }));

    let mut short_block = cluster.clone();
    short_block.change(key::block(block), |row: &mut BlockRow| row.length = ByteSize::new(4));
    assert_eq!(violations(&short_block), single_violation(BrokenInvariant::OutOfBlock { offset: 0, block }));

    let mut wrong_live_bytes = cluster.clone();
    wrong_live_bytes.change(key::block(block), |row: &mut BlockRow| row.live = ByteSize::new(3));
    let live = ByteSize::new(3);
    let held = ByteSize::new(10);
    assert_eq!(
        violations(&wrong_live_bytes),
        single_violation(BrokenInvariant::LiveBytes { offset: 0, block, live, held })
    );

    let mut low_replication = cluster.clone();
    low_replication.change(key::block(block), |row: &mut BlockRow| row.wanted = 2);
    assert_eq!(
        violations(&low_replication),
        single_violation(BrokenInvariant::Wanted { block, wanted: 2, required: 3 })
    );

    let mut narrow_spread = cluster.clone();
    narrow_spread.change(key::block(block), |row: &mut BlockRow| row.spread = Some(SpreadRule::TwoRacks));
    assert_eq!(violations(&narrow_spread), single_violation(BrokenInvariant::Spread { block }));

    let overlapping_extent = ExtentRow { block, length: ByteSize::new(2), block_offset: BlockOffset::ZERO };
    cluster.damage(key::extent(inode, 9), Some(codec::encode(&overlapping_extent)));
    let findings = violations(&cluster).into_iter().map(|(_, invariant)| invariant).collect::<Vec<_>>();
    let length = ByteSize::new(10);
    let expected = [
        BrokenInvariant::Overlap { offset: 9 },
        BrokenInvariant::ExtentBeyondEof { offset: 9, length },
        BrokenInvariant::Extents { stored: 1, counted: 2 },
    ];
    assert_eq!(findings, expected);
}

#[test]
fn fsck_requires_superuser() {
    let (cluster, _) = tree();
    let user =
        crate::model::principal::Principal { uid: 1000, gid: 1000, groups: vec![], path_check: None, verbatim: None };
    let error =
        Fsck::new(&cluster.state, AccessContext::from(Some(&user)), &at("/a")).expect_err("the request must fail");
    assert!(matches!(error, QueryError::Refused(Error::OnlySuperuser { .. })), "{error}");
    let error = Fsck::new(&cluster.state, AccessContext::SYSTEM, &at("/none")).expect_err("the request must fail");
    assert!(matches!(error, QueryError::Refused(Error::NotFound { .. })), "{error}");
}
