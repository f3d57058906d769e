mod imports;
mod notifications;
mod older_files;
mod origins;

use types::lifecycle::{Expiration, LifecycleRule, NoncurrentExpiration};
use types::versioning::{DAY, DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod, Versioning};
use types::{ClusterLevel, Timestamp, VersionId};

use super::*;
use crate::command::*;
use crate::model::{Quota, Rows};
use crate::rules::key_listing::KeyQuery;
use crate::version::{self, ExpiredObject, LifecycleWalk, LockChange, ObjectVersion, VersionItem};

const DAY_NANOS: u64 = DAY.as_nanos() as u64;
const LOCKING: Versioning = Versioning::Locking { default: None };

fn bucket() -> String {
    "bucket".to_owned()
}

fn with_bucket(states: &[Versioning]) -> TestNamespace {
    with_bucket_at(ClusterLevel::HIGHEST, states)
}

fn with_bucket_at(level: ClusterLevel, states: &[Versioning]) -> TestNamespace {
    let mut cluster = TestNamespace::formatted();
    cluster.run(SetLevel { level }).expect("raised");
    cluster
        .run(CreateBucket { bucket: bucket(), place: at("/b"), ownership: OwnerAndMode { mode: 0o777, ..OWNER } })
        .expect("created");
    for versioning in states {
        cluster.run(SetVersioning { bucket: bucket(), versioning: *versioning }).expect("configured");
    }
    cluster
}

fn publish(key: &str, lock: Option<ObjectLock>) -> Publish {
    let content = PublishedContent::Inline { ownership: OWNER, layout: LAYOUT, content: b"content".to_vec() };
    let properties = vec![7; 900];
    let attributes = Vec::new();
    Publish {
        publication: Publication {
            bucket: bucket(),
            key: key.into(),
            content,
            etag: None,
            properties,
            attributes,
            condition: None,
            lock,
            origin: None,
        },
    }
}

fn delete_key(key: &str) -> DeleteKey {
    DeleteKey { bucket: bucket(), key: key.into(), condition: None }
}

fn delete_version(key: &str, version: VersionId, bypass_governance: bool) -> DeleteVersion {
    DeleteVersion { bucket: bucket(), key: key.into(), version, condition: None, bypass_governance, keep_nanos: 0 }
}

fn retention(mode: RetentionMode, days: u64) -> Option<Retention> {
    Some(Retention { mode, until: Timestamp::from_nanos(days * DAY_NANOS) })
}

fn set_lock(key: &str, change: LockChange) -> SetObjectLock {
    SetObjectLock { bucket: bucket(), key: key.into(), version: None, change }
}

fn rule(change: impl FnOnce(&mut LifecycleRule)) -> SetLifecycle {
    let mut rule = LifecycleRule::default();
    (rule.id, rule.is_enabled) = ("rule".to_owned(), true);
    change(&mut rule);
    SetLifecycle { bucket: bucket(), rules: vec![rule] }
}

impl TestNamespace {
    fn put_version(&mut self, key: &str, lock: Option<ObjectLock>) -> ObjectVersion {
        let reply = self.run_as_uid(OWNER.uid, publish(key, lock));
        let Ok(Reply::Object { version: Some(version), .. }) = reply else { panic!("{reply:?}") };
        version
    }

    fn versions(&self) -> Vec<(String, VersionId)> {
        invariants::check(&self.state);
        let everything = KeyQuery { prefix: b"", delimiter: b"", after: b"", max: 99 };
        let page = version::list(&self.state, AccessContext::SYSTEM, &bucket(), &everything, None).expect("listed");
        let entry = |item| match item {
            VersionItem::Version { key, version, .. } => (String::from_utf8(key).expect("valid UTF-8"), version.id),
            VersionItem::Prefix(_) => unreachable!("there is no delimiter"),
        };
        page.items.into_iter().map(entry).collect()
    }

    /// Runs the lifecycle rules at the start of a day.
    fn expire_on(&mut self, day: u64) {
        self.clock = self.clock.max(day * DAY_NANOS);
        let mut walk = LifecycleWalk::default();
        while let Some((bucket, objects)) = walk.step(&self.state, Timestamp::from_nanos(self.clock)).expect("readable")
        {
            let expected = Reply::Expired { removed: objects.len() as u32, refused: 0 };
            assert_eq!(self.run(ExpireObjects { bucket, objects, keep_nanos: 0 }), Ok(expected));
        }
    }
}

