//! Converts inline content to blocks, before a change that an inline file cannot take.
//!
//! A client that may read the file stores its content as a block. For any other, the leader does that.

use std::time::Instant;

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::{Code, InodeId, Reason};

use crate::boxed;
use crate::client::Client;
use crate::files::conversion_budget::ConversionBudget;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::{Attributes, Kind};
use crate::model::error::{Fault, protocol_fault};
use crate::model::options::ContentOptions;
use crate::model::place::Place;
use crate::model::wire;

/// The level from which the leader converts files.
const LEADER_CONVERSIONS_LEVEL: u32 = 5;

/// The form in which a file is stored, as far as the user can tell.
pub(super) enum StoredContent {
    Inline(Bytes),
    Blocks,
    /// The user may not read the file.
    Unreadable,
}

impl Client {
    /// Makes one attempt to convert files to blocks, and charges it to `budget`. A file that changes meanwhile stays as it is.
    #[boxed]
    pub(super) async fn convert_to_blocks(
        &self,
        places: &[&Place],
        options: ContentOptions,
        budget: &mut ConversionBudget,
    ) -> Result<(), Fault> {
        let mut missed = None;
        let mut lacks_leader = false;
        for place in places {
            match self.fetch_inline(place).await? {
                (file, StoredContent::Inline(content)) if !content.is_empty() => {
                    missed = self.store_as_blocks(place, &file, content, options).await?.or(missed);
                }
                (file, StoredContent::Unreadable) => lacks_leader |= !self.convert_at_leader(file.inode).await?,
                (_, StoredContent::Inline(_) | StoredContent::Blocks) => {}
            }
        }
        budget.record(missed, Instant::now());
        // Not at the first attempt, because a client that may read the file may have converted it meanwhile.
        if lacks_leader && budget.is_spent() {
            let message = "without read permission, a small file can outgrow its inline storage only from cluster level 5; \
                           see `ashlar admin upgrade`";
            return Err(Fault::refused(Code::Denied, message));
        }
        Ok(())
    }

    /// Replaces inline content with blocks. If it has changed meanwhile, this does nothing, and returns `content`.
    async fn store_as_blocks(
        &self,
        place: &Place,
        file: &Attributes,
        content: Bytes,
        options: ContentOptions,
    ) -> Result<Option<Bytes>, Fault> {
        // Inline content is durable, whatever level the change behind it asks for.
        let (blocks, edits) = self.store_pieces(file, 0, content.clone(), ContentOptions::default()).await?;
        let keep_mtime = ContentOptions { mtime: Some(file.mtime), ..options };
        match self.try_commit(place, &blocks, &edits, false, Some(content.clone()), keep_mtime).await {
            Ok(_) => {
                blocks.into_iter().for_each(|block| block.allocation.mark_committed());
                Ok(None)
            }
            // The content or the key has changed concurrently, and the caller retries.
            Err(fault) if fault.code() == Code::StoredOtherwise || fault.reason() == Some(Reason::KeyMismatch) => {
                Ok(Some(content))
            }
            // The block has gone with its session. The caller's own change may not depend on that session.
            Err(Fault::SessionLost) => Ok(None),
            Err(fault) => Err(fault),
        }
    }

    /// Waits until the leader has converted a file. Returns `false` if the level of the cluster does not allow that.
    async fn convert_at_leader(&self, inode: InodeId) -> Result<bool, Fault> {
        if !self.0.metadata.has_level(LEADER_CONVERSIONS_LEVEL).await {
            return Ok(false);
        }
        let request = Op::RequestConversion(v1::RequestConversion { inode: inode.get() });
        match self.0.metadata.call_leader(request).await {
            // The key of the file has changed during the conversion, and the caller retries.
            Err(fault) if fault.reason() == Some(Reason::KeyMismatch) => Ok(true),
            result => result.map(|_| true),
        }
    }

    /// Returns the attributes of a file, and its content if it is inline.
    #[boxed(Sync)]
    pub(super) async fn fetch_inline(&self, place: &Place) -> Result<(Attributes, StoredContent), Fault> {
        let open = v1::Open { place: Some(wire::place(place)), offset: 0, length: 0, ..Default::default() };
        match self.0.metadata.call(Op::Open(open), Scope::Read).await {
            Ok((Reply::Opened(opened), _)) => {
                let attributes = opened.attributes.ok_or_else(|| protocol_fault("an open file has no attributes"))?;
                let content = opened.inline.map_or(StoredContent::Blocks, |bytes| StoredContent::Inline(bytes.into()));
                Ok((wire::attributes(attributes)?, content))
            }
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) if fault.code() == Code::Denied => {
                let stat = Op::Stat(v1::Stat { place: Some(wire::place(place)), with_writers: false });
                let attributes = self.0.metadata.attributes(stat, Scope::Read).await?;
                match attributes.kind {
                    Kind::File => Ok((attributes, StoredContent::Unreadable)),
                    _ => Err(fault),
                }
            }
            Err(fault) => Err(fault),
        }
    }
}
