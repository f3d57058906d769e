//! The gauges of event notifications, which are read from the state at each scrape.

use namespace::incident::{self, IncidentKind};
use namespace::notification::{self, SubscriptionSummary};
use namespace::view::{View, ViewError};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use types::Timestamp;

/// Both names are restricted to characters that need no escaping.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SubscriptionLabels {
    bucket: String,
    target: String,
}

#[derive(Debug, Default)]
pub(crate) struct SubscriptionGauges {
    pending: Family<SubscriptionLabels, Gauge>,
    lag: Family<SubscriptionLabels, Gauge>,
    retention: Family<SubscriptionLabels, Gauge>,
    failures: Family<SubscriptionLabels, Gauge>,
    last_error: Family<SubscriptionLabels, Gauge>,
    refused: Family<SubscriptionLabels, Gauge>,
    with_losses: Gauge,
}

impl SubscriptionGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("subscription_pending_changes", "Changes that await delivery", self.pending.clone());
        registry.register("subscription_lag_seconds", "Age of the oldest pending change", self.lag.clone());
        registry.register("subscription_retention_percent", "Retention used by the backlog", self.retention.clone());
        registry.register("subscription_failures", "Failed attempts since the last delivery", self.failures.clone());
        let help = "Time of the last failed attempt, or 0";
        registry.register("subscription_last_error_timestamp_seconds", help, self.last_error.clone());
        registry.register("subscription_refused_records", "Refused records that await `resend`", self.refused.clone());
        let help = "Subscriptions that have lost notifications, until that is acknowledged";
        registry.register("subscriptions_with_losses", help, self.with_losses.clone());
    }

    /// Gives each family a member, because an empty family is not encoded.
    #[cfg(test)]
    pub(super) fn add_example(&self) {
        self.set(&SubscriptionLabels::default(), [0; 6]);
    }

    pub(crate) fn observe(&self, state: &dyn View, now: Timestamp) -> Result<(), ViewError> {
        let summaries = notification::summaries(state, now)?;
        let incidents = incident::unacknowledged(state)?;
        let losses = incidents.iter().filter(|incident| incident.kind == IncidentKind::LostNotifications);
        self.with_losses.set(losses.count() as i64);
        self.families().into_iter().for_each(Family::clear);
        // The backlog of a deleted bucket takes precedence over that of a new one with the same name.
        for SubscriptionSummary { row, pending, lag, retention_percent, refused, .. } in summaries.into_iter().rev() {
            let last_error = row.last_error.map_or(0, |(time, _)| time.since(Timestamp::EPOCH).as_secs());
            let values = [pending, lag.as_secs(), retention_percent.into(), row.failures.into(), last_error, refused];
            self.set(&SubscriptionLabels { bucket: row.bucket, target: row.target }, values);
        }
        Ok(())
    }

    fn set(&self, labels: &SubscriptionLabels, values: [u64; 6]) {
        for (family, value) in self.families().into_iter().zip(values) {
            family.get_or_create(labels).set(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }

    const fn families(&self) -> [&Family<SubscriptionLabels, Gauge>; 6] {
        [&self.pending, &self.lag, &self.retention, &self.failures, &self.last_error, &self.refused]
    }
}
