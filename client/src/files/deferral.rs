//! Changes that are acknowledged before they are durable.

use types::InodeId;

use crate::client::Client;
use crate::model::error::Error;
use crate::model::wire;

impl Client {
    /// Lets this client and its clones answer changes at once and commit them in the background, in order. Must be called on a runtime,
    /// before any change is made.
    ///
    /// That holds for places that are given as an inode, or as a directory and one name, in directories that no other client uses. Such a
    /// change is durable after [`Self::sync_changes`], and normally within a second. Other clients never see an older state: they wait for
    /// the commit. The sums in [`Attributes::usage`](crate::Attributes::usage) may be older.
    pub fn defer_changes(&self) {
        self.0.metadata.defer_changes(wire::principal(&self.0.config.user));
    }

    /// Waits until all deferred changes are durable.
    ///
    /// # Errors
    /// Once if a change of this file or directory was lost, and once for any other loss that no call has reported.
    pub async fn sync_changes(&self, inode: InodeId) -> Result<(), Error> {
        let Some(deferral) = self.0.metadata.deferral() else { return Ok(()) };
        deferral.sync(&self.0.metadata, inode).await.map_err(|fault| Error::new("sync", inode, fault))
    }

    /// Returns the delegated directories that have lost changes since the last call, each with their number.
    pub fn take_lost_changes(&self) -> Vec<(InodeId, usize)> {
        self.0.metadata.deferral().map(|deferral| deferral.take_lost_changes()).unwrap_or_default()
    }

    /// Returns how many deferred changes were lost so far or are not committed yet.
    pub fn uncommitted_changes(&self) -> usize {
        self.0.metadata.deferral().map_or(0, |deferral| deferral.uncommitted())
    }
}
