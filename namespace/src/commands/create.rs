use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel};

use crate::commands::operation::{Operation, level_3_if};
use crate::model::{
    AuditedOperation, BlockLocation, FileData, FileDestination, FileLayout, Outcome, OwnerAndMode, Reply, key,
};
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFileSpec};
use crate::rules::writer::FileUnderLease;

/// Creates a file and opens it for writing under the session's lease.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Create {
    /// The path at which the empty file appears immediately, or `None` for a file that is named on completion.
    #[n(0)]
    pub destination: Option<FileDestination>,
    #[n(1)]
    pub ownership: OwnerAndMode,
    #[n(2)]
    pub layout: FileLayout,
    /// The targets of the first block, which saves an `AddBlock`. If empty, no block is allocated.
    #[n(3)]
    pub targets: Vec<BlockLocation>,
}

impl Operation for Create {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(self.layout.class.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        match &self.destination {
            Some(destination) => AuditedOperation::change("Create").on(destination),
            // The file is audited when it gets its name.
            None => AuditedOperation::internal("Create"),
        }
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let destination = &self.destination;
        let session = txn.require_session()?;
        let spec = NewFileSpec {
            ownership: self.ownership,
            layout: self.layout,
            mtime: txn.now,
            writing: true,
            length: ByteSize::ZERO,
            data: FileData::Blocks { next_block: 0, extents: 0 },
        };
        let mut row = tree::new_file(txn, spec)?;
        row.names = destination.is_none().then_some(0);
        let inode = row.inode;
        let mut leased_file = FileUnderLease::create(row, txn.new_lease(ByteSize::ZERO)?)?;
        if let Some(destination) = destination {
            leased_file.home = InodeLocation::Entry(tree::place_file(txn, destination, &mut leased_file.row)?);
        }
        let block = if self.targets.is_empty() { None } else { Some(leased_file.begin_block(txn, &self.targets)?) };
        let attributes = leased_file.row.attributes(None);
        txn.mark(key::open_file(session, inode));
        leased_file.save(txn)?;
        Ok(Reply::Created { attributes, block })
    }
}
