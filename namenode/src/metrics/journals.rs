//! The gauges of write journals, which are read from the state at each scrape.

use namespace::journal;
use namespace::view::{View, ViewError};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Debug, Default)]
pub(crate) struct JournalGauges {
    open: Gauge,
    recovering: Gauge,
}

impl JournalGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("write_journals", "Write journals that clients hold", self.open.clone());
        registry.register(
            "write_journals_recovering",
            "Write journals whose files wait for recovery",
            self.recovering.clone(),
        );
    }

    pub(crate) fn observe(&self, state: &dyn View) -> Result<(), ViewError> {
        let (open, recovering) = journal::count(state)?;
        self.open.set(i64::try_from(open).unwrap_or(i64::MAX));
        self.recovering.set(i64::try_from(recovering).unwrap_or(i64::MAX));
        Ok(())
    }
}
