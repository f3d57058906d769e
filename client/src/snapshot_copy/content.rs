//! Copies the content of files: whole new ones, and the ranges of changed ones whose extents differ.

use std::ops::Range;

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use types::{Code, InodeId, Name};

use super::bandwidth::Bandwidth;
use super::progress::TransferProgress;
use super::ranges::{ChangedRange, ChangedRanges, RangeBatch};
use super::state::{Xattrs, read_xattrs};
use crate::boxed;
use crate::client::Client;
use crate::files::content::{Edit, max_block_length};
use crate::files::reader::FileReader;
use crate::files::status::InodeStatus;
use crate::model::attributes::{Attributes, Durability};
use crate::model::error::Error;
use crate::model::options::{ContentOptions, CreateOptions, XattrMode};
use crate::objects::CUSTOMER_KEY_MARK;

/// The maximum number of concurrent batches of one file. Each becomes one block and one commit.
const CONCURRENT_BATCHES: usize = 4;

/// The two ends of a copy.
#[derive(Clone, Copy)]
pub(super) struct ContentCopier<'a> {
    pub(super) source: &'a Client,
    pub(super) target: &'a Client,
    /// Whether both are one connection. Copies then share blocks, and keep the replication of their originals.
    pub(super) shares_blocks: bool,
    pub(super) bandwidth: &'a Bandwidth,
    pub(super) progress: &'a TransferProgress,
}

