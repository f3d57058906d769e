//! Storage classes: their definition, the classes of files and blocks, and the age of blocks.

mod objects;
mod transitions;

use std::time::Duration;

use types::storage_class::{ClassId, Medium, StorageClass};
use types::{BlockOffset, ClusterLevel, Timestamp};

use super::*;
use crate::StorageClassError;
use crate::class::{ClassTable, MAX_CLASSES};
use crate::command::*;
use crate::directory_policy::{self, DirectorySetting, IntendedPath};
use crate::model::BlockRow;

const TERMS: ContentTerms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::ZERO };
const WARM: Option<ClassId> = Some(ClassId::new(2));
const INFREQUENT: Option<ClassId> = Some(ClassId::STANDARD_IA);
const UNDEFINED: Option<ClassId> = Some(ClassId::new(3));

fn define(name: &str, stages: &[&str]) -> DefineClass {
    let stages = stages.iter().map(|stage| stage.parse().expect("a stage")).collect();
    DefineClass { class: StorageClass { name: name.to_owned(), stages, ignores_racks: false } }
}

fn set_class(path: &str, class: Option<ClassId>, offset: u64) -> SetFileClass {
    SetFileClass { place: at(path), class, offset }
}

fn set_policy(path: &str, class: Option<ClassId>) -> SetDirectoryPolicy {
    SetDirectoryPolicy { place: at(path), setting: DirectorySetting::Class { class } }
}

/// Returns a cluster of the highest level with the class `WARM`.
fn with_classes() -> (TestNamespace, SessionId) {
    let mut cluster = TestNamespace::formatted();
    cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    cluster.run(define("WARM", &["ssd", "1d=hdd:6+3"])).expect("defined");
    let session = cluster.open_session();
    (cluster, session)
}

fn table(cluster: &TestNamespace) -> ClassTable {
    invariants::check(&cluster.state);
    ClassTable::load(&cluster.state).expect("readable")
}

fn new_block(cluster: &mut TestNamespace, session: SessionId, length: u64) -> BlockDone {
    let reply = cluster.run_in(session, AllocateBlocks { wanted: 3, targets: vec![locations(&[1, 2, 3])] });
    let Ok(Reply::Blocks { blocks }) = reply else { panic!("{reply:?}") };
    block_done(blocks[0].block, length, &[1, 2, 3])
}

/// Creates a file of `count` blocks of two bytes.
fn put_file(cluster: &mut TestNamespace, session: SessionId, path: &str, class: Option<ClassId>, count: usize) {
    let blocks = (0..count).map(|_| new_block(cluster, session, 2)).collect();
    let destination = to(path);
    let layout = FileLayout { class, ..LAYOUT };
    let put = PutBlocks { destination, ownership: OWNER, layout, blocks, min_replicas: 1, mtime: None };
    cluster.run_in(session, put).expect("created");
}

fn append_block(cluster: &mut TestNamespace, session: SessionId, path: &str) {
    let done = new_block(cluster, session, 2);
    let edit = Edit::Block { offset: 0, length: done.length, block: done.block, block_offset: BlockOffset::ZERO };
    let place = at(path);
    let blocks = vec![done];
    let edits = vec![edit];
    let write = WriteExtents {
        place,
        blocks,
        edits,
        append: true,
        min_replicas: 1,
        terms: TERMS,
        inline: None,
        verified: None,
    };
    cluster.run_in(session, write).expect("appended");
}

/// Returns the rows of the committed blocks of a file, from all pages.
fn rows(cluster: &TestNamespace, path: &str) -> Vec<BlockRow> {
    invariants::check(&cluster.state);
    let mut rows = Vec::new();
    let mut next = Some(0);
    while let Some(offset) = next {
        let page = query::file_blocks(&cluster.state, AccessContext::SYSTEM, &at(path), offset).expect("a file");
        rows.extend(page.extents.into_iter().map(|(_, row)| row));
        next = page.next;
    }
    rows
}

fn block_classes(cluster: &TestNamespace, path: &str) -> Vec<Option<ClassId>> {
    rows(cluster, path).iter().map(|row| row.class).collect()
}

fn next_offset(reply: Result<Reply, Error>) -> Option<u64> {
    let Ok(Reply::Written { next, .. }) = reply else { panic!("{reply:?}") };
    next
}

/// Joins the first `count` extents of a file with blocks of two bytes.
fn join(cluster: &mut TestNamespace, session: SessionId, path: &str, count: usize) {
    let inode = cluster.stat(path).inode;
    let extents = query::all_extents(&cluster.state, None, 100).expect("readable").into_iter();
    let pieces = extents.filter(|(owner, _)| *owner == inode).map(|(_, piece)| piece).take(count).collect();
    let block = new_block(cluster, session, 2 * count as u64);
    cluster.run_in(session, JoinExtents { inode, block, pieces, min_replicas: 1, grace_nanos: 0 }).expect("joined");
}

