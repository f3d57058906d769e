use std::time::Duration;

use types::SnapshotId;

use super::*;
use crate::command::{
    AllowSnapshots, AttrChange, CreateSnapshot, Delegate, DeleteSnapshot, Extend, OwnerAndMode, Principal,
    RenameSnapshot, Request, RunSnapshotSchedule, ScheduleSnapshots, SetAttr, Trash,
};
use crate::model::{QueryError, SnapshotError};
use crate::snapshot::SnapshotView;

const HOUR: u64 = Duration::from_secs(3600).as_nanos() as u64;

fn take(path: &str, name: &str) -> CreateSnapshot {
    CreateSnapshot { place: at(path), name: name.to_owned(), origin: None }
}

fn remove(path: &str, name: &str) -> DeleteSnapshot {
    DeleteSnapshot { place: at(path), name: name.to_owned() }
}

fn change(path: &str, change: AttrChange) -> SetAttr {
    SetAttr { place: at(path), change }
}

/// Returns a cluster with `/b`, and with `/top/a`, which allows three snapshots.
fn with_directory() -> (TestNamespace, SessionId) {
    let mut cluster = TestNamespace::formatted();
    for path in ["/top/a", "/b"] {
        cluster
            .run(Mkdir { place: at(path), ownership: OwnerAndMode { mode: 0o755, ..OWNER }, parents: true })
            .expect("created");
    }
    cluster.run(AllowSnapshots { place: at("/top/a"), limit: 3 }).expect("allowed");
    let session = cluster.open_session();
    (cluster, session)
}

impl TestNamespace {
    pub(super) fn run_as_uid(&mut self, uid: u32, command: impl Into<Command>) -> Result<Reply, Error> {
        let principal = Some(Principal { uid, gid: 5, groups: Vec::new(), path_check: None, verbatim: None });
        let request = Request { principal, ..self.request(None, command) };
        self.apply(&request).reply
    }

    fn snapshot(&mut self, name: &str) -> (InodeId, SnapshotId) {
        let Ok(Reply::Snapshot { snapshot }) = self.run(take("/top/a", name)) else { panic!("taken") };
        (snapshot.directory, snapshot.id)
    }

    fn snapshot_names(&self) -> Vec<String> {
        let found =
            query::snapshot_directory(&self.state, AccessContext::SYSTEM, &at("/top/a"), None).expect("a directory");
        found.expect("allowed").snapshots.into_iter().map(|snapshot| snapshot.name).collect()
    }

    fn has_block(&self, block: BlockId) -> bool {
        query::block(&self.state, block).expect("readable").is_some()
    }
}

#[test]
fn invalid_requests_are_refused() {
    let (mut cluster, _) = with_directory();
    for name in ["", ".", "..", "a/b", "a\0", "a\n", &"x".repeat(256)] {
        assert_eq!(code(cluster.run(take("/top/a", name))), Code::InvalidArgument, "{name:?}");
    }
    assert_eq!(code(cluster.run(take("/b", "s"))), Code::NotPermitted);
    assert_eq!(code(cluster.run_as_uid(7, take("/top/a", "s"))), Code::NotPermitted);
    assert_eq!(code(cluster.run_as_uid(OWNER.uid, AllowSnapshots { place: at("/b"), limit: 1 })), Code::NotPermitted);
    assert_eq!(code(cluster.run(remove("/top/a", "s"))), Code::NotFound);
    for name in ["1", "2", "ü 3"] {
        cluster.run_as_uid(OWNER.uid, take("/top/a", name)).expect("taken by the owner");
    }
    assert_eq!(code(cluster.run(take("/top/a", "1"))), Code::Exists);
    assert_eq!(code(cluster.run(take("/top/a", "4"))), Code::QuotaExceeded);
    for limit in [0, 2, 1025] {
        assert_eq!(code(cluster.run(AllowSnapshots { place: at("/top/a"), limit })), Code::InvalidArgument);
    }
}

#[test]
fn name_is_reserved_only_where_snapshots_are_allowed() {
    let (mut cluster, _) = with_directory();
    assert_eq!(code(cluster.run(mkdir("/top/a/.snapshot/x"))), Code::NotPermitted);
    cluster.run(mkdir("/b/.snapshot")).expect("an ordinary name");
    assert_eq!(code(cluster.run(rename("/b/.snapshot", "/top/a/.snapshot", false))), Code::NotPermitted);
    assert_eq!(code(cluster.run(AllowSnapshots { place: at("/b"), limit: 1 })), Code::Exists);
}