#[test]
fn version_is_immutable_for_every_interface() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    cluster.put_version("d/k", None);
    let noncurrent = cluster.stat("/b/d/k").inode;
    cluster.put_version("d/k", None);
    cluster.run(put(to("/other"), b"x")).expect("stored");
    let session = cluster.open_session();
    let terms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::new(99) };
    let attribute = |place: &PathRef, name: &str| SetXattr {
        place: place.clone(),
        name: name.into(),
        value: vec![1; 900],
        mode: XattrMode::Any,
    };
    for place in [at("/b/d/k"), inode(noncurrent.get(), "")] {
        let changes: [Command; 11] = [
            Delete { place: place.clone(), recursive: false }.into(),
            Trash { place: place.clone(), recursive: false, keep_nanos: 9 }.into(),
            Rename { from: place.clone(), to: at("/moved"), overwrite: false }.into(),
            Rename { from: at("/other"), to: place.clone(), overwrite: true }.into(),
            Exchange { first: at("/other"), second: place.clone() }.into(),
            Link { from: place.clone(), to: at("/linked") }.into(),
            Truncate { place: place.clone(), length: 1, terms }.into(),
            Append { place: place.clone(), holder: None }.into(),
            OpenHandle {
                place: place.clone(),
                rights: HandleRights { read: false, write: true },
                create: None,
                is_writer: None,
            }
            .into(),
            SetAttr { place: place.clone(), change: AttrChange { replication: Some(1), ..AttrChange::default() } }
                .into(),
            attribute(&place, "trusted.s3.properties").into(),
        ];
        for command in changes {
            assert_eq!(code(cluster.run_in(session, command.clone())), Code::NotPermitted, "{command:?}");
        }
        cluster.run(attribute(&place, "user.s3.tags")).expect("tags can change");
    }
    for command in [delete("/b/d"), delete("/b"), rename("/b/d", "/b/e", false), put(over("/b/d/k"), b"x")] {
        assert_eq!(code(cluster.run(command)), Code::NotPermitted);
    }
    cluster.run(rename("/b", "/c", false)).expect("the bucket can move");
    assert_eq!(cluster.versions().len(), 2);
}

#[test]
fn noncurrent_versions_are_hidden_and_count_in_quotas() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    cluster.run(SetQuota { place: at("/b"), quota: Quota { raw_bytes: None, inodes: Some(2) } }).expect("set");
    let first = cluster.put_version("k", None).id;
    let noncurrent = inode(cluster.stat("/b/k").inode.get(), "");
    cluster.put_version("k", None);
    assert_eq!(code(cluster.run(publish("k", None))), Code::QuotaExceeded);
    let listing = query::list(&cluster.state, AccessContext::SYSTEM, &at("/b"), b"\0", 9).expect("listed");
    assert_eq!((listing.entries.len(), cluster.stat("/b").usage.map(|usage| usage.entries)), (1, Some(1)));
    let stranger = Principal { uid: 7, gid: 7, groups: Vec::new(), path_check: None, verbatim: None };
    let caller = AccessContext::from(Some(&stranger));
    assert!(query::open(&cluster.state, caller, &noncurrent, 0, 1).is_err());
    assert!(query::open_version(&cluster.state, caller, ("bucket", b"k"), Some(first), (0, 1), false).is_err());
    assert_eq!(code(cluster.run_as_uid(7, delete_version("k", first, false))), Code::NotPermitted);
}

#[test]
fn file_of_another_interface_is_the_null_version() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    let session = cluster.open_session();
    cluster.write(session, "/b/k");
    cluster.run(Link { from: at("/b/k"), to: at("/link") }).expect("linked");
    cluster.run(delete_key("k")).expect("hidden");
    cluster.run(delete("/link")).expect("the other name stays ordinary");
    cluster.run(put(to("/b/k"), b"new")).expect("stored");
    let ids: Vec<bool> = cluster.versions().iter().map(|(_, id)| *id == VersionId::NULL).collect();
    assert_eq!(ids, [true, false, false], "the older null version shows its id");
    cluster.create(session, Some(to("/b/open")));
    assert_eq!(code(cluster.run(publish("open", None))), Code::LeaseHeld);
}

#[test]
fn version_cannot_return_to_a_path_that_is_a_directory() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    cluster.put_version("k", None);
    let Ok(Reply::Version { version: marker }) = cluster.run(delete_key("k")) else {
        panic!("expected a delete marker")
    };
    cluster.put_version("k/below", None);
    assert_eq!(code(cluster.run(delete_version("k", marker.id, false))), Code::IsDirectory);
    assert_eq!(cluster.versions().len(), 3);
}

