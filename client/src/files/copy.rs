//! Copies and clones, which share the blocks of their source unless the encryption keys differ.
//!
//! Each attempt resolves the source once. A multi-step attempt succeeds only if the source is unchanged, so a result
//! never mixes two versions.

use bytes::Bytes;
use proto::v1;
use proto::v1::intended_path::Kind as IntendedPath;
use proto::v1::op::Kind as Op;
use proto::v1::precondition::Expected;
use types::{Code, InodeId, Reason};

use crate::boxed;
use crate::client::Client;
use crate::files::content::terms;
use crate::files::range_copy::copy_range;
use crate::files::reader::{FileReader, FirstPage, fetch_block_map};
use crate::files::unnamed::UnnamedFile;
use crate::files::writer::put_inline;
use crate::model::attributes::{Attributes, Durability};
use crate::model::content_pin::ContentPin;
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::options::{ContentOptions, CreateOptions};
use crate::model::place::Place;
use crate::model::snapshot::is_in_snapshot;
use crate::model::wire;

/// The maximum number of attempts to copy a source that changes concurrently.
const MAX_ATTEMPTS: usize = 4;

/// The source of one attempt.
struct CloneSource {
    inode: InodeId,
    pin: ContentPin,
    inline: Option<Bytes>,
    has_writer: bool,
}

/// The arguments of a clone, apart from its files.
#[derive(Clone, Copy)]
struct CloneRequest {
    offset: u64,
    length: u64,
    to_offset: u64,
    options: ContentOptions,
    /// Whether this is a retry. A retry uses one large step, which delays other clients but cannot race with a writer.
    is_retry: bool,
    /// Whether the bytes are copied if the range has an open block, which cannot be shared.
    copies_open_blocks: bool,
}

enum CloneOutcome {
    Done(Box<Attributes>),
    /// The source was changed or removed. The target may have received parts of it.
    SourceChanged,
}

impl Client {
    /// Copies a file within the cluster. The copy appears atomically, and has a content that the source had during the call.
    ///
    /// It shares the blocks of the source. The bytes are copied if a block is still being written, or if the copy gets
    /// another encryption key: like any new file, it has the key of its directory or of [`Self::with_encryption_key`].
    ///
    /// # Errors
    ///
    /// - [`Code::SourceChanged`] if the source was replaced or overwritten during each of several attempts.
    pub async fn copy(
        &self,
        from: impl Into<Place>,
        to: impl Into<Place>,
        options: CreateOptions,
    ) -> Result<Attributes, Error> {
        self.copy_whole(&from.into(), &to.into(), &options).await
    }

    /// Replaces the content of `to` at `to_offset` with a range of `from` by sharing its blocks.
    ///
    /// No data is copied unless the source is inline or the encryption keys differ. A range that is copied, or has very many
    /// extents, takes several steps, which readers of `to` can observe.
    /// After a success, the range has a content that the source had during the call.
    ///
    /// # Errors
    ///
    /// - [`Code::SourceChanged`] if the source kept changing between the steps. The range of `to` is then undefined.
    /// - [`Code::InvalidArgument`] if a stream is still writing a block of the range.
    pub async fn clone_range(
        &self,
        from: impl Into<Place>,
        (offset, length): (u64, u64),
        to: impl Into<Place>,
        to_offset: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let request = CloneRequest { offset, length, to_offset, options, is_retry: false, copies_open_blocks: false };
        self.clone_as_requested(&from.into(), &to.into(), request).await
    }

    /// Like [`Self::clone_range`], but the source must have the whole range. If a stream is still writing a block of it, the bytes are copied.
    ///
    /// # Errors
    ///
    /// Also fails with [`Code::PreconditionFailed`] if the source is shorter. A cluster below level 5 clones what there is.
    pub async fn clone_exact_range(
        &self,
        from: InodeId,
        (offset, length): (u64, u64),
        to: impl Into<Place>,
        to_offset: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        // A file of a snapshot never changes, and the namenodes do not know its number.
        let checked =
            (!is_in_snapshot(from)).then(|| self.expecting(from, Expected::MinLength(offset.saturating_add(length))));
        let (from, to) = (Place::from(from), to.into());
        // Within one file, the same refusal means that the ranges overlap.
        let request =
            CloneRequest { offset, length, to_offset, options, is_retry: false, copies_open_blocks: from != to };
        checked.as_ref().unwrap_or(self).clone_as_requested(&from, &to, request).await
    }

