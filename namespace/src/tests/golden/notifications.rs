use types::notification::{DeliveryPosition, DeliveryState, NotificationRule, TargetPolicy};
use types::{InodeId, SessionId, SubscriptionId, Timestamp};

use super::hex;
use crate::command::{
    ClaimSubscription, Command, CopiedRules, PutTarget, RecordDelivery, RemoveTarget, ReplayObjects,
    SetNotificationRules, SkipNotification, SkippedRecord,
};
use crate::model::feed::EventScope;
use crate::model::incident::IncidentKind;
use crate::model::notification::{DeliveryDetail, SelectionRow, SubscriptionRow, TargetRow};
use crate::model::{Error, NotificationError, codec, key};

const ID: SubscriptionId = SubscriptionId::new(1);

fn rule() -> NotificationRule {
    let mut rule = NotificationRule::new("i", "t", &["e"]);
    rule.arn = "a".to_owned();
    rule.prefix = "p".to_owned();
    rule
}

pub(in crate::tests) fn put_target() -> Command {
    PutTarget {
        row: TargetRow { name: "t".to_owned(), description: "d".to_owned(), sealed: vec![1], policy: None },
        replace: true,
    }
    .into()
}

#[test]
fn notification_commands_keep_their_bytes() {
    for (command, golden) in [
        (put_target(), "01821901bd8283617461644101f5"),
        (RemoveTarget { name: "t".to_owned(), force: true }.into(), "01821901be826174f5"),
        (
            SetNotificationRules { bucket: "b".to_owned(), rules: vec![rule()], copy: None }.into(),
            "01821901bf826162818561696161816165617060",
        ),
        (ClaimSubscription { id: ID, keeps_detail: None }.into(), "01821901c08101"),
        (
            RecordDelivery { id: ID, next: 2, error: Some("e".to_owned()), release: true, detail: None }.into(),
            "01821901c18401026165f5",
        ),
        (SkipNotification { id: ID, sequence: 2, record: None }.into(), "01821901c2820102"),
    ] {
        assert_eq!(hex(&codec::encode(&command)), golden);
    }
}

#[test]
fn notification_rows_keep_their_bytes() {
    let subscription = SubscriptionRow {
        id: ID,
        directory: InodeId::new(2),
        bucket: "b".to_owned(),
        target: "t".to_owned(),
        owner: 3,
        next: 4,
        end: Some(5),
        claim: Some((SessionId::new(6), Timestamp::from_nanos(7))),
        failures: 8,
        last_error: Some((Timestamp::from_nanos(9), "e".to_owned())),
        detail: None,
        is_dormant: None,
    };
    for (bytes, golden) in [
        (codec::encode(&subscription), "018a0102616261740304058206070882096165"),
        (codec::encode(&SelectionRow { rules: vec![(2, rule())], author: None }), "01818182028561696161816165617060"),
        (codec::encode(&[EventScope::Tree, EventScope::Object, EventScope::DeleteMarker]), "0183000102"),
        (codec::encode(&IncidentKind::LostNotifications), "0103"),
        (codec::encode(&Error::from(NotificationError::TooManyTargets { limit: 2 })), "01821901bd8182058102"),
        (key::target("t"), "217474"),
        (key::subscription(ID), "21730000000000000001"),
        (key::selection(ID), "216e0000000000000001"),
    ] {
        assert_eq!(hex(&bytes), golden);
    }
}

#[test]
fn commands_of_level_5_keep_their_bytes() {
    let state = DeliveryState { batch: 4, has_failed_alone: true, refusals: 5 };
    let detail = Some(DeliveryDetail { part: 3, after: Some(b"a".to_vec()), state });
    let end = DeliveryPosition { sequence: 2, part: 3, after: Some(b"a".to_vec()) };
    let record = Some(SkippedRecord { start: DeliveryPosition::before(2), end });
    let mut policy = TargetPolicy::default();
    (policy.owners, policy.refused_to, policy.expands_trees) = (vec![1], Some(InodeId::new(2)), true);
    let row = TargetRow { name: "t".to_owned(), description: "d".to_owned(), sealed: vec![1], policy: Some(policy) };
    let copy = Some(CopiedRules { author: None });
    let commands: [(Command, _); 6] = [
        (PutTarget { row, replace: true }.into(), "01821901bd828461746164410183810102f5f5"),
        (SetNotificationRules { bucket: "b".to_owned(), rules: Vec::new(), copy }.into(), "01821901bf8361628080"),
        (ClaimSubscription { id: ID, keeps_detail: Some(true) }.into(), "01821901c08201f5"),
        (
            RecordDelivery { id: ID, next: 2, error: None, release: true, detail }.into(),
            "01821901c1850102f6f5830341618304f505",
        ),
        (SkipNotification { id: ID, sequence: 2, record }.into(), "01821901c2830102828202008302034161"),
        (ReplayObjects { id: ID, prefix: b"p".to_vec() }.into(), "018219023082014170"),
    ];
    for (command, golden) in commands {
        assert_eq!((hex(&codec::encode(&command)).as_str(), command.since().get()), (golden, 5));
    }
}
