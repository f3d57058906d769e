//! The steps of histories with snapshots. A step that is refused is part of the history too.

use proptest::prelude::*;
use proptest::sample::Index;
use types::storage_class::ClassId;
use types::versioning::Versioning;
use types::{BlockId, BlockOffset, ByteSize, GenStamp, InodeId, Timestamp};

use super::SnapshotTestHistory;
use super::tree::{Tree, by_inode};
use crate::command::*;
use crate::model::{InodeKind, Rows, key};
use crate::query;
use crate::rules::access::AccessContext;
use crate::rules::key_listing::KeyQuery;
use crate::tests::{LAYOUT, OWNER, at, locations, storages};
use crate::version::{self, VersionItem};

const BUCKET: &str = "bucket";
const TERMS: ContentTerms =
    ContentTerms { mtime: None, clear_suid: false, grace_nanos: 10, inline_max: ByteSize::new(8) };

#[derive(Debug, Clone, Copy)]
pub(super) enum Action {
    Snapshot,
    DeleteSnapshot,
    Collect,
    Mkdir,
    PutInline,
    PutBlocks,
    Overwrite,
    Truncate,
    CloneFromSnapshot,
    Concat,
    Rename,
    Exchange,
    Link,
    Delete,
    Trash,
    RestoreTrash,
    EmptyTrash,
    Chmod,
    SetReplication,
    SetClass,
    SetXattr,
    NoteRead,
    OpenHandle,
    BeginFile,
    ContinueFile,
    RestartSession,
    DeferredBatch,
    PutObject,
    DeleteObject,
    DeleteVersion,
}

/// An action, with indexes that choose among what exists when it runs.
#[derive(Debug, Clone)]
pub(super) struct SnapshotTestStep {
    action: Action,
    first: Index,
    second: Index,
    number: u8,
}

pub(super) fn step() -> impl Strategy<Value = SnapshotTestStep> {
    use Action::*;
    let frequent =
        [Snapshot, Snapshot, Collect, Collect, Rename, Rename, Rename, ContinueFile, Link, Overwrite, Mkdir, Delete];
    let all = [
        Snapshot,
        DeleteSnapshot,
        DeleteSnapshot,
        Collect,
        Mkdir,
        PutInline,
        PutBlocks,
        Overwrite,
        Truncate,
        CloneFromSnapshot,
        Concat,
        Exchange,
        Delete,
        Trash,
        RestoreTrash,
        EmptyTrash,
        Chmod,
        SetReplication,
        SetClass,
        SetXattr,
        NoteRead,
        OpenHandle,
        BeginFile,
        ContinueFile,
        RestartSession,
        DeferredBatch,
        PutObject,
        DeleteObject,
        DeleteVersion,
    ];
    let action = prop::sample::select([&frequent[..], &all].concat());
    (action, any::<Index>(), any::<Index>(), 0_u8..12).prop_map(|(action, first, second, number)| SnapshotTestStep {
        action,
        first,
        second,
        number,
    })
}

fn block_done(block: BlockId, length: u64) -> BlockDone {
    BlockDone { block, generation: GenStamp::FIRST, length: ByteSize::new(length), replicas: storages(&[1, 2, 3]) }
}

fn replacing(place: PathRef) -> FileDestination {
    FileDestination { place, overwrite: true, parents: true }
}

impl SnapshotTestHistory {
    fn send(&mut self, command: impl Into<Command>) -> Option<Reply> {
        self.cluster.run_in(self.session, command).ok()
    }

    pub(super) fn populate(&mut self) {
        for path in ["/a/a/a", "/a/b", "/b/a"] {
            self.put_blocks(at(path));
        }
        self.send(CreateBucket { bucket: BUCKET.to_owned(), place: at("/a/c"), ownership: OWNER }).expect("created");
        self.send(SetVersioning { bucket: BUCKET.to_owned(), versioning: Versioning::Enabled }).expect("enabled");
    }