    async fn clone_as_requested(&self, from: &Place, to: &Place, request: CloneRequest) -> Result<Attributes, Error> {
        let cloned = self.clone_with_retries(from, to, request).await;
        cloned.map_err(|fault| Error::new("clone", format_args!("{from} into {to}"), fault))
    }

    #[boxed]
    async fn copy_whole(&self, from: &Place, to: &Place, options: &CreateOptions) -> Result<Attributes, Error> {
        let failed = |fault| Error::new("copy", format_args!("{from} to {to}"), fault);
        for attempt in 0..MAX_ATTEMPTS {
            let source = self.clone_source(from).await.map_err(failed)?;
            match self.copy_once(&source, to, options, attempt > 0).await {
                Ok(CloneOutcome::Done(copy)) => return Ok(*copy),
                Ok(CloneOutcome::SourceChanged) => {}
                // An open block cannot be shared.
                Err(fault) if fault.code() == Code::InvalidArgument && source.has_writer => {
                    return self.copy_bytes(from, to, options).await;
                }
                Err(fault) => return Err(failed(fault)),
            }
        }
        Err(failed(source_changed_fault()))
    }

    async fn copy_once(
        &self,
        source: &CloneSource,
        to: &Place,
        options: &CreateOptions,
        is_retry: bool,
    ) -> Result<CloneOutcome, Fault> {
        if let Some(content) = &source.inline
            && content.len() as u64 <= self.defaults().inline_max.get()
        {
            return Ok(CloneOutcome::Done(put_inline(self, to, content.clone(), options).await?.into()));
        }
        let file = UnnamedFile::create(self, IntendedPath::Place(wire::place(to)), options).await?;
        let options = ContentOptions::default();
        let request =
            CloneRequest { offset: 0, length: u64::MAX, to_offset: 0, options, is_retry, copies_open_blocks: false };
        match self.clone_once(source, &file.place(), request).await {
            Ok(CloneOutcome::Done(_)) => Ok(CloneOutcome::Done(file.publish(to).await?.into())),
            failed => {
                file.abandon().await;
                failed
            }
        }
    }

    async fn copy_bytes(&self, from: &Place, to: &Place, options: &CreateOptions) -> Result<Attributes, Error> {
        let mut reader = self.open_pinned(from).await?;
        let size_hint = Some(reader.attributes().length.get());
        // A move removes the source next.
        let durability = options.durability.or(Some(Durability::Close));
        // An atomic writer that is dropped discards its file.
        let mut writer =
            self.create(to, CreateOptions { atomic: true, size_hint, durability, ..options.clone() }).await?;
        while let Some(chunk) = reader.next_chunk().await? {
            writer.write(chunk).await?;
        }
        writer.close().await
    }

    #[boxed]
    async fn clone_with_retries(&self, from: &Place, to: &Place, request: CloneRequest) -> Result<Attributes, Fault> {
        let mut covered = 0;
        for attempt in 0..MAX_ATTEMPTS {
            let source = self.clone_source(from).await?;
            let length = request.length_in(&source);
            // If the source has shrunk, this attempt would not overwrite all the bytes of the previous one.
            if length < covered {
                break;
            }
            covered = length;
            if let CloneOutcome::Done(target) =
                self.clone_once(&source, to, CloneRequest { is_retry: attempt > 0, ..request }).await?
            {
                return Ok(*target);
            }
        }
        Err(source_changed_fault())
    }

