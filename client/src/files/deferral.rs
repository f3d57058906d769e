//! Changes that are acknowledged before they are durable.

use types::InodeId;

use crate::client::Client;
use crate::model::error::Error;
use crate::model::place::Place;
use crate::model::wire;

impl Client {
    /// Enables deferred changes: this client and its clones acknowledge changes immediately and commit them in the
    /// background, in order.
    ///
    /// It must be called within a tokio runtime, before the first change.
    ///
    /// A change is deferred only if its place is an inode, or a directory inode and one name, in a directory that no
    /// other client uses. It is durable after [`Self::sync_changes`], and normally within a second. Other clients never
    /// see an older state, because they wait for the commit. The totals in
    /// [`Attributes::usage`](crate::Attributes::usage) may lag behind.
    ///
    /// A file that has lost a change cannot be renamed or linked until `sync_changes` has returned the loss.
    pub fn defer_changes(&self) {
        self.0.metadata.defer_changes(wire::principal(&self.0.config.user));
    }

    /// Lets the client defer changes of existing files that are addressed by their inode.
    ///
    /// Such a change needs the delegation of a directory that it does not name. `locate` returns the directory inode
    /// and the name of a file, the inode itself for a directory that is worth delegating, or `None`. It must not block.
    /// A wrong place costs requests, but never changes a result.
    ///
    /// Only the first call after [`Self::defer_changes`] has an effect.
    pub fn set_inode_locator(&self, locate: impl Fn(InodeId) -> Option<Place> + Send + Sync + 'static) {
        if let Some(deferral) = self.0.metadata.deferral() {
            deferral.set_locator(locate);
        }
    }

    /// Reports whether the end of this process would lose a deferred change unnoticed, so that the caller can record that
    /// for a successor.
    ///
    /// `report` is called with `true` before a deferred change is acknowledged, and with `false` once all are committed
    /// or [`Self::sync_changes`] has returned their loss. It must neither block nor use this client.
    ///
    /// It replaces an earlier function, and has no effect before [`Self::defer_changes`].
    pub fn observe_pending_changes(&self, report: impl FnMut(bool) + Send + 'static) {
        if let Some(deferral) = self.0.metadata.deferral() {
            deferral.set_pending_observer(report);
        }
    }

    /// Waits until all deferred changes are durable.
    ///
    /// # Errors
    ///
    /// Fails once if a change to this file or directory was lost, and once for any other loss that no call has
    /// reported. The code is `Code::QuotaExceeded` if a quota caused the loss, and `Code::LeaseLost` otherwise.
    pub async fn sync_changes(&self, inode: InodeId) -> Result<(), Error> {
        let Some(deferral) = self.0.metadata.deferral() else { return Ok(()) };
        deferral.sync(&self.0.metadata, inode).await.map_err(|fault| Error::new("sync", inode, fault))
    }

    /// Like [`Self::sync_changes`], for a program that may share this client with others: a loss that it returns also fails
    /// the next call of `sync_changes`.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Self::sync_changes`].
    pub async fn sync_file_changes(&self, file: InodeId) -> Result<(), Error> {
        let Some(deferral) = self.0.metadata.deferral() else { return Ok(()) };
        deferral.sync_file(&self.0.metadata, file).await.map_err(|fault| Error::new("sync", file, fault))
    }

    /// Returns a future that ends when the changes that are deferred now are committed or lost, or `None` if there are
    /// none. Unlike [`Self::sync_changes`], it neither hastens the commit nor counts as the report of a loss.
    ///
    /// The future fails if `file` has lost a change.
    pub fn outcome_of_changes(&self, file: InodeId) -> Option<impl Future<Output = Result<(), Error>> + Send + use<>> {
        let outcome = self.0.metadata.deferral()?.clone().outcome(file)?;
        Some(async move { outcome.await.map_err(|fault| Error::new("commit", file, fault)) })
    }

    /// Treats `files` as if this client had lost changes of them. It is for the successor of a process that ended with
    /// deferred changes, and has no effect before [`Self::defer_changes`].
    pub fn add_lost_changes(&self, files: Vec<InodeId>) {
        if let Some(deferral) = self.0.metadata.deferral() {
            deferral.add_losses(files);
        }
    }

    /// Returns the delegated directories that have lost changes since the last call, each with the number lost.
    pub fn take_lost_changes(&self) -> Vec<(InodeId, usize)> {
        self.0.metadata.deferral().map(|deferral| deferral.take_lost_changes()).unwrap_or_default()
    }

    /// Returns the number of deferred changes that were lost or are not committed yet.
    pub fn uncommitted_changes(&self) -> usize {
        self.0.metadata.deferral().map_or(0, |deferral| deferral.uncommitted())
    }
}