#[test]
fn redefined_class_keeps_its_id() {
    let (mut cluster, _) = with_classes();
    for (name, id) in [("WARM", WARM), ("STANDARD_IA", INFREQUENT)] {
        cluster.run(define(name, &["archive"])).expect("redefined");
        let table = table(&cluster);
        assert_eq!((table.find(&name.to_lowercase()).ok(), table.classes.len()), (id, 3));
        assert_eq!(table.goal_at(id, Duration::ZERO).stage.medium, Some(Medium::Archive));
    }
}

#[test]
fn definitions_are_validated_limited_and_privileged() {
    let (mut cluster, _) = with_classes();
    for invalid in [define("", &["ssd"]), define("a b", &["ssd"]), define("A", &[]), define("A", &["1d=ssd", "hdd"])] {
        assert!(matches!(cluster.run(invalid), Err(Error::Class(StorageClassError::Invalid { .. }))));
    }
    assert_eq!(code(cluster.run_as_uid(7, define("A", &["ssd"]))), Code::NotPermitted);
    assert_eq!(code(cluster.run_as_uid(7, SetDefaultClass { class: ClassId::STANDARD })), Code::NotPermitted);
    for number in 3..MAX_CLASSES {
        cluster.run(define(&format!("C{number}"), &["ssd"])).expect("defined");
    }
    assert_eq!(cluster.run(define("MORE", &["ssd"])), Err(StorageClassError::TooMany { limit: 64 }.into()));
    cluster.run(define("C3", &["hdd"])).expect("redefined");
    assert_eq!(table(&cluster).classes.len(), MAX_CLASSES);
}

#[test]
fn undefined_class_is_refused_with_the_known_ones() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/f", None, 1);
    let layout = FileLayout { class: UNDEFINED, ..LAYOUT };
    let commands: [Command; 4] = [
        SetDefaultClass { class: ClassId::new(3) }.into(),
        set_class("/f", UNDEFINED, 0).into(),
        set_policy("/", UNDEFINED).into(),
        Create { destination: None, ownership: OWNER, layout, targets: Vec::new() }.into(),
    ];
    for command in commands {
        let message = cluster.run_in(session, command).expect_err("refused").to_string();
        assert_eq!(message, "\"#3\" is not a storage class; use one of STANDARD, STANDARD_IA, WARM");
    }
}

#[test]
fn default_class_applies_to_existing_blocks_without_a_class() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/plain", None, 1);
    put_file(&mut cluster, session, "/pinned", Some(ClassId::STANDARD), 1);
    cluster.run(SetDefaultClass { class: ClassId::new(2) }).expect("set");
    let medium = |path, days: u64| {
        let now = Timestamp::from_nanos(cluster.clock).saturating_add(Duration::from_secs(days * 86_400));
        table(&cluster).goal(&rows(&cluster, path)[0], now).stage.medium
    };
    assert_eq!([medium("/plain", 0), medium("/plain", 1)], [Some(Medium::Ssd), Some(Medium::Hdd)]);
    assert_eq!(medium("/pinned", 1), None);
}

#[test]
fn written_blocks_get_the_class_of_their_file_and_a_commit_time() {
    let (mut cluster, session) = with_classes();
    let layout = FileLayout { class: WARM, ..LAYOUT };
    let targets = locations(&[1, 2, 3]);
    let created =
        cluster.run_in(session, Create { destination: Some(to("/stream")), ownership: OWNER, layout, targets });
    let Ok(Reply::Created { attributes, block: Some(new) }) = created else { panic!("{created:?}") };
    assert_eq!((attributes.class, rows(&cluster, "/stream")), (WARM, Vec::new()));
    let check = |cluster: &TestNamespace, path| {
        let last = rows(cluster, path).pop().expect("a block");
        assert_eq!((last.class, last.committed_at), (WARM, Some(Timestamp::from_nanos(cluster.clock))), "{path}");
    };
    cluster
        .run_in(session, complete(attributes.inode, Some(block_done(new.block, 5, &[1, 2, 3])), None))
        .expect("closed");
    check(&cluster, "/stream");
    put_file(&mut cluster, session, "/whole", WARM, 1);
    check(&cluster, "/whole");
    append_block(&mut cluster, session, "/whole");
    check(&cluster, "/whole");
}

