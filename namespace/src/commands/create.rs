use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel};

use crate::commands::operation::{Operation, level_3_if};
use crate::model::{AuditedOperation, BlockLocation, Data, Destination, Layout, Outcome, Ownership, Reply, View, key};
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFile};
use crate::rules::writer::OpenFile;

/// Creates a file and opens it for writing under the session's lease.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Create {
    /// Where it appears at once, empty; none for a file that gets its name when it is complete.
    #[n(0)]
    pub destination: Option<Destination>,
    #[n(1)]
    pub ownership: Ownership,
    #[n(2)]
    pub layout: Layout,
    /// Targets of the first block, which spares an `AddBlock`; empty for none.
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
            // It has an entry when it gets its name.
            None => AuditedOperation::internal("Create"),
        }
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let destination = &self.destination;
        let session = txn.need_session()?;
        let new = NewFile {
            ownership: self.ownership,
            layout: self.layout,
            mtime: txn.now,
            writing: true,
            length: ByteSize::ZERO,
            data: Data::Blocks { next_block: 0, extents: 0 },
        };
        let mut row = tree::new_file(txn, new)?;
        row.names = destination.is_none().then_some(0);
        let inode = row.inode;
        let mut open = OpenFile::create(row, txn.new_lease(ByteSize::ZERO)?)?;
        if let Some(destination) = destination {
            open.home = InodeLocation::Entry(tree::place_file(txn, destination, &mut open.row)?);
        }
        let block = if self.targets.is_empty() { None } else { Some(open.begin_block(txn, &self.targets)?) };
        let attributes = open.row.attributes(None);
        txn.mark(key::open_file(session, inode));
        open.save(txn)?;
        Ok(Reply::Created { attributes, block })
    }
}
