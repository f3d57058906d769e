//! The metrics of single sign-on.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::v1;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResultLabel {
    result: &'static str,
}

/// The name of a provider, which needs no escaping.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ProviderLabel {
    provider: String,
}

#[derive(Debug, Default)]
pub(crate) struct SignOnMetrics {
    sign_ins: Family<ResultLabel, Counter>,
    provider_failing: Family<ProviderLabel, Gauge>,
    clock_offset: Family<ProviderLabel, Gauge>,
    directory_failing: Gauge,
    directory_conflicts: Gauge,
}

impl SignOnMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("sign_ins", "Attempts to sign in with a token, by result", self.sign_ins.clone());
        let help = "Whether the last attempt to load the keys of an identity provider has failed";
        registry.register("provider_failing", help, self.provider_failing.clone());
        let help = "The clock of an identity provider minus that of this member";
        registry.register("provider_clock_offset_seconds", help, self.clock_offset.clone());
        let help = "Whether the last request to the directory has failed, or departures are held back (leader)";
        registry.register("directory_failing", help, self.directory_failing.clone());
        let help = "Entries of the directory whose name or id conflicts with an account of the cluster (leader)";
        registry.register("directory_conflicts", help, self.directory_conflicts.clone());
    }

    pub(crate) fn count_sign_in(&self, result: &'static str) {
        self.sign_ins.get_or_create(&ResultLabel { result }).inc();
    }

    pub(crate) fn observe(&self, status: v1::SignOnStatusReply, is_leader: bool) {
        for provider in status.providers {
            let label = ProviderLabel { provider: provider.name };
            self.provider_failing.get_or_create(&label).set(i64::from(!provider.error.is_empty()));
            self.clock_offset.get_or_create(&label).set(provider.clock_offset_seconds.unwrap_or(0));
        }
        // A former leader resets these gauges instead of exporting stale values.
        let directory = status.directory.filter(|_| is_leader).unwrap_or_default();
        self.directory_failing.set(i64::from(!directory.error.is_empty() || !directory.discarded_round.is_empty()));
        self.directory_conflicts.set(i64::try_from(directory.conflict_count).unwrap_or(i64::MAX));
    }
}