#[test]
fn blocks_of_an_earlier_level_count_as_old() {
    let mut cluster = TestNamespace::formatted();
    cluster.run(SetLevel { level: ClusterLevel::new(2) }).expect("raised");
    let session = cluster.open_session();
    cluster.write(session, "/f");
    append_block(&mut cluster, session, "/f");
    cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    append_block(&mut cluster, session, "/f");
    cluster.run(SetDefaultClass { class: ClassId::STANDARD_IA }).expect("set");
    let is_due = |row: &BlockRow| table(&cluster).goal(row, Timestamp::from_nanos(cluster.clock)).stage.code.is_some();
    assert_eq!(rows(&cluster, "/f").iter().map(is_due).collect::<Vec<_>>(), [true, true, false]);
}

#[test]
fn commands_with_a_class_need_level_3() {
    let commands = |class| -> [Command; 4] {
        let layout = FileLayout { class, ..LAYOUT };
        let ownership = OWNER;
        let destination = to("/f");
        let create = Some(NewOpenFile { ownership, layout, exclusive: false });
        [
            Create { destination: None, ownership, layout, targets: Vec::new() }.into(),
            PutInline { destination: to("/f"), ownership, layout, content: Vec::new(), mtime: None }.into(),
            PutBlocks { destination, ownership, layout, blocks: Vec::new(), min_replicas: 1, mtime: None }.into(),
            OpenHandle { place: at("/f"), rights: HandleRights { read: true, write: true }, create, is_writer: None }
                .into(),
        ]
    };
    assert_eq!(commands(None).map(|command| command.since().get()), [1; 4]);
    assert_eq!(commands(WARM).map(|command| command.since().get()), [3; 4]);
    assert_eq!(Command::from(set_policy("/", None)).since().get(), 3);
}

#[test]
fn joined_block_keeps_the_age_of_its_youngest_source() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/f", WARM, 1);
    append_block(&mut cluster, session, "/f");
    let youngest = rows(&cluster, "/f")[1].committed_at;
    join(&mut cluster, session, "/f", 2);
    let joined: Vec<_> = rows(&cluster, "/f").iter().map(|row| (row.class, row.committed_at)).collect();
    assert_eq!(joined, [(WARM, youngest)]);
}

#[test]
fn change_of_class_continues_in_bounded_steps() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/f", None, 7);
    let before = cluster.stat("/f");
    assert_eq!(next_offset(cluster.run(set_class("/f", WARM, 0))), Some(6));
    assert_eq!(block_classes(&cluster, "/f"), [WARM, WARM, WARM, None, None, None, None]);
    assert_eq!(next_offset(cluster.run(set_class("/f", WARM, 6))), Some(12));
    assert_eq!(next_offset(cluster.run(set_class("/f", WARM, 12))), None);
    assert_eq!(block_classes(&cluster, "/f"), [WARM; 7]);
    let after = cluster.stat("/f");
    assert_eq!(after, Attributes { class: WARM, ctime: after.ctime, ..before });
    assert_eq!(next_offset(cluster.run(set_class("/f", WARM, u64::MAX))), None);
}

#[test]
fn continuation_covers_an_extent_that_begins_before_it() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/f", WARM, 4);
    put_file(&mut cluster, session, "/source", INFREQUENT, 2);
    join(&mut cluster, session, "/source", 2);
    let from = at("/source");
    let to = at("/f");
    let clone =
        CloneRange { from, offset: 0, length: 4, to, to_offset: 4, terms: TERMS, snapshot: None, large_step: None };
    cluster.run(clone).expect("cloned");
    assert_eq!(block_classes(&cluster, "/f"), [WARM, WARM, INFREQUENT], "cloning must not change the class");
    assert_eq!(next_offset(cluster.run(set_class("/f", WARM, 6))), None);
    assert_eq!(block_classes(&cluster, "/f"), [WARM; 3]);
    assert_eq!((cluster.stat("/source").class, block_classes(&cluster, "/source")), (INFREQUENT, vec![WARM]));
}

#[test]
fn superseded_change_of_class_is_refused() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/f", None, 4);
    for class in [WARM, INFREQUENT] {
        assert_eq!(next_offset(cluster.run(set_class("/f", class, 0))), Some(6));
    }
    assert_eq!(code(cluster.run(set_class("/f", WARM, 6))), Code::PreconditionFailed);
    assert_eq!(next_offset(cluster.run(set_class("/f", INFREQUENT, 6))), None);
    assert_eq!(block_classes(&cluster, "/f"), [INFREQUENT; 4]);
}

