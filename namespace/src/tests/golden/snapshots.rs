//! The bytes of snapshots, versions and lifecycle rules: a history as the log stores it, and the rows that it leaves.

use types::lifecycle::{Expiration, LifecycleRule, NoncurrentExpiration};
use types::versioning::{DefaultRetention, Retention, RetentionMode, RetentionPeriod, Versioning};
use types::{InodeId, SnapshotId, Timestamp, VersionId};

use super::hex;
use crate::command::*;
use crate::snapshot::SnapshotOrigin;
use crate::tests::{CLUSTER, LAYOUT, OWNER, TestNamespace, at};
use crate::version::{ExpiredObject, LockChange};

fn history() -> Vec<Command> {
    let bucket = || "bbb".to_owned();
    let key = || b"k".to_vec();
    let second = 1_000_000_000;
    let put = || {
        let content = PublishedContent::Inline { ownership: OWNER, layout: LAYOUT, content: vec![7] };
        let (properties, attributes) = Default::default();
        Publish {
            publication: Publication {
                bucket: bucket(),
                key: key(),
                content,
                etag: None,
                properties,
                attributes,
                condition: None,
                lock: None,
                origin: None,
            },
        }
    };
    let origin = SnapshotOrigin {
        cluster: CLUSTER,
        snapshot: SnapshotId::new(9),
        created: Timestamp::from_nanos(5),
        every_nanos: Some(6),
    };
    let default = Some(DefaultRetention { mode: RetentionMode::Governance, period: RetentionPeriod::Years(1) });
    let retention = Some(Retention { mode: RetentionMode::Compliance, until: Timestamp::from_nanos(second) });
    let mut rule = LifecycleRule::default();
    (rule.id, rule.tags, rule.expiration) = ("r".to_owned(), vec![("a".into(), "b".into())], Some(Expiration::Days(2)));
    rule.noncurrent = Some(NoncurrentExpiration { days: 3, newer_versions: Some(4) });
    let expired = vec![
        ExpiredObject::Version { key: key(), version: VersionId::NULL },
        ExpiredObject::Upload { key: key(), id: InodeId::ROOT },
    ];
    vec![
        CreateBucket { bucket: bucket(), place: at("/b"), ownership: OWNER }.into(),
        put().into(),
        AllowSnapshots { place: at("/b"), limit: 9 }.into(),
        ScheduleSnapshots { place: at("/b"), every_nanos: second, keep: 2 }.into(),
        RunSnapshotSchedule { directory: InodeId::new(2), every_nanos: second }.into(),
        CreateSnapshot { place: at("/b"), name: "s".to_owned(), origin: Some(origin) }.into(),
        DeleteSnapshot { place: at("/b"), name: "auto-1s-19700101T000000Z".to_owned() }.into(),
        SetVersioning { bucket: bucket(), versioning: Versioning::Enabled }.into(),
        SetVersioning { bucket: bucket(), versioning: Versioning::Locking { default } }.into(),
        put().into(),
        SetObjectLock {
            bucket: bucket(),
            key: key(),
            version: None,
            change: LockChange::Retention { retention, bypass_governance: true },
        }
        .into(),
        SetObjectLock { bucket: bucket(), key: key(), version: None, change: LockChange::LegalHold { is_on: true } }
            .into(),
        DeleteVersion {
            bucket: bucket(),
            key: key(),
            version: VersionId::new(99),
            condition: None,
            bypass_governance: true,
            keep_nanos: 1,
        }
        .into(),
        SetLifecycle { bucket: bucket(), rules: vec![rule] }.into(),
        ExpireObjects { bucket: bucket(), objects: expired, keep_nanos: 1 }.into(),
        RenameSnapshot { place: at("/b"), from: "s".to_owned(), to: "t".to_owned() }.into(),
    ]
}

#[test]
fn snapshots_and_versions_keep_their_bytes() {
    let mut cluster = TestNamespace::formatted();
    let mut found = String::new();
    for command in history() {
        let bytes = minicbor::to_vec(&command).expect("encoded");
        assert_eq!(minicbor::decode::<Command>(&bytes).expect("decoded"), command);
        let reply = minicbor::to_vec(cluster.run(command).expect("applied")).expect("encoded");
        found += &format!("command {} {}\n", hex(&bytes), hex(&reply));
    }
    for (key, value) in cluster.state.rows() {
        found += &format!("row {} {}\n", hex(key), hex(value));
    }
    assert!(found == include_str!("snapshots.txt"), "the bytes are:\n{found}");
}
