//! Converts the messages of event notifications.

use namespace::command::{
    ClaimSubscription, Command, PutTarget, RecordDelivery, RemoveTarget, SetNotificationRules, SkipNotification,
};
use namespace::notification::{
    MAX_DELIVERY_ERROR, MAX_SEALED_TARGET, SelectedEvent, SelectedEvents, SubscriptionSummary, TargetRow,
};
use proto::{WireError, v1};
use types::{SubscriptionId, Timestamp, VersionId, notification};

use super::fields::{invalid_field, label};

pub(super) fn put_target(wire: v1::PutTarget) -> Result<Command, WireError> {
    let v1::Target { name, description, sealed } =
        wire.target.ok_or(invalid_field("PutTarget.target", "is missing"))?;
    if sealed.len() > MAX_SEALED_TARGET {
        return Err(invalid_field("Target.sealed", "is too long"));
    }
    let row =
        TargetRow { name: label(name, "Target.name")?, description: label(description, "Target.description")?, sealed };
    Ok(PutTarget { row, replace: wire.replace }.into())
}

pub(super) fn remove_target(wire: v1::RemoveTarget) -> Result<Command, WireError> {
    Ok(RemoveTarget { name: label(wire.name, "RemoveTarget.name")?, force: wire.force }.into())
}

pub(super) fn set_rules(wire: v1::SetNotificationRules) -> Result<Command, WireError> {
    let rules = notification::decode(&wire.rules)
        .map_err(|_| invalid_field("SetNotificationRules.rules", "is malformed or too long"))?;
    Ok(SetNotificationRules { bucket: label(wire.bucket, "SetNotificationRules.bucket")?, rules }.into())
}

pub(super) fn claim(wire: v1::ClaimSubscription) -> Command {
    ClaimSubscription { id: SubscriptionId::new(wire.id) }.into()
}

pub(super) fn record_delivery(v1::RecordDelivery { id, next, mut error, release }: v1::RecordDelivery) -> Command {
    if let Some(text) = &mut error {
        text.truncate(text.floor_char_boundary(MAX_DELIVERY_ERROR));
    }
    RecordDelivery { id: SubscriptionId::new(id), next, error, release }.into()
}

pub(super) fn skip(wire: v1::SkipNotification) -> Command {
    SkipNotification { id: SubscriptionId::new(wire.id), sequence: wire.sequence }.into()
}

pub(crate) fn target(TargetRow { name, description, sealed }: TargetRow) -> v1::Target {
    v1::Target { name, description, sealed }
}

pub(crate) fn subscription(summary: SubscriptionSummary) -> v1::Subscription {
    let row = summary.row;
    let (last_error_time, last_error) = row.last_error.unzip();
    v1::Subscription {
        id: row.id.get(),
        bucket: row.bucket,
        target: row.target,
        pending: summary.pending,
        lag_ms: summary.lag.as_millis() as u64,
        retention_percent: summary.retention_percent,
        is_claimed: summary.holder.is_some(),
        is_failing: row.failures > 0,
        last_error,
        last_error_time: last_error_time.map(Timestamp::nanos),
    }
}

pub(crate) fn page(SelectedEvents { events, cursor, owner, is_last }: SelectedEvents) -> v1::NotificationPage {
    v1::NotificationPage {
        notifications: events.into_iter().map(event).collect(),
        cursor: Some(cursor.into()),
        owner,
        is_last,
    }
}

fn event(event: SelectedEvent) -> v1::Notification {
    v1::Notification {
        sequence: event.sequence,
        time: event.time.nanos(),
        event: event.event.name().to_owned(),
        rule: event.rule,
        actor: event.actor,
        key: event.key,
        length: event.length.get(),
        etag: event.etag,
        version: event.version.map(VersionId::get),
        is_tree: event.is_tree,
    }
}