/// Checks invariant 3 of module `snapshots`.
#[test]
fn directory_with_snapshots_cannot_be_removed() {
    let (mut cluster, _) = with_directory();
    cluster.snapshot("s");
    cluster.run(rename("/top", "/b/top", false)).expect("renamed");
    let named = Error::from(SnapshotError::HasSnapshots { place: "/b".to_owned(), directory: "/b/top/a".to_owned() });
    assert_eq!(cluster.run(delete("/b")), Err(named.clone()));
    assert_eq!(cluster.run(Trash { place: at("/b"), recursive: true, keep_nanos: 9 }), Err(named));
    cluster.run(remove("/b/top/a", "s")).expect("deleted");
    cluster.run(delete("/b")).expect("removed");
    cluster.collect();
    assert_eq!(invariants::tags(&cluster.state), "Sdns");
}

#[test]
fn snapshot_holds_only_its_own_blocks() {
    let (mut cluster, session) = with_directory();
    let [inside, outside, moved] = ["/top/a/f", "/b/f", "/b/g"].map(|path| cluster.write(session, path));
    let first = cluster.snapshot("first");
    cluster.run(rename("/b/g", "/top/a/g", false)).expect("moved in");
    let second = cluster.snapshot("second");
    let temporary = cluster.write(session, "/top/a/t");
    for path in ["/top/a/f", "/top/a/g", "/top/a/t", "/b/f"] {
        cluster.run(delete(path)).expect("removed");
    }
    cluster.collect();
    assert_eq!([inside, moved, outside, temporary].map(|block| cluster.has_block(block)), [true, true, false, false]);
    assert_eq!(query::snapshot_totals(&cluster.state).map(|totals| totals.raw_bytes), Ok(60));
    let space = |id| {
        query::snapshot_space(&cluster.state, AccessContext::SYSTEM, id, b"").map(|space| (space.held, space.exclusive))
    };
    assert_eq!([space(first), space(second)], [Ok((0, 0)), Ok((60, 30))]);
    cluster.run(remove("/top/a", "second")).expect("deleted");
    cluster.collect();
    assert_eq!([inside, moved].map(|block| cluster.has_block(block)), [true, false]);
}

#[test]
fn open_file_keeps_its_visible_length_after_removal() {
    let (mut cluster, session) = with_directory();
    let (file, NewBlock { block, .. }) = cluster.create(session, Some(to("/top/a/log")));
    cluster.run_in(session, Extend { inode: file, written: block_done(block, 4, &[1, 2, 3]) }).expect("flushed");
    let (directory, id) = cluster.snapshot("s");
    cluster.run_in(session, Extend { inode: file, written: block_done(block, 9, &[1, 2, 3]) }).expect("flushed");
    cluster.run(delete("/top/a/log")).expect("removed");
    cluster.collect();
    let view = SnapshotView::open(&cluster.state, AccessContext::SYSTEM, directory, id).expect("the snapshot exists");
    let opened = query::open(&view, AccessContext::SYSTEM, &inode(directory.get(), "log"), 0, 99).expect("opened");
    let query::OpenedContent::Blocks { blocks, .. } = opened.content else { panic!("expected blocks") };
    assert_eq!((opened.attributes.length.get(), blocks[0].length.get()), (4, 4));
}

#[test]
fn present_and_past_rights_both_apply() {
    let (mut cluster, _) = with_directory();
    let mode = |mode| AttrChange { mode: Some(mode), ..AttrChange::default() };
    for command in
        [put(to("/top/a/open"), b"x"), put(to("/top/a/secret"), b"x"), change("/top/a/secret", mode(0o600)).into()]
    {
        cluster.run(command).expect("done");
    }
    let (directory, id) = cluster.snapshot("s");
    cluster.run(change("/top/a/secret", mode(0o644))).expect("changed");
    let stranger = Principal { uid: 7, gid: 7, groups: Vec::new(), path_check: None, verbatim: None };
    let read = |cluster: &TestNamespace, name| {
        let caller = AccessContext::from(Some(&stranger));
        let view = SnapshotView::open(&cluster.state, caller, directory, id)?;
        query::open(&view, caller, &inode(directory.get(), name), 0, 1).map(drop)
    };
    let is_denied = |result| matches!(result, Err(QueryError::Refused(Error::AccessDenied { .. })));
    assert!(read(&cluster, "open").is_ok() && is_denied(read(&cluster, "secret")));
    cluster.run(change("/top/a", mode(0o700))).expect("closed");
    assert!(is_denied(read(&cluster, "open")));
}

#[test]
fn lower_replication_does_not_reach_a_snapshot() {
    let (mut cluster, session) = with_directory();
    let blocks = ["/top/a/f", "/b/f"].map(|path| cluster.write(session, path));
    cluster.snapshot("s");
    for path in ["/top/a/f", "/b/f"] {
        cluster.run(change(path, AttrChange { replication: Some(1), ..AttrChange::default() })).expect("changed");
    }
    assert_eq!(
        blocks.map(|block| query::block(&cluster.state, block).expect("readable").expect("a block").wanted),
        [3, 1]
    );
}

