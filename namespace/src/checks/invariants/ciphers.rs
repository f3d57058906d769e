//! The invariants of encrypted content.

use std::collections::BTreeSet;

use super::decoded_rows::DecodedRows;
use crate::model::inline_content::MAX_SEGMENTS;
use crate::model::{InodeBody, MemoryView, Rows as _, key};

pub(super) fn check(state: &MemoryView, rows: &DecodedRows) {
    let mut salts = BTreeSet::new();
    for cipher in rows.blocks.values().filter_map(|row| row.cipher) {
        assert!(salts.insert(cipher.salt), "two blocks have the salt of {cipher:?}");
    }
    for row in rows.entries.values().chain(rows.unnamed.values()) {
        assert!(
            row.inline_ciphers().all(|cipher| Some(cipher.key) == row.encryption_key()),
            "{row:?} has a foreign key"
        );
        let InodeBody::File(file) = &row.body else { continue };
        let Some(content) = file.key.and_then(|_| file.data.inline_content()) else { continue };
        let bounds = content.segments.iter().flat_map(|segment| [segment.start, segment.end]);
        assert!(
            bounds.chain([content.bytes.len()]).is_sorted() && content.segments.len() <= MAX_SEGMENTS,
            "{content:?}"
        );
        assert!(!content.has_plaintext(), "{row:?} has plaintext");
    }
    let keyed = rows.directories.iter().filter(|(_, row)| row.policy.is_some_and(|policy| policy.key.is_some()));
    let index = state.page(&key::encrypted_directories(), usize::MAX).expect("the index is readable");
    let expected = keyed.map(|(inode, _)| key::encrypted_directory(*inode));
    assert!(index.into_iter().map(|(key, _)| key).eq(expected), "the index of encrypted directories differs");
}
