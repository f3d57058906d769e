//! Changes that are acknowledged before they are durable.

use bytes::Bytes;
use types::{ByteSize, InodeId};

use crate::boxed;
use crate::client::Client;
use crate::files::content::terms;
use crate::files::writer::{BackgroundUpload, StoredBlock, level};
use crate::model::attributes::Attributes;
use crate::model::error::Error;
use crate::model::options::ContentOptions;
use crate::model::place::Place;
use crate::model::placement::Copies;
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

    /// Makes `pieces` the content of an empty file as a deferred change, without waiting for the datanodes.
    ///
    /// Returns the new attributes, or `None` without any effect if the write cannot be deferred, for example because it
    /// exceeds 1 MiB. Pass the [`Copies`] of the file. The call waits while 32 uploads or 8 MiB are unfinished.
    ///
    /// A failed upload is retried as long as the session lasts. All later changes wait for it, including those that
    /// would free space, so do not use this method in a nearly full cluster.
    ///
    /// # Errors
    ///
    /// Fails without any effect if no block can be allocated, as [`Self::store_block`] does.
    #[boxed]
    pub async fn defer_write(
        &self,
        inode: InodeId,
        pieces: Vec<Bytes>,
        copies: Copies,
        options: ContentOptions,
    ) -> Result<Option<Attributes>, Error> {
        let Some(deferral) = self.0.metadata.deferral() else { return Ok(None) };
        let length = pieces.iter().map(|piece| piece.len() as u64).sum();
        let Some(slot) = deferral.reserve_upload(inode, length).await else { return Ok(None) };
        let error = |fault| Error::new("write", inode, fault);
        let client = self.for_blocks_of(inode).under_session(slot.session);
        // Allocated before the acknowledgement, because safe mode refuses allocations and recalls the delegation.
        let first = client.0.spares.take(&client, copies, &[]).await.map_err(error)?;
        let Some((write, attributes)) = deferral.queue_write(&self.0.metadata, slot, terms(options)) else {
            return Ok(None);
        };
        let upload = BackgroundUpload { client, pieces, copies, level: level(self, options.durability) };
        self.0.tasks.spawn(async move {
            let block = write.dropped.run_until_cancelled(upload.run(first)).await.flatten();
            let deferral = upload.client.0.metadata.deferral().expect("deferral is never disabled");
            if deferral.finish_upload(&write, block.as_ref().map(StoredBlock::to_wire))
                && let Some(block) = block
            {
                block.allocation.mark_committed();
            }
        });
        wire::attributes(attributes).map(Some).map_err(error)
    }

    /// Returns the number and the total length of the [deferred writes](Self::defer_write) that have waited for
    /// datanodes for five seconds or more.
    pub fn stalled_writes(&self) -> (usize, ByteSize) {
        let (count, bytes) = self.0.metadata.deferral().map(|deferral| deferral.slow_uploads()).unwrap_or_default();
        (count, ByteSize::new(bytes))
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

    /// Returns the delegated directories that have lost changes since the last call, each with the number lost.
    pub fn take_lost_changes(&self) -> Vec<(InodeId, usize)> {
        self.0.metadata.deferral().map(|deferral| deferral.take_lost_changes()).unwrap_or_default()
    }

    /// Returns the number of deferred changes that were lost or are not committed yet.
    pub fn uncommitted_changes(&self) -> usize {
        self.0.metadata.deferral().map_or(0, |deferral| deferral.uncommitted())
    }
}