    #[boxed]
    async fn clone_once(&self, source: &CloneSource, to: &Place, request: CloneRequest) -> Result<CloneOutcome, Fault> {
        let CloneRequest { offset, to_offset, options, .. } = request;
        let length = request.length_in(source);
        if let Some(content) = source.inline.as_ref().filter(|_| length > 0) {
            let content = content.slice(offset as usize..(offset + length) as usize);
            return Ok(CloneOutcome::Done(self.put_at(to, to_offset, content, options).await?.attributes.into()));
        }
        let mut steps = 1;
        let step = |to: &Place, next: Option<u64>| {
            steps += u64::from(next.is_some());
            let copied = next.map_or(0, |next| next.saturating_sub(to_offset));
            Op::CloneRange(v1::CloneRange {
                from: Some(wire::inode(source.inode)),
                offset: offset.saturating_add(copied),
                // The first step finds the end of the source itself, so it is atomic if it is the only one.
                length: if next.is_none() && length > 0 { request.length } else { length.saturating_sub(copied) },
                to: Some(wire::place(to)),
                to_offset: to_offset + copied,
                terms: Some(terms(options)),
                snapshot: None,
                large_step: request.is_retry,
            })
        };
        let target = match self.run_in_steps(to, options, step).await {
            Ok(written) => written.attributes,
            Err(fault) if fault.code() == Code::NotFound && self.current_pin(source.inode).await?.is_none() => {
                return Ok(CloneOutcome::SourceChanged);
            }
            Err(fault) if request.is_copied_after(&fault) => return self.copy_unshared(source, to, request).await,
            Err(fault) => return Err(fault),
        };
        if steps == 1 {
            return Ok(CloneOutcome::Done(target.into()));
        }
        let Some(current) = self.current_pin(source.inode).await? else { return Ok(CloneOutcome::SourceChanged) };
        if target.inode == source.inode {
            // Each step has changed the source, so another attempt would clone something else.
            let has_only_own_changes =
                source.pin.changes.zip(current.changes).is_none_or(|(before, after)| before + steps == after);
            return if has_only_own_changes {
                Ok(CloneOutcome::Done(target.into()))
            } else {
                Err(source_changed_fault())
            };
        }
        Ok(if source.pin.is_kept_in(&current) {
            CloneOutcome::Done(target.into())
        } else {
            CloneOutcome::SourceChanged
        })
    }

    async fn copy_unshared(
        &self,
        source: &CloneSource,
        to: &Place,
        request: CloneRequest,
    ) -> Result<CloneOutcome, Fault> {
        let range = request.offset..request.offset + request.length_in(source);
        let copy = async {
            let opened = fetch_block_map(self, wire::inode(source.inode), range.clone(), false).await?;
            if !source.pin.is_kept_in(&ContentPin::from_opened(&opened)) {
                return Err(Fault::Changed);
            }
            let page = FirstPage { opened, from: range.start, flushed: 0 };
            let reader = FileReader::from_page(self.clone(), &source.inode.into(), page, Some(source.pin))?;
            copy_range(self, &reader, range, to, request.to_offset, request.options).await.map_err(Error::into_fault)
        };
        match copy.await {
            Ok(target) => Ok(CloneOutcome::Done(target.into())),
            Err(Fault::Changed) => Ok(CloneOutcome::SourceChanged),
            Err(fault) if fault.code() == Code::NotFound && self.current_pin(source.inode).await?.is_none() => {
                Ok(CloneOutcome::SourceChanged)
            }
            Err(fault) => Err(fault),
        }
    }

    async fn clone_source(&self, place: &Place) -> Result<CloneSource, Fault> {
        let opened = fetch_block_map(self, wire::place(place), 0..0, false).await?;
        let pin = ContentPin::from_opened(&opened);
        let file = opened.attributes.ok_or_else(|| protocol_fault("an open file has no attributes"))?;
        if opened.inline.as_ref().is_some_and(|content| content.len() as u64 != file.length) {
            return Err(protocol_fault("the length of the inline content differs from the file length"));
        }
        let inline = opened.inline.map(Bytes::from);
        Ok(CloneSource { inode: InodeId::new(file.inode), pin, inline, has_writer: file.writing })
    }

    /// Returns the pin of a file's current content, or `None` if the file has been removed.
    async fn current_pin(&self, inode: InodeId) -> Result<Option<ContentPin>, Fault> {
        match self.clone_source(&inode.into()).await {
            Err(fault) if fault.code() == Code::NotFound => Ok(None),
            found => found.map(|source| Some(source.pin)),
        }
    }
}

impl CloneRequest {
    /// Returns whether the bytes are copied after the leader has refused to share them.
    fn is_copied_after(&self, refusal: &Fault) -> bool {
        refusal.reason() == Some(Reason::KeyMismatch)
            || self.copies_open_blocks && refusal.code() == Code::InvalidArgument
    }

    /// Returns the length of the part of the range that lies in the source.
    fn length_in(&self, source: &CloneSource) -> u64 {
        self.length.min(source.pin.length.saturating_sub(self.offset))
    }
}

fn source_changed_fault() -> Fault {
    Fault::refused(Code::SourceChanged, "the source keeps changing; stop its writer, or copy it from a snapshot")
}
