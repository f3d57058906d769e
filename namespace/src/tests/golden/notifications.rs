use types::notification::NotificationRule;
use types::{InodeId, SessionId, SubscriptionId, Timestamp};

use super::hex;
use crate::command::{
    ClaimSubscription, Command, PutTarget, RecordDelivery, RemoveTarget, SetNotificationRules, SkipNotification,
};
use crate::model::feed::EventScope;
use crate::model::incident::IncidentKind;
use crate::model::notification::{SelectionRow, SubscriptionRow, TargetRow};
use crate::model::{Error, NotificationError, codec, key};

const ID: SubscriptionId = SubscriptionId::new(1);

fn rule() -> NotificationRule {
    let mut rule = NotificationRule::new("i", "t", &["e"]);
    rule.arn = "a".to_owned();
    rule.prefix = "p".to_owned();
    rule
}

pub(in crate::tests) fn put_target() -> Command {
    PutTarget { row: TargetRow { name: "t".to_owned(), description: "d".to_owned(), sealed: vec![1] }, replace: true }
        .into()
}

#[test]
fn notification_commands_keep_their_bytes() {
    for (command, golden) in [
        (put_target(), "01821901bd8283617461644101f5"),
        (RemoveTarget { name: "t".to_owned(), force: true }.into(), "01821901be826174f5"),
        (
            SetNotificationRules { bucket: "b".to_owned(), rules: vec![rule()] }.into(),
            "01821901bf826162818561696161816165617060",
        ),
        (ClaimSubscription { id: ID }.into(), "01821901c08101"),
        (
            RecordDelivery { id: ID, next: 2, error: Some("e".to_owned()), release: true }.into(),
            "01821901c18401026165f5",
        ),
        (SkipNotification { id: ID, sequence: 2 }.into(), "01821901c2820102"),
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
