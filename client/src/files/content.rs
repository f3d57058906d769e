//! Changes the content of a file at any offset without a lease: blocks are stored first, and one commit adds them.
//!
//! Small files are stored inline and edited as bytes. Inline content that outgrows the limit is first converted to a
//! block. If the file changes during the conversion, the operation is retried.

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use transfer::DurabilityLevel;
use transfer::frame::MAX_DATA;
use transfer::message::MAX_BLOCK;
use types::{ByteSize, Code, InodeId, Timestamp};

use crate::boxed;
use crate::client::Client;
use crate::files::conversion::StoredContent;
use crate::files::conversion_budget::ConversionBudget;
use crate::files::writer::{StoredBlock, level, repeat_on_key_change, store};
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::{Attributes, Durability};
use crate::model::error::{Error, Fault};
use crate::model::options::ContentOptions;
use crate::model::place::Place;
use crate::model::placement::Copies;
use crate::model::wire;

/// The limit of the namenode on the blocks of one commit.
const MAX_COMMIT_BLOCKS: usize = 1024;

/// A range of new content for [`Client::commit`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Edit {
    /// A range of a block that is committed together with this edit.
    Block {
        /// The offset in the file, in bytes.
        offset: u64,
        /// The length of the range, in bytes.
        length: u64,
        /// The index of the block in the `blocks` argument of the commit.
        block: usize,
        /// The offset of the range in the block, in bytes.
        block_offset: u64,
    },
    /// Bytes for a file that is stored inline and remains inline.
    Bytes {
        /// The offset in the file, in bytes.
        offset: u64,
        /// The bytes to write.
        content: Bytes,
    },
}

/// The result of a change to the content of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The attributes of the file after the change.
    pub attributes: Attributes,
    /// The offset at which the change starts, in bytes.
    pub offset: u64,
}

/// One page of the data ranges of a file, as returned by [`Client::extents`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExtentMap {
    /// The attributes of the file.
    pub attributes: Attributes,
    /// The offset and length in bytes of each range that is not a hole, in ascending order.
    pub data: Vec<(u64, u64)>,
    /// The number of extents in the whole file; zero if the file is inline.
    pub count: u64,
    /// Whether more ranges follow this page.
    pub more: bool,
}

/// The position in a file at which data is written.
#[derive(Debug, Clone, Copy)]
enum WritePosition {
    At(u64),
    End,
}

impl Client {
    /// Stores bytes as a block that does not belong to a file yet.
    ///
    /// Pass the [`Copies`] of the file that the block is meant for, and add the block to that file with
    /// [`Self::commit`]. A block holds from 1 byte to 4 GiB. If `durability` is `None`, the level is `close`.
    ///
    /// Call it on the result of [`Self::for_blocks_of`]. Otherwise the block is stored in plaintext, or under the key of
    /// [`Self::with_encryption_key`], and a file with another key refuses it.
    pub async fn store_block(
        &self,
        data: Bytes,
        copies: Copies,
        durability: Option<Durability>,
    ) -> Result<StoredBlock, Error> {
        self.store_block_from(vec![data], copies, durability).await
    }

    /// Stores the concatenation of `pieces` like [`Self::store_block`], without copying them.
    pub async fn store_block_from(
        &self,
        pieces: Vec<Bytes>,
        copies: Copies,
        durability: Option<Durability>,
    ) -> Result<StoredBlock, Error> {
        let stored = store(self, pieces, copies, edit_level(self, durability)).await;
        stored.map_err(|fault| Error::new("store", "a block", fault))
    }

    /// Copies bytes that are about to be written. Copies of up to 1 MiB reuse memory, which saves page faults.
    pub fn copy_to_buffer(&self, data: &[u8]) -> Bytes {
        if !(MAX_DATA / 2 + 1..=MAX_DATA).contains(&data.len()) {
            return Bytes::copy_from_slice(data);
        }
        let mut buffer = self.0.buffers.take();
        buffer.bytes_mut().extend_from_slice(data);
        buffer.freeze()
    }

