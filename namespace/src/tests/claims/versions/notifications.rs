//! Subscriptions, and the notifications that they select.

mod consumer;
mod delivery;
mod results;

use std::collections::BTreeSet;

use proptest::prelude::{prop, proptest};
use types::notification::{DeliveryPosition, DeliveryState, NotificationRule, ObjectEventType, TargetPolicy};
use types::{SessionId, SubscriptionId};

use super::*;
use crate::checks::rows;
use crate::incident::{self, IncidentKind};
use crate::model::limits::{MAX_SUBSCRIPTIONS, MAX_SUBSCRIPTIONS_OF_USER, MAX_TARGETS};
use crate::notification::{
    self, DeliveryDetail, NotificationStart, SelectedEvent, SelectedEvents, SubscriptionSummary, TargetRow,
};
use crate::tests::CLUSTER;
use crate::{NotificationError, feed, restore};

const ALL_EVENTS: [&str; 3] = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:LifecycleExpiration:*"];
const SECOND_NANOS: u64 = 1_000_000_000;

fn target(name: &str) -> PutTarget {
    PutTarget {
        row: TargetRow { name: name.to_owned(), description: String::new(), sealed: vec![1], policy: None },
        replace: false,
    }
}

fn subscribe(bucket: &str) -> SetNotificationRules {
    SetNotificationRules {
        bucket: bucket.to_owned(),
        rules: vec![NotificationRule::new("all", "hook", &ALL_EVENTS)],
        copy: None,
    }
}

fn enable_feed() -> EnableFeed {
    EnableFeed { place: at("/b"), max_age_nanos: None, max_bytes: None }
}

fn with_policy(change: impl FnOnce(&mut TargetPolicy)) -> PutTarget {
    let mut policy = TargetPolicy::default();
    change(&mut policy);
    PutTarget { row: TargetRow { policy: Some(policy), ..target("hook").row }, replace: true }
}

fn foreign_directory(path: &str, mode: u32) -> Mkdir {
    Mkdir { place: at(path), ownership: OwnerAndMode { uid: 7, gid: 7, mode, ..OWNER }, parents: false }
}

fn chmod(path: &str, mode: u32) -> SetAttr {
    SetAttr { place: at(path), change: AttrChange { mode: Some(mode), ..AttrChange::default() } }
}

fn resize(place: PathRef, length: u64) -> Truncate {
    let terms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::new(99) };
    Truncate { place, length, terms }
}

fn close(inode: InodeId) -> CloseHandles {
    CloseHandles { closed: vec![ClosedHandles { inode, count: 1, writers: Some(1) }] }
}

fn begin_transfer() -> BeginTransfer {
    BeginTransfer { place: at("/b"), source_time: None }
}

/// A bucket whose owner has subscribed a target to all events, and the session of a gateway.
struct SubscriptionFixture {
    cluster: TestNamespace,
    id: SubscriptionId,
    gateway: SessionId,
}

impl SubscriptionFixture {
    fn new(states: &[Versioning]) -> Self {
        let mut cluster = with_bucket(states);
        cluster.run(target("hook")).expect("added");
        cluster.run_as_uid(OWNER.uid, subscribe("bucket")).expect("subscribed");
        let id = notification::summaries(&cluster.state, Timestamp::EPOCH).expect("readable")[0].row.id;
        Self { gateway: cluster.open_session(), cluster, id }
    }

    fn run(&mut self, command: impl Into<Command>) {
        self.cluster.run_in(self.gateway, command).expect("the command succeeds");
        invariants::check(&self.cluster.state);
    }

    fn summary(&self) -> SubscriptionSummary {
        notification::summaries(&self.cluster.state, Timestamp::from_nanos(self.cluster.clock))
            .expect("readable")
            .remove(0)
    }

    fn record(&self, next: u64, error: Option<&str>) -> RecordDelivery {
        RecordDelivery { id: self.id, next, error: error.map(str::to_owned), release: false, detail: None }
    }

    fn claim(&mut self) {
        self.run(ClaimSubscription { id: self.id, keeps_detail: Some(true) });
    }

    fn read(&self, limit: usize) -> SelectedEvents {
        let start = NotificationStart::Record(DeliveryPosition::default());
        notification::read_notifications(&self.cluster.state, AccessContext::SYSTEM, self.id, start, limit)
            .expect("a page")
    }

    fn acknowledge(&self, DeliveryPosition { sequence, part, after }: DeliveryPosition) -> RecordDelivery {
        RecordDelivery {
            detail: Some(DeliveryDetail { part, after, state: DeliveryState::default() }),
            ..self.record(sequence, None)
        }
    }

