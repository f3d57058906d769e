//! The values of event notifications.

use std::fmt;
use std::time::Duration;

use proto::v1;
use serde::{Serialize, Serializer};
use types::feed::FeedCursor;
use types::notification::{DeliveryHold, DeliveryPosition, DeliveryState, ObjectEventType};
use types::{ByteSize, SubscriptionId, Timestamp, VersionId, count};

use crate::model::error::{Fault, protocol_fault};
use crate::model::json_time::rfc3339;

/// A destination of notifications.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotificationTarget {
    /// The name, with which the ARN of a rule ends.
    pub name: String,
    /// The address, without secrets.
    pub description: String,
    /// The settings, encrypted with the key of the gateways.
    pub sealed: Vec<u8>,
}

/// The state of the delivery from one bucket to one target. The JSON keys are a stable interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SubscriptionStatus {
    /// The id, which stays while the bucket has a rule for the target.
    #[serde(serialize_with = "as_text")]
    pub id: SubscriptionId,
    /// The name of the bucket, which may have been deleted.
    pub bucket: String,
    /// The name of the target.
    pub target: String,
    /// The number of changes after the cursor, including those that no rule selects.
    pub pending: u64,
    /// The age of the oldest of them, in milliseconds.
    pub lag_ms: u64,
    /// The share of the retention that they use, by age or by size.
    pub retention_percent: u32,
    /// Whether a gateway has claimed the subscription.
    #[serde(rename = "claimed")]
    pub is_claimed: bool,
    /// Whether the last attempt has failed.
    #[serde(rename = "failing")]
    pub is_failing: bool,
    /// The message of the last failure. It stays after a success.
    pub last_error: Option<String>,
    /// The time of that failure.
    #[serde(serialize_with = "rfc3339")]
    pub last_error_time: Option<Timestamp>,
    /// The reason why no gateway serves the subscription, if that is intended.
    #[serde(serialize_with = "hold_name")]
    pub hold: Option<DeliveryHold>,
    /// The number of its records that wait in the target's directory for refused records.
    pub refused: u64,
    /// The stored state of the sender. It is `None` until a gateway of cluster level 5 has claimed the subscription.
    #[serde(skip)]
    pub state: Option<DeliveryState>,
}

impl SubscriptionStatus {
    /// The lag from which a subscription is late. It covers the takeover from a dead gateway.
    const LATE_AFTER: Duration = Duration::from_secs(120);

    /// Returns whether the backlog is old, or has used half of the retention.
    pub const fn is_late(&self) -> bool {
        self.lag_ms as u128 >= Self::LATE_AFTER.as_millis() || self.retention_percent >= 50
    }

    /// Describes the backlog, such as `3 changes and 12s behind`.
    pub fn backlog(&self) -> String {
        let lag = humantime::format_duration(Duration::from_secs(self.lag_ms / 1000));
        match self.pending {
            0 if self.hold == Some(DeliveryHold::Standby) => "dormant until the failover".to_owned(),
            0 => "up to date".to_owned(),
            pending => format!("{} and {lag} behind", count(pending, "change", "changes")),
        }
    }

    pub(crate) fn from_wire(wire: v1::Subscription) -> Self {
        Self {
            id: SubscriptionId::new(wire.id),
            bucket: wire.bucket,
            target: wire.target,
            pending: wire.pending,
            lag_ms: wire.lag_ms,
            retention_percent: wire.retention_percent,
            is_claimed: wire.is_claimed,
            is_failing: wire.is_failing,
            last_error: wire.last_error,
            last_error_time: wire.last_error_time.map(Timestamp::from_nanos),
            hold: DeliveryHold::ALL.iter().copied().find(|hold| hold.name() == wire.hold),
            refused: wire.refused,
            state: wire.state.map(Into::into),
        }
    }
}

fn as_text<S: Serializer>(value: &impl fmt::Display, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

#[expect(clippy::ref_option, clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference to the field")]
fn hold_name<S: Serializer>(hold: &Option<DeliveryHold>, serializer: S) -> Result<S::Ok, S::Error> {
    hold.map(DeliveryHold::name).serialize(serializer)
}

/// The state of a sender at the position that it records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeliveryProgress {
    /// It continues, and renews its claim.
    Continuing,
    /// It releases its claim.
    Stopped,
    /// It could not send the next event for this reason, and releases its claim.
    Failed(String),
}

/// A change of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Notification {
    /// The position in the bucket's feed. The removal and the creation of a rename share it.
    pub sequence: u64,
    /// The position before this notification.
    pub position: DeliveryPosition,
    /// The order among all changes under the bucket's name, also across a failover. The notifications of one event share it.
    pub sequencer: u64,
    /// The time of the change.
    pub time: Timestamp,
    /// The type of the change.
    pub event: ObjectEventType,
    /// The id of the rule that selects it.
    pub rule: String,
    /// The uid of the requester.
    pub actor: u32,
    /// The key, which need not be UTF-8.
    pub key: Vec<u8>,
    /// The length of a created object.
    pub length: ByteSize,
    /// The etag of a created file or directory.
    pub etag: Option<String>,
    /// The version or the delete marker, in a bucket with versioning.
    pub version: Option<VersionId>,
    /// Whether it stands for all keys that begin with `key`, which have no notifications of their own.
    pub is_tree: bool,
    /// Whether the writer of the object was lost before it had finished.
    pub is_incomplete: bool,
}

impl Notification {
    fn from_wire(wire: v1::Notification) -> Result<Self, Fault> {
        let event = ObjectEventType::ALL.iter().find(|event| event.name() == wire.event);
        Ok(Self {
            sequence: wire.sequence,
            position: wire.position.map_or_else(|| DeliveryPosition::before(wire.sequence), Into::into),
            sequencer: wire.sequencer.unwrap_or(wire.sequence),
            time: Timestamp::from_nanos(wire.time),
            event: *event.ok_or_else(|| protocol_fault("a notification has an unknown type"))?,
            rule: wire.rule,
            actor: wire.actor,
            key: wire.key,
            length: ByteSize::new(wire.length),
            etag: wire.etag,
            version: wire.version.map(VersionId::new),
            is_tree: wire.is_tree,
            is_incomplete: wire.is_incomplete,
        })
    }
}

/// The next notifications of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NotificationPage {
    /// The notifications in their order. There may be none although more follow.
    pub notifications: Vec<Notification>,
    /// The first event that the page does not have completely.
    pub cursor: FeedCursor,
    /// The position after the page.
    pub end: DeliveryPosition,
    /// The uid of the bucket's owner.
    pub owner: u32,
    /// Whether the page reaches the newest change.
    pub is_last: bool,
}

impl NotificationPage {
    pub(crate) fn from_wire(wire: v1::NotificationPage) -> Result<Self, Fault> {
        let cursor = wire.cursor.and_then(|cursor| cursor.try_into().ok());
        let cursor: FeedCursor = cursor.ok_or_else(|| protocol_fault("a page of notifications has no valid cursor"))?;
        Ok(Self {
            notifications: wire.notifications.into_iter().map(Notification::from_wire).collect::<Result<_, _>>()?,
            cursor,
            end: wire.end.map_or_else(|| DeliveryPosition::before(cursor.next), Into::into),
            owner: wire.owner,
            is_last: wire.is_last,
        })
    }
}