#[test]
fn outer_bucket_cannot_change_versions_of_an_inner_one() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    let version = cluster.put_version("k", None).id;
    cluster.run(CreateBucket { bucket: "outer".to_owned(), place: at("/"), ownership: OWNER }).expect("created");
    for versioning in [None, Some(Versioning::Enabled)] {
        if let Some(versioning) = versioning {
            cluster.run(SetVersioning { bucket: "outer".to_owned(), versioning }).expect("enabled");
        }
        let outer = || "outer".to_owned();
        assert_eq!(code(cluster.run(DeleteKey { bucket: outer(), ..delete_key("b/k") })), Code::NotPermitted);
        assert_eq!(
            code(cluster.run(DeleteVersion { bucket: outer(), ..delete_version("b/k", version, true) })),
            Code::NotPermitted
        );
    }
}

#[test]
fn locks_hold_for_the_superuser_until_they_end() {
    use RetentionMode::{Compliance, Governance};
    let mut cluster = with_bucket(&[Versioning::Enabled, LOCKING]);
    let retain =
        |key, retention, bypass_governance| set_lock(key, LockChange::Retention { retention, bypass_governance });
    let [strict, soft] = [("strict", Compliance), ("soft", Governance)].map(|(key, mode)| {
        cluster.put_version(key, Some(ObjectLock { retention: retention(mode, 5), legal_hold: None })).id
    });
    for weaker in [None, retention(Compliance, 4), retention(Governance, 9)] {
        assert_eq!(code(cluster.run(retain("strict", weaker, true))), Code::NotPermitted);
    }
    assert_eq!(code(cluster.run(retain("soft", retention(Governance, 4), false))), Code::NotPermitted);
    cluster.run(retain("soft", retention(Governance, 4), true)).expect("bypassed");
    cluster.run(retain("strict", retention(Compliance, 6), false)).expect("extended");
    assert_eq!(code(cluster.run(delete_version("strict", strict, true))), Code::NotPermitted);
    assert_eq!(code(cluster.run(delete_version("soft", soft, false))), Code::NotPermitted);
    assert_eq!(code(cluster.run_as_uid(7, delete_version("soft", soft, true))), Code::NotPermitted);
    cluster.run(delete_version("soft", soft, true)).expect("bypassed");

    cluster.clock = 6 * DAY_NANOS;
    cluster.run(set_lock("strict", LockChange::LegalHold { is_on: true })).expect("held");
    assert_eq!(code(cluster.run(delete_version("strict", strict, true))), Code::NotPermitted);
    cluster.run(set_lock("strict", LockChange::LegalHold { is_on: false })).expect("released");
    cluster.run(delete_version("strict", strict, false)).expect("the retention has ended");
    assert_eq!(
        code(cluster.run(SetVersioning { bucket: bucket(), versioning: Versioning::Suspended })),
        Code::PreconditionFailed
    );
}

#[test]
fn default_retention_applies_to_new_versions_only() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    let hold = Some(ObjectLock { retention: None, legal_hold: Some(true) });
    assert_eq!(code(cluster.run(publish("k", hold))), Code::InvalidArgument);
    let before = cluster.put_version("k", None);
    let default = Some(DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Days(2) });
    cluster.run(SetVersioning { bucket: bucket(), versioning: Versioning::Locking { default } }).expect("configured");
    let after = cluster.put_version("k", hold);
    assert_eq!(after.lock.retention.map(|retention| retention.until), Some(after.modified.saturating_add(2 * DAY)));
    cluster.run(delete_version("k", before.id, false)).expect("the version is not locked");

    cluster.run(put(to("/b/plain"), b"x")).expect("stored");
    cluster.run(set_lock("plain", LockChange::LegalHold { is_on: true })).expect("held");
    assert_eq!(code(cluster.run(delete("/b/plain"))), Code::NotPermitted);
    assert_eq!(cluster.versions()[1], ("plain".to_owned(), VersionId::NULL));
}

#[test]
fn lifecycle_expires_versions_in_stages_and_spares_locked_ones() {
    let mut cluster = with_bucket(&[Versioning::Enabled, LOCKING]);
    let held = cluster.put_version("logs/held", Some(ObjectLock { retention: None, legal_hold: Some(true) })).id;
    for key in ["logs/a", "logs/a", "other"] {
        cluster.put_version(key, None);
    }
    let stages = rule(|rule| {
        (rule.prefix, rule.expiration) = ("logs/".to_owned(), Some(Expiration::Days(3)));
        rule.noncurrent = Some(NoncurrentExpiration { days: 1, newer_versions: None });
    });
    cluster.run(stages).expect("set");
    let counts = [1, 2, 4, 5, 6, 7, 8].map(|day| {
        cluster.expire_on(day);
        cluster.versions().iter().filter(|(key, _)| key == "logs/a").count()
    });
    assert_eq!(counts, [2, 1, 2, 2, 1, 1, 0]);
    let left = cluster.versions();
    assert_eq!((left.len(), left[1].1, left[2].0.as_str()), (3, held, "other"));
}