    fn new_block(&mut self, length: u64) -> BlockDone {
        let reply = self.send(AllocateBlocks { wanted: 3, targets: vec![locations(&[1, 2, 3])] });
        let Some(Reply::Blocks { blocks }) = reply else { panic!("{reply:?}") };
        block_done(blocks[0].block, length)
    }

    fn put_blocks(&mut self, place: PathRef) {
        let blocks = vec![self.new_block(6), self.new_block(4)];
        let ownership = OWNER;
        let layout = LAYOUT;
        self.send(PutBlocks { destination: replacing(place), ownership, layout, blocks, min_replicas: 1, mtime: None });
    }

    pub(super) fn run(&mut self, step: &SnapshotTestStep) {
        let SnapshotTestStep { action, first, second, number } = *step;
        let tree = Tree::read(&self.cluster.state, InodeId::ROOT);
        let of_kind =
            |kind| tree.nodes.iter().filter(move |(_, node)| node.attributes.kind == kind).map(|(inode, _)| *inode);
        let directories: Vec<InodeId> = of_kind(InodeKind::Directory).collect();
        let files: Vec<InodeId> = of_kind(InodeKind::File).chain([InodeId::ROOT]).collect();
        let names = tree
            .nodes
            .iter()
            .flat_map(|(base, node)| node.entries.keys().map(|name| PathRef { base: *base, path: name.clone() }));
        let names: Vec<PathRef> = names.collect();
        let entry = first.get(&names).clone();
        let file = by_inode(*first.get(&files));
        let slot = PathRef {
            base: *second.get(&directories),
            path: [&b"a"[..], b"a-", b"b"][usize::from(number % 3)].to_vec(),
        };
        let length = u64::from(number);
        match action {
            // Low numbers make long chains of one directory likely.
            Action::Snapshot => self.take_snapshot(directories[first.index(directories.len()).min(second.index(4))]),
            Action::DeleteSnapshot if self.snapshots.is_empty() => {}
            Action::DeleteSnapshot => self.delete_snapshot(first.index(self.snapshots.len())),
            Action::Collect => drop(self.cluster.run(GcStep { limit: u32::from(number).pow(2), grace_nanos: 10 })),
            Action::PutBlocks => self.put_blocks(slot),
            Action::Overwrite => {
                let block = self.new_block(3);
                let edits = vec![Edit::Block {
                    offset: length,
                    length: block.length,
                    block: block.block,
                    block_offset: BlockOffset::ZERO,
                }];
                let blocks = vec![block];
                let terms = TERMS;
                self.send(WriteExtents {
                    place: file,
                    blocks,
                    edits,
                    append: false,
                    min_replicas: 1,
                    terms,
                    inline: None,
                    verified: None,
                });
            }
            Action::CloneFromSnapshot if self.snapshots.is_empty() => {}
            Action::CloneFromSnapshot => {
                let source = second.get(&self.snapshots);
                let from = by_inode(*source.tree.nodes.keys().cycle().nth(number.into()).expect("never empty"));
                let snapshot = Some((source.directory, source.id));
                self.send(CloneRange {
                    from,
                    offset: 0,
                    length: 9,
                    to: file,
                    to_offset: length % 2,
                    terms: TERMS,
                    snapshot,
                    large_step: None,
                });
            }
            Action::ContinueFile => self.continue_file(first, number, slot),
            Action::SetClass => {
                let class = (number % 3 > 0).then(|| ClassId::new((number % 2).into()));
                self.send(SetFileClass { place: file, class, offset: 0 });
            }
            Action::RestartSession => self.restart_session(),
            Action::DeferredBatch => self.deferred_batch(slot.base),
            Action::PutObject | Action::DeleteObject | Action::DeleteVersion => self.change_object(step),
            Action::RestoreTrash => {
                let items = self.cluster.state.page(&key::all_trash(), 9).expect("readable");
                let Some((key, _)) = items.get(first.index(items.len().max(1))) else { return };
                let (uid, item) = key::trash_of_key(key).expect("a key");
                self.send(RestoreTrash { uid, item, to: Some(slot), parents: false });
            }
            _ => drop(self.send(simple(action, (entry, file, slot), second.get(&names).clone(), number))),
        }
    }

