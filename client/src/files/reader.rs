//! Reads a file sequentially with read-ahead, or at arbitrary offsets.

mod attempt;
mod blocks;
mod choice;
mod flushed;
mod gather;
mod local;
mod map;
mod on_demand;
mod race;
mod range;
mod read_ahead;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use proto::v1;
use transfer::frame::MAX_DATA;

use crate::client::Client;
use crate::model::attributes::Attributes;
use crate::model::content_pin::ContentPin;
use crate::model::error::{Error, Fault};
use crate::model::place::Place;
use crate::model::wire::LocatedExtent;
pub(crate) use attempt::read_replica;
use blocks::ReaderFileState;
pub(crate) use blocks::{FirstPage, fetch_block_map};
pub(crate) use flushed::flushed_length;
use map::MapPiece;
use read_ahead::ReadAheadStream;

/// A file that is open for reading, created by [`Client::open`] or [`Client::open_pinned`].
///
/// The reader keeps the length that the file had when it was opened.
#[derive(Debug)]
pub struct FileReader {
    file: Arc<ReaderFileState>,
    position: u64,
    /// The offset at which sequential reads end. Defaults to the length of the file.
    end: u64,
    /// The bytes at `position` that were received but not returned yet.
    buffered: Bytes,
    /// The read-ahead, which continues after `buffered`.
    ahead: Option<ReadAheadStream>,
    is_on_demand: bool,
}

impl FileReader {
    pub(crate) async fn open(client: Client, place: Place) -> Result<Self, Error> {
        let page = FirstPage::fetch(&client, &place, 0).await;
        let reader = page.and_then(|page| Self::from_page(client, &place, page, None));
        reader.map_err(|fault| Error::new("open", &place, fault))
    }

    /// Opens a file and pins its current content. `length` is the flushed length, which may exceed the committed one.
    pub(crate) async fn open_pinned(client: Client, place: Place, length: u64) -> Result<Self, Error> {
        let reader = FirstPage::fetch(&client, &place, length).await.and_then(|page| {
            let pin = ContentPin::from_opened(&page.opened);
            Self::from_page(client, &place, page, Some(pin))
        });
        reader.map_err(|fault| Error::new("open", &place, fault))
    }

    pub(crate) fn from_page(
        client: Client,
        place: &Place,
        page: FirstPage,
        pin: Option<ContentPin>,
    ) -> Result<Self, Fault> {
        ReaderFileState::new(client, place.to_string(), page, pin).map(Self::new)
    }

    /// Creates a reader for an object from the namenode's reply, without another request.
    pub(crate) fn from_object(
        client: Client,
        subject: String,
        attributes: Attributes,
        opened: v1::Opened,
    ) -> Result<Self, Fault> {
        ReaderFileState::object(client, subject, attributes, opened)
            .map(|file| Self::new(file).with_local_reads_on_demand())
    }

    fn new(file: impl Into<Arc<ReaderFileState>>) -> Self {
        let file = file.into();
        let end = file.length();
        Self { file, position: 0, end, buffered: Bytes::new(), ahead: None, is_on_demand: false }
    }

    /// Makes sequential reads of replicas on this machine run on the caller's task, with only the kernel's read-ahead.
    ///
    /// That takes less CPU time and memory, but one reader uses only one core. It suits a server that sends the bytes to a socket.
    #[must_use]
    pub fn with_local_reads_on_demand(self) -> Self {
        Self { is_on_demand: true, ..self }
    }

    /// Ends sequential reads, and their read-ahead, at the offset `end` or at the end of the file.
    pub fn limit(&mut self, end: u64) {
        self.end = end.min(self.file.length());
        self.buffered = Bytes::new();
        self.ahead = None;
    }

    /// Returns the attributes that the file had when it was opened.
    pub fn attributes(&self) -> &Attributes {
        &self.file.attributes
    }

    /// Returns whether the reader has the whole content in memory, so that reading needs no request.
    pub fn is_inline(&self) -> bool {
        self.file.inline().is_some()
    }

