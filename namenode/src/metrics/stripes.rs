//! The gauges of erasure coding, which only the leader knows.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::v1;
use proto::v1::coding_backlog::Reason;
use types::storage_class::ErasureCode;

use super::KindLabel;

const REASONS: [(Reason, &str); 8] = [
    (Reason::Queued, "queued"),
    (Reason::TooFewHosts, "too_few_hosts"),
    (Reason::TooFewRacks, "too_few_racks"),
    (Reason::TooFewBlocks, "too_few_blocks"),
    (Reason::NoSpace, "no_space"),
    (Reason::NotInPlace, "not_in_place"),
    (Reason::TooManyReplicas, "too_many_replicas"),
    (Reason::TooLong, "too_long"),
];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MarginLabel {
    margin: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BacklogLabel {
    reason: &'static str,
}

#[derive(Debug, Default)]
pub(super) struct StripeGauges {
    stripes: Family<MarginLabel, Gauge>,
    degraded: Gauge,
    crowded: Gauge,
    undescribed: Gauge,
    retiring: Gauge,
    stuck: Gauge,
    bytes: Family<KindLabel, Gauge>,
    waiting: Family<BacklogLabel, Gauge>,
    mismatches: Gauge,
    misplaced: Gauge,
}

impl StripeGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "stripes",
            "Stripes by the number of further hosts that they may lose (leader)",
            self.stripes.clone(),
        );
        registry.register("stripes_degraded", "Stripes that have lost a column (leader)", self.degraded.clone());
        let help = "Complete stripes that survive the loss of too few racks (leader)";
        registry.register("stripes_crowded", help, self.crowded.clone());
        let help = "Stripes whose parity does not describe them for a restore (leader)";
        registry.register("stripes_undescribed", help, self.undescribed.clone());
        registry.register("stripes_retiring", "Stripes that are to be dissolved (leader)", self.retiring.clone());
        registry.register(
            "stripes_stuck",
            "Stripes that can be neither repaired nor retired (leader)",
            self.stuck.clone(),
        );
        registry.register("stripe_bytes", "Bytes of the blocks of stripes (leader)", self.bytes.clone());
        registry.register(
            "coding_waiting_bytes",
            "Bytes that are due to be erasure-coded (leader)",
            self.waiting.clone(),
        );
        registry.register("parity_mismatches", "Wrong parity found in this term (leader)", self.mismatches.clone());
        let help = "Bytes of replicas on another medium than their class requests (leader)";
        registry.register("misplaced_bytes", help, self.misplaced.clone());
    }

    pub(super) fn set(&self, summary: &v1::StripeSummary) {
        let gauge = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let count = |predicate: &dyn Fn(&v1::StripeCount) -> bool| {
            gauge(summary.stripes.iter().filter(|stripes| predicate(stripes)).map(|stripes| stripes.count).sum())
        };
        for margin in -1..=ErasureCode::MAX_PARITY as i32 {
            self.stripes.get_or_create(&MarginLabel { margin }).set(count(&|stripes| stripes.margin == margin));
        }
        self.degraded.set(count(&|stripes| i64::from(stripes.margin) < i64::from(stripes.parity)));
        self.crowded.set(gauge(summary.crowded));
        self.undescribed.set(gauge(summary.undescribed));
        self.retiring.set(gauge(summary.retiring));
        self.stuck.set(gauge(summary.stuck));
        for (kind, bytes) in [
            ("live", summary.live_bytes - summary.unused_bytes),
            ("unused", summary.unused_bytes),
            ("dead", summary.dead_bytes),
            ("parity", summary.parity_bytes),
            ("surplus", summary.surplus_bytes),
        ] {
            self.bytes.get_or_create(&KindLabel { kind }).set(gauge(bytes));
        }
        for (variant, reason) in REASONS {
            let bytes =
                summary.waiting.iter().filter(|backlog| backlog.reason() == variant).map(|backlog| backlog.bytes).sum();
            self.waiting.get_or_create(&BacklogLabel { reason }).set(gauge(bytes));
        }
        self.mismatches.set(gauge(summary.mismatches));
        self.misplaced.set(gauge(summary.misplaced_bytes));
    }
}