    /// Reads and acknowledges the backlog.
    fn deliver(&mut self) -> Vec<SelectedEvent> {
        self.claim();
        let mut events = Vec::new();
        loop {
            let page = self.read(2);
            events.extend(page.events);
            self.run(self.acknowledge(page.end));
            if page.is_last {
                return events;
            }
        }
    }

    /// Returns the type and the key of each record, with a star for a tree and a question mark for an incomplete file.
    fn deliver_lines(&mut self) -> Vec<String> {
        let line = |event: &SelectedEvent| {
            let flag = if event.is_tree {
                "*"
            } else if event.is_incomplete {
                "?"
            } else {
                ""
            };
            format!("{:?} {}{flag}", event.event, event.key.escape_ascii())
        };
        self.deliver().iter().map(line).collect()
    }

    /// Replaces the rules with one for each prefix and suffix.
    fn filter(&mut self, filters: &[(&str, &str)]) {
        let rules = filters.iter().enumerate().map(|(number, (prefix, suffix))| {
            let mut rule = NotificationRule::new(&number.to_string(), "hook", &ALL_EVENTS);
            (rule.prefix, rule.suffix) = ((*prefix).to_owned(), (*suffix).to_owned());
            rule
        });
        let command = SetNotificationRules { rules: rules.collect(), ..subscribe("bucket") };
        self.cluster.run_as_uid(OWNER.uid, command).expect("valid rules");
    }

    /// Opens a file as a mount does.
    fn open(&mut self, session: SessionId, path: &str) -> Option<InodeId> {
        let create = Some(NewOpenFile { ownership: OWNER, layout: LAYOUT, exclusive: false });
        let rights = HandleRights { read: false, write: true };
        match self.cluster.run_in(session, OpenHandle { place: at(path), rights, create, is_writer: Some(true) }) {
            Ok(Reply::Attributes { attributes }) => Some(attributes.inode),
            _ => None,
        }
    }

    fn trim(&mut self) {
        let space = ByteSize::gib(1);
        while feed::needs_upkeep(&self.cluster.state, space, Timestamp::from_nanos(self.cluster.clock)) == Ok(true) {
            self.run(TrimFeeds { limit: 99, space });
        }
    }

    fn end_transfer(&self, is_complete: bool) -> EndTransfer {
        EndTransfer { directory: self.cluster.stat("/b").inode, is_complete }
    }

    fn losses(&self) -> Vec<u64> {
        let incidents = incident::unacknowledged(&self.cluster.state).expect("readable").into_iter();
        incidents
            .filter(|incident| incident.kind == IncidentKind::LostNotifications)
            .map(|incident| incident.count)
            .collect()
    }

    fn count_rows(&self, prefix: &[u8]) -> usize {
        self.cluster.state.rows().keys().filter(|key| key.starts_with(prefix)).count()
    }
}

proptest! {
    #[test]
    fn replay_matches_the_listing_of_versions(steps in prop::collection::vec((0..12, 0..5_usize), 1..16)) {
        let mut fixture = SubscriptionFixture::new(&[]);
        let mut replayed = BTreeSet::new();
        for (choice, index) in steps {
            let key = ["a", "d/", "d/a", "d/e/", "d/e/a"][index];
            let mut publish = publish(key, None);
            if key.ends_with('/') {
                publish.publication.content = PublishedContent::Directory { ownership: OwnerAndMode { mode: 0o755, ..OWNER } };
            }
            let command: Command = match (choice, fixture.cluster.versions().iter().cycle().nth(index)) {
                (0..2, _) => SetVersioning { bucket: bucket(), versioning: Versioning::Enabled }.into(),
                (2, _) => SetVersioning { bucket: bucket(), versioning: Versioning::Suspended }.into(),
                (3..5, _) => delete_key(key).into(),
                (5..8, Some((key, version))) => delete_version(key, *version, false).into(),
                _ => publish.into(),
            };
            fixture.run(command);
            for event in fixture.deliver() {
                let item = (String::from_utf8(event.key).expect("UTF-8"), event.version.unwrap_or(VersionId::NULL));
                // Only the null version is ever replaced.
                let is_change = match event.event {
                    ObjectEventType::Delete => replayed.remove(&item),
                    _ => replayed.insert(item.clone()) || item.1 == VersionId::NULL,
                };
                assert!(is_change, "{:?} of {item:?}", event.event);
            }
            assert_eq!(replayed, fixture.cluster.versions().into_iter().collect());
        }
        rows::check(&fixture.cluster.state);
    }
}