    /// Atomically applies edits that overwrite or extend the content of a file.
    ///
    /// The edits must be sorted, must not overlap, must all be of the same variant, and must use every block. With
    /// `append`, their offsets are relative to the end of the file at the time of the commit. An inline file is
    /// converted to blocks first if the commit includes blocks.
    ///
    /// # Errors
    ///
    /// - [`Code::InvalidArgument`] if the edits violate these rules.
    /// - [`Code::StoredOtherwise`] if [`Edit::Bytes`] is applied to a file that is stored in blocks, or to an
    ///   encrypted file that has had many small writes. Commit the bytes as a block instead.
    /// - [`Reason::KeyMismatch`](types::Reason::KeyMismatch) if the blocks do not have the encryption key of the file, which may have
    ///   changed. Store them again.
    /// - [`Code::SessionExpired`] if the session that stored the blocks has ended.
    /// - [`Code::Unknown`] if the reply was lost with the session. From cluster level 5, this takes an outage of more than a day.
    /// - [`Code::LeaseHeld`] if another client has the file open for writing.
    pub async fn commit(
        &self,
        place: impl Into<Place>,
        blocks: Vec<StoredBlock>,
        edits: &[Edit],
        append: bool,
        options: ContentOptions,
    ) -> Result<Written, Error> {
        let place = &place.into();
        let written = self.commit_blocks(place, blocks, edits, append, options).await;
        written.map_err(|fault| Error::new("write", place, fault))
    }

    /// Atomically writes `data` at `offset`, overwriting existing content. No lease is needed.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the file does not exist, or [`Code::IsDirectory`] if it is a directory.
    /// - [`Code::Denied`] if the user lacks write permission. Below cluster level 5, a write that makes an inline file outgrow its
    ///   limit also needs read permission.
    /// - [`Code::LeaseHeld`] if another client has the file open for writing.
    /// - [`Code::QuotaExceeded`] or [`Code::NoDatanodes`] if there is no space for the data.
    /// - [`Code::TooLarge`] if the data needs more than 1,024 blocks, or replaces more than 10,000 extents.
    pub async fn write_at(
        &self,
        place: impl Into<Place>,
        offset: u64,
        data: Bytes,
        options: ContentOptions,
    ) -> Result<Written, Error> {
        let place = &place.into();
        let written = self.write_atomically(place, WritePosition::At(offset), data, options).await;
        written.map_err(|fault| Error::new("write", place, fault))
    }

    /// Atomically appends `data` as one contiguous range, even if other clients append concurrently.
    ///
    /// [`Written::offset`] is the offset at which the data was placed.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::write_at`].
    pub async fn append_whole(
        &self,
        place: impl Into<Place>,
        data: Bytes,
        options: ContentOptions,
    ) -> Result<Written, Error> {
        let place = &place.into();
        self.write_atomically(place, WritePosition::End, data, options)
            .await
            .map_err(|fault| Error::new("append to", place, fault))
    }

    /// Sets the length of a file, discarding the bytes beyond it or extending the file with zeros.
    pub async fn truncate(
        &self,
        place: impl Into<Place>,
        length: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let place = &place.into();
        let written = self.truncate_to(place, length, options).await;
        written.map(|written| written.attributes).map_err(|fault| Error::new("truncate", place, fault))
    }

    /// Turns a range of a file into a hole, which reads as zeros. The length of the file is unchanged.
    pub async fn punch(
        &self,
        place: impl Into<Place>,
        offset: u64,
        length: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let place = &place.into();
        let punch = |place: &Place, next: Option<u64>| {
            let step_offset = next.unwrap_or(offset);
            let length = offset.saturating_add(length).saturating_sub(step_offset);
            let wire_place = Some(wire::place(place));
            Op::Punch(v1::Punch { place: wire_place, offset: step_offset, length, terms: Some(terms(options)) })
        };
        let written = self.run_in_steps(place, options, punch).await;
        written.map(|written| written.attributes).map_err(|fault| Error::new("punch a hole into", place, fault))
    }

