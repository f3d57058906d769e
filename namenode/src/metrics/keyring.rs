//! The metrics of encryption keys.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::v1;

#[derive(Debug, Default)]
pub(crate) struct KeyringMetrics {
    unavailable_keys: Gauge,
    disabled_keys: Gauge,
    master_key_failing: Gauge,
}

impl KeyringMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Enabled encryption keys that this member has not unwrapped";
        registry.register("unavailable_keys", help, self.unavailable_keys.clone());
        registry.register("disabled_keys", "Encryption keys that are disabled", self.disabled_keys.clone());
        let help =
            "Whether the key service is unreachable, its token is about to expire, or a master key file has changed";
        registry.register("master_key_failing", help, self.master_key_failing.clone());
    }

    pub(crate) fn observe(&self, status: &v1::KeyringStatus) {
        self.unavailable_keys.set(status.unavailable_keys.len() as i64);
        self.disabled_keys.set(status.disabled_keys.len() as i64);
        self.master_key_failing.set(i64::from(
            !status.service_problem.is_empty() || !status.changed_files.is_empty() || status.token_expires_in.is_some(),
        ));
    }
}
