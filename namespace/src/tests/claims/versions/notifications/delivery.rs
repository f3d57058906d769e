//! Positions within events, replays, the policies of targets, and the subscriptions that are held back.

use types::notification::DeliveryHold;

use super::*;

fn refusal(result: Result<Reply, Error>) -> NotificationError {
    match result {
        Err(Error::Notification(error)) => error,
        other => panic!("expected a refusal: {other:?}"),
    }
}

#[test]
fn only_a_record_that_has_failed_alone_is_skipped() {
    let mut fixture = SubscriptionFixture::new(&[]);
    fixture.run(publish("old", None));
    fixture.deliver();
    fixture.run(rename("/b/old", "/b/new", false));
    let mut page = fixture.read(1);
    let start = page.events.remove(0).position;
    let record = Some(SkippedRecord { start: start.clone(), end: page.end });
    let skip = SkipNotification { id: fixture.id, sequence: start.sequence, record };
    for has_failed_alone in [false, true] {
        let mut failure = RecordDelivery { error: Some("400".to_owned()), ..fixture.acknowledge(start.clone()) };
        failure.detail.iter_mut().for_each(|detail| detail.state.has_failed_alone = has_failed_alone);
        fixture.claim();
        fixture.run(failure);
        assert_eq!(fixture.cluster.run(skip.clone()).is_ok(), has_failed_alone);
    }
    assert!(matches!(refusal(fixture.cluster.run(skip)), NotificationError::NotIsolated { .. }));
    assert_eq!(fixture.deliver_lines(), ["Put new"]);
}

#[test]
fn replay_sends_the_finished_objects_that_a_reader_can_list() {
    let mut fixture = SubscriptionFixture::new(&[]);
    fixture.filter(&[("", ".csv")]);
    fixture.run(foreign_directory("/b/d", 0o755));
    fixture.run(foreign_directory("/b/d/closed", 0o700));
    for key in ["a.csv", "d/1.csv", "d/2.csv", "d/3.txt", "d/closed/4.csv", "d/e/5.csv", "d/z.csv"] {
        fixture.run(publish(key, None));
    }
    fixture.open(fixture.gateway, "/b/d/open.csv");
    fixture.deliver();
    fixture.run(ReplayObjects { id: fixture.id, prefix: b"d/".to_vec() });
    fixture.run(delete_key("d/2.csv"));
    assert_eq!(fixture.deliver_lines(), ["Put d/*", "Put d/1.csv", "Put d/e/5.csv", "Put d/z.csv", "Delete d/2.csv"]);
}

#[test]
fn older_gateway_is_refused_once_a_subscription_needs_more() {
    let id = SubscriptionFixture::new(&[]).id;
    let old_claim = ClaimSubscription { id, keeps_detail: None };
    let causes: [Command; 3] = [
        ClaimSubscription { id, keeps_detail: Some(true) }.into(),
        ReplayObjects { id, prefix: Vec::new() }.into(),
        with_policy(|policy| policy.expands_trees = true).into(),
    ];
    for cause in causes {
        let mut fixture = SubscriptionFixture::new(&[]);
        fixture.run(old_claim.clone());
        fixture.run(cause);
        let result = fixture.cluster.run_in(fixture.gateway, old_claim.clone());
        assert!(matches!(refusal(result), NotificationError::OutdatedGateway { .. }));
    }
}

#[test]
fn new_bucket_waits_for_the_backlog_of_its_name() {
    let mut fixture = SubscriptionFixture::new(&[]);
    fixture.run(publish("k", None));
    fixture.run(delete_key("k"));
    fixture.run(DeleteBucket { bucket: bucket() });
    fixture.run(CreateBucket { bucket: bucket(), place: at("/b"), ownership: OWNER });
    fixture.run(subscribe("bucket"));
    fixture.run(publish("k", None));
    let newer = notification::summaries(&fixture.cluster.state, Timestamp::EPOCH).expect("readable").remove(1);
    assert_eq!((newer.hold, newer.is_due_for(None)), (Some(DeliveryHold::Queued), false));
    let claim = ClaimSubscription { id: newer.row.id, keeps_detail: Some(true) };
    assert_eq!(code(fixture.cluster.run_in(fixture.gateway, claim)), Code::PreconditionFailed);
    assert_eq!(fixture.deliver_lines(), ["Put k", "Delete k"]);
    fixture.id = newer.row.id;
    assert_eq!(fixture.deliver_lines(), ["Put k"]);
}

#[test]
fn target_serves_only_the_buckets_of_its_owners() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let is_excluded = |result| matches!(refusal(result), NotificationError::ExcludedOwner { .. });
    assert!(is_excluded(fixture.cluster.run(with_policy(|policy| policy.owners = vec![7]))));
    fixture.run(with_policy(|policy| policy.owners = vec![OWNER.uid]));
    fixture.run(CreateBucket {
        bucket: "other".to_owned(),
        place: at("/o"),
        ownership: OwnerAndMode { uid: 7, ..OWNER },
    });
    assert!(is_excluded(fixture.cluster.run(subscribe("other"))));

    fixture.run(SetAttr { place: at("/b"), change: AttrChange { uid: Some(7), ..AttrChange::default() } });
    fixture.run(publish("k", None));
    assert_eq!((fixture.summary().hold, fixture.summary().is_due_for(None)), (Some(DeliveryHold::Owner), false));
    let start = NotificationStart::Event(0);
    assert!(
        notification::read_notifications(&fixture.cluster.state, AccessContext::SYSTEM, fixture.id, start, 9).is_err()
    );
    fixture.run(with_policy(|policy| policy.owners = vec![7]));
    assert_eq!(fixture.deliver_lines(), ["Put k"]);
}

#[test]
fn refused_records_are_kept_in_a_private_directory_outside_buckets() {
    let mut fixture = SubscriptionFixture::new(&[]);
    for (path, uid, mode, is_suitable) in
        [("/b/r", 0, 0o700, false), ("/user", 7, 0o700, false), ("/open", 0, 0o770, false), ("/r", 0, 0o755, true)]
    {
        fixture.run(Mkdir { place: at(path), ownership: OwnerAndMode { uid, mode, ..OWNER }, parents: false });
        let directory = fixture.cluster.stat(path).inode;
        assert_eq!(
            fixture.cluster.run(with_policy(|policy| policy.refused_to = Some(directory))).is_ok(),
            is_suitable,
            "{path}"
        );
    }
    fixture.run(mkdir("/r/hook/bucket"));
    fixture.run(put(to("/r/hook/bucket/1.json"), b"{}"));
    assert_eq!(fixture.summary().refused, 1);
}

#[test]
fn copied_rules_begin_with_the_failover() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let standby = |is_standby| SetStandby { place: at("/b"), is_standby, has_classes: false, has_own_quota: false };
    fixture.run(AllowSnapshots { place: at("/b"), limit: 1 });
    fixture.run(standby(true));
    fixture.run(SetNotificationRules { copy: Some(CopiedRules { author: None }), ..subscribe("bucket") });
    fixture.run(publish("copied", None));
    fixture.cluster.clock += 2 * DAY_NANOS;
    fixture.trim();
    let summary = fixture.summary();
    assert_eq!((summary.hold, summary.pending, fixture.count_rows(b"!e")), (Some(DeliveryHold::Standby), 0, 0));
    fixture.run(standby(false));
    fixture.trim();
    fixture.run(publish("new", None));
    assert_eq!(fixture.deliver_lines(), ["Put *", "Put new"]);
    assert_eq!(fixture.losses(), []);
}
