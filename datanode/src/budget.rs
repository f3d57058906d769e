//! Divides the connections of a datanode between writers and the others, within its descriptors.

use std::sync::Arc;
use std::time::Instant;

use descriptors::DescriptorUse;
use telemetry::RefusalStreak;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A writer holds its connection, the file of its replica and the connection to the next hop.
const DESCRIPTORS_PER_CONNECTION: usize = 3;
/// For this many new writes, one connection is kept for readers, repair and writes that resume.
const WRITES_PER_RESERVED_CONNECTION: usize = 8;

#[derive(Debug)]
pub(crate) struct ConnectionBudget {
    /// The maximum number of connections of the transfer server.
    pub(crate) connections: usize,
    writes: Arc<Semaphore>,
    pub(crate) refusals: RefusalStreak,
}

impl ConnectionBudget {
    pub(crate) fn new(max_connections: usize) -> Self {
        Self::within(max_connections, DescriptorUse::Client.ceiling())
    }

    fn within(max_connections: usize, descriptors: usize) -> Self {
        let wanted = max_connections.saturating_add(max_connections / WRITES_PER_RESERVED_CONNECTION);
        let connections = wanted.min(descriptors / DESCRIPTORS_PER_CONNECTION).clamp(1, Semaphore::MAX_PERMITS);
        let writes = connections - connections / (WRITES_PER_RESERVED_CONNECTION + 1);
        Self { connections, writes: Arc::new(Semaphore::new(writes)), refusals: RefusalStreak::default() }
    }

    /// Admits a new write if there is room. It never waits, because two pipelines could wait for each other's hops.
    pub(crate) fn admit_write(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.writes).try_acquire_owned().inspect_err(|_| self.refusals.record(Instant::now())).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_leave_connections_to_others() {
        for (setting, descriptors, expected) in
            [(1024, 1 << 20, (1152, 1024)), (1024, 768, (256, 228)), (3, 768, (3, 3))]
        {
            let budget = ConnectionBudget::within(setting, descriptors);
            let writes: Vec<_> = std::iter::from_fn(|| budget.admit_write()).collect();
            assert_eq!((budget.connections, writes.len()), expected);
        }
    }
}
