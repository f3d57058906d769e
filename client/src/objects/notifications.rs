//! Configures event notifications.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::notification::{self, NotificationRule, TargetPolicy};
use types::{Code, SubscriptionId};

use super::Objects;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::notification::{NotificationTarget, SubscriptionStatus};

/// The cluster level that has policies of targets, replays, copied rules and the results of transfers.
pub(crate) const DELIVERY_LEVEL: u32 = 5;

impl Objects {
    /// Replaces the notification rules of a bucket. Requires its owner, and cluster level 4.
    ///
    /// The new rules also apply to undelivered changes. Those for a target that no rule names are discarded.
    pub async fn set_notification_rules(&self, bucket: &str, rules: &[NotificationRule]) -> Result<(), Error> {
        let op = Op::SetNotificationRules(v1::SetNotificationRules {
            bucket: bucket.to_owned(),
            rules: notification::encode(rules),
            ..Default::default()
        });
        self.change_notifications(op).await.map_err(|fault| Error::new("set the notification rules of", bucket, fault))
    }

    /// Returns the notification rules of a bucket. If there are any, it requires the owner.
    pub async fn notification_rules(&self, bucket: &str) -> Result<Vec<NotificationRule>, Error> {
        if !self.0.supports_feeds().await {
            return self.bucket(bucket).await.map(|_| Vec::new());
        }
        self.export_rules(bucket).await.map(|(rules, _)| rules)
    }

    /// Stores a target, which with `replace` may exist. Requires the superuser.
    pub async fn put_target(&self, target: &NotificationTarget, replace: bool) -> Result<(), Error> {
        self.put_target_with_policy(target, TargetPolicy::default(), replace).await
    }

    /// Like [`Self::put_target`]. A policy other than the default requires cluster level 5.
    pub async fn put_target_with_policy(
        &self,
        target: &NotificationTarget,
        policy: TargetPolicy,
        replace: bool,
    ) -> Result<(), Error> {
        let NotificationTarget { name, description, sealed } = target.clone();
        let has_policy = policy != TargetPolicy::default();
        let wire = v1::Target { name, description, sealed, policy: has_policy.then(|| policy.into()) };
        let op = Op::PutTarget(v1::PutTarget { target: Some(wire), replace });
        let result = if has_policy { self.change_delivery(op).await } else { self.change_notifications(op).await };
        result.map_err(|fault| Error::new("add target", target.name.as_str(), fault))
    }

    /// Removes a target, and with `force` also the rules that name it. Requires the superuser.
    pub async fn remove_target(&self, name: &str, force: bool) -> Result<(), Error> {
        let op = Op::RemoveTarget(v1::RemoveTarget { name: name.to_owned(), force });
        self.change_notifications(op).await.map_err(|fault| Error::new("remove target", name, fault))
    }

    /// Returns a target. Requires the superuser.
    pub async fn target(&self, name: &str) -> Result<NotificationTarget, Error> {
        self.target_with_policy(name).await.map(|(target, _)| target)
    }

    /// Returns a target and its policy. Requires the superuser.
    pub async fn target_with_policy(&self, name: &str) -> Result<(NotificationTarget, TargetPolicy), Error> {
        let targets = self.find_targets(Some(name.to_owned())).await;
        let target =
            targets.and_then(|mut targets| targets.pop().ok_or_else(|| protocol_fault("the reply lacks the target")));
        target.map_err(|fault| Error::new("look up target", name, fault))
    }

    /// Returns all targets, ordered by name. Requires the superuser.
    pub async fn targets(&self) -> Result<Vec<NotificationTarget>, Error> {
        Ok(self.targets_with_policies().await?.into_iter().map(|(target, _)| target).collect())
    }

    /// Returns all targets and their policies, ordered by name. Requires the superuser.
    pub async fn targets_with_policies(&self) -> Result<Vec<(NotificationTarget, TargetPolicy)>, Error> {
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

    /// Makes a subscription send the existing objects whose keys begin with `prefix`, after its backlog. Requires the superuser, and
    /// cluster level 5.
    pub async fn replay_objects(&self, id: SubscriptionId, prefix: &[u8]) -> Result<(), Error> {
        let op = Op::ReplayObjects(v1::ReplayObjects { id: id.get(), prefix: prefix.to_vec() });
        self.change_delivery(op).await.map_err(|fault| Error::new("replay the objects of", id.to_string(), fault))
    }

    /// Returns the rules of a bucket, and their author unless that is the superuser.
    pub(crate) async fn export_rules(
        &self,
        bucket: &str,
    ) -> Result<(Vec<NotificationRule>, Option<v1::RuleAuthor>), Error> {
        let op = Op::FindNotificationRules(v1::FindNotificationRules { bucket: bucket.to_owned() });
        let rules = self.0.call_feeds(op, Scope::Read).await.and_then(|reply| match reply {
            Reply::NotificationRules(reply) => {
                let rules = notification::decode(&reply.rules);
                Ok((rules.map_err(|_| protocol_fault("the notification rules are malformed"))?, reply.author))
            }
            other => Err(Metadata::unexpected(&other)),
        });
        rules.map_err(|fault| Error::new("get the notification rules of", bucket, fault))
    }

    /// Sets the result of [`Self::export_rules`]. In a standby, the rules are dormant until the failover.
    pub(crate) async fn import_rules(
        &self,
        bucket: &str,
        (rules, author): (Vec<NotificationRule>, Option<v1::RuleAuthor>),
    ) -> Result<(), Error> {
        let request = v1::SetNotificationRules {
            bucket: bucket.to_owned(),
            rules: notification::encode(&rules),
            is_copy: true,
            author,
        };
        let result = self.change_delivery(Op::SetNotificationRules(request)).await;
        result.map_err(|fault| Error::new("set the notification rules of", bucket, fault))
    }

    /// Sends a change that a namenode of level 4 would not know, or would apply only in part.
    async fn change_delivery(&self, op: Op) -> Result<(), Fault> {
        if !self.0.0.metadata.has_level(DELIVERY_LEVEL).await {
            return Err(Fault::refused(Code::NotSupported, "it needs cluster level 5; see `ashlar admin upgrade`"));
        }
        self.change_notifications(op).await
    }

    pub(super) async fn change_notifications(&self, op: Op) -> Result<(), Fault> {
        self.0.call_feeds(op, Scope::Update).await.map(drop)
    }

    async fn find_targets(&self, name: Option<String>) -> Result<Vec<(NotificationTarget, TargetPolicy)>, Fault> {
        let target = |v1::Target { name, description, sealed, policy }| {
            (NotificationTarget { name, description, sealed }, policy.unwrap_or_default().into())
        };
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