impl ContentCopier<'_> {
    /// Creates a copy of a file. It appears under its name only when it is complete.
    #[boxed]
    pub(super) async fn create(&self, status: &InodeStatus, place: (InodeId, Name)) -> Result<Attributes, Error> {
        let original = &status.attributes;
        let length = original.length.get();
        let options = CreateOptions {
            mode: original.mode & 0o777,
            uid: Some(original.uid),
            gid: Some(original.gid),
            replication: self.shares_blocks.then_some(original.replication),
            block_size: self.shares_blocks.then_some(original.block_size),
            // A later run would not copy the file again.
            durability: Some(Durability::Close),
            atomic: true,
            mtime: Some(original.mtime),
            size_hint: Some(length),
            ..CreateOptions::default()
        };
        if status.has_customer_key {
            let mut marks = read_xattrs(self.source, original).await?;
            marks.retain(|name, _| name.starts_with(CUSTOMER_KEY_MARK));
            return self.create_sparse(&self.source.open(original.inode).await?, place, options, marks).await;
        }
        if self.shares_blocks {
            match self.target.copy(original.inode, place.clone(), options.clone()).await {
                Err(error) if is_still_written(&error) => {}
                result => return result.inspect(|_| self.progress.add_bytes(length)),
            }
        }
        let mut reader = self.source.open(original.inode).await?;
        if original.holes.get() > 0 {
            return ContentCopier { shares_blocks: false, ..*self }
                .create_sparse(&reader, place, options, Xattrs::new())
                .await;
        }
        if length <= self.bandwidth.piece() {
            self.admit(length).await;
            return self.target.put(place, reader.bytes_at(0, length as usize).await?, options).await;
        }
        let mut writer = self.target.create(place, options).await?;
        while let Some(chunk) = reader.next_chunk().await? {
            self.admit(chunk.len() as u64).await;
            writer.write(chunk).await?;
        }
        writer.close().await
    }

    /// Copies the ranges of a file that have data. The copy gets `xattrs` before it has a name.
    async fn create_sparse(
        &self,
        reader: &FileReader,
        place: (InodeId, Name),
        options: CreateOptions,
        xattrs: Xattrs,
    ) -> Result<Attributes, Error> {
        let writer = self.target.create_sparse(place, options).await?;
        let fill = async {
            for (name, value) in &xattrs {
                self.target.set_xattr(writer.attributes().inode, name, value, XattrMode::Any).await?;
            }
            self.copy_changes(None, reader, writer.attributes()).await
        };
        match fill.await {
            Ok(()) => writer.close(reader.attributes().length.get()).await,
            Err(error) => {
                writer.abort().await;
                Err(error)
            }
        }
    }

    /// Updates a copy from the content of `old` to the content of `new`. Both are one file in two snapshots.
    #[boxed]
    pub(super) async fn update(&self, old: InodeId, new: InodeId, copy: &Attributes) -> Result<(), Error> {
        let (old, new) = tokio::try_join!(self.source.open(old), self.source.open(new))?;
        let length = new.attributes().length.get();
        let options = ContentOptions::default();
        if new.inline_content().is_some() && new.inline_content() == old.inline_content() {
            return Ok(());
        }
        let old = Some(&old).filter(|old| old.inline_content().is_none() && new.inline_content().is_none());
        if old.is_none() {
            self.target.truncate(copy.inode, 0, options).await?;
        }
        self.copy_changes(old, &new, copy).await?;
        if old.is_none_or(|old| old.attributes().length.get() != length) {
            self.target.truncate(copy.inode, length, options).await?;
        }
        Ok(())
    }

    /// Writes the ranges in which `new` differs from `old`, or from an empty file.
    async fn copy_changes(&self, old: Option<&FileReader>, new: &FileReader, copy: &Attributes) -> Result<(), Error> {
        if let Some(content) = new.inline_content() {
            self.admit(content.len() as u64).await;
            return self.target.write_at(copy.inode, 0, content.clone(), ContentOptions::default()).await.map(drop);
        }
        let max_batch_bytes = self.bandwidth.piece().min(max_block_length(copy) as u64);
        let mut changes = ChangedRanges::new(old, new).await?;
        // Copy the first batch before the others, since it may convert an inline copy to blocks.
        let Some(first_batch) = changes.next_batch(max_batch_bytes).await? else { return Ok(()) };
        self.copy_batch(new, first_batch, copy).await?;
        let batches = stream::try_unfold(changes, |mut changes| async move {
            Ok::<_, Error>(changes.next_batch(max_batch_bytes).await?.map(|batch| (batch, changes)))
        });
        batches.try_for_each_concurrent(CONCURRENT_BATCHES, |batch| self.copy_batch(new, batch, copy)).await
    }

    #[boxed]
    async fn copy_batch(&self, reader: &FileReader, batch: RangeBatch, copy: &Attributes) -> Result<(), Error> {
        let mut data_ranges = Vec::new();
        for ChangedRange { range, is_hole } in batch.ranges {
            if is_hole {
                self.punch(copy, &range).await?;
            } else if !self.shares_blocks || !self.share_range(reader, &range, copy).await? {
                data_ranges.push(range);
            }
        }
        if data_ranges.is_empty() {
            return Ok(());
        }
        self.admit(data_ranges.iter().map(|range| range.end - range.start).sum()).await;
        let content = reader.read_ranges(&data_ranges, &batch.extents).await?;
        match self.write_packed(content.clone(), &data_ranges, copy).await {
            // One commit replaces a limited number of extents. Punching works in steps.
            Err(error) if error.code() == Code::TooLarge => {
                for range in &data_ranges {
                    self.punch(copy, range).await?;
                }
                self.write_packed(content, &data_ranges, copy).await
            }
            result => result,
        }
    }

    /// Stores ranges in one block, and commits them at once.
    async fn write_packed(&self, content: Bytes, ranges: &[Range<u64>], copy: &Attributes) -> Result<(), Error> {
        let mut edits = Vec::with_capacity(ranges.len());
        let mut block_offset = 0;
        for range in ranges {
            let length = range.end - range.start;
            edits.push(Edit::Block { offset: range.start, length, block: 0, block_offset });
            block_offset += length;
        }
        let block = self.target.for_blocks_of(copy.inode).store_block(content, copy.copies(), None).await?;
        self.target.commit(copy.inode, vec![block], &edits, false, ContentOptions::default()).await.map(drop)
    }

    /// Clones a range into the copy. Returns `false` if one of its blocks is still being written.
    async fn share_range(&self, reader: &FileReader, range: &Range<u64>, copy: &Attributes) -> Result<bool, Error> {
        let from = reader.attributes().inode;
        let length = range.end - range.start;
        match self
            .target
            .clone_range(from, (range.start, length), copy.inode, range.start, ContentOptions::default())
            .await
        {
            Err(error) if is_still_written(&error) => Ok(false),
            result => result.inspect(|_| self.progress.add_bytes(length)).map(|_| true),
        }
    }

    async fn punch(&self, copy: &Attributes, range: &Range<u64>) -> Result<(), Error> {
        self.target.punch(copy.inode, range.start, range.end - range.start, ContentOptions::default()).await.map(drop)
    }

    async fn admit(&self, bytes: u64) {
        self.bandwidth.admit(bytes).await;
        self.progress.add_bytes(bytes);
    }
}

/// Returns whether sharing failed because a block that was open in the snapshot is still being written.
fn is_still_written(error: &Error) -> bool {
    error.code() == Code::InvalidArgument
}
