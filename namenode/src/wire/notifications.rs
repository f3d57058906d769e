//! Converts the messages of event notifications.

use namespace::command::{
    ClaimSubscription, Command, CopiedRules, Principal, PutTarget, RecordDelivery, RemoveTarget, ReplayObjects,
    SetNotificationRules, SkipNotification, SkippedRecord,
};
use namespace::notification::{
    DeliveryDetail, MAX_DELIVERY_ERROR, MAX_SEALED_TARGET, SelectedEvent, SelectedEvents, SubscriptionSummary,
    TargetRow,
};
use proto::{WireError, v1};
use types::limits::MAX_USER_GROUPS;
use types::notification::{DeliveryPosition, MAX_OWNERS, TargetPolicy};
use types::{MAX_PATH, SubscriptionId, Timestamp, VersionId, notification};

use super::fields::{invalid_field, label};

/// The maximum length of the path in a position. Trees can be deeper than the longest path of a request.
const MAX_POSITION_PATH: usize = 64 << 10;

pub(super) fn put_target(wire: v1::PutTarget) -> Result<Command, WireError> {
    let v1::Target { name, description, sealed, policy } =
        wire.target.ok_or(invalid_field("PutTarget.target", "is missing"))?;
    if sealed.len() > MAX_SEALED_TARGET {
        return Err(invalid_field("Target.sealed", "is too long"));
    }
    let policy = policy.map(TargetPolicy::from).filter(|policy| *policy != TargetPolicy::default());
    if policy.as_ref().is_some_and(|policy| policy.owners.len() > MAX_OWNERS) {
        return Err(invalid_field("TargetPolicy.owners", "has more than 256 users"));
    }
    let (name, description) = (label(name, "Target.name")?, label(description, "Target.description")?);
    Ok(PutTarget { row: TargetRow { name, description, sealed, policy }, replace: wire.replace }.into())
}

pub(super) fn remove_target(wire: v1::RemoveTarget) -> Result<Command, WireError> {
    Ok(RemoveTarget { name: label(wire.name, "RemoveTarget.name")?, force: wire.force }.into())
}

pub(super) fn set_rules(wire: v1::SetNotificationRules) -> Result<Command, WireError> {
    let rules = notification::decode(&wire.rules)
        .map_err(|_| invalid_field("SetNotificationRules.rules", "is malformed or too long"))?;
    let author = wire.author.map(|v1::RuleAuthor { uid, gid, groups }| Principal {
        uid,
        gid,
        groups,
        path_check: None,
        verbatim: None,
    });
    if author.as_ref().is_some_and(|author| author.groups.len() > MAX_USER_GROUPS) {
        return Err(invalid_field("SetNotificationRules.author", "is in more than 1024 groups"));
    }
    let copy = wire.is_copy.then_some(CopiedRules { author });
    Ok(SetNotificationRules { bucket: label(wire.bucket, "SetNotificationRules.bucket")?, rules, copy }.into())
}

pub(super) fn claim(wire: v1::ClaimSubscription) -> Command {
    ClaimSubscription { id: SubscriptionId::new(wire.id), keeps_detail: wire.keeps_detail.then_some(true) }.into()
}

pub(super) fn record_delivery(wire: v1::RecordDelivery) -> Result<Command, WireError> {
    let v1::RecordDelivery { id, next, mut error, release, state, .. } = wire;
    if let Some(text) = &mut error {
        text.truncate(text.floor_char_boundary(MAX_DELIVERY_ERROR));
    }
    let state = state.unwrap_or_default().into();
    let detail =
        position(wire.position)?.map(|DeliveryPosition { part, after, .. }| DeliveryDetail { part, after, state });
    Ok(RecordDelivery { id: SubscriptionId::new(id), next, error, release, detail }.into())
}

pub(super) fn skip(wire: v1::SkipNotification) -> Result<Command, WireError> {
    let record = position(wire.start)?.zip(position(wire.end)?).map(|(start, end)| SkippedRecord { start, end });
    Ok(SkipNotification { id: SubscriptionId::new(wire.id), sequence: wire.sequence, record }.into())
}

pub(super) fn replay(v1::ReplayObjects { id, prefix }: v1::ReplayObjects) -> Result<Command, WireError> {
    if prefix.len() > MAX_PATH {
        return Err(invalid_field("ReplayObjects.prefix", "is too long"));
    }
    Ok(ReplayObjects { id: SubscriptionId::new(id), prefix }.into())
}

pub(crate) fn position(wire: Option<v1::DeliveryPosition>) -> Result<Option<DeliveryPosition>, WireError> {
    match wire {
        Some(v1::DeliveryPosition { after: Some(path), .. }) if path.len() > MAX_POSITION_PATH => {
            Err(invalid_field("DeliveryPosition.after", "is too long"))
        }
        wire => Ok(wire.map(Into::into)),
    }
}

pub(crate) fn target(TargetRow { name, description, sealed, policy }: TargetRow) -> v1::Target {
    v1::Target { name, description, sealed, policy: policy.map(Into::into) }
}

pub(crate) fn author(Principal { uid, gid, groups, .. }: Principal) -> v1::RuleAuthor {
    v1::RuleAuthor { uid, gid, groups }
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
        state: row.detail.map(|detail| detail.state.into()),
        hold: summary.hold.map_or("", |hold| hold.name()).to_owned(),
        refused: summary.refused,
    }
}

pub(crate) fn page(SelectedEvents { events, end, cursor, owner, is_last }: SelectedEvents) -> v1::NotificationPage {
    v1::NotificationPage {
        notifications: events.into_iter().map(event).collect(),
        cursor: Some(cursor.into()),
        owner,
        is_last,
        end: Some(end.into()),
    }
}

fn event(event: SelectedEvent) -> v1::Notification {
    v1::Notification {
        sequence: event.position.sequence,
        time: event.time.nanos(),
        event: event.event.name().to_owned(),
        rule: event.rule,
        actor: event.actor,
        key: event.key,
        length: event.length.get(),
        etag: event.etag,
        version: event.version.map(VersionId::get),
        is_tree: event.is_tree,
        position: Some(event.position.into()),
        sequencer: Some(event.sequencer),
        is_incomplete: event.is_incomplete,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_and_positions_are_limited() {
        for (excess, is_valid) in [(0, true), (1, false)] {
            let mut policy = TargetPolicy::default();
            policy.owners = vec![1; MAX_OWNERS + excess];
            let target = v1::Target { name: "hook".to_owned(), policy: Some(policy.into()), ..Default::default() };
            assert_eq!(put_target(v1::PutTarget { target: Some(target), replace: false }).is_ok(), is_valid);
            let after = Some(vec![b'a'; MAX_POSITION_PATH + excess]);
            assert_eq!(position(Some(v1::DeliveryPosition { after, ..Default::default() })).is_ok(), is_valid);
        }
    }
}
