//! Configures event notifications, and provides the steps with which a gateway delivers them.

use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::SubscriptionId;
use types::feed::FeedCursor;
use types::notification::{self, NotificationRule};

use super::Objects;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::notification::{DeliveryProgress, NotificationPage, NotificationTarget, SubscriptionStatus};

impl Objects {
    /// Replaces the notification rules of a bucket. Requires its owner, and cluster level 4.
    ///
    /// The new rules also apply to undelivered changes. Those for a target that no rule names are discarded.
    pub async fn set_notification_rules(&self, bucket: &str, rules: &[NotificationRule]) -> Result<(), Error> {
        let op = Op::SetNotificationRules(v1::SetNotificationRules {
            bucket: bucket.to_owned(),
            rules: notification::encode(rules),
        });
        self.change_notifications(op).await.map_err(|fault| Error::new("set the notification rules of", bucket, fault))
    }

    /// Returns the notification rules of a bucket. If there are any, it requires the owner.
    pub async fn notification_rules(&self, bucket: &str) -> Result<Vec<NotificationRule>, Error> {
        if !self.0.supports_feeds().await {
            return self.bucket(bucket).await.map(|_| Vec::new());
        }
        let op = Op::FindNotificationRules(v1::FindNotificationRules { bucket: bucket.to_owned() });
        let rules = self.0.call_feeds(op, Scope::Read).await.and_then(|reply| match reply {
            Reply::NotificationRules(reply) => {
                notification::decode(&reply.rules).map_err(|_| protocol_fault("the notification rules are malformed"))
            }
            other => Err(Metadata::unexpected(&other)),
        });
        rules.map_err(|fault| Error::new("get the notification rules of", bucket, fault))
    }

    /// Stores a target, which with `replace` may exist. Requires the superuser.
    pub async fn put_target(&self, target: &NotificationTarget, replace: bool) -> Result<(), Error> {
        let NotificationTarget { name, description, sealed } = target.clone();
        let op = Op::PutTarget(v1::PutTarget { target: Some(v1::Target { name, description, sealed }), replace });
        self.change_notifications(op).await.map_err(|fault| Error::new("add target", target.name.as_str(), fault))
    }

    /// Removes a target, and with `force` also the rules that name it. Requires the superuser.
    pub async fn remove_target(&self, name: &str, force: bool) -> Result<(), Error> {
        let op = Op::RemoveTarget(v1::RemoveTarget { name: name.to_owned(), force });
        self.change_notifications(op).await.map_err(|fault| Error::new("remove target", name, fault))
    }

    /// Returns a target. Requires the superuser.
    pub async fn target(&self, name: &str) -> Result<NotificationTarget, Error> {
        let targets = self.find_targets(Some(name.to_owned())).await;
        let target =
            targets.and_then(|mut targets| targets.pop().ok_or_else(|| protocol_fault("the reply lacks the target")));
        target.map_err(|fault| Error::new("look up target", name, fault))
    }

    /// Returns all targets, ordered by name. Requires the superuser.
    pub async fn targets(&self) -> Result<Vec<NotificationTarget>, Error> {
        self.find_targets(None).await.map_err(|fault| Error::new("list", "the targets", fault))
    }

    /// Returns all subscriptions, the oldest first. Requires the superuser.
    pub async fn subscriptions(&self) -> Result<Vec<SubscriptionStatus>, Error> {
        self.list_subscriptions(false).await.map(Option::unwrap_or_default)
    }

    /// Returns the subscriptions that this client should claim now, or `None` if no bucket has rules. Requires the superuser.
    pub async fn due_subscriptions(&self) -> Result<Option<Vec<SubscriptionStatus>>, Error> {
        self.list_subscriptions(true).await
    }

    /// Makes this client the only sender of a subscription for 30 seconds. Requires the superuser.
    ///
    /// # Errors
    ///
    /// - [`Code::PreconditionFailed`](types::Code::PreconditionFailed) if another client has the claim.
    pub async fn claim_subscription(&self, id: SubscriptionId) -> Result<(), Error> {
        let op = Op::ClaimSubscription(v1::ClaimSubscription { id: id.get() });
        self.change_notifications(op).await.map_err(|fault| Error::new("claim", id.to_string(), fault))
    }

    /// Returns about `limit` notifications after `cursor`, or after the stored cursor if that is later. Requires the superuser.
    ///
    /// It waits like [`Client::read_events`](crate::Client::read_events).
    pub async fn read_notifications(
        &self,
        id: SubscriptionId,
        cursor: Option<FeedCursor>,
        limit: u32,
        wait: Duration,
    ) -> Result<NotificationPage, Error> {
        let wait_ms = self.0.event_wait_ms(wait);
        let op = Op::ReadNotifications(v1::ReadNotifications {
            id: id.get(),
            cursor: cursor.map(Into::into),
            limit,
            wait_ms,
        });
        let page = self.0.call_feeds(op, Scope::Read).await.and_then(|reply| match reply {
            Reply::NotificationPage(page) => NotificationPage::from_wire(page),
            other => Err(Metadata::unexpected(&other)),
        });
        page.map_err(|fault| Error::new("read", id.to_string(), fault))
    }

    /// Records that the target has acknowledged all notifications before the sequence number `next`. Requires the claim.
    pub async fn record_delivery(
        &self,
        id: SubscriptionId,
        next: u64,
        progress: DeliveryProgress,
    ) -> Result<(), Error> {
        let release = progress != DeliveryProgress::Continuing;
        let error = if let DeliveryProgress::Failed(error) = progress { Some(error) } else { None };
        let op = Op::RecordDelivery(v1::RecordDelivery { id: id.get(), next, error, release });
        self.change_notifications(op).await.map_err(|fault| Error::new("record the progress of", id.to_string(), fault))
    }

    /// Discards the undelivered notifications up to and including a sequence number. Requires the superuser.
    pub async fn skip_notification(&self, id: SubscriptionId, sequence: u64) -> Result<(), Error> {
        let op = Op::SkipNotification(v1::SkipNotification { id: id.get(), sequence });
        self.change_notifications(op).await.map_err(|fault| Error::new("skip a notification of", id.to_string(), fault))
    }

    async fn change_notifications(&self, op: Op) -> Result<(), Fault> {
        self.0.call_feeds(op, Scope::Update).await.map(drop)
    }

    async fn find_targets(&self, name: Option<String>) -> Result<Vec<NotificationTarget>, Fault> {
        let target = |v1::Target { name, description, sealed }| NotificationTarget { name, description, sealed };
        match self.0.call_feeds(Op::FindTargets(v1::FindTargets { name }), Scope::Read).await? {
            Reply::Targets(reply) => Ok(reply.targets.into_iter().map(target).collect()),
            other => Err(Metadata::unexpected(&other)),
        }
    }

    async fn list_subscriptions(&self, only_due: bool) -> Result<Option<Vec<SubscriptionStatus>>, Error> {
        if !self.0.supports_feeds().await {
            return Ok(None);
        }
        let op = Op::ListSubscriptions(v1::ListSubscriptions { only_due });
        let statuses = self.0.call_feeds(op, Scope::Read).await.and_then(|reply| match reply {
            Reply::Subscriptions(v1::Subscriptions { subscriptions, has_any }) => {
                Ok(has_any.then(|| subscriptions.into_iter().map(SubscriptionStatus::from_wire).collect()))
            }
            other => Err(Metadata::unexpected(&other)),
        });
        statuses.map_err(|fault| Error::new("list", "the subscriptions", fault))
    }
}