    fn continue_file(&mut self, which: Index, number: u8, slot: PathRef) {
        let open = self.cluster.state.page(&key::open_files(self.session), 9).expect("readable");
        let Some((key, _)) = open.get(which.index(open.len().max(1))) else { return };
        let inode = key::inode_of_session(key).expect("a key");
        let lease = self.cluster.state.lease(inode).expect("readable").expect("a lease");
        let written = lease.block.map(|block| BlockId::new(inode, block)).map(|block| {
            let visible = self.cluster.state.block(block).expect("readable").expect("a block").length.get();
            block_done(block, (visible + u64::from(number % 5)).min(LAYOUT.block_size.get()))
        });
        let is_unnamed =
            query::stat(&self.cluster.state, AccessContext::SYSTEM, &by_inode(inode)).is_ok_and(|file| file.links == 0);
        match (number % 4, written) {
            (0 | 1, Some(written)) => self.send(Extend { inode, written }),
            (0..=2, previous) => {
                self.send(AddBlock { inode, previous, targets: locations(&[1, 2, 3]), min_replicas: 1 })
            }
            (_, last) => {
                let publish = is_unnamed.then(|| replacing(slot));
                self.send(Complete { inode, last, min_replicas: 1, publish, mtime: None })
            }
        };
    }

    /// Ends the session, and recovers the open blocks with their visible lengths.
    fn restart_session(&mut self) {
        self.cluster.run(CloseSession { session: self.session }).expect("closed");
        self.session = self.cluster.open_session();
        for (block, row) in query::blocks(&self.cluster.state, None, usize::MAX).expect("readable") {
            if let Ok(Reply::Generation { generation }) = self.cluster.run(BeginRecovery { block }) {
                let recovered = BlockDone { generation, ..block_done(block, row.length.get()) };
                self.cluster.run(CommitRecovery { recovered }).expect("recovered");
            }
        }
    }

    /// Creates a directory under a reserved number, moves an entry into it, and removes another one, in one command.
    fn deferred_batch(&mut self, directory: InodeId) {
        let Some(Reply::Granted { grant }) =
            self.send(Delegate { directory, layout: LAYOUT, inline_max: TERMS.inline_max })
        else {
            return;
        };
        let inside = |path: &str| PathRef { base: directory, path: path.into() };
        let commands = [
            DeferredCommand::Mkdir(Mkdir { place: inside("d"), ownership: OWNER, parents: false }),
            DeferredCommand::Rename(Rename { from: inside("a"), to: inside("d/a"), overwrite: false }),
            DeferredCommand::Truncate(Truncate { place: inside("d/a"), length: 2, terms: TERMS }),
            DeferredCommand::SoftDelete(SoftDelete {
                place: inside("d"),
                recursive: true,
                keep_nanos: 0,
                is_directory: None,
            }),
        ];
        let mut inode = Some(grant.reservation.inodes[0].start);
        let principal = Principal { uid: 0, gid: 0, groups: Vec::new(), path_check: None, verbatim: None };
        let change = |command| DeferredChange {
            directory,
            time: grant.reservation.time,
            inode: inode.take(),
            principal: principal.clone(),
            command,
            encryption: None,
        };
        self.send(CommitDeferred {
            changes: commands.map(change).into(),
            returned: Vec::new(),
            next_inode: InodeId::NONE,
        });
        self.send(CommitDeferred { changes: Vec::new(), returned: vec![directory], next_inode: InodeId::NONE });
    }

