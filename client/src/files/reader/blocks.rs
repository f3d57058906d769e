//! The attributes and the block map of an open file, as fetched from the namenode.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use nonpoison::{Mutex, MutexGuard};
use proto::v1;

use super::local::LocalReplicas;
use super::map::{ContentVersion, ExtentCache, MAX_PAGE, MapPage, MapPiece};
use crate::boxed;
use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::content_pin::ContentPin;
use crate::model::error::Fault;
use crate::model::place::Place;
use crate::model::wire;

/// The state of an open file, shared by its concurrent reads.
#[derive(Debug)]
pub(super) struct ReaderFileState {
    pub(super) client: Client,
    /// The name of the file in error messages.
    pub(super) subject: String,
    pub(super) attributes: Attributes,
    inline: Option<Bytes>,
    /// The content to which every part of the block map must belong.
    pin: Option<ContentPin>,
    /// The committed length at the time of opening, if the file was opened with a greater, flushed one.
    committed: Option<u64>,
    /// The open files of its replicas on this machine.
    pub(super) local_replicas: LocalReplicas,
    extents: Mutex<ExtentCache>,
}

/// The first page of a block map, from which a reader is created.
#[derive(Debug)]
pub(crate) struct FirstPage {
    pub(crate) opened: v1::Opened,
    /// The offset from which the reply lists all extents.
    pub(crate) from: u64,
    /// If the file is being written, its open block is read up to this offset of the file.
    pub(crate) flushed: u64,
}

impl FirstPage {
    /// Fetches the beginning of a file.
    #[boxed(Sync)]
    pub(super) async fn fetch(client: &Client, place: &Place, flushed: u64) -> Result<Self, Fault> {
        Ok(Self { opened: fetch_block_map(client, wire::place(place), 0..MAX_PAGE, false).await?, from: 0, flushed })
    }
}

impl ReaderFileState {
    /// Opens a file. Without a pin, each part of the block map shows the content at the time when it is fetched.
    pub(super) fn new(
        client: Client,
        subject: String,
        page: FirstPage,
        pin: Option<ContentPin>,
    ) -> Result<Self, Fault> {
        let FirstPage { mut opened, from, flushed } = page;
        let mut attributes =
            opened.attributes.take().ok_or_else(|| protocol_fault("an open file has no attributes"))?;
        let is_ahead = attributes.writing && opened.inline.is_none() && (1..flushed).contains(&attributes.length);
        let committed = is_ahead.then(|| std::mem::replace(&mut attributes.length, flushed));
        if is_ahead {
            extend_open_block(&mut opened, flushed);
        }
        let file = Self::from_reply(client, subject, wire::attributes(attributes)?, opened, from)?;
        Ok(Self { pin, committed, ..file })
    }

    /// Opens an object from the namenode's reply. The caller already has its etag, so any change fails the read.
    pub(super) fn object(
        client: Client,
        subject: String,
        attributes: Attributes,
        opened: v1::Opened,
    ) -> Result<Self, Fault> {
        let pin = Some(ContentPin::from_opened(&opened).without_appends());
        Ok(Self { pin, ..Self::from_reply(client, subject, attributes, opened, 0)? })
    }

    fn from_reply(
        client: Client,
        subject: String,
        attributes: Attributes,
        opened: v1::Opened,
        from: u64,
    ) -> Result<Self, Fault> {
        let inline = opened.inline.map(Bytes::from);
        if inline.as_ref().is_some_and(|content| content.len() as u64 != attributes.length.get()) {
            return Err(protocol_fault("the length of the inline content differs from the file length"));
        }
        let version = opened.changes.map(|changes| ContentVersion { changes, ctime: attributes.ctime });
        let pieces = read_map(opened.blocks, from, opened.known_to)?;
        let extents = Mutex::new(ExtentCache::new(MapPage { pieces, range: from..opened.known_to, version }));
        let local_replicas = LocalReplicas::default();
        Ok(Self { client, subject, attributes, inline, pin: None, committed: None, local_replicas, extents })
    }

    /// See [`FileReader::after_commit`](super::FileReader::after_commit).
    pub(super) fn after_commit(
        &self,
        attributes: &Attributes,
        written: impl IntoIterator<Item = Range<u64>>,
    ) -> Option<Self> {
        // An empty file may have become inline.
        if attributes.inode != self.attributes.inode || self.inline.is_some() || self.length() == 0 {
            return None;
        }
        let extents = self.extents().after_commit(attributes.ctime, written)?;
        Some(Self {
            client: self.client.clone(),
            subject: self.subject.clone(),
            attributes: attributes.clone(),
            inline: None,
            pin: None,
            committed: None,
            local_replicas: self.local_replicas.restricted_to(extents.blocks()),
            extents: Mutex::new(extents),
        })
    }

    /// Returns the state of the same file with its whole content in memory, and without a block map.
    pub(super) fn with_content(&self, content: Bytes) -> Self {
        Self {
            client: self.client.clone(),
            subject: self.subject.clone(),
            attributes: self.attributes.clone(),
            inline: Some(content),
            pin: self.pin,
            committed: None,
            local_replicas: LocalReplicas::default(),
            extents: Mutex::new(ExtentCache::new(MapPage { pieces: BTreeMap::new(), range: 0..0, version: None })),
        }
    }