#[test]
fn snapshot_waits_for_delegations_below() {
    let (mut cluster, session) = with_directory();
    cluster.run(mkdir("/top/a/work")).expect("created");
    let directory = cluster.stat("/top/a/work").inode;
    cluster.run_in(session, Delegate { directory, layout: LAYOUT, inline_max: ByteSize::ZERO }).expect("granted");
    cluster.run(ScheduleSnapshots { place: at("/top/a"), every_nanos: HOUR, keep: 1 }).expect("scheduled");
    let run = RunSnapshotSchedule { directory: cluster.stat("/top/a").inode, every_nanos: HOUR };
    assert!(matches!(cluster.run(run), Err(Error::Delegated { .. })));
    let other = cluster.open_session();
    let principal = Some(Principal { uid: 0, gid: 0, groups: Vec::new(), path_check: None, verbatim: None });
    let request = Request { principal, ..cluster.request(Some(other), take("/top/a", "s")) };
    assert!(matches!(cluster.apply(&request).reply, Err(Error::Delegated { .. })));
}

#[test]
fn schedule_catches_up_once_and_removes_only_its_own() {
    let (mut cluster, _) = with_directory();
    cluster.snapshot("manual");
    let schedule = |every_nanos, keep| ScheduleSnapshots { place: at("/top/a"), every_nanos, keep };
    for (every, keep) in [(0, 1), (HOUR + 1, 1), (HOUR, 4), (HOUR, 0)] {
        assert_eq!(code(cluster.run(schedule(every, keep))), Code::InvalidArgument);
    }
    cluster.run(schedule(HOUR, 2)).expect("scheduled");
    let run = RunSnapshotSchedule { directory: cluster.stat("/top/a").inode, every_nanos: HOUR };
    for hour in [1, 2, 9, 9] {
        cluster.clock = hour * HOUR;
        cluster.run(run.clone()).expect("run");
    }
    assert_eq!(cluster.snapshot_names(), ["manual", "auto-1h-19700101T020000Z", "auto-1h-19700101T090000Z"]);
    assert_eq!(code(cluster.run_as_uid(OWNER.uid, remove("/top/a", "auto-1h-19700101T020000Z"))), Code::NotPermitted);
    assert_eq!(code(cluster.run_as_uid(OWNER.uid, schedule(HOUR, 1))), Code::NotPermitted);
    cluster.run_as_uid(OWNER.uid, remove("/top/a", "manual")).expect("the owner deletes the others");
}

#[test]
fn cost_of_a_snapshot_is_independent_of_the_tree() {
    let writes = |files: usize| {
        let (mut cluster, _) = with_directory();
        (0..files).for_each(|number| drop(cluster.run(put(to(&format!("/top/a/{number}")), b"x"))));
        let request = cluster.request(None, take("/top/a", "s"));
        cluster.apply(&request).writes.len()
    };
    assert_eq!(writes(1), writes(100));
}

#[test]
fn renamed_snapshot_leaves_its_schedule() {
    let rename =
        |from: &str, to: &str| RenameSnapshot { place: at("/top/a"), from: from.to_owned(), to: to.to_owned() };
    let (mut cluster, _) = with_directory();
    let (directory, _) = cluster.snapshot("other");
    cluster.run(ScheduleSnapshots { place: at("/top/a"), every_nanos: HOUR, keep: 1 }).expect("scheduled");
    let Ok(Reply::Snapshot { snapshot }) = cluster.run(RunSnapshotSchedule { directory, every_nanos: HOUR }) else {
        panic!("taken")
    };
    assert_eq!(code(cluster.run_as_uid(OWNER.uid, rename(&snapshot.name, "kept"))), Code::NotPermitted);
    assert_eq!(code(cluster.run(rename(&snapshot.name, "other"))), Code::Exists);
    assert_eq!(code(cluster.run(rename(&snapshot.name, "a/b"))), Code::InvalidArgument);
    assert_eq!(code(cluster.run(rename("missing", "kept"))), Code::NotFound);
    assert_eq!(cluster.run(rename("other", "other")), Ok(Reply::Done));
    assert_eq!(cluster.run(rename(&snapshot.name, "kept")), Ok(Reply::Done));
    assert_eq!(cluster.snapshot_names(), ["other", "kept"]);
    assert_eq!(code(cluster.run(remove("/top/a", &snapshot.name))), Code::NotFound);
    let found =
        query::snapshot_directory(&cluster.state, AccessContext::SYSTEM, &at("/top/a"), None).expect("a directory");
    let kept = found.expect("allowed").snapshots.pop().expect("listed");
    assert_eq!((kept.id, kept.every_nanos, kept.is_protected), (snapshot.id, None, true));
}