#[test]
fn change_of_class_reaches_the_open_block() {
    let (mut cluster, session) = with_classes();
    let (inode, new) = cluster.create(session, Some(to("/f")));
    cluster.run(set_class("/f", WARM, 0)).expect("changed");
    cluster.run_in(session, complete(inode, Some(block_done(new.block, 5, &[1, 2, 3])), None)).expect("closed");
    assert_eq!((cluster.stat("/f").class, block_classes(&cluster, "/f")), (WARM, vec![WARM]));
}

#[test]
fn only_the_owner_changes_the_class_and_only_of_a_file() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/f", WARM, 1);
    let change = AttrChange { mode: Some(0o666), ..AttrChange::default() };
    cluster.run(SetAttr { place: at("/f"), change }).expect("changed");
    assert_eq!(code(cluster.run_as_uid(7, set_class("/f", None, 0))), Code::NotPermitted);
    assert_eq!(code(cluster.run(set_class("/", None, 0))), Code::IsDirectory);
    cluster.run_as_uid(OWNER.uid, set_class("/f", None, 0)).expect("changed");
    assert_eq!((cluster.stat("/f").class, block_classes(&cluster, "/f")), (None, vec![None]));
}

#[test]
fn new_files_inherit_the_class_of_the_nearest_directory() {
    let (mut cluster, _) = with_classes();
    cluster.run(mkdir("/a/b")).expect("created");
    let spread = DirectorySetting::Spread { rule: Some(crate::placement::Policy::Spread) };
    for setting in [DirectorySetting::Replication { count: Some(2) }, spread] {
        cluster.run(SetDirectoryPolicy { place: at("/a/b"), setting }).expect("set");
    }
    let inherited = |cluster: &TestNamespace| {
        let target = IntendedPath::Place(at("/a/b/f"));
        directory_policy::of_new_file(&cluster.state, AccessContext::SYSTEM, &target).expect("readable").class
    };
    cluster.run(set_policy("/", WARM)).expect("set");
    cluster.run(set_policy("/a", INFREQUENT)).expect("set");
    assert_eq!(inherited(&cluster), INFREQUENT);
    cluster.run(set_policy("/a", None)).expect("removed");
    assert_eq!((inherited(&cluster), cluster.stat("/a").policy), (WARM, None));
    invariants::check(&cluster.state);
}

#[test]
fn delegation_has_the_inherited_class_and_delays_changes() {
    let (mut cluster, session) = with_classes();
    cluster.run(mkdir("/d")).expect("created");
    put_file(&mut cluster, session, "/d/f", None, 1);
    cluster.run(set_policy("/", WARM)).expect("set");
    let delegate = Delegate { directory: cluster.stat("/d").inode, layout: LAYOUT, inline_max: ByteSize::ZERO };
    let Ok(Reply::Granted { grant }) = cluster.run_in(session, delegate) else { panic!("not granted") };
    assert_eq!(grant.layout.class, WARM);
    let other = cluster.open_session();
    for command in [Command::from(set_class("/d/f", WARM, 0)), set_policy("/", None).into()] {
        let principal = Some(Principal { uid: 0, gid: 0, groups: Vec::new(), path_check: None, verbatim: None });
        let request = Request { principal, ..cluster.request(Some(other), command) };
        assert!(matches!(cluster.apply(&request).reply, Err(Error::Delegated { .. })));
    }
}

#[test]
fn block_on_several_pages_of_one_file_is_not_shared() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/f", WARM, 1);
    let done = new_block(&mut cluster, session, 4);
    let piece = |index: u64| Edit::Block {
        offset: 2 * (index + 1),
        length: ByteSize::new(1),
        block: done.block,
        block_offset: BlockOffset::new(index),
    };
    let (place, edits) = (at("/f"), (0..4).map(piece).collect());
    let write = WriteExtents {
        place,
        blocks: vec![done],
        edits,
        append: false,
        min_replicas: 1,
        terms: TERMS,
        inline: None,
        verified: None,
    };
    cluster.run_in(session, write).expect("written");
    assert_eq!(block_classes(&cluster, "/f"), [WARM; 5]);
    assert!(next_offset(cluster.run(set_class("/f", None, 0))).is_some());
    assert_eq!(block_classes(&cluster, "/f"), [None; 5]);
}

#[test]
fn snapshot_of_an_unchanged_file_does_not_pin_its_class() {
    let (mut cluster, session) = with_classes();
    put_file(&mut cluster, session, "/f", WARM, 2);
    cluster.run(AllowSnapshots { place: at("/"), limit: 1 }).expect("allowed");
    cluster.run(CreateSnapshot { place: at("/"), name: "s".to_owned(), origin: None }).expect("taken");
    cluster.run(set_class("/f", INFREQUENT, 0)).expect("changed");
    assert_eq!(block_classes(&cluster, "/f"), [INFREQUENT; 2]);
}