    /// Atomically moves the content of the files in `from` to the end of `to`, in order.
    ///
    /// The source files are removed. Their blocks are moved, not copied, so all files need the same encryption key.
    pub async fn concat(
        &self,
        to: impl Into<Place>,
        from: &[Place],
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let to = &to.into();
        let op = || {
            let from = from.iter().map(wire::place).collect();
            Op::Concat(v1::Concat { to: Some(wire::place(to)), from, terms: Some(terms(options)) })
        };
        let concat = async {
            let mut conversions = ConversionBudget::new(self.0.metadata.op_timeout());
            while !conversions.is_spent() {
                match send_write(&self.0.metadata, op(), Scope::Update).await {
                    Err(fault) if fault.code() == Code::StoredOtherwise => {
                        let places: Vec<_> = std::iter::once(to).chain(from).collect();
                        self.convert_to_blocks(&places, options, &mut conversions).await?;
                    }
                    result => return result.map(|(written, _)| written.attributes),
                }
            }
            Err(contention_fault())
        };
        concat.await.map_err(|fault| Error::new("append files to", to, fault))
    }

    /// Returns one page of the ranges of a file that hold data, starting at `offset`. The gaps are holes.
    pub async fn extents(&self, place: impl Into<Place>, offset: u64) -> Result<ExtentMap, Error> {
        self.extents_up_to(place, offset, u32::MAX).await
    }

