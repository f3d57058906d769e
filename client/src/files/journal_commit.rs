//! Commits the writes that a [`FileJournal`] has made durable.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;

use super::content::{Edit, Written, write_extents};
use super::writer::{FileJournal, StoredBlock, journal};
use crate::client::Client;
use crate::metadata::Scope;
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::options::ContentOptions;
use crate::model::wire;

impl FileJournal {
    /// Commits edits like [`Client::commit`], with the rights of `writer`, and marks the records before `checkpoint` as committed.
    ///
    /// # Errors
    ///
    /// Fails with [`LeaseLost`](types::Code::LeaseLost) or [`SessionExpired`](types::Code::SessionExpired) if the leader has taken the journal away. Its durable records are then
    /// part of the file and must not be written again.
    pub async fn commit(
        &self,
        writer: &Client,
        (blocks, edits): (Vec<StoredBlock>, &[Edit]),
        checkpoint: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let inode = self.block.inode();
        let committed = async {
            if blocks.iter().any(|block| block.allocation.session != self.session) {
                return Err(Fault::SessionLost);
            }
            let write = write_extents(&inode.into(), &blocks, edits, options)?;
            let attributes =
                journal::checkpoint(&writer.0.metadata, (self.block, self.session), checkpoint, Some(write)).await?;
            blocks.into_iter().for_each(|block| block.allocation.mark_committed());
            Ok(attributes)
        };
        committed.await.map_err(|fault| Error::new("write", inode, fault))
    }

    /// Waits for the replay of a journal that was handed over or taken away, and returns the file as the replay left it.
    /// [`Written::offset`] is the length of the journal up to which its records are part of the file.
    ///
    /// Returns `None` if the cluster does not report that: below level 5, after a day, or if the file is gone or inaccessible.
    pub async fn replay_outcome(&self) -> Option<Written> {
        let file = Some(wire::inode(self.block.inode()));
        let find = Op::FindOutcome(v1::FindOutcome { file, journal: Some(self.block.into()), ..Default::default() });
        let Reply::Written(written) = self.client.0.metadata.call(find, Scope::Read).await.ok()?.0 else { return None };
        Some(Written { attributes: wire::attributes(written.attributes?).ok()?, offset: written.offset })
    }
}