/// Returns the paths in a difference, or its error, and checks that no position of a page has a secret name.
fn difference_of_owner(
    cluster: &TestNamespace,
    (directory, from): (InodeId, SnapshotId),
) -> Result<Vec<String>, String> {
    let owner = Principal { uid: OWNER.uid, gid: OWNER.gid, groups: Vec::new(), path_check: None, verbatim: None };
    let mut paths = Vec::new();
    let mut position = Some(Vec::new());
    while let Some(after) = position {
        assert!(!String::from_utf8_lossy(&after).contains("secret"));
        let page =
            query::difference(&cluster.state, AccessContext::from(Some(&owner)), directory, (from, None), &after)
                .map_err(|error| error.to_string())?;
        let sides = page.changes.into_iter().filter_map(|change| change.after.or(change.before));
        paths.extend(sides.map(|side| String::from_utf8(side.path).expect("valid UTF-8")));
        position = page.resume;
    }
    paths.sort();
    Ok(paths)
}

#[test]
fn difference_reveals_no_name_that_the_caller_cannot_list() {
    let directory = |path, uid, mode| -> Command {
        Mkdir { place: at(path), ownership: OwnerAndMode { uid, mode, ..OWNER }, parents: true }.into()
    };
    let chmod =
        |path, mode| -> Command { change(path, AttrChange { mode: Some(mode), ..AttrChange::default() }).into() };
    let secrets = || (0..9).map(|number| put(to(&format!("/top/a/private/secret{number}")), b""));
    let cases: [(Vec<Command>, Option<&[&str]>); 8] = [
        (vec![put(to("/top/a/new"), b"")], Some(&["", "new"])),
        (vec![chmod("/top/a/own", 0), delete("/top/a/own/file")], Some(&["own", "own/file"])),
        (secrets().chain([delete("/top/a/private")]).collect(), Some(&["", "private"])),
        (secrets().collect(), None),
        (vec![put(to("/top/a/private/secret/file"), b"")], None),
        (vec![chmod("/top/a/private/secret", 0o700)], None),
        (vec![delete("/top/a/private/secret"), chmod("/top/a/private", 0o755)], None),
        (
            vec![
                delete("/top/a/private"),
                directory("/top/a/private", 7, 0o711),
                rename("/top/a/own/file", "/top/a/private/secret", false),
            ],
            None,
        ),
    ];
    for (commands, expected) in cases {
        let (mut cluster, _) = with_directory();
        let setup = [
            directory("/top/a/private", 7, 0o711),
            directory("/top/a/private/secret", 7, 0o755),
            directory("/top/a/own", OWNER.uid, 0o755),
            put(to("/top/a/own/file"), b""),
        ];
        setup.into_iter().for_each(|command| drop(cluster.run(command).expect("created")));
        let snapshot = cluster.snapshot("s");
        commands.iter().for_each(|command| drop(cluster.run(command.clone()).expect("changed")));
        match (difference_of_owner(&cluster, snapshot), expected) {
            (Ok(paths), Some(expected)) => assert_eq!(paths, expected),
            (Err(error), None) => assert!(error.contains("private: permission denied"), "{error}"),
            (result, _) => panic!("{result:?} after {commands:?}"),
        }
    }
}

#[test]
fn position_of_a_difference_is_no_oracle_for_hidden_names() {
    let (mut cluster, _) = with_directory();
    let ownership = OwnerAndMode { uid: 7, mode: 0o700, ..OWNER };
    cluster.run(Mkdir { place: at("/top/a/private"), ownership, parents: false }).expect("created");
    let (directory, from) = cluster.snapshot("s");
    cluster.run(put(to("/top/a/private/m"), b"")).expect("stored");
    let owner = Principal { uid: OWNER.uid, gid: OWNER.gid, groups: Vec::new(), path_check: None, verbatim: None };
    let page = |after: &[u8]| {
        query::difference(&cluster.state, AccessContext::from(Some(&owner)), directory, (from, None), after)
    };
    for name in [b"a", b"z"] {
        let after = crate::model::key::entry(cluster.stat("/top/a/private").inode, name);
        assert!(matches!(page(&after), Err(QueryError::Refused(Error::AccessDenied { .. }))));
    }
    for number in [0, 1, 2, 3, 4, 5, 6, u64::MAX] {
        for tag in *b"nx" {
            let rubbish = [&[tag][..], &number.to_be_bytes(), b"\xff/"].concat();
            for length in 0..=rubbish.len() {
                assert!(matches!(page(&rubbish[..length]), Ok(_) | Err(QueryError::Refused(_))));
            }
        }
    }
}
