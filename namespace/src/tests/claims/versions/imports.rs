//! The commands by which restores and mirrors change versions, and the rules of a standby.

use super::*;
use crate::query::{HistorySelection, HistoryState};
use crate::snapshot::SnapshotOrigin;
use crate::tests::CLUSTER;
use crate::version::FileVersion;

fn version(id: u64) -> FileVersion {
    FileVersion { id: VersionId::new(id), is_null: false, lock: ObjectLock::default() }
}

fn import(cluster: &TestNamespace, key: &str, id: u64, content: Option<&str>) -> ImportVersion {
    let bucket = cluster.stat("/b").inode;
    let marker_uid = content.is_none().then_some(0);
    ImportVersion {
        bucket,
        key: key.into(),
        original: version(id),
        since: Timestamp::EPOCH,
        marker_uid,
        content: content.map(at),
    }
}

fn begin_round(has_own_quota: bool) -> SetStandby {
    SetStandby { place: at("/b"), is_standby: true, has_classes: false, has_own_quota }
}

fn snapshot(name: &str, is_copy: bool) -> CreateSnapshot {
    let origin = SnapshotOrigin {
        cluster: CLUSTER,
        snapshot: types::SnapshotId::new(1),
        created: Timestamp::EPOCH,
        every_nanos: None,
    };
    CreateSnapshot { place: at("/b"), name: name.to_owned(), origin: is_copy.then_some(origin) }
}

fn with_snapshots(states: &[Versioning]) -> TestNamespace {
    let mut cluster = with_bucket(states);
    cluster.run(AllowSnapshots { place: at("/b"), limit: 9 }).expect("allowed");
    cluster
}

#[test]
fn new_versions_sort_after_imported_ones_whose_ids_may_repeat() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    let far = i64::MAX as u64;
    for key in ["j", "k"] {
        cluster.run(put(to("/staged"), b"x")).expect("stored");
        cluster.run(import(&cluster, key, far, Some("/staged"))).expect("imported");
    }
    let new = cluster.put_version("k", None).id;
    let expected = [("j", VersionId::new(far)), ("k", new), ("k", VersionId::new(far))];
    assert_eq!(cluster.versions(), expected.map(|(key, id)| (key.to_owned(), id)));
    assert!(new.get() > far);
    for id in [0, far + 1, u64::MAX] {
        assert_eq!(code(cluster.run(import(&cluster, "k", id, None))), Code::InvalidArgument);
    }
    assert_eq!(code(cluster.run(import(&cluster, "k", 5, Some("/b/k")))), Code::InvalidArgument);
    assert_eq!(code(cluster.run(import(&cluster, "k/", 5, None))), Code::IsDirectory);
}

#[test]
fn transfer_cannot_change_or_destroy_a_version_in_compliance_mode() {
    let mut cluster = with_bucket(&[Versioning::Enabled, LOCKING]);
    let lock = ObjectLock { retention: retention(RetentionMode::Compliance, 9), legal_hold: None };
    let id = cluster.put_version("d/k", Some(lock)).id;
    let original = cluster.stat("/b/d/k");
    cluster.run(ReleaseVersion { place: at("/b/d/k") }).expect("released");
    let bucket = cluster.stat("/b").inode;
    let unlocked = FileVersion { id, ..version(1) };
    cluster.run(PurgeVersion { bucket, key: b"d/k".to_vec(), version: id }).expect("the purge succeeds");
    cluster.run(import(&cluster, "d/k", id.get(), Some("/b/d/k"))).expect("imported");

    // A forgery has the length and the time of the version.
    cluster.run(delete("/b/d/k")).expect("an ordinary file");
    cluster.run(put(to("/b/d/k"), b"forgery")).expect("stored");
    let forgery = cluster.stat("/b/d/k").inode;
    let change = AttrChange { mtime: Some(original.mtime), ..AttrChange::default() };
    cluster.run(SetAttr { place: at("/b/d/k"), change }).expect("changed");
    cluster.run(SealVersion { place: at("/b/d/k"), original: Some(unlocked), renumbers: true }).expect("sealed");
    let current = cluster.stat("/b/d/k");
    assert_ne!(current.inode, forgery);
    assert_eq!(current.object.and_then(|object| object.version), Some(FileVersion { lock, ..unlocked }));
    assert_eq!(cluster.versions(), [("d/k".to_owned(), id)]);
}

#[test]
fn only_the_owner_of_the_bucket_imports_and_purges() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    let id = cluster.put_version("k", None).id;
    let bucket = cluster.stat("/b").inode;
    let commands: [Command; 3] = [
        import(&cluster, "k", 5, None).into(),
        PurgeVersion { bucket, key: b"k".to_vec(), version: id }.into(),
        SealVersion { place: at("/b/k"), original: Some(version(5)), renumbers: true }.into(),
    ];
    for command in commands {
        assert_eq!(code(cluster.run_as_uid(7, command)), Code::NotPermitted);
    }
    cluster
        .run(SetAttr { place: at("/b"), change: AttrChange { mode: Some(0o755), ..AttrChange::default() } })
        .expect("changed");
    assert_eq!(code(cluster.run_as_uid(7, ReleaseVersion { place: at("/b/k") })), Code::Denied);
}

