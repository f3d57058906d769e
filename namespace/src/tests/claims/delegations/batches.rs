//! The changes of one `CommitDeferred` share their walks to the root.

use std::cell::Cell;

use proptest::prelude::*;

use super::*;
use crate::command::{Link, OpenHandle, SoftDelete, Truncate};
use crate::model::{
    CachingView, ContentTerms, HandleRights, MemoryView, NewOpenFile, Page, Row, Rows, View, ViewError,
};

/// A directory by its index among the known ones, and a path below it.
type Target = (usize, &'static str);

#[derive(Debug, Clone)]
enum DeferredStep {
    Mkdir(Target, bool),
    Create(Target),
    Truncate(Target, u64),
    Link(Target, Target),
    Rename(Target, Target),
    Remove(Target, bool),
    Chmod(Target, u32),
}

fn step() -> impl Strategy<Value = DeferredStep> {
    let target = || (0_usize..8, prop::sample::select(&["a", "a", "b", "a/a", "a/b", ""][..]));
    prop_oneof![
        4 => (target(), any::<bool>()).prop_map(|(at, parents)| DeferredStep::Mkdir(at, parents)),
        2 => target().prop_map(DeferredStep::Create),
        2 => (target(), 0_u64..8).prop_map(|(at, length)| DeferredStep::Truncate(at, length)),
        1 => (target(), target()).prop_map(|(from, to)| DeferredStep::Link(from, to)),
        1 => (target(), target()).prop_map(|(from, to)| DeferredStep::Rename(from, to)),
        6 => (target(), prop::bool::weighted(0.1)).prop_map(|(at, recursive)| DeferredStep::Remove(at, recursive)),
        1 => (target(), prop::sample::select(&[0o700, 0o600][..])).prop_map(|(at, mode)| DeferredStep::Chmod(at, mode)),
    ]
}

impl DeferredStep {
    fn command(&self, directories: &[InodeId]) -> DeferredCommand {
        let place = |(index, path): Target| inode(directories[index % directories.len()].get(), path);
        let ownership = OwnerAndMode { mode: 0o700, ..OWNER };
        match *self {
            Self::Mkdir(at, parents) => DeferredCommand::Mkdir(Mkdir { place: place(at), ownership, parents }),
            Self::Create(at) => DeferredCommand::OpenHandle(OpenHandle {
                place: place(at),
                rights: HandleRights { read: true, write: true },
                create: Some(NewOpenFile { ownership, layout: LAYOUT, exclusive: true }),
                is_writer: Some(true),
            }),
            Self::Truncate(at, length) => {
                let terms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::ZERO };
                DeferredCommand::Truncate(Truncate { place: place(at), length, terms })
            }
            Self::Link(from, to) => DeferredCommand::Link(Link { from: place(from), to: place(to) }),
            Self::Rename(from, to) => {
                DeferredCommand::Rename(Rename { from: place(from), to: place(to), overwrite: true })
            }
            Self::Remove(at, recursive) => DeferredCommand::SoftDelete(SoftDelete {
                place: place(at),
                recursive,
                keep_nanos: 0,
                is_directory: None,
            }),
            Self::Chmod(at, mode) => DeferredCommand::SetAttr(SetAttr {
                place: place(at),
                change: AttrChange { mode: Some(mode), ..AttrChange::default() },
            }),
        }
    }
}

impl DelegationFixture {
    /// Adds an old chain of directories with a quota in the middle, and returns them.
    fn with_chain() -> (Self, Vec<InodeId>) {
        let mut holder = Self::new();
        let paths = ["/top/held/old", "/top/held/old/a", "/top/held/old/a/a", "/top/held/old/a/a/a", "/top/held/old/b"];
        for path in paths.into_iter().chain(["/top/held/old/b/a"]) {
            holder.cluster.run(mkdir(path)).expect("created");
            let change = AttrChange { mode: Some(0o700), ..AttrChange::default() };
            holder.cluster.run(SetAttr { place: at(path), change }).expect("searchable");
        }
        let quota = Quota { raw_bytes: None, inodes: Some(3) };
        holder.cluster.run(SetQuota { place: at("/top/held/old/b"), quota }).expect("set");
        let directories = paths.map(|path| holder.cluster.stat(path).inode).to_vec();
        (holder, directories)
    }

    fn request(&mut self, changes: Vec<DeferredChange>) -> Request {
        let commit = CommitDeferred { changes, returned: Vec::new(), next_inode: InodeId::NONE };
        self.cluster.request(Some(self.session), commit)
    }

