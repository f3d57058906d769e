//! Copies the content of files: whole new ones, and the ranges of changed ones whose extents differ.

use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join_all;
use types::{Code, InodeId, Name};

use super::progress::TransferProgress;
use super::ranges::{ChangedRange, ChangedRanges};
use crate::client::Client;
use crate::files::reader::FileReader;
use crate::model::attributes::Attributes;
use crate::model::error::Error;
use crate::model::options::{ContentOptions, CreateOptions};

/// The longest piece of a changed range, which becomes a block. Less than twice as much of one file is in memory.
const CHUNK: u64 = 8 << 20;

/// The two ends of a copy.
#[derive(Clone, Copy)]
pub(super) struct ContentCopier<'a> {
    pub(super) source: &'a Client,
    pub(super) target: &'a Client,
    /// Whether both are one connection. Copies then share blocks, and keep the replication and the storage class of their originals.
    pub(super) shares_blocks: bool,
    pub(super) progress: &'a TransferProgress,
}

impl ContentCopier<'_> {
    /// Creates a copy of a file. It appears under its name only when it is complete.
    pub(super) async fn create(&self, original: &Attributes, place: (InodeId, Name)) -> Result<Attributes, Error> {
        let class = match self.shares_blocks {
            true => self.source.link_status(original.inode).await?.storage_class,
            false => None,
        };
        let target = &self.target.storing_in(class.map(Into::into));
        ContentCopier { target, ..*self }.create_file(original, place).await
    }

    async fn create_file(&self, original: &Attributes, place: (InodeId, Name)) -> Result<Attributes, Error> {
        let length = original.length.get();
        let options = CreateOptions {
            mode: original.mode & 0o777,
            uid: Some(original.uid),
            gid: Some(original.gid),
            replication: self.shares_blocks.then_some(original.replication),
            block_size: self.shares_blocks.then_some(original.block_size),
            atomic: true,
            mtime: Some(original.mtime),
            size_hint: Some(length),
            ..CreateOptions::default()
        };
        if self.shares_blocks {
            match self.target.copy(original.inode, place.clone(), options.clone()).await {
                Err(error) if is_still_written(&error) => {}
                copied => return copied.inspect(|_| self.progress.add_bytes(length)),
            }
        }
        let mut reader = self.source.open(original.inode).await?;
        if original.holes.get() > 0 {
            return self.create_sparse(&reader, place, options).await;
        }
        if length <= CHUNK {
            return self.target.put(place, self.read(&reader, 0..length).await?, options).await;
        }
        let mut writer = self.target.create(place, options).await?;
        while let Some(chunk) = reader.next_chunk().await? {
            self.progress.add_bytes(chunk.len() as u64);
            writer.write(chunk).await?;
        }
        writer.close().await
    }

    async fn create_sparse(
        &self,
        reader: &FileReader,
        place: (InodeId, Name),
        options: CreateOptions,
    ) -> Result<Attributes, Error> {
        let writer = self.target.create_sparse(place, options).await?;
        let copied = async {
            let mut changes = ChangedRanges::new(None, reader).await?;
            while let Some(batch) = changes.next_batch(CHUNK).await? {
                for chunk in batch.into_iter().flat_map(|change| chunks(change.range)) {
                    writer.write_at(chunk.start, self.read(reader, chunk).await?).await?;
                }
            }
            Ok(())
        };
        match copied.await {
            Ok(()) => writer.close(reader.attributes().length.get()).await,
            Err(error) => {
                writer.abort().await;
                Err(error)
            }
        }
    }

    /// Changes a copy that has the content of `old` so that it has that of `new`. Both are one file in two snapshots.
    pub(super) async fn update(&self, old: InodeId, new: InodeId, copy: InodeId) -> Result<(), Error> {
        let (old, new) = (self.source.open(old).await?, self.source.open(new).await?);
        let (length, options) = (new.attributes().length.get(), ContentOptions::default());
        if new.inline_content().is_some() && new.inline_content() == old.inline_content() {
            return Ok(());
        }
        let old = Some(&old).filter(|old| old.inline_content().is_none() && new.inline_content().is_none());
        if old.is_none() {
            self.target.truncate(copy, 0, options).await?;
        }
        let mut changes = ChangedRanges::new(old, &new).await?;
        // The first range goes alone, since it may convert an inline copy into blocks.
        let mut batch_bytes = 0;
        while let Some(batch) = changes.next_batch(batch_bytes).await? {
            try_join_all(batch.into_iter().map(|change| self.apply(&new, change, copy))).await?;
            batch_bytes = if self.shares_blocks { 0 } else { CHUNK };
        }
        if old.is_none_or(|old| old.attributes().length.get() != length) {
            self.target.truncate(copy, length, options).await?;
        }
        Ok(())
    }

    async fn apply(&self, reader: &FileReader, change: ChangedRange, copy: InodeId) -> Result<(), Error> {
        let ChangedRange { range, is_hole } = change;
        let length = range.end - range.start;
        let options = ContentOptions::default();
        if is_hole {
            return self.target.punch(copy, range.start, length, options).await.map(drop);
        }
        if self.shares_blocks {
            match self
                .target
                .clone_range(reader.attributes().inode, (range.start, length), copy, range.start, options)
                .await
            {
                Err(error) if is_still_written(&error) => {}
                cloned => return cloned.map(|_| self.progress.add_bytes(length)),
            }
        }
        for chunk in chunks(range) {
            self.target.write_at(copy, chunk.start, self.read(reader, chunk).await?, options).await?;
        }
        Ok(())
    }

    async fn read(&self, reader: &FileReader, range: Range<u64>) -> Result<Bytes, Error> {
        let mut buffer = vec![0; (range.end - range.start) as usize];
        reader.read_at(range.start, &mut buffer).await?;
        self.progress.add_bytes(buffer.len() as u64);
        Ok(buffer.into())
    }
}

/// A block that was open in the snapshot cannot be shared until its writer has finished it.
fn is_still_written(error: &Error) -> bool {
    error.code() == Code::InvalidArgument
}

fn chunks(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    range.step_by(CHUNK as usize).map(move |start| start..end.min(start + CHUNK))
}
