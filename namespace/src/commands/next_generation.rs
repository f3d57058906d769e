use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp, InodeId, StorageId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Error, Outcome, Reply};
use crate::rules::replicas;
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Raises the generation of the open block after its pipeline lost a datanode. Replicas that are not among the
/// survivors no longer count.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NextGeneration {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub block: BlockId,
    /// The writer's current generation. A mismatch means that the writer has been fenced.
    #[n(2)]
    pub generation: GenStamp,
    #[n(3)]
    pub survivors: Vec<StorageId>,
}

impl Operation for NextGeneration {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("NextGeneration").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { inode, block, generation, ref survivors } = *self;
        let leased_file = FileUnderLease::of_session(txn, inode)?;
        let mut row = leased_file.current_block(txn, block, generation)?;
        let (surviving_replicas, stale_replicas) = Transaction::split(&row, block, survivors)?;
        if surviving_replicas.is_empty() {
            return Err(Error::NotEnoughReplicas { block, finished: 0, needed: 1 }.into());
        }
        row.replicas = surviving_replicas;
        let is_acknowledged = row.length.get() > 0;
        replicas::leave_out(txn, (block, &mut row), stale_replicas, is_acknowledged);
        row.generation = generation.next();
        txn.put_block(block, &row);
        Ok(Reply::Generation { generation: row.generation })
    }
}
