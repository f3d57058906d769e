//! Appends the data of packets to a file.
//!
//! The bytes before a flush are stored in the cheapest form that can hold them: inline, as the first block of an empty
//! file, or through a stream. The first two take one commit and are always synced. A stream takes four.

use bytes::Bytes;
use client::{Code, Copies, FileWriter, InodeId, NamedWriter};
use futures::FutureExt as _;
use futures::future::{self, BoxFuture};

use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::BlockClaims;

/// The maximum length of a first block that is stored without a stream.
const MAX_FIRST_BLOCK: u64 = 1 << 20;
/// The distance between the flushes that a stream starts by itself. It is the size of a packet to the datanodes, so
/// these flushes send nothing of their own.
const FLUSH_INTERVAL: u64 = 1 << 20;

/// The completion of a flush that has started.
pub(super) type FlushCompletion = BoxFuture<'static, Result<(), client::Error>>;

/// The end of a file, to which packets are appended.
pub(super) struct FileTail {
    writer: NamedWriter,
    inode: InodeId,
    inline_max: u64,
    /// The copies of the file, while it is empty and can take a first block.
    first_block: Option<Copies>,
    /// The offset of `collected` in the file, or the offset at which the block of the stream begins.
    start: u64,
    /// The bytes that wait for the next flush. It is empty while there is a stream.
    collected: Vec<Bytes>,
    stream: Option<FileWriter>,
}

impl FileTail {
    pub(super) fn new(writer: NamedWriter, claims: &BlockClaims, inline_max: u64) -> Self {
        Self {
            writer,
            inode: InodeId::new(claims.inode),
            inline_max: inline_max.min(claims.length),
            first_block: first_block_copies(claims),
            start: claims.start,
            collected: Vec::new(),
            stream: None,
        }
    }

    /// Returns whether the file may still be stored as a single block.
    pub(super) fn collects_first_block(&self) -> bool {
        self.first_block.is_some()
    }

    fn collected_end(&self) -> u64 {
        self.start + self.collected.iter().map(|piece| piece.len() as u64).sum::<u64>()
    }

    /// Opens the stream, unless it is open, and moves the collected bytes into it.
    pub(super) async fn open_stream(&mut self) -> Result<()> {
        if self.stream.is_some() {
            return Ok(());
        }
        let stream = self.stream.insert(self.writer.stream(self.inode).await?);
        let mut offset = self.start;
        // The block of a stream begins with the inline content.
        self.start = if stream.position() <= self.inline_max { 0 } else { stream.position() };
        self.first_block = None;
        for piece in std::mem::take(&mut self.collected) {
            stream.write_all(&new_bytes(stream.position(), offset, &piece)?).await?;
            offset += piece.len() as u64;
        }
        Ok(())
    }

    /// Appends the part of `data` that the file lacks.
    ///
    /// Every [`FLUSH_INTERVAL`] bytes, it starts and returns a flush that covers the data of all earlier calls, on disk
    /// if `sync` is set.
    pub(super) async fn write(&mut self, offset: u64, data: &Bytes, sync: bool) -> Result<Option<FlushCompletion>> {
        let limit = if self.collects_first_block() { MAX_FIRST_BLOCK } else { self.inline_max };
        let end = self.collected_end();
        if offset > end || offset + data.len() as u64 > limit {
            self.open_stream().await?;
        }
        let Some(stream) = &mut self.stream else {
            self.collected.extend(Some(new_bytes(end, offset, data)?).filter(|piece| !piece.is_empty()));
            return Ok(None);
        };
        let mut data = new_bytes(stream.position(), offset, data)?;
        let mut flush = None;
        if let Some(length) = bytes_before_flush(stream.position() - self.start, data.len()) {
            stream.write_all(&data.split_to(length)).await?;
            flush = Some(stream.start_flush(sync).await?.boxed());
        }
        stream.write_all(&data).await?;
        Ok(flush)
    }

    /// Starts a flush of all data, to disk if `sync` is set.
    pub(super) async fn start_flush(&mut self, sync: bool) -> Result<FlushCompletion> {
        self.store_collected().await?;
        Ok(match &mut self.stream {
            Some(stream) => stream.start_flush(sync).await?.boxed(),
            None => future::ok(()).boxed(),
        })
    }

    /// Commits the collected bytes, or moves them into a stream if the file cannot take them otherwise.
    async fn store_collected(&mut self) -> Result<()> {
        if self.collected.is_empty() {
            return Ok(());
        }
        let end = self.collected_end();
        let is_stored = match self.first_block.take().filter(|_| end > self.inline_max) {
            Some(copies) => self.store_first_block(copies).await?,
            None => self.store_inline().await?,
        };
        if !is_stored {
            return self.open_stream().await;
        }
        self.collected.clear();
        self.start = end;
        Ok(())
    }