#[test]
fn files_are_reported_when_they_are_complete() {
    let mut fixture = SubscriptionFixture::new(&[]);
    fixture.cluster.write(fixture.gateway, "/b/part");
    fixture.run(rename("/b/part", "/b/done", false));
    fixture.run(SetAttr { place: at("/b/done"), change: AttrChange { mode: Some(0o600), ..AttrChange::default() } });
    assert_eq!(fixture.deliver_lines(), ["Put part", "Delete part", "Put done"]);
}

#[test]
fn lifecycle_has_its_own_events() {
    for (states, expected) in [(&[][..], "Expiration d/k"), (&[Versioning::Enabled], "ExpirationMarker d/k")] {
        let mut fixture = SubscriptionFixture::new(states);
        fixture.run(publish("d/k", None));
        fixture.run(rule(|rule| rule.expiration = Some(Expiration::Days(1))));
        fixture.cluster.expire_on(3);
        assert_eq!(fixture.deliver_lines(), ["Put d/k", expected]);
    }
}

#[test]
fn names_that_the_owner_cannot_list_are_not_sent() {
    let mut fixture = SubscriptionFixture::new(&[]);
    fixture.run(Mkdir { place: at("/b/p"), ownership: OwnerAndMode { uid: 7, mode: 0o700, ..OWNER }, parents: false });
    fixture.run(publish("p/secret", None));
    fixture.run(rename("/b/p/secret", "/b/public", false));
    assert_eq!(fixture.deliver_lines(), ["Put p/", "Put public"]);

    let change = AttrChange { uid: Some(7), mode: Some(0o700), ..AttrChange::default() };
    fixture.run(SetAttr { place: at("/b"), change });
    fixture.run(publish("p/own", None));
    assert_eq!(fixture.deliver_lines(), ["Put p/own"]);
}

#[test]
fn users_cannot_act_as_operators_or_owners() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let id = fixture.id;
    let commands: [Command; 5] = [
        target("own").into(),
        RemoveTarget { name: "hook".to_owned(), force: true }.into(),
        ClaimSubscription { id, keeps_detail: None }.into(),
        fixture.record(0, None).into(),
        SkipNotification { id, sequence: 0, record: None }.into(),
    ];
    for command in commands {
        assert!(matches!(fixture.cluster.run_as_uid(OWNER.uid, command), Err(Error::OnlySuperuser { .. })));
    }
    assert_eq!(code(fixture.cluster.run_as_uid(7, subscribe("bucket"))), Code::NotPermitted);
}

#[test]
fn lapsed_claim_is_taken_over_and_fenced() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let other = fixture.cluster.open_session();
    let claim = ClaimSubscription { id: fixture.id, keeps_detail: None };
    fixture.run(publish("k", None));
    fixture.run(claim.clone());
    assert!(!fixture.summary().is_due_for(Some(other)));
    assert_eq!(code(fixture.cluster.run_in(other, claim.clone())), Code::PreconditionFailed);
    fixture.cluster.clock += 30 * SECOND_NANOS;
    fixture.cluster.run_in(other, claim).expect("the claim has lapsed");
    let next = fixture.summary().row.next;
    assert_eq!(code(fixture.cluster.run_in(fixture.gateway, fixture.record(next + 1, None))), Code::PreconditionFailed);
    assert_eq!(code(fixture.cluster.run_in(other, fixture.record(next + 2, None))), Code::InvalidArgument);
}

#[test]
fn failures_back_off_until_the_event_is_skipped() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let id = fixture.id;
    let sequence = fixture.summary().row.next;
    fixture.run(publish("refused", None));
    fixture.run(publish("next", None));
    for _ in 0..40 {
        fixture.run(ClaimSubscription { id, keeps_detail: None });
        fixture.run(fixture.record(sequence, Some("400")));
        assert!(!fixture.summary().is_due_for(None));
        fixture.cluster.clock += 30 * SECOND_NANOS;
        assert!(fixture.summary().is_due_for(None));
    }
    fixture.run(ClaimSubscription { id, keeps_detail: None });
    fixture.run(SkipNotification { id, sequence, record: None });
    fixture.run(fixture.record(sequence, Some("400")));
    assert!(fixture.summary().is_due_for(None));
    assert_eq!(fixture.deliver_lines(), ["Put next"]);
}

