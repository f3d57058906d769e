//! Counts everything that depends on an encryption key.

use encryption::{Cipher, KeyId};
use types::Timestamp;

use crate::model::key::{self, KeyRange};
use crate::model::{BlockRow, DirectoryRow, EntryRow, InodeRow, PreservedRow, Rows, UploadRow, View, ViewError, codec};
use crate::queries::file_ciphers::FileCiphers;
use crate::rules::versions::lock;

/// The number of rows in one read.
const PAGE: usize = 256;

/// The uses of an encryption key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyUses {
    /// The files that have the key or content under it. This includes versions, the trash, and each earlier state of a
    /// file that a snapshot preserves.
    pub files: u64,
    /// The blocks under the key, except dead members of stripes.
    pub blocks: u64,
    /// The total length of these blocks.
    pub bytes: u64,
    /// The directories that set the key.
    pub directories: u64,
    pub uploads: u64,
    /// The files that object lock retains.
    pub locked_versions: u64,
}

/// Counts the uses of a key. It reads all inodes and blocks, so it must not run on a thread that serves requests.
pub fn key_uses(view: &dyn View, key: KeyId, now: Timestamp) -> Result<KeyUses, ViewError> {
    let mut uses = KeyUses::default();
    let is_under_key = |cipher: Option<Cipher>| cipher.is_some_and(|cipher| cipher.key == key);
    for range in key::inode_ranges() {
        for_each_row(view, range, |row_key, value| {
            let Some(row) = encrypted_file(row_key, value)? else { return Ok(()) };
            let has_blocks = |ciphers: FileCiphers| ciphers.versions.iter().any(|used| used.key == key);
            if names_key(&row, key) || FileCiphers::of_row(view, &row)?.is_some_and(has_blocks) {
                uses.files += 1;
                uses.locked_versions +=
                    u64::from(row.version.is_some_and(|version| lock::is_locked(version.lock, now)));
            }
            Ok(())
        })?;
    }
    for_each_row(view, key::all_preserved(), |row_key, value| {
        let (original, _) = key::preserved_of(row_key)?;
        if key::inode_ranges().iter().any(|range| original.starts_with(&range.from))
            && let Some(value) = codec::decode::<PreservedRow>(row_key, value)?.value
        {
            uses.files += u64::from(encrypted_file(original, &value)?.is_some_and(|row| names_key(&row, key)));
        }
        Ok(())
    })?;
    for_each_row(view, key::blocks(), |row_key, value| {
        let row: BlockRow = codec::decode(row_key, value)?;
        if is_under_key(row.cipher) && row.dead_at.is_none() {
            uses.blocks += 1;
            uses.bytes += row.length.get();
        }
        Ok(())
    })?;
    for_each_row(view, key::all_directories(), |row_key, value| {
        let policy = codec::decode::<DirectoryRow>(row_key, value)?.policy;
        uses.directories += u64::from(policy.is_some_and(|policy| policy.key == Some(key)));
        Ok(())
    })?;
    for_each_row(view, key::all_uploads(), |row_key, value| {
        uses.uploads += u64::from(is_under_key(codec::decode::<UploadRow>(row_key, value)?.cipher));
        Ok(())
    })?;
    Ok(uses)
}

/// Decodes an entry or a shared row, and returns it if it is a file with a key. No other file has encrypted content.
fn encrypted_file(key: &[u8], value: &[u8]) -> Result<Option<InodeRow>, ViewError> {
    let EntryRow::Inode(row) = codec::decode(key, value)? else { return Ok(None) };
    Ok(row.encryption_key().is_some().then_some(row))
}

fn names_key(row: &InodeRow, key: KeyId) -> bool {
    row.encryption_key() == Some(key) || row.inline_ciphers().any(|cipher| cipher.key == key)
}

fn for_each_row(
    view: &dyn View,
    mut range: KeyRange,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), ViewError>,
) -> Result<(), ViewError> {
    loop {
        let page = view.page(&range, PAGE)?;
        page.iter().try_for_each(|(key, value)| visit(key, value))?;
        let Some((last, _)) = page.get(PAGE - 1) else { return Ok(()) };
        range = range.after(last.clone());
    }
}