    /// Stores the collected bytes inline. Returns `false` if they need a stream.
    async fn store_inline(&mut self) -> Result<bool> {
        match self.writer.write_inline(self.inode, self.start, self.collected.concat().into()).await {
            Ok(()) => Ok(true),
            Err(error) if matches!(error.code(), Code::StoredOtherwise | Code::TooLarge | Code::LeaseLost) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Stores the collected bytes as the first block. Returns `false` if they need a stream.
    async fn store_first_block(&mut self, copies: Copies) -> Result<bool> {
        let Err(error) = self.writer.write_first_block(self.inode, self.collected.clone(), copies).await else {
            return Ok(true);
        };
        // A stream still works if the session of the block has ended, the replication was raised, or the user can no
        // longer reach the directory.
        if !matches!(error.code(), Code::SessionExpired | Code::NoDatanodes | Code::Denied) {
            return Err(error.into());
        }
        // The client may have moved to another gateway meanwhile, which a stream would fence.
        let (file, grant) = self.writer.file_and_grant(self.inode, false).await?;
        let is_replaced = file.length.get() > 0 || grant.is_some_and(|grant| grant.has_streamed);
        if is_replaced { Err(error.into()) } else { Ok(false) }
    }

    /// Commits the length of the stream, if there is one.
    pub(super) async fn commit(&mut self) -> Result<()> {
        let Some(stream) = &mut self.stream else { return Ok(()) };
        Ok(stream.flush().await?)
    }

    /// Stores and commits all data, and returns the lease to the writer.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.store_collected().await?;
        self.close_stream().await
    }

    /// Commits the block of the stream, if there is one, and returns the lease to the writer.
    pub(super) async fn close_stream(&mut self) -> Result<()> {
        let Some(stream) = self.stream.take() else { return Ok(()) };
        Ok(stream.close().await.map(drop)?)
    }
}

/// Returns the copies for the first block of a file. A grant shows that the cluster has the level for such a block.
fn first_block_copies(claims: &BlockClaims) -> Option<Copies> {
    let replication = claims.replication?.try_into().ok()?;
    let spread = claims.spread.as_deref().map(str::parse).transpose().ok()?;
    (claims.start == 0 && claims.grant.is_some()).then_some(Copies { replication, spread })
}

/// Returns the part of `data` beyond `end`. Clients repeat a partial chunk after a flush, and packets after a failure.
fn new_bytes(end: u64, offset: u64, data: &Bytes) -> Result<Bytes> {
    let gap = || ExceptionClass::Io.with(format!("a packet begins at {offset}, behind the end of the file"));
    let known = end.checked_sub(offset).ok_or_else(gap)?;
    Ok(data.slice(known.min(data.len() as u64) as usize..))
}

/// Returns how many of the next `length` bytes of a block precede a flush, if one is due among them.
fn bytes_before_flush(written: u64, length: usize) -> Option<usize> {
    let distance = (written.max(1).next_multiple_of(FLUSH_INTERVAL) - written) as usize;
    (distance < length).then_some(distance)
}

#[cfg(test)]
mod tests {
    use client::Spread;

    use super::*;

    #[test]
    fn repeated_bytes_are_skipped_and_gaps_refused() {
        let results = [9, 10, 12, 14, 99].map(|end| new_bytes(end, 10, &"data".into()).ok());
        assert_eq!(results, [None, Some("data"), Some("ta"), Some(""), Some("")].map(|text| text.map(Bytes::from)));
    }

    #[test]
    fn each_interval_is_flushed_once() {
        for length in [65_024, 65_536] {
            let offsets = (0..50).map(|index| index * length as u64);
            let flushes = offsets.filter_map(|offset| Some(offset + bytes_before_flush(offset, length)? as u64));
            assert_eq!(flushes.collect::<Vec<_>>(), [1 << 20, 2 << 20, 3 << 20]);
        }
    }

    #[test]
    fn first_block_needs_an_empty_file_a_grant_and_known_copies() {
        let spread = Some(Spread::Wide.to_string());
        let claims = BlockClaims { grant: Some(1), replication: Some(2), spread, ..BlockClaims::default() };
        assert_eq!(first_block_copies(&claims), Some(Copies { replication: 2, spread: Some(Spread::Wide) }));
        for other in [
            BlockClaims { start: 1, ..claims.clone() },
            BlockClaims { grant: None, ..claims.clone() },
            BlockClaims { replication: None, ..claims.clone() },
            BlockClaims { spread: Some("unknown".to_owned()), ..claims },
        ] {
            assert_eq!(first_block_copies(&other), None, "{other:?}");
        }
    }
}
