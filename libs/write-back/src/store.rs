//! Stores a batch in two phases: the upload of its blocks, concurrently with other batches, and then the commit, in order.

use bytes::{Bytes, BytesMut};
use client::{Attributes, Client, ContentOptions, Copies, Edit, StoredBlock, Written};
use futures::future::try_join_all;
use types::{Code, InodeId};

use crate::dirty::Batch;
use crate::error::Error;
use crate::state::JournalCheckpoint;

/// Edits of one commit; the namenode takes as many.
const EDITS: usize = 1024;
/// Short runs share a block of up to so many bytes.
const SHARED: usize = 16 << 20;

/// The file that a batch is for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitTarget {
    inode: InodeId,
    /// The last known length.
    length: u64,
    copies: Copies,
    block_size: usize,
}

impl CommitTarget {
    pub(crate) fn of(attributes: &Attributes) -> Self {
        let block_size = usize::try_from(attributes.block_size.get()).unwrap_or(usize::MAX);
        let (inode, length) = (attributes.inode, attributes.length.get());
        Self { inode, length, copies: attributes.copies(), block_size }
    }
}

/// A batch that is ready to be committed.
#[derive(Debug)]
pub(crate) enum PreparedBatch {
    /// Small enough to be stored inline, unless the commit finds that the file has grown.
    Inline(Vec<(u64, Bytes)>),
    /// One commit each.
    Blocks(Vec<(Vec<StoredBlock>, Vec<Edit>)>),
}

/// Uploads the blocks of a batch, unless it may be stored inline.
pub(crate) async fn prepare(
    client: &Client,
    target: CommitTarget,
    batch: &Batch,
    may_be_inline: bool,
) -> Result<PreparedBatch, Error> {
    let inline_max = client.defaults().inline_max.get();
    if may_be_inline && batch.end() <= inline_max && target.length <= inline_max && batch.runs.len() <= EDITS {
        return Ok(PreparedBatch::Inline(batch.runs.clone()));
    }
    store(client, target, &batch.runs).await.map(PreparedBatch::Blocks)
}

async fn store(
    client: &Client,
    target: CommitTarget,
    runs: &[(u64, Bytes)],
) -> Result<Vec<(Vec<StoredBlock>, Vec<Edit>)>, Error> {
    let commits = runs.chunks(EDITS).map(async |runs| {
        let packed = pack(runs, SHARED.min(target.block_size));
        let blocks = packed.blocks.into_iter().map(|data| client.store_block(data, target.copies, None));
        Ok::<_, Error>((try_join_all(blocks).await?, packed.edits))
    });
    try_join_all(commits).await
}

/// Runs as blocks.
#[derive(Debug, PartialEq, Eq)]
struct Packed {
    blocks: Vec<Bytes>,
    edits: Vec<Edit>,
}

/// Puts short runs together into blocks of up to `longest` bytes; a run that fills one goes as it is. What is longer
/// becomes several.
fn pack(runs: &[(u64, Bytes)], longest: usize) -> Packed {
    let longest = longest.max(1);
    let (mut blocks, mut edits): (Vec<Bytes>, Vec<Edit>) = (Vec::new(), Vec::new());
    let mut open = BytesMut::new();
    for (offset, data) in runs {
        let mut offset = *offset;
        let mut data = data.clone();
        while !data.is_empty() {
            let piece = data.split_to(data.len().min(longest));
            if open.len() + piece.len() > longest {
                blocks.push(open.split().freeze());
            }
            // The open block comes next.
            let (length, block, block_offset) = (piece.len() as u64, blocks.len(), open.len() as u64);
            edits.push(Edit::Block { offset, length, block, block_offset });
            if open.is_empty() && (piece.len() == longest || runs.len() == 1) {
                blocks.push(piece);
            } else {
                open.extend_from_slice(&piece);
            }
            offset += length;
        }
    }
    if !open.is_empty() {
        blocks.push(open.freeze());
    }
    Packed { blocks, edits }
}

pub(crate) async fn commit(
    client: &Client,
    target: CommitTarget,
    prepared: PreparedBatch,
    checkpoint: Option<&JournalCheckpoint>,
    options: ContentOptions,
) -> Result<Attributes, Error> {
    let commits = match prepared {
        PreparedBatch::Blocks(commits) => commits,
        PreparedBatch::Inline(runs) => {
            let edit = |(offset, content): &(u64, Bytes)| Edit::Bytes { offset: *offset, content: content.clone() };
            let edits: Vec<_> = runs.iter().map(edit).collect();
            match client.commit(target.inode, Vec::new(), &edits, false, options).await {
                // It is longer than it was, or holds blocks.
                Err(error) if matches!(error.code(), Code::StoredOtherwise | Code::TooLarge) => {
                    store(client, target, &runs).await?
                }
                done => return Ok(done?.attributes),
            }
        }
    };
    let (mut attributes, count) = (None, commits.len());
    for (number, (blocks, edits)) in (1..).zip(commits) {
        attributes = Some(match checkpoint {
            Some(JournalCheckpoint { journal, position, .. }) => {
                // Only the whole batch supersedes the records.
                let position = if number == count { *position } else { 0 };
                journal.commit(client, (blocks, &edits), position, options).await?
            }
            None => client.commit(target.inode, blocks, &edits, false, options).await?.attributes,
        });
    }
    Ok(attributes.expect("a batch is never empty"))
}

/// Appends data in one piece. A file that is known to be in blocks is not looked at first.
pub(crate) async fn append(
    client: &Client,
    target: CommitTarget,
    data: Bytes,
    options: ContentOptions,
) -> Result<Written, client::Error> {
    if target.length <= client.defaults().inline_max.get() || !(1..=SHARED.min(target.block_size)).contains(&data.len())
    {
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

    proptest! {
        /// The oracle: the file, written byte by byte.
        #[test]
        fn packed_runs_are_what_was_written(
            lengths in proptest::collection::vec((0_u64..9, 1_usize..40), 1..20),
            longest in 1_usize..32,
        ) {
            let mut at = 0;
            let mut next = 0_u8;
            let mut wanted = Vec::new();
            let mut runs = Vec::new();
            for (gap, length) in lengths {
                at += gap;
                let data: Vec<u8> = (0..length).map(|_| { next = next.wrapping_add(1); next }).collect();
                wanted.extend(data.iter().enumerate().map(|(index, byte)| (at + index as u64, *byte)));
                runs.push((at, Bytes::from(data)));
                at += length as u64;
            }
            let Packed { blocks, edits } = pack(&runs, longest);
            prop_assert!(blocks.iter().all(|block| !block.is_empty() && block.len() <= longest));
            let mut found = Vec::new();
            let mut used = std::collections::BTreeSet::new();
            for edit in edits {
                let Edit::Block { offset, length, block, block_offset } = edit else { panic!("only blocks") };
                used.insert(block);
                let bytes = &blocks[block][block_offset as usize..(block_offset + length) as usize];
                found.extend(bytes.iter().enumerate().map(|(index, byte)| (offset + index as u64, *byte)));
            }
            prop_assert_eq!(found, wanted);
            prop_assert_eq!(used.len(), blocks.len(), "every block is used");
        }
    }
}