#[test]
fn deleted_bucket_delivers_its_backlog_and_leaves_nothing() {
    for removal in [DeleteBucket { bucket: bucket() }.into(), delete("/b")] {
        let mut fixture = SubscriptionFixture::new(&[]);
        fixture.run(enable_feed());
        fixture.run(publish("k", None));
        fixture.run(delete_key("k"));
        fixture.run(removal);
        fixture.run(CreateBucket { bucket: bucket(), place: at("/b"), ownership: OWNER });
        fixture.run(publish("unrelated", None));
        assert_eq!(
            notification::rules(&fixture.cluster.state, AccessContext::SYSTEM, "bucket"),
            Ok((Vec::new(), None))
        );
        assert_eq!(fixture.deliver_lines(), ["Put k", "Delete k"]);
        fixture.run(RemoveTarget { name: "hook".to_owned(), force: false });
        fixture.trim();
        assert_eq!(fixture.count_rows(b"!"), 0);
    }
}

#[test]
fn feed_of_readers_is_independent_of_subscriptions() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let listed = |fixture: &SubscriptionFixture| {
        feed::summaries(&fixture.cluster.state, AccessContext::SYSTEM, InodeId::NONE, 9).expect("readable").len()
    };
    fixture.run(enable_feed());
    fixture.run(publish("a", None));
    fixture.deliver();
    fixture.run(publish("b", None));
    fixture.trim();
    assert_eq!((listed(&fixture), fixture.count_rows(b"!e")), (1, 2));
    fixture.run(DisableFeed { place: at("/b") });
    fixture.trim();
    assert_eq!((listed(&fixture), fixture.count_rows(b"!e")), (0, 1));
    assert_eq!(fixture.deliver_lines(), ["Put b"]);
    fixture.run(enable_feed());
    fixture.run(SetNotificationRules { bucket: bucket(), rules: Vec::new(), copy: None });
    assert_eq!((listed(&fixture), fixture.losses()), (1, Vec::new()));
}

#[test]
fn expired_backlog_is_an_incident() {
    let mut fixture = SubscriptionFixture::new(&[]);
    fixture.run(publish("old", None));
    fixture.cluster.clock += DAY_NANOS / 2;
    assert_eq!(fixture.summary().retention_percent, 50);
    fixture.run(publish("new", None));
    fixture.cluster.clock += DAY_NANOS / 2;
    fixture.trim();
    assert_eq!(fixture.losses(), [1]);
    assert_eq!(fixture.deliver_lines(), ["Put new"]);
}

#[test]
fn restore_reports_the_backlog_and_keeps_the_rules() {
    for is_deleted in [false, true] {
        let mut fixture = SubscriptionFixture::new(&[]);
        fixture.run(publish("k", None));
        fixture.run(delete_key("k"));
        if is_deleted {
            fixture.run(DeleteBucket { bucket: bucket() });
        }
        let writes = restore::writes(&fixture.cluster.state, CLUSTER, Timestamp::EPOCH).expect("the same cluster");
        fixture.cluster.state.store(writes);
        fixture.trim();
        assert_eq!((fixture.losses(), fixture.count_rows(b"!s")), (vec![2], usize::from(!is_deleted)));
        if !is_deleted {
            fixture.run(publish("new", None));
            assert_eq!(fixture.deliver_lines(), ["Put new"]);
        }
    }
}

#[test]
fn targets_and_subscriptions_are_limited() {
    let mut fixture = SubscriptionFixture::new(&[]);
    (1..MAX_TARGETS).for_each(|number| fixture.run(target(&number.to_string())));
    assert_eq!(
        fixture.cluster.run(target("more")),
        Err(NotificationError::TooManyTargets { limit: MAX_TARGETS }.into())
    );
    fixture.run(PutTarget { replace: true, ..target("hook") });
    for count in 1..=MAX_SUBSCRIPTIONS {
        let name = format!("alias{count}");
        fixture.run(CreateBucket { bucket: name.clone(), place: at("/b"), ownership: OWNER });
        assert_eq!(fixture.cluster.run_as_uid(OWNER.uid, subscribe(&name)).is_ok(), count < MAX_SUBSCRIPTIONS_OF_USER);
        assert_eq!(fixture.cluster.run(subscribe(&name)).is_ok(), count < MAX_SUBSCRIPTIONS);
    }
    let remove = |force| RemoveTarget { name: "hook".to_owned(), force };
    assert_eq!(code(fixture.cluster.run(remove(false))), Code::NotEmpty);
    fixture.run(remove(true));
    assert_eq!(fixture.count_rows(b"!f"), 0);
}
