//! Random histories with snapshots. The model is a copy of the tree at each snapshot, and every snapshot and difference is compared
//! with it after every step.

mod steps;
mod tree;

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use types::{ClusterLevel, InodeId, SessionId, SnapshotId};

use crate::checks::rows;
use crate::command::{AllowSnapshots, CreateSnapshot, DeleteSnapshot, GcStep, SetLevel};
use crate::fsck::{FindingKind, Fsck};
use crate::model::{PathRef, Reply};
use crate::planning::repair::ClusterFacts;
use crate::query;
use crate::rules::access::AccessContext;
use crate::snapshot::SnapshotView;
use crate::tests::{TestNamespace, invariants};
use steps::step;
use tree::{Tree, by_inode};

struct ModelSnapshot {
    id: SnapshotId,
    directory: InodeId,
    name: String,
    tree: Tree,
}

struct SnapshotTestHistory {
    cluster: TestNamespace,
    session: SessionId,
    snapshots: Vec<ModelSnapshot>,
    /// Every inode that has ever had a name.
    inodes: BTreeSet<InodeId>,
}

impl SnapshotTestHistory {
    fn new() -> Self {
        let mut cluster = TestNamespace::formatted();
        cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
        let session = cluster.open_session();
        let mut history = Self { cluster, session, snapshots: Vec::new(), inodes: BTreeSet::new() };
        history.populate();
        history
    }

    fn take_snapshot(&mut self, directory: InodeId) {
        let place = by_inode(directory);
        let name = format!("s{}", self.cluster.clock);
        self.cluster.run(AllowSnapshots { place: place.clone(), limit: 100 }).expect("allowed");
        let reply = self.cluster.run(CreateSnapshot { place, name: name.clone(), origin: None });
        let Ok(Reply::Snapshot { snapshot }) = reply else { panic!("{reply:?}") };
        let tree = Tree::read(&self.cluster.state, directory);
        self.snapshots.push(ModelSnapshot { id: snapshot.id, directory, name, tree });
    }

    fn delete_snapshot(&mut self, index: usize) {
        let ModelSnapshot { directory, name, .. } = self.snapshots.remove(index);
        assert_eq!(self.cluster.run(DeleteSnapshot { place: by_inode(directory), name }), Ok(Reply::Done));
    }

    fn check(&mut self) {
        let state = &self.cluster.state;
        invariants::check(state);
        self.inodes.extend(Tree::read(state, InodeId::ROOT).nodes.keys());
        for (index, snapshot) in self.snapshots.iter().enumerate() {
            let view = SnapshotView::open(state, AccessContext::SYSTEM, snapshot.directory, snapshot.id)
                .expect("the snapshot exists");
            assert_eq!(Tree::read(&view, snapshot.directory), snapshot.tree, "{}", snapshot.id);
            for inode in self.inodes.iter().filter(|inode| **inode != InodeId::ROOT) {
                let is_found = query::stat(&view, AccessContext::SYSTEM, &by_inode(*inode)).is_ok();
                assert_eq!(is_found, snapshot.tree.nodes.contains_key(inode), "{inode} in {}", snapshot.id);
            }
            self.check_difference(snapshot, None);
            for later in self.snapshots[index + 1..].iter().filter(|later| later.directory == snapshot.directory) {
                self.check_difference(snapshot, Some(later));
                self.check_difference(later, Some(snapshot));
            }
        }
    }

    fn check_difference(&self, from: &ModelSnapshot, to: Option<&ModelSnapshot>) {
        let state = &self.cluster.state;
        let mut entries = Vec::new();
        let mut modified = Vec::new();
        let mut after = Some(Vec::new());
        while let Some(position) = after {
            let range = (from.id, to.map(|to| to.id));
            let page =
                query::difference(state, AccessContext::SYSTEM, from.directory, range, &position).expect("a page");
            for change in page.changes {
                let path =
                    &change.after.as_ref().or(change.before.as_ref()).expect("a change has at least one side").path;
                let name = path.rsplit(|byte| *byte == b'/').next().expect("a name").to_vec();
                let [old, new] = [&change.before, &change.after].map(|side| Some(side.as_ref()?.attributes.inode));
                match change.directory {
                    InodeId::NONE => modified.extend(new),
                    directory => entries.push((directory, name, old, new)),
                }
            }
            after = page.resume;
        }
        let present = to.is_none().then(|| Tree::read(state, from.directory));
        let to = to.map(|to| &to.tree).or(present.as_ref()).expect("a snapshot or the live tree");
        assert_eq!(entries, from.tree.changed_entries(to), "from {}", from.id);
        let (necessary, possible) = from.tree.modified_inodes(to);
        let reported: BTreeSet<InodeId> = modified.iter().copied().collect();
        assert!(
            necessary.is_subset(&reported) && reported.is_subset(&possible),
            "{necessary:?} {reported:?} {possible:?}"
        );
    }

    /// Checks each snapshot with fsck, and deletes all of them (invariant 4 of module `snapshots`).
    fn finish(mut self) {
        rows::check(&self.cluster.state);
        for snapshot in &self.snapshots {
            let place = PathRef { base: snapshot.directory, path: format!(".snapshot/{}", snapshot.name).into_bytes() };
            let mut fsck = Fsck::new(&self.cluster.state, AccessContext::SYSTEM, &place).expect("the snapshot exists");
            let mut report =
                |found: crate::fsck::PathFinding| assert!(!matches!(found.kind, FindingKind::Broken(_)), "{found:?}");
            while !fsck.step(&self.cluster.state, &ClusterFacts::default(), 9, &mut report).expect("readable") {}
        }
        while !self.snapshots.is_empty() {
            self.delete_snapshot(self.snapshots.len() / 2);
        }
        while self.cluster.run(GcStep { limit: 5, grace_nanos: 0 }) == Ok(Reply::Step { more: true }) {}
        invariants::check(&self.cluster.state);
        assert!(!invariants::tags(&self.cluster.state).contains(['Z', '=', '#', 'O', '+']));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 2000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Checks invariant 1 of module `snapshots`.
    #[test]
    fn snapshots_and_differences_match_copies_of_the_tree(steps in prop::collection::vec(step(), 1..50)) {
        let mut history = SnapshotTestHistory::new();
        for step in &steps {
            history.run(step);
            history.check();
        }
        history.finish();
    }
}
