//! Packs runs into blocks and uploads them, and appends data.

use bytes::{Bytes, BytesMut};
use client::{Attributes, Client, ContentOptions, Copies, Edit, StoredBlock, Written};
use futures::future::try_join_all;
use types::InodeId;

use crate::boxed;
use crate::dirty::{PAGE, is_zero_copy};
use crate::error::Error;

/// The maximum length of a block that runs share: the maximum run, plus one write that may exceed it.
const MAX_SHARED_BLOCK: usize = 17 << 20;
/// The maximum number of blocks in one append. A session may hold 1,024 uncommitted blocks.
const MAX_APPENDED_BLOCKS: usize = 256;

/// The file to which a batch is committed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitTarget {
    pub(crate) inode: InodeId,
    /// The last known length.
    pub(crate) length: u64,
    copies: Copies,
    block_size: usize,
}

impl CommitTarget {
    pub(crate) fn new(attributes: &Attributes) -> Self {
        let block_size = usize::try_from(attributes.block_size.get()).unwrap_or(usize::MAX);
        let inode = attributes.inode;
        let length = attributes.length.get();
        Self { inode, length, copies: attributes.copies(), block_size }
    }

    /// Returns the maximum length of a block that runs share.
    pub(crate) fn max_block_length(self) -> usize {
        self.block_size.clamp(1, MAX_SHARED_BLOCK)
    }

    /// Returns the maximum length of the data of one [`append`].
    pub(crate) fn max_append_length(self) -> usize {
        self.max_block_length() * MAX_APPENDED_BLOCKS
    }
}

/// Uploaded blocks, and the edits that place them in the file.
#[derive(Debug)]
pub(crate) struct UploadedBlocks {
    pub(crate) blocks: Vec<StoredBlock>,
    pub(crate) edits: Vec<Edit>,
}

/// Uploads the runs of one commit.
pub(crate) async fn upload(
    client: &Client,
    target: CommitTarget,
    runs: &[(u64, Bytes)],
) -> Result<UploadedBlocks, Error> {
    let client = &client.for_blocks_of(target.inode);
    let packed = pack(runs, target.max_block_length());
    let blocks = packed.blocks.into_iter().map(|pieces| client.store_block_from(pieces, target.copies, None));
    Ok(UploadedBlocks { blocks: try_join_all(blocks).await?, edits: packed.edits })
}

/// Runs that are packed into blocks, with the edits that place them in the file.
#[derive(Debug, Default)]
struct PackedRuns {
    /// The pieces of each block.
    blocks: Vec<Vec<Bytes>>,
    edits: Vec<Edit>,
}

/// Packs runs into blocks of up to `max_length` bytes. Longer runs are split, and only short or unaligned ones are
/// copied.
fn pack(runs: &[(u64, Bytes)], max_length: usize) -> PackedRuns {
    let max_length = max_length.max(1);
    let mut packed = PackedRuns::default();
    let mut pieces = Vec::new();
    let mut copied = BytesMut::new();
    let mut filled = 0;
    let end_copy = |pieces: &mut Vec<Bytes>, copied: &mut BytesMut| {
        pieces.extend(Some(copied.split().freeze()).filter(|piece| !piece.is_empty()));
    };
    for (mut offset, mut data) in runs.iter().cloned() {
        while !data.is_empty() {
            let piece = data.split_to(data.len().min(max_length));
            if filled + piece.len() > max_length {
                end_copy(&mut pieces, &mut copied);
                packed.blocks.push(std::mem::take(&mut pieces));
                filled = 0;
            }
            let added = piece.len() as u64;
            match packed.edits.last_mut() {
                Some(Edit::Block { offset: start, length, .. }) if filled > 0 && *start + *length == offset => {
                    *length += added
                }
                _ => packed.edits.push(Edit::Block {
                    offset,
                    length: added,
                    block: packed.blocks.len(),
                    block_offset: filled as u64,
                }),
            }
            let is_shared = runs.len() == 1 || (filled.is_multiple_of(PAGE) && is_zero_copy(&piece));
            offset += added;
            filled += piece.len();
            if is_shared {
                end_copy(&mut pieces, &mut copied);
                pieces.push(piece);
            } else {
                copied.extend_from_slice(&piece);
            }
        }
    }
    end_copy(&mut pieces, &mut copied);
    packed.blocks.extend(Some(pieces).filter(|pieces| !pieces.is_empty()));
    packed
}

/// Appends data atomically. It saves the lookup of the file if that is known to be stored in blocks.
#[boxed]
pub(crate) async fn append(
    client: &Client,
    target: CommitTarget,
    data: Bytes,
    options: ContentOptions,
) -> Result<Written, client::Error> {
    if target.length <= client.defaults().inline_max.get() || !(1..=target.max_block_length()).contains(&data.len()) {
        return client.append_whole(target.inode, data, options).await;
    }
    let edit = Edit::Block { offset: 0, length: data.len() as u64, block: 0, block_offset: 0 };
    let block = client.store_block(data, target.copies, None).await?;
    client.commit(target.inode, vec![block], &[edit], true, options).await
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn large_writes_become_one_extent_without_a_copy() {
        let data = Bytes::from(vec![7; 1 << 20]);
        let PackedRuns { blocks, edits } = pack(&[0, 1, 2].map(|index| (index << 20, data.clone())), MAX_SHARED_BLOCK);
        assert_eq!(edits, [Edit::Block { offset: 0, length: 3 << 20, block: 0, block_offset: 0 }]);
        assert_eq!(blocks.concat().iter().map(|piece| piece.as_ptr()).collect::<Vec<_>>(), [data.as_ptr(); 3]);
    }

    proptest! {
        /// Compares the packed blocks and edits with the written data, byte by byte.
        #[test]
        fn packing_preserves_written_bytes(
            lengths in proptest::collection::vec((0_u64..9, 1_usize..40), 1..20),
            max_length in 1_usize..32,
        ) {
            let mut position = 0;
            let mut next = 0_u8;
            let mut expected = Vec::new();
            let mut runs = Vec::new();
            for (gap, length) in lengths {
                position += gap;
                let data: Vec<u8> = (0..length).map(|_| { next = next.wrapping_add(1); next }).collect();
                expected.extend(data.iter().enumerate().map(|(index, byte)| (position + index as u64, *byte)));
                runs.push((position, Bytes::from(data)));
                position += length as u64;
            }
            let PackedRuns { blocks, edits } = pack(&runs, max_length);
            let blocks: Vec<_> = blocks.iter().map(|pieces| pieces.concat()).collect();
            prop_assert!(blocks.iter().all(|block| !block.is_empty() && block.len() <= max_length));
            let mut actual = Vec::new();
            let mut used = std::collections::BTreeSet::new();
            for edit in edits {
                let Edit::Block { offset, length, block, block_offset } = edit else { panic!("expected a block edit") };
                used.insert(block);
                let bytes = &blocks[block][block_offset as usize..(block_offset + length) as usize];
                actual.extend(bytes.iter().enumerate().map(|(index, byte)| (offset + index as u64, *byte)));
            }
            prop_assert_eq!(actual, expected);
            prop_assert_eq!(used.len(), blocks.len(), "every block is used");
        }
    }
}
