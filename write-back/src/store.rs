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
    let packed_runs = pack(runs, target.max_block_length());
    let blocks = packed_runs.blocks.into_iter().map(|chunks| client.store_block_from(chunks, target.copies, None));
    Ok(UploadedBlocks { blocks: try_join_all(blocks).await?, edits: packed_runs.edits })
}

/// Runs that are packed into blocks, with the edits that place them in the file.
#[derive(Debug, Default)]
struct PackedRuns {
    /// The chunks of each block.
    blocks: Vec<Vec<Bytes>>,
    edits: Vec<Edit>,
}

/// Packs runs into blocks of up to `max_length` bytes. Longer runs are split, and only short or unaligned ones are
/// copied.
fn pack(runs: &[(u64, Bytes)], max_length: usize) -> PackedRuns {
    let max_length = max_length.max(1);
    let mut packed_runs = PackedRuns::default();
    let mut chunks = Vec::new();
    let mut copy_buffer = BytesMut::new();
    let mut block_length = 0;
    let flush_copy_buffer = |chunks: &mut Vec<Bytes>, copy_buffer: &mut BytesMut| {
        chunks.extend(Some(copy_buffer.split().freeze()).filter(|chunk| !chunk.is_empty()));
    };
    for (mut offset, mut data) in runs.iter().cloned() {
        while !data.is_empty() {
            let chunk = data.split_to(data.len().min(max_length));
            if block_length + chunk.len() > max_length {
                flush_copy_buffer(&mut chunks, &mut copy_buffer);
                packed_runs.blocks.push(std::mem::take(&mut chunks));
                block_length = 0;
            }
            let chunk_length = chunk.len() as u64;
            match packed_runs.edits.last_mut() {
                Some(Edit::Block { offset: start, length, .. }) if block_length > 0 && *start + *length == offset => {
                    *length += chunk_length
                }
                _ => packed_runs.edits.push(Edit::Block {
                    offset,
                    length: chunk_length,
                    block: packed_runs.blocks.len(),
                    block_offset: block_length as u64,
                }),
            }
            let is_shared = runs.len() == 1 || (block_length.is_multiple_of(PAGE) && is_zero_copy(&chunk));
            offset += chunk_length;
            block_length += chunk.len();
            if is_shared {
                flush_copy_buffer(&mut chunks, &mut copy_buffer);
                chunks.push(chunk);
            } else {
                copy_buffer.extend_from_slice(&chunk);
            }
        }
    }
    flush_copy_buffer(&mut chunks, &mut copy_buffer);
    packed_runs.blocks.extend(Some(chunks).filter(|chunks| !chunks.is_empty()));
    packed_runs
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
    let block = client.for_blocks_of(target.inode).store_block(data, target.copies, None).await?;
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
        assert_eq!(blocks.concat().iter().map(|chunk| chunk.as_ptr()).collect::<Vec<_>>(), [data.as_ptr(); 3]);
    }

    proptest! {
        /// Compares the packed blocks and edits with the written data, byte by byte.
        #[test]
        fn packing_preserves_written_bytes(
            lengths in proptest::collection::vec((0_u64..9, 1_usize..40), 1..20),
            max_length in 1_usize..32,
        ) {
            let mut position = 0;
            let mut next_byte = 0_u8;
            let mut expected = Vec::new();
            let mut runs = Vec::new();
            for (gap, length) in lengths {
                position += gap;
                let data: Vec<u8> = (0..length).map(|_| { next_byte = next_byte.wrapping_add(1); next_byte }).collect();
                expected.extend(data.iter().enumerate().map(|(index, byte)| (position + index as u64, *byte)));
                runs.push((position, Bytes::from(data)));
                position += length as u64;
            }
            let PackedRuns { blocks, edits } = pack(&runs, max_length);
            let blocks: Vec<_> = blocks.iter().map(|chunks| chunks.concat()).collect();
            prop_assert!(blocks.iter().all(|block| !block.is_empty() && block.len() <= max_length));
            let mut actual = Vec::new();
            let mut used_blocks = std::collections::BTreeSet::new();
            for edit in edits {
                let Edit::Block { offset, length, block, block_offset } = edit else { panic!("expected a block edit") };
                used_blocks.insert(block);
                let bytes = &blocks[block][block_offset as usize..(block_offset + length) as usize];
                actual.extend(bytes.iter().enumerate().map(|(index, byte)| (offset + index as u64, *byte)));
            }
            prop_assert_eq!(actual, expected);
            prop_assert_eq!(used_blocks.len(), blocks.len(), "every block is used");
        }
    }
}