#[test]
fn history_lists_what_has_changed_between_snapshots() {
    let mut cluster = with_snapshots(&[Versioning::Enabled, LOCKING]);
    let ids = [(); 6].map(|()| cluster.put_version("k", None).id);
    let take = |cluster: &mut TestNamespace, name| match cluster.run(snapshot(name, false)) {
        Ok(Reply::Snapshot { snapshot }) => snapshot.id,
        other => panic!("{other:?}"),
    };
    let first = take(&mut cluster, "first");
    cluster.run(delete_version("k", ids[0], false)).expect("deleted");
    take(&mut cluster, "between");
    cluster
        .run(SetObjectLock { version: Some(ids[1]), ..set_lock("k", LockChange::LegalHold { is_on: true }) })
        .expect("locked");
    cluster.run(delete_key("k")).expect("hidden");
    let second = take(&mut cluster, "second");
    cluster.put_version("k", None);
    cluster.run(DeleteSnapshot { place: at("/b"), name: "between".to_owned() }).expect("deleted");
    cluster.collect();
    invariants::check(&cluster.state);

    let bucket = cluster.stat("/b").inode;
    let read =
        |selection: HistorySelection| {
            let mut found = Vec::new();
            let mut position = Some(Vec::new());
            while let Some(after) = position {
                let page =
                    query::history(&cluster.state, AccessContext::SYSTEM, (bucket, second), bucket, &selection, &after)
                        .expect("read");
                found.extend(page.items.into_iter().map(|item| {
                    (ids.iter().position(|id| *id == item.version.id), item.state == HistoryState::Deleted)
                }));
                position = page.resume;
            }
            found
        };
    assert_eq!(
        read(HistorySelection::ChangedSince(first)),
        [(None, false), (Some(5), false), (Some(1), false), (Some(0), true)]
    );
    assert_eq!(read(HistorySelection::All).len(), 6);
    assert_eq!(read(HistorySelection::Missing(b"k".to_vec(), ids[0])), [(Some(0), true)]);
    assert_eq!(read(HistorySelection::Missing(b"k".to_vec(), ids[2])), []);
}

#[test]
fn standby_suspends_lifecycle_rules_until_it_ends() {
    let mut cluster = with_snapshots(&[]);
    cluster.run(publish("k", None)).expect("stored");
    cluster.run(rule(|rule| rule.expiration = Some(Expiration::Days(1)))).expect("set");
    cluster.run(begin_round(true)).expect("begun");
    cluster.run(snapshot("copy", true)).expect("taken");
    cluster.expire_on(5);
    assert!(cluster.exists("/b/k"));
    cluster.run(DeleteSnapshot { place: at("/b"), name: "copy".to_owned() }).expect("the mirror is retired");
    cluster.expire_on(5);
    assert!(!cluster.exists("/b/k"));
}

#[test]
fn only_a_round_of_the_superuser_exceeds_copied_quotas() {
    let mut cluster = with_snapshots(&[]);
    cluster.run(SetQuota { place: at("/b"), quota: Quota { inodes: Some(0), raw_bytes: None } }).expect("set");
    cluster.run_as_uid(OWNER.uid, begin_round(false)).expect("begun");
    assert_eq!(code(cluster.run(mkdir("/b/d"))), Code::QuotaExceeded);
    cluster.run(begin_round(true)).expect("begun");
    assert_eq!(code(cluster.run(mkdir("/b/d"))), Code::QuotaExceeded);
    cluster.run(begin_round(false)).expect("begun");
    cluster.run(mkdir("/b/d")).expect("the quota is suspended");
    cluster.run(snapshot("copy", true)).expect("taken");
    assert_eq!(code(cluster.run(mkdir("/b/e"))), Code::QuotaExceeded);
}

#[test]
fn schedule_waits_for_the_end_of_a_round_and_outranks_the_owner() {
    let mut cluster = with_snapshots(&[]);
    let directory = cluster.stat("/b").inode;
    let every_nanos = DAY_NANOS;
    cluster.run_as_uid(OWNER.uid, begin_round(true)).expect("begun");
    cluster.run(ScheduleSnapshots { place: at("/b"), every_nanos, keep: 1 }).expect("scheduled");
    assert_eq!(query::due_snapshots(&cluster.state, Timestamp::from_nanos(DAY_NANOS)), Ok(Vec::new()));
    assert_eq!(cluster.run(RunSnapshotSchedule { directory, every_nanos }), Ok(Reply::Done));
    // Further rounds in the same interval do not displace the recovery point.
    for name in ["one", "two"] {
        cluster.run_as_uid(OWNER.uid, snapshot(name, true)).expect("taken");
    }
    let all = query::snapshot_directory(&cluster.state, AccessContext::SYSTEM, &at("/b"), None)
        .expect("read")
        .expect("allowed")
        .snapshots;
    assert_eq!(all.iter().map(|snapshot| snapshot.is_protected).collect::<Vec<_>>(), [false, true, false]);
    assert_eq!(
        code(cluster.run_as_uid(OWNER.uid, DeleteSnapshot { place: at("/b"), name: all[1].name.clone() })),
        Code::NotPermitted
    );
}