    /// Like [`Self::extents`], but returns at most `limit` ranges; a limit of 0 counts as 1. A short page takes less time.
    pub async fn extents_up_to(&self, place: impl Into<Place>, offset: u64, limit: u32) -> Result<ExtentMap, Error> {
        let place = &place.into();
        let op = Op::Extents(v1::Extents { place: Some(wire::place(place)), offset, limit: limit.max(1) });
        let map = match self.0.metadata.call(op, Scope::Read).await {
            Ok((v1::reply::Result::ExtentMap(map), _)) => extent_map(map),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        map.map_err(|fault| Error::new("map", place, fault))
    }

    /// Sets the length of a file like [`Self::truncate`], but returns the bare fault.
    pub(crate) async fn truncate_to(
        &self,
        place: &Place,
        length: u64,
        options: ContentOptions,
    ) -> Result<Written, Fault> {
        let terms = Some(terms(options));
        self.run_in_steps(place, options, |place, _| {
            Op::Truncate(v1::Truncate { place: Some(wire::place(place)), length, terms })
        })
        .await
    }

    /// Repeats an operation until the namenode reports completion. Inline content that prevents it is converted to
    /// blocks.
    ///
    /// Only the first step resolves the path, so the others cannot reach a file that has replaced it.
    pub(super) async fn run_in_steps(
        &self,
        place: &Place,
        options: ContentOptions,
        mut op: impl FnMut(&Place, Option<u64>) -> Op,
    ) -> Result<Written, Fault> {
        let mut place = place.clone();
        let mut next = None;
        let mut conversions = ConversionBudget::new(self.0.metadata.op_timeout());
        loop {
            match send_write(&self.0.metadata, op(&place, next), Scope::Update).await {
                Ok((written, None)) => return Ok(written),
                Ok((written, more)) => (place, next) = (written.attributes.inode.into(), more),
                Err(fault) if fault.code() == Code::StoredOtherwise && !conversions.is_spent() => {
                    self.convert_to_blocks(&[&place], options, &mut conversions).await?;
                }
                Err(fault) => return Err(fault),
            }
        }
    }

    pub(crate) async fn put_at(
        &self,
        place: &Place,
        offset: u64,
        data: Bytes,
        options: ContentOptions,
    ) -> Result<Written, Fault> {
        self.write_atomically(place, WritePosition::At(offset), data, options).await
    }

    #[boxed]
    async fn write_atomically(
        &self,
        place: &Place,
        position: WritePosition,
        data: Bytes,
        options: ContentOptions,
    ) -> Result<Written, Fault> {
        repeat_on_key_change(|| self.try_write(place, position, data.clone(), options)).await
    }

    async fn try_write(
        &self,
        place: &Place,
        position: WritePosition,
        data: Bytes,
        options: ContentOptions,
    ) -> Result<Written, Fault> {
        let (file, content) = self.fetch_inline(place).await?;
        let (offset, append) = match position {
            WritePosition::At(offset) => (offset, false),
            WritePosition::End => (0, true),
        };
        if data.is_empty() {
            let offset = if append { file.length.get() } else { offset };
            return Ok(Written { attributes: file, offset });
        }
        let inline_max = self.defaults().inline_max;
        let may_be_inline = match content {
            StoredContent::Inline(_) => true,
            StoredContent::Blocks => file.length == ByteSize::ZERO,
            StoredContent::Unreadable => file.length <= inline_max,
        };
        if may_be_inline && data.len() as u64 <= inline_max.get() {
            let edit = Edit::Bytes { offset, content: data.clone() };
            match self.try_commit(place, &[], &[edit], append, None, options).await {
                Err(fault) if matches!(fault.code(), Code::StoredOtherwise | Code::TooLarge) => {}
                result => return result,
            }
        }
        let count = data.len().div_ceil(max_block_length(&file));
        if count > MAX_COMMIT_BLOCKS {
            let message =
                format!("an atomic write has at most {MAX_COMMIT_BLOCKS} blocks, and this one needs {count}; split it");
            return Err(Fault::refused(Code::TooLarge, message));
        }
        let _reserved = self.0.spares.reserve(self.requester(), count).await;
        let (blocks, edits) = self.store_pieces(&file, offset, data, options).await?;
        self.commit_blocks(place, blocks, &edits, append, options).await
    }

    /// Commits edits. If they include blocks and the file is inline, the file is converted to blocks first.
    #[boxed]
    async fn commit_blocks(
        &self,
        place: &Place,
        blocks: Vec<StoredBlock>,
        edits: &[Edit],
        append: bool,
        options: ContentOptions,
    ) -> Result<Written, Fault> {
        let mut conversions = ConversionBudget::new(self.0.metadata.op_timeout());
        while !conversions.is_spent() {
            match self.try_commit(place, &blocks, edits, append, None, options).await {
                Err(fault) if fault.code() == Code::StoredOtherwise && !blocks.is_empty() => {
                    self.convert_to_blocks(&[place], options, &mut conversions).await?;
                }
                Err(fault) => {
                    if let (Fault::SessionLost, Some(block)) = (&fault, blocks.first()) {
                        self.0.spares.forget(block.allocation.session);
                    }
                    return Err(fault);
                }
                Ok(written) => {
                    blocks.into_iter().for_each(|block| block.allocation.mark_committed());
                    return Ok(written);
                }
            }
        }
        Err(contention_fault())
    }

    /// Stores data in blocks of at most the file's block size, and returns them with the edits that place them at
    /// `offset`.
    pub(super) async fn store_pieces(
        &self,
        file: &Attributes,
        offset: u64,
        mut data: Bytes,
        options: ContentOptions,
    ) -> Result<(Vec<StoredBlock>, Vec<Edit>), Fault> {
        let max_length = max_block_length(file);
        let mut blocks = Vec::new();
        let mut edits = Vec::new();
        let client = self.for_blocks_of(file.inode);
        let mut offset = offset;
        while !data.is_empty() {
            let piece = data.split_to(data.len().min(max_length));
            let length = piece.len() as u64;
            edits.push(Edit::Block { offset, length, block: blocks.len(), block_offset: 0 });
            blocks.push(store(&client, vec![piece], file.copies(), edit_level(self, options.durability)).await?);
            offset = offset.saturating_add(length);
        }
        Ok((blocks, edits))
    }

    /// Returns how often the content of a file has changed since it was created.
    pub(crate) async fn content_changes(&self, inode: InodeId) -> Result<u64, Error> {
        let open = v1::Open { place: Some(wire::inode(inode)), offset: 0, length: 0, ..Default::default() };
        let changes = self.0.metadata.call(Op::Open(open), Scope::Read).await.and_then(|(reply, _)| match reply {
            v1::reply::Result::Opened(opened) => Ok(opened.changes.unwrap_or(0)),
            other => Err(Metadata::unexpected(&other)),
        });
        changes.map_err(|fault| Error::new("open", inode, fault))
    }

    #[boxed(Sync)]
    pub(super) async fn try_commit(
        &self,
        place: &Place,
        blocks: &[StoredBlock],
        edits: &[Edit],
        append: bool,
        inline: Option<Bytes>,
        options: ContentOptions,
    ) -> Result<Written, Fault> {
        let scope = match blocks {
            [] => Scope::Update,
            [first, rest @ ..] if rest.iter().all(|block| block.allocation.session == first.allocation.session) => {
                Scope::Lease(first.allocation.session)
            }
            [..] => return Err(Fault::SessionLost),
        };
        let write =
            v1::WriteExtents { append, inline: inline.map(Vec::from), ..write_extents(place, blocks, edits, options)? };
        let key = blocks.first().and_then(|block| block.allocation.key.clone());
        let metadata = key.map(|key| self.0.metadata.committing_under(key));
        send_write(metadata.as_ref().unwrap_or(&self.0.metadata), Op::WriteExtents(write), scope)
            .await
            .map(|(written, _)| written)
    }
}

async fn send_write(metadata: &Metadata, op: Op, scope: Scope) -> Result<(Written, Option<u64>), Fault> {
    match metadata.call(op, scope).await?.0 {
        v1::reply::Result::Written(v1::Written { attributes, offset, next }) => {
            let attributes =
                wire::attributes(attributes.ok_or_else(|| protocol_fault("a written file has no attributes"))?)?;
            Ok((Written { attributes, offset }, next))
        }
        other => Err(Metadata::unexpected(&other)),
    }
}

pub(crate) fn write_extents(
    place: &Place,
    blocks: &[StoredBlock],
    edits: &[Edit],
    options: ContentOptions,
) -> Result<v1::WriteExtents, Fault> {
    Ok(v1::WriteExtents {
        place: Some(wire::place(place)),
        blocks: blocks.iter().map(StoredBlock::to_wire).collect(),
        edits: edits.iter().map(|edit| wire_edit(edit, blocks)).collect::<Result<_, _>>()?,
        terms: Some(terms(options)),
        ..Default::default()
    })
}

fn wire_edit(edit: &Edit, blocks: &[StoredBlock]) -> Result<v1::Edit, Fault> {
    Ok(match edit {
        Edit::Block { offset, length, block, block_offset } => {
            let stored = blocks.get(*block).ok_or_else(|| {
                Fault::Configuration(format!(
                    "an edit refers to block index {block}, but the commit has {} blocks",
                    blocks.len()
                ))
            })?;
            let block = Some(stored.id().into());
            v1::Edit { offset: *offset, length: *length, block, block_offset: *block_offset, content: Vec::new() }
        }
        Edit::Bytes { offset, content } => {
            v1::Edit { offset: *offset, content: content.to_vec(), ..Default::default() }
        }
    })
}

/// Returns the level of a block that edits a file. No later sync can reach it, and it may replace durable bytes, so the cluster's
/// default does not apply.
fn edit_level(client: &Client, durability: Option<Durability>) -> DurabilityLevel {
    level(client, durability.or(Some(Durability::Close)))
}

pub(super) fn terms(options: ContentOptions) -> v1::ContentTerms {
    v1::ContentTerms { mtime: options.mtime.map(Timestamp::signed_nanos), clear_suid: options.clear_suid }
}

fn extent_map(wire: v1::ExtentMap) -> Result<ExtentMap, Fault> {
    let attributes = wire::attributes(wire.attributes.ok_or_else(|| protocol_fault("a map has no attributes"))?)?;
    let mut end = 0;
    let mut data = Vec::with_capacity(wire.data.len());
    for v1::DataRange { offset, length } in wire.data {
        let next = offset.checked_add(length).filter(|_| offset >= end && length > 0);
        end = next.ok_or_else(|| protocol_fault("the ranges of a map are out of order"))?;
        data.push((offset, length));
    }
    // An empty page with `more` set would make the caller loop forever.
    let more = wire.more && !data.is_empty();
    Ok(ExtentMap { attributes, data, count: wire.count, more })
}

pub(crate) fn max_block_length(file: &Attributes) -> usize {
    usize::try_from(file.block_size.min(MAX_BLOCK).get().max(1)).unwrap_or(usize::MAX)
}

fn protocol_fault(problem: &str) -> Fault {
    Fault::Protocol { peer: "the namenode".to_owned(), problem: problem.to_owned() }
}

fn contention_fault() -> Fault {
    let message = "other clients keep changing the file concurrently; retry later".to_owned();
    Fault::refused(Code::Busy, message)
}