    pub(super) fn length(&self) -> u64 {
        self.attributes.length.get()
    }

    /// Returns the whole content if the file is inline.
    pub(super) fn inline(&self) -> Option<&Bytes> {
        self.inline.as_ref()
    }

    /// Returns the piece that contains `offset`, which is below the length of the file, for a sequential read.
    pub(super) async fn locate(&self, offset: u64) -> Result<MapPiece, Fault> {
        self.locate_for(offset, u64::MAX).await
    }

    /// Returns the piece that contains `offset`, for a read that ends at `end`.
    pub(super) async fn locate_for(&self, offset: u64, end: u64) -> Result<MapPiece, Fault> {
        let length = {
            let extents = self.extents();
            if let Some(found) = extents.get(offset) {
                return Ok(found);
            }
            (end - offset).clamp(extents.random_page(), MAX_PAGE)
        };
        let page = self.fetch(offset, length).await?;
        let mut extents = self.extents();
        extents.insert(page);
        extents.get(offset).ok_or_else(|| protocol_fault(format!("the block map has a gap at offset {offset}")))
    }

    /// Fetches the block map from `offset` on again, because its replicas could not be read.
    pub(super) async fn refresh(&self, offset: u64) -> Result<(), Fault> {
        let page = self.fetch(offset, MAX_PAGE).await?;
        self.local_replicas.clear();
        self.extents().insert(page);
        Ok(())
    }

    #[boxed(Sync)]
    async fn fetch(&self, offset: u64, length: u64) -> Result<MapPage, Fault> {
        // The namenode returns the open block only for a range with committed bytes.
        let from = self.committed.map_or(offset, |committed| offset.min(committed - 1));
        let inode = wire::inode(self.attributes.inode);
        let range = from..offset.saturating_add(length);
        let mut opened = fetch_block_map(&self.client, inode, range, self.pin.is_some()).await?;
        if self.pin.is_some_and(|pin| !pin.is_readable_in(&ContentPin::from_opened(&opened))) {
            return Err(Fault::Changed);
        }
        if self.committed.is_some() {
            extend_open_block(&mut opened, self.length());
        }
        let attributes = opened.attributes.ok_or_else(|| protocol_fault("an open file has no attributes"))?;
        let Attributes { length, ctime, .. } = wire::attributes(attributes)?;
        let length = length.get();
        if opened.inline.is_some() || length <= offset {
            return Err(Fault::Broken(format!(
                "its length changed to {length} bytes while it was read; open it again"
            )));
        }
        let version = opened.changes.map(|changes| ContentVersion { changes, ctime });
        let pieces = read_map(opened.blocks, from, opened.known_to)?;
        Ok(MapPage { pieces, range: from..opened.known_to, version })
    }

    fn extents(&self) -> MutexGuard<'_, ExtentCache> {
        self.extents.lock()
    }
}

fn protocol_fault(problem: impl Into<String>) -> Fault {
    Fault::Protocol { peer: "the namenode".to_owned(), problem: problem.into() }
}

/// Extends the open block of a reply, if it has one, to the offset `flushed` of the file.
fn extend_open_block(opened: &mut v1::Opened, flushed: u64) {
    let Some(block) = opened.blocks.last_mut().filter(|block| block.writing) else { return };
    block.length = block.length.max(flushed.saturating_sub(block.offset));
    opened.known_to = opened.known_to.max(flushed);
    if let Some(attributes) = &mut opened.attributes {
        attributes.length = attributes.length.max(flushed);
    }
}

/// Returns a file and the extents in a range. `even_if_removed` has an effect only for the superuser.
pub(crate) async fn fetch_block_map(
    client: &Client,
    place: v1::Where,
    range: Range<u64>,
    even_if_removed: bool,
) -> Result<v1::Opened, Fault> {
    let reader = Some(client.0.config.reader());
    let length = range.end.saturating_sub(range.start);
    let open = v1::Open { place: Some(place), offset: range.start, length, reader, even_if_removed };
    match client.0.metadata.call(v1::op::Kind::Open(open), Scope::Read).await?.0 {
        v1::reply::Result::Opened(opened) => Ok(opened),
        other => Err(Metadata::unexpected(&other)),
    }
}

/// Converts the extents of a reply into pieces that cover `from..known_to`. Gaps become holes.
fn read_map(blocks: Vec<v1::LocatedBlock>, from: u64, known_to: u64) -> Result<BTreeMap<u64, MapPiece>, Fault> {
    let mut pieces = BTreeMap::new();
    let mut end = from;
    for block in blocks {
        let block = wire::located_block(block)?;
        if block.length == 0 || (block.offset < end && !pieces.is_empty()) {
            return Err(protocol_fault("the block map is out of order"));
        }
        if block.offset > end {
            pieces.insert(end, MapPiece::Hole { end: block.offset });
        }
        end = block.offset + block.length;
        pieces.insert(block.offset, MapPiece::Block(Arc::new(block)));
    }
    if end < known_to {
        pieces.insert(end, MapPiece::Hole { end: known_to });
    }
    Ok(pieces)
}