#[test]
fn lifecycle_keeps_newer_noncurrent_versions() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    let ids = [(); 5].map(|()| cluster.put_version("k", None).id);
    cluster
        .run(rule(|rule| rule.noncurrent = Some(NoncurrentExpiration { days: 1, newer_versions: Some(2) })))
        .expect("set");
    cluster.expire_on(9);
    assert!(cluster.versions().iter().map(|(_, id)| id).eq(ids[2..].iter().rev()));
}

#[test]
fn lifecycle_checks_tags_and_age_again() {
    let mut cluster = with_bucket(&[]);
    for key in ["replaced", "tagged", "untagged"] {
        cluster.run(publish(key, None)).expect("stored");
    }
    let tag = |path| SetXattr {
        place: at(path),
        name: b"user.s3.tags".to_vec(),
        value: b"a=b+c".to_vec(),
        mode: XattrMode::Any,
    };
    cluster.run(tag("/b/tagged")).expect("tagged");
    let tagged =
        rule(|rule| (rule.tags, rule.expiration) = (vec![("a".into(), "b c".into())], Some(Expiration::Days(1))));
    cluster.run(tagged).expect("set");
    cluster.clock = 5 * DAY_NANOS;
    cluster.run(publish("replaced", None)).expect("replaced");
    cluster.run(tag("/b/replaced")).expect("tagged");
    let objects = ["replaced", "tagged", "untagged"]
        .map(|key| ExpiredObject::Version { key: key.into(), version: VersionId::NULL });
    let reply = cluster.run(ExpireObjects { bucket: bucket(), objects: objects.into(), keep_nanos: 0 });
    assert_eq!((reply, cluster.exists("/b/tagged")), (Ok(Reply::Expired { removed: 1, refused: 0 }), false));
}

#[test]
fn lifecycle_aborts_old_uploads() {
    let mut cluster = with_bucket(&[]);
    for key in ["tmp/a", "other"] {
        cluster
            .run(CreateUpload { bucket: bucket(), key: key.into(), properties: Vec::new(), class: None })
            .expect("begun");
    }
    cluster.run(rule(|rule| (rule.prefix, rule.abort_uploads_after) = ("tmp/".to_owned(), Some(2)))).expect("set");
    let counts = [2, 3].map(|day| {
        cluster.expire_on(day);
        cluster.state.page(&crate::model::key::all_uploads(), 9).expect("readable").len()
    });
    assert_eq!(counts, [2, 1]);
    assert_eq!(code(cluster.run(rule(|_| {}))), Code::InvalidArgument);
}

#[test]
fn deletion_by_id_needs_ownership_and_the_right_to_delete_the_key() {
    let chmod = |mode| SetAttr { place: at("/b"), change: AttrChange { mode: Some(mode), ..AttrChange::default() } };
    for (level, key) in [(3, "k"), (4, "k"), (4, "gone/k")] {
        let mut cluster = with_bucket_at(ClusterLevel::new(level), &[Versioning::Enabled]);
        let mut version_of = |command: Command| match cluster.run_as_uid(7, command) {
            Ok(Reply::Object { version: Some(version), .. } | Reply::Version { version }) => version.id,
            other => panic!("{other:?}"),
        };
        let old = version_of(publish(key, None).into());
        let marker = version_of(delete_key(key).into());
        let other = cluster.put_version("other", None).id;
        let refusal = |code| (level == 4).then_some(code);
        let delete = |cluster: &mut TestNamespace, key, version| {
            cluster.run_as_uid(7, delete_version(key, version, false)).err().map(|error| error.code())
        };
        assert_eq!(delete(&mut cluster, "other", other), refusal(Code::NotPermitted));
        cluster.run(chmod(0o755)).expect("changed");
        for version in [old, marker] {
            assert_eq!(delete(&mut cluster, key, version), refusal(Code::Denied));
        }
        cluster.run(chmod(0o777)).expect("changed");
        for version in [old, marker] {
            assert_eq!(delete(&mut cluster, key, version), None);
        }
        cluster.run_as_uid(OWNER.uid, delete_version("other", other, false)).expect("the bucket's owner");
        assert_eq!(cluster.versions(), []);
    }
}