    /// Returns another reader at offset 0, which shares the block map and the content in memory. It sends no request.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        Self::new(self.file.clone())
    }

    /// Reads the whole file into memory, and returns a reader at offset 0 that needs no further request.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::read`].
    pub async fn load(&self) -> Result<Self, Error> {
        let mut content = vec![0; self.file.length() as usize];
        self.read_at(0, &mut content).await?;
        Ok(Self::new(self.file.with_content(content.into())))
    }

    /// Returns a reader for the file after a successful [`Client::commit`], without sending a request.
    ///
    /// `attributes` are those that the commit returned, and `written` must cover all bytes that it changed. The new reader starts at
    /// offset 0 and keeps the block map outside these ranges. Its first read fetches a small part of the map, and discards the kept part
    /// if the reply shows any other change to the content, such as a write by another client.
    ///
    /// Returns `None` if the map cannot be kept: the file was inline or empty, or this reader may have been opened after the commit. Open
    /// the file again in that case.
    pub fn after_commit(&self, attributes: &Attributes, written: impl IntoIterator<Item = Range<u64>>) -> Option<Self> {
        self.file.after_commit(attributes, written).map(Self::new)
    }

    /// Returns the offset at which [`Self::read`] and [`Self::next_chunk`] continue.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Moves the position to `offset`. Reads beyond the end of the file return no data.
    pub fn seek(&mut self, offset: u64) {
        if let Some(distance) = offset.checked_sub(self.position)
            && distance <= self.buffered.len() as u64
        {
            self.buffered = self.buffered.split_off(distance as usize);
        } else {
            self.buffered = Bytes::new();
            self.ahead = None;
        }
        self.position = offset;
    }

    /// Reads from the current position into `buffer`, advances the position and returns the number of bytes read.
    ///
    /// It returns 0 only at the end of the file or for an empty buffer.
    ///
    /// # Errors
    ///
    /// The reader tries the other replicas of a block before it fails.
    ///
    /// - `Code::Corrupt` if no replica could be read and a damaged one was found.
    /// - `Code::Io` if no replica could be read for another reason.
    /// - `Code::SourceChanged` if a pinned content was overwritten during the read. Open the file again.
    pub async fn read(&mut self, buffer: &mut [u8]) -> Result<usize, Error> {
        if buffer.is_empty() {
            return Ok(0);
        }
        if self.buffered.is_empty() && !self.fetch().await? {
            return Ok(0);
        }
        let bytes = self.buffered.split_to(self.buffered.len().min(buffer.len()));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }

    /// Returns the next bytes, at most 1 MiB, without copying them, or `None` at the end of the file.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::read`].
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        if self.buffered.is_empty() && !self.fetch().await? {
            return Ok(None);
        }
        let chunk = self.buffered.split_to(self.buffered.len().min(MAX_DATA));
        self.position += chunk.len() as u64;
        Ok(Some(chunk))
    }

    /// Reads at `offset` into `buffer` and returns the number of bytes read.
    ///
    /// The buffer is filled completely unless the file ends first. The position is unchanged, and several calls may run
    /// concurrently.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::read`].
    pub async fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Error> {
        let end = self.file.length().min(offset.saturating_add(buffer.len() as u64));
        let offset = offset.min(end);
        let buffer = &mut buffer[..(end - offset) as usize];
        gather::read(&self.file, offset, buffer).await.map_err(|fault| self.read_error(fault))?;
        Ok(buffer.len())
    }

    /// Returns the `length` bytes at `offset`, or fewer if the file ends first.
    ///
    /// It works like [`Self::read_at`], but avoids a copy if the bytes arrive in one piece, as up to 1 MiB of one block usually do.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::read`].
    pub async fn bytes_at(&self, offset: u64, length: usize) -> Result<Bytes, Error> {
        let end = self.file.length().min(offset.saturating_add(length as u64));
        gather::read_bytes(&self.file, offset.min(end), end).await.map_err(|fault| self.read_error(fault))
    }

    /// Reads and concatenates ranges of a file that is stored in blocks. Nearby ranges of one block share a request.
    ///
    /// `known` holds results of [`Self::extent_at`], sorted by offset. It saves lookups, because the reader caches only
    /// part of a long block map.
    pub(crate) async fn read_ranges(
        &self,
        ranges: &[Range<u64>],
        known: &[Arc<LocatedExtent>],
    ) -> Result<Bytes, Error> {
        let mut buffer = vec![0; ranges.iter().map(|range| (range.end - range.start) as usize).sum()];
        gather::read_ranges(&self.file, ranges, known, &mut buffer).await.map_err(|fault| self.read_error(fault))?;
        Ok(buffer.into())
    }

    pub(crate) fn inline_content(&self) -> Option<&Bytes> {
        self.file.inline()
    }

    /// Returns the extent that contains `offset`, or `None` in a hole, and the end of that extent or hole. The file
    /// must not be inline.
    pub(crate) async fn extent_at(&self, offset: u64) -> Result<(Option<Arc<LocatedExtent>>, u64), Error> {
        let piece = self.file.locate(offset).await.map_err(|fault| self.read_error(fault))?;
        let end = piece.end().min(self.file.length());
        Ok((if let MapPiece::Block(extent) = piece { Some(extent) } else { None }, end))
    }

    /// Refills `buffered`. Returns `false` at the end of the file.
    async fn fetch(&mut self) -> Result<bool, Error> {
        if self.position >= self.end {
            return Ok(false);
        }
        if let Some(content) = self.file.inline() {
            self.buffered = content.slice(self.position as usize..self.end as usize);
            return Ok(true);
        }
        let ahead = self.ahead.get_or_insert_with(|| {
            ReadAheadStream::new(Arc::clone(&self.file), self.position, self.end, self.is_on_demand)
        });
        let next = ahead.next().await;
        let next = next.and_then(|bytes| bytes.ok_or_else(|| Fault::Broken("read-ahead ended early".to_owned())));
        match next {
            Ok(bytes) => {
                self.buffered = bytes;
                Ok(true)
            }
            Err(fault) => {
                self.ahead = None;
                Err(self.read_error(fault))
            }
        }
    }

    fn read_error(&self, fault: Fault) -> Error {
        Error::new("read", &self.file.subject, fault)
    }
}