    fn change_object(&mut self, step: &SnapshotTestStep) {
        let bucket = BUCKET.to_owned();
        let key = [&b"a"[..], b"b", b"a/a"][usize::from(step.number % 3)].to_vec();
        let everything = KeyQuery { prefix: b"", delimiter: b"", after: b"", max: 99 };
        let versions =
            version::list(&self.cluster.state, AccessContext::SYSTEM, BUCKET, &everything, None).expect("listed").items;
        match (step.action, versions.get(step.first.index(versions.len().max(1)))) {
            (Action::DeleteObject, _) => self.send(DeleteKey { bucket, key, condition: None }),
            (Action::DeleteVersion, Some(VersionItem::Version { key, version, .. })) => {
                let key = key.clone();
                let version = version.id;
                self.send(DeleteVersion {
                    bucket,
                    key,
                    version,
                    condition: None,
                    bypass_governance: false,
                    keep_nanos: 0,
                })
            }
            _ => {
                let create =
                    Create { destination: None, ownership: OWNER, layout: LAYOUT, targets: locations(&[1, 2, 3]) };
                let Some(Reply::Created { attributes, block: Some(new) }) = self.send(create) else {
                    panic!("created")
                };
                let content = PublishedContent::Written {
                    inode: attributes.inode,
                    last: Some(block_done(new.block, 5)),
                    min_replicas: 1,
                };
                let (properties, attributes) = Default::default();
                let publication = Publication {
                    bucket,
                    key,
                    content,
                    etag: None,
                    properties,
                    attributes,
                    condition: None,
                    lock: None,
                    origin: None,
                };
                self.send(Publish { publication })
            }
        };
    }
}

fn simple(action: Action, (entry, file, slot): (PathRef, PathRef, PathRef), other: PathRef, number: u8) -> Command {
    let ownership = OWNER;
    let layout = LAYOUT;
    let terms = TERMS;
    match action {
        Action::Mkdir => Mkdir { place: slot, ownership, parents: false }.into(),
        Action::PutInline => {
            PutInline { destination: replacing(slot), ownership, layout, content: vec![number; 3], mtime: None }.into()
        }
        Action::Truncate => Truncate { place: file, length: number.into(), terms }.into(),
        Action::Concat => Concat { to: file, from: vec![other], terms }.into(),
        Action::Rename => Rename { from: entry, to: slot, overwrite: true }.into(),
        Action::Exchange => Exchange { first: entry, second: other }.into(),
        Action::Link => Link { from: file, to: slot }.into(),
        Action::Delete => Delete { place: entry, recursive: true }.into(),
        Action::Trash => Trash { place: entry, recursive: true, keep_nanos: 1 << 40 }.into(),
        Action::EmptyTrash => EmptyTrash { uid: 0, item: None, limit: 1 }.into(),
        Action::Chmod => {
            let place = if number < 4 { by_inode(slot.base) } else { entry };
            SetAttr { place, change: AttrChange { mode: Some(0o700 + u32::from(number)), ..AttrChange::default() } }
                .into()
        }
        Action::SetReplication => {
            SetAttr { place: file, change: AttrChange { replication: Some(number % 4 + 1), ..AttrChange::default() } }
                .into()
        }
        Action::SetXattr => {
            let value = vec![number; usize::from(number) * 60];
            SetXattr { place: entry, name: b"user.a".to_vec(), value, mode: XattrMode::Any }.into()
        }
        Action::NoteRead => {
            NoteReads { reads: vec![NotedRead { inode: file.base, at: Timestamp::from_nanos(1 << 60) }] }.into()
        }
        Action::OpenHandle => {
            OpenHandle { place: file, rights: HandleRights { read: true, write: false }, create: None, is_writer: None }
                .into()
        }
        Action::BeginFile if number < 4 => Append { place: file, holder: None }.into(),
        Action::BeginFile => {
            let destination = (number < 10).then(|| replacing(slot));
            Create { destination, ownership, layout, targets: locations(&[1, 2, 3]) }.into()
        }
        other => unreachable!("{other:?} needs the state"),
    }
}
