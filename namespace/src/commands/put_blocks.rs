use minicbor::{Decode, Encode};
use types::{BlockOffset, ByteSize, ClusterLevel, Timestamp};

use crate::commands::operation::{Operation, level_3_if};
use crate::model::limits::{MAX_EDITS, MAX_FILE};
use crate::model::{
    AuditedOperation, BlockDone, EncryptionError, Error, ExtentRow, FileData, FileDestination, FileLayout, Outcome,
    OwnerAndMode, Reply, key,
};
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFileSpec};
use crate::rules::{extents, pending};

/// Creates a file in one command from preallocated blocks that the session has written.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PutBlocks {
    #[n(0)]
    pub destination: FileDestination,
    #[n(1)]
    pub ownership: OwnerAndMode,
    #[n(2)]
    pub layout: FileLayout,
    /// The blocks, in file order.
    #[n(3)]
    pub blocks: Vec<BlockDone>,
    #[n(4)]
    pub min_replicas: u8,
    #[n(5)]
    pub mtime: Option<Timestamp>,
}

impl Operation for PutBlocks {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(self.layout.class.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("PutBlocks").on(&self.destination)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref destination, ownership, layout, ref blocks, min_replicas, mtime } = *self;
        let length = blocks.iter().try_fold(0_u64, |sum, written_block| sum.checked_add(written_block.length.get()));
        let length = length.unwrap_or(u64::MAX);
        let spec = NewFileSpec {
            ownership,
            layout,
            mtime: mtime.unwrap_or(txn.now),
            writing: false,
            length: ByteSize::new(length.min(MAX_FILE.get())),
            data: FileData::Blocks { next_block: 0, extents: blocks.len() as u64 },
        };
        let mut row = tree::new_file(txn, spec)?;
        let inode = row.inode;
        if length > MAX_FILE.get() {
            return Err(Error::FileTooLarge { inode, limit: MAX_FILE }.into());
        }
        if blocks.is_empty() || blocks.len() > MAX_EDITS {
            return Err(Error::BadEdits { inode, limit: MAX_EDITS as u32 }.into());
        }
        if txn.cipher.is_withheld {
            // The client needs the error of the path, such as a symbolic link to follow, and not one about the blocks' key.
            tree::place_file(txn, destination, &mut row)?;
            return Err(EncryptionError::OutdatedCipher.into());
        }
        let commit_requirements = pending::CommitRequirements {
            requirements: layout.requirements(),
            class: layout.class,
            key: row.encryption_key(),
            min_replicas,
            max_length: layout.block_size,
        };
        let mut offset = 0;
        for written_block in blocks {
            pending::commit(txn, written_block, &commit_requirements)?;
            extents::add_reference(txn, written_block.block, written_block.length, layout.requirements())?;
            let extent =
                ExtentRow { block: written_block.block, length: written_block.length, block_offset: BlockOffset::ZERO };
            txn.put(key::extent(inode, offset), &extent);
            offset += written_block.length.get();
        }
        tree::place_file(txn, destination, &mut row)?;
        Ok(Reply::Attributes { attributes: row.attributes(None) })
    }
}
