//! The transitions of lifecycle rules.

use types::lifecycle::{Expiration, LifecycleRule, Transition, TransitionTime};
use types::versioning::{DAY, ObjectLock, Versioning};

use super::*;
use crate::model::limits::MAX_RECLASSIFIED;
use crate::rules::key_listing::KeyQuery;
use crate::version::{self, ExpiredObject, LifecycleWalk, VersionItem};

const BUCKET: &str = "bucket";

fn rules(transitions: &[(TransitionTime, &str)]) -> SetLifecycle {
    let mut rule = LifecycleRule::default();
    (rule.id, rule.is_enabled) = ("rule".to_owned(), true);
    rule.transitions = transitions.iter().map(|&(time, class)| Transition { time, class: class.to_owned() }).collect();
    SetLifecycle { bucket: BUCKET.to_owned(), rules: vec![rule] }
}

fn with_bucket() -> (TestNamespace, SessionId) {
    let (mut cluster, session) = with_classes();
    let ownership = OwnerAndMode { mode: 0o755, ..OWNER };
    cluster.run(CreateBucket { bucket: BUCKET.to_owned(), place: at("/b"), ownership }).expect("created");
    (cluster, session)
}

/// Walks the bucket on a day, and applies at most `limit` commands. Returns the items of all commands.
fn walk_on(cluster: &mut TestNamespace, day: u64, mut limit: usize) -> Vec<ExpiredObject> {
    cluster.clock = cluster.clock.max(day * DAY.as_nanos() as u64);
    let mut walk = LifecycleWalk::default();
    let mut items = Vec::new();
    let now = Timestamp::from_nanos(cluster.clock);
    while let Some((bucket, objects)) = walk.step(&cluster.state, now).expect("readable") {
        items.extend(objects.clone());
        if !objects.is_empty() && limit > 0 {
            limit -= 1;
            let reply = cluster.run(ExpireObjects { bucket, objects, keep_nanos: 0 });
            assert!(matches!(reply, Ok(Reply::Expired { refused: 0, .. })), "{reply:?}");
        }
    }
    items
}

fn version_classes(cluster: &TestNamespace) -> Vec<Option<ClassId>> {
    invariants::check(&cluster.state);
    let everything = KeyQuery { prefix: b"", delimiter: b"", after: b"", max: 99 };
    let page = version::list(&cluster.state, AccessContext::SYSTEM, BUCKET, &everything, None).expect("listed");
    let class = |item| match item {
        VersionItem::Version { class, .. } => class,
        VersionItem::Prefix(_) => unreachable!("there is no delimiter"),
    };
    page.items.into_iter().map(class).collect()
}

#[test]
fn one_walk_transitions_all_due_files_and_their_blocks() {
    let (mut cluster, session) = with_bucket();
    let files = [("/b/a", 2), ("/b/b", 2), ("/b/c", 3 * MAX_RECLASSIFIED + 1), ("/b/d", 1)];
    files.iter().for_each(|(path, blocks)| put_file(&mut cluster, session, path, None, *blocks));
    cluster.run(rules(&[(TransitionTime::Days(2), "STANDARD_IA"), (TransitionTime::Days(5), "WARM")])).expect("set");
    for (day, class) in [(2, None), (3, INFREQUENT), (6, WARM)] {
        walk_on(&mut cluster, day, usize::MAX);
        assert_eq!(version_classes(&cluster), [class; 4], "day {day}");
        files.iter().for_each(|(path, blocks)| assert_eq!(block_classes(&cluster, path), vec![class; *blocks]));
    }
    assert_eq!(walk_on(&mut cluster, 7, 0), []);
}

#[test]
fn interrupted_transition_resumes_in_the_next_walk() {
    let (mut cluster, session) = with_bucket();
    put_file(&mut cluster, session, "/b/long", None, 3 * MAX_RECLASSIFIED);
    cluster.run(rules(&[(TransitionTime::Days(0), "WARM")])).expect("set");
    walk_on(&mut cluster, 0, 1);
    assert_eq!(version_classes(&cluster), [None]);
    assert_eq!(walk_on(&mut cluster, 0, usize::MAX).len(), 2, "the first page is not repeated");
    assert_eq!(version_classes(&cluster), [WARM]);
    assert_eq!(block_classes(&cluster, "/b/long"), [WARM; 3 * MAX_RECLASSIFIED]);
}

#[test]
fn older_noncurrent_versions_transition_although_locked() {
    let (mut cluster, _) = with_bucket();
    for versioning in [Versioning::Enabled, Versioning::Locking { default: None }] {
        cluster.run(SetVersioning { bucket: BUCKET.to_owned(), versioning }).expect("configured");
    }
    for _ in 0..4 {
        let content = PublishedContent::Inline { ownership: OWNER, layout: LAYOUT, content: b"content".to_vec() };
        let bucket = BUCKET.into();
        let key = "k".into();
        let (etag, properties, attributes, condition) = Default::default();
        let lock = Some(ObjectLock { retention: None, legal_hold: Some(true) });
        let publication =
            Publication { bucket, key, content, etag, properties, attributes, condition, lock, origin: None };
        cluster.run(Publish { publication }).expect("stored");
    }
    cluster.run(rules(&[(TransitionTime::Noncurrent { days: 1, newer_versions: Some(1) }, "WARM")])).expect("set");
    walk_on(&mut cluster, 3, usize::MAX);
    assert_eq!(version_classes(&cluster), [None, None, WARM, WARM]);
}

#[test]
fn transition_is_checked_again_and_yields_to_expiration() {
    let (mut cluster, session) = with_bucket();
    put_file(&mut cluster, session, "/b/k", None, 1);
    assert_eq!(code(cluster.run(rules(&[(TransitionTime::Days(1), "GLACIER")]))), Code::InvalidArgument);
    let mut both = rules(&[(TransitionTime::Days(0), "WARM")]);
    cluster.run(both.clone()).expect("set");
    let objects = walk_on(&mut cluster, 3, 0);
    both.rules[0].expiration = Some(Expiration::Days(1));
    cluster.run(both).expect("set");
    cluster.run(ExpireObjects { bucket: BUCKET.to_owned(), objects, keep_nanos: 0 }).expect("applied");
    assert_eq!(version_classes(&cluster), [None]);
    walk_on(&mut cluster, 3, usize::MAX);
    assert_eq!(version_classes(&cluster), []);
}

#[test]
fn transition_of_shared_blocks_ends() {
    let (mut cluster, session) = with_bucket();
    put_file(&mut cluster, session, "/source", WARM, 2);
    put_file(&mut cluster, session, "/b/copy", WARM, 1);
    let (from, to, length) = (at("/source"), at("/b/copy"), 4);
    let clone =
        CloneRange { from, offset: 0, to, to_offset: 2, length, terms: TERMS, snapshot: None, large_step: None };
    cluster.run(clone).expect("cloned");
    cluster.run(rules(&[(TransitionTime::Days(0), "STANDARD_IA")])).expect("set");
    walk_on(&mut cluster, 3, 9);
    assert_eq!(block_classes(&cluster, "/b/copy"), [INFREQUENT, WARM, WARM]);
    assert_eq!((version_classes(&cluster), walk_on(&mut cluster, 4, 0)), (vec![INFREQUENT], Vec::new()));
}
