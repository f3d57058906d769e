//! The gauges of change feeds, which are read from the state at each scrape.

use namespace::AccessContext;
use namespace::feed::{self, FeedSummary};
use namespace::view::{View, ViewError};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use types::{InodeId, Timestamp};

use super::snapshots::DirectoryLabel;

#[derive(Debug, Default)]
pub(crate) struct FeedGauges {
    events: Family<DirectoryLabel, Gauge>,
    bytes: Family<DirectoryLabel, Gauge>,
    window: Family<DirectoryLabel, Gauge>,
}

impl FeedGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("feed_events", "Events that the change feed of a directory stores", self.events.clone());
        registry.register("feed_bytes", "Bytes that the change feed of a directory stores", self.bytes.clone());
        registry.register("feed_window_seconds", "Age of the oldest event of a change feed", self.window.clone());
    }

    /// Gives each family a member, because an empty family is not encoded.
    #[cfg(test)]
    pub(super) fn add_example(&self) {
        self.set("/data".to_owned(), [0; 3]);
    }

    pub(crate) fn observe(&self, state: &dyn View, now: Timestamp) -> Result<(), ViewError> {
        let feeds = feed::summaries(state, AccessContext::SYSTEM, InodeId::NONE, usize::MAX)?;
        self.families().into_iter().for_each(Family::clear);
        for FeedSummary { directory, path, row, oldest } in feeds {
            let name = path.map_or_else(|| directory.to_string(), |path| String::from_utf8_lossy(&path).into_owned());
            self.set(name, [row.next - row.first, row.bytes, oldest.map_or(0, |time| now.since(time).as_secs())]);
        }
        Ok(())
    }

    fn set(&self, directory: String, values: [u64; 3]) {
        let label = DirectoryLabel { directory };
        for (family, value) in self.families().into_iter().zip(values) {
            family.get_or_create(&label).set(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }

    const fn families(&self) -> [&Family<DirectoryLabel, Gauge>; 3] {
        [&self.events, &self.bytes, &self.window]
    }
}