    fn try_commit(&mut self, changes: Vec<DeferredChange>) -> (usize, Option<Error>) {
        let request = self.request(changes);
        let Ok(Reply::Committed { applied, refusal, .. }) = self.cluster.apply(&request).reply else {
            panic!("refused")
        };
        (applied as usize, refusal)
    }

    /// Returns the sums of all directories in the order of their paths. New parents get other numbers in a batch.
    fn sums(&self, directory: InodeId) -> Vec<crate::model::Usage> {
        let state = &self.cluster.state;
        let mut sums = Vec::from_iter(state.directory(directory).expect("readable").map(|row| row.usage));
        for name in [&b"old"[..], b"a", b"b"] {
            sums.extend(
                state.entry(directory, name).expect("readable").into_iter().flat_map(|row| self.sums(row.inode)),
            );
        }
        sums
    }
}

proptest! {
    /// The oracle is one command for each change. The batch contains the accepted ones and one that is refused.
    #[test]
    fn batch_equals_single_changes(steps in prop::collection::vec(step(), 1..60), last in step()) {
        let (mut single, mut directories) = DelegationFixture::with_chain();
        let (mut batched, _) = DelegationFixture::with_chain();
        let mut changes = Vec::new();
        let mut refusal = None;
        for (index, step) in (0..).zip(steps.iter().chain([&last])) {
            let change = DeferredChange { command: step.command(&directories), ..single.mkdir(InodeId::NONE, "", index) };
            refusal = single.try_commit(vec![change.clone()]).1;
            let created = single.cluster.state.directory(single.reserved_inode(index)).expect("readable");
            directories.extend(created.map(|_| single.reserved_inode(index)));
            if refusal.is_none() || index == steps.len() as u64 {
                changes.push(change);
            }
        }
        let accepted = changes.len() - usize::from(refusal.is_some());
        let (applied, batch_refusal) = batched.try_commit(changes);
        prop_assert_eq!((applied, batch_refusal.is_some()), (accepted, refusal.is_some()));
        invariants::check(&batched.cluster.state);
        prop_assert_eq!(batched.sums(batched.directory()), single.sums(single.directory()));
    }
}

#[test]
fn batch_sees_its_own_removals_and_changes_of_rights() {
    for step in [
        DeferredStep::Remove((2, "a"), false),
        DeferredStep::Remove((0, "a"), true),
        DeferredStep::Chmod((1, ""), 0o600),
    ] {
        let (mut holder, directories) = DelegationFixture::with_chain();
        let steps = [
            DeferredStep::Mkdir((3, "b"), false),
            DeferredStep::Remove((3, "b"), false),
            step,
            DeferredStep::Mkdir((3, "b"), false),
        ];
        let change = |(index, step): (u64, &DeferredStep)| DeferredChange {
            command: step.command(&directories),
            ..holder.mkdir(InodeId::NONE, "", index)
        };
        let changes = (0..).zip(&steps).map(change).collect();
        assert_eq!(holder.try_commit(changes).0, 3, "{steps:?}");
    }
}

struct CountingView<'a> {
    state: &'a MemoryView,
    reads: Cell<u64>,
}

impl View for CountingView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.reads.set(self.reads.get() + 1);
        self.state.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        self.state.scan(from, to, limit)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        self.state.last(from, to)
    }
}

#[test]
fn chain_of_directories_takes_linear_work() {
    const DEPTH: u64 = 300;
    let mut holder = DelegationFixture::new();
    let parent = |index: u64| index.checked_sub(1).map_or(holder.directory(), |above| holder.reserved_inode(above));
    let chain: Vec<_> = (0..2 * DEPTH).map(|index| holder.mkdir(parent(index), "a", index)).collect();
    let (upper, lower) = chain.split_at(DEPTH as usize);
    assert_eq!(holder.try_commit(upper.to_vec()), (upper.len(), None));

    let request = holder.request(lower.to_vec());
    let view = CountingView { state: &holder.cluster.state, reads: Cell::new(0) };
    let Ok(Reply::Committed { refusal: None, .. }) = crate::apply(&view, &request).expect("readable").reply else {
        panic!("refused")
    };
    assert!(view.reads.take() < 20 * DEPTH);

    let ancestry = Default::default();
    let principal = user(OWNER.uid);
    for index in 0..DEPTH {
        let view = CachingView { view: &view, ancestry: &ancestry };
        query::may_watch(&view, AccessContext::from(Some(&principal)), holder.reserved_inode(index)).expect("allowed");
    }
    assert!(view.reads.get() < 20 * DEPTH);
}
