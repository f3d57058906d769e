//! The keys under which the content of a file is stored, and whether they can be used.

use std::collections::BTreeSet;

use encryption::{Cipher, KeyId, SecretSource};
use types::{ByteSize, InodeId};

use crate::model::limits::MAX_JOINED;
use crate::model::named_key::NamedKeyRow;
use crate::model::{EncryptionError, InodeBody, InodeRow, JoinedExtent, PathRef, QueryError, Rows, View, ViewError};
use crate::queries::blocks::extents_of_file;
use crate::queries::classes::{FileBlocks, file_blocks};
use crate::rules::access::AccessContext;
use crate::rules::home::InodeLocation;
use crate::rules::{extents, key_access, open_for_writing, resolve};

/// The number of extents in one read.
const EXTENT_PAGE: usize = 256;

/// A named key and one of its versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct VersionedKey {
    pub key: KeyId,
    pub version: u32,
}

impl From<Cipher> for VersionedKey {
    fn from(Cipher { key, version, .. }: Cipher) -> Self {
        Self { key, version }
    }
}

impl VersionedKey {
    /// Returns the active version of the key of a name that a client has sent, if it can be used.
    pub fn named(view: &dyn View, secrets: &dyn SecretSource, name: &str) -> Result<Self, QueryError> {
        Ok(Self::usable(view, secrets, key_access::find(view, name)?.id, None)??)
    }

    /// Returns a version of a key if it can be used. `None` selects the active version.
    pub fn usable(
        view: &dyn View,
        secrets: &dyn SecretSource,
        key: KeyId,
        version: Option<u32>,
    ) -> Result<Result<Self, EncryptionError>, ViewError> {
        let row = NamedKeyRow::load(view, key)?;
        if let Some(Err(retired)) = version.map(|version| key_access::check_not_retired(&row, version)) {
            return Ok(Err(retired));
        }
        let version = version.or(row.active_version).filter(|version| secrets.secret(key, *version).is_some());
        let available = version.map(|version| Self { key, version });
        Ok(key_access::check_enabled(&row).and(available.ok_or(EncryptionError::Unavailable { name: row.name })))
    }
}

/// The encryption of the blocks, the inline content and the object properties of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileCiphers {
    /// The key for new content.
    pub key: Option<KeyId>,
    pub is_key_chosen: bool,
    pub versions: BTreeSet<VersionedKey>,
    pub has_plaintext: bool,
    pub is_open_for_writing: bool,
    pub block_size: ByteSize,
}

impl FileCiphers {
    /// Reads all extents of a file. Returns `None` if the inode is not a regular file in the tree.
    pub fn load(view: &dyn View, inode: InodeId) -> Result<Option<Self>, ViewError> {
        if resolve::path_to(view, inode)?.is_none() {
            return Ok(None);
        }
        InodeLocation::find(view, inode)?.map_or(Ok(None), |(_, row)| Self::of_row(view, &row))
    }

    pub(crate) fn of_row(view: &dyn View, row: &InodeRow) -> Result<Option<Self>, ViewError> {
        let InodeBody::File(file) = &row.body else { return Ok(None) };
        let of_blocks = ciphers_of_blocks(view, row.inode)?;
        Ok(Some(Self {
            key: file.key,
            is_key_chosen: file.is_key_chosen.is_some(),
            has_plaintext: row.has_inline_plaintext() || of_blocks.contains(&None),
            versions: row.inline_ciphers().map(VersionedKey::from).chain(of_blocks.into_iter().flatten()).collect(),
            is_open_for_writing: open_for_writing::writing_session(view, row)?.is_some(),
            block_size: file.block_size,
        }))
    }

    /// Returns whether the file and all its content are under one version of a key.
    pub fn is_entirely_under(&self, target: VersionedKey) -> bool {
        self.key == Some(target.key) && !self.has_plaintext && self.versions.iter().all(|version| *version == target)
    }

    /// Returns the refusal of a key that keeps the file, or a part of it, from being read.
    pub fn unusable_key(
        &self,
        view: &dyn View,
        secrets: &dyn SecretSource,
    ) -> Result<Option<EncryptionError>, ViewError> {
        let of_content = self.versions.iter().map(|used| (used.key, Some(used.version)));
        for (key, version) in of_content.chain(self.key.map(|key| (key, None))) {
            if let Err(unusable) = VersionedKey::usable(view, secrets, key, version)? {
                return Ok(Some(unusable));
            }
        }
        Ok(None)
    }
}

/// Returns the keys of a page of a file's content from an offset on, and the offset of the next page. It needs the same rights as `stat`.
pub fn file_key_versions(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    offset: u64,
) -> Result<(BTreeSet<VersionedKey>, Option<u64>), QueryError> {
    let FileBlocks { extents, next } = file_blocks(view, caller, place, offset)?;
    let (_, row) = resolve::find_inode(view, caller, place)?;
    let of_blocks = extents.iter().filter_map(|(_, block)| block.cipher);
    Ok((row.inline_ciphers().chain(of_blocks).map(VersionedKey::from).collect(), next))
}

/// Returns the keys of the blocks of a file or a part, with `None` for plaintext.
pub(crate) fn ciphers_of_blocks(view: &dyn View, inode: InodeId) -> Result<BTreeSet<Option<VersionedKey>>, ViewError> {
    let mut keys = BTreeSet::new();
    let mut after = None;
    loop {
        let page = extents_of_file(view, inode, after, EXTENT_PAGE)?;
        for (_, extent) in &page {
            keys.extend(view.block(extent.block)?.map(|block| block.cipher.map(VersionedKey::from)));
        }
        let Some((inode, last)) = page.get(EXTENT_PAGE - 1) else { return Ok(keys) };
        after = Some((*inode, last.offset));
    }
}

/// Returns the next extents of a file that are not under `target`, as far as they fit one block, and the offset from
/// which to continue. Only an extent that is longer than a block is split.
pub fn outdated_extents(
    view: &dyn View,
    (inode, from): (InodeId, u64),
    target: VersionedKey,
    block_size: ByteSize,
) -> Result<(Vec<JoinedExtent>, Option<u64>), ViewError> {
    let mut pieces = Vec::new();
    let mut room = block_size.get();
    for (index, (offset, extent)) in
        extents::within(view, inode, (from, u64::MAX), MAX_JOINED + 1)?.into_iter().enumerate()
    {
        if index == MAX_JOINED || (extent.length.get() > room && !pieces.is_empty()) {
            return Ok((pieces, Some(offset)));
        }
        let current = view.block(extent.block)?.and_then(|row| row.cipher).map(VersionedKey::from);
        // An empty extent is the open block of a writer.
        if current == Some(target) || extent.length == ByteSize::ZERO {
            continue;
        }
        let length = extent.length.min(block_size);
        pieces.push(JoinedExtent { offset, length, block: extent.block, block_offset: extent.block_offset });
        if length < extent.length {
            return Ok((pieces, Some(offset + length.get())));
        }
        room -= length.get();
    }
    Ok((pieces, None))
}
