use minicbor::{Decode, Encode};
use types::{BlockId, ByteSize, ClusterLevel, GenStamp};

use crate::commands::operation::Operation;
use crate::model::block::ReplicaCondition;
use crate::model::{AuditedOperation, BlockLocation, DeletedReplica, Effect, Error, Outcome, Reply, View, key};
use crate::rules::replicas;
use crate::rules::transaction::Transaction;

/// Lists a leaving replica or an orphan that its block needs, as good, damaged or former. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RetainReplica {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub location: BlockLocation,
    #[n(3)]
    pub condition: ReplicaCondition,
    /// The scheduled deletion to cancel; `None` for an orphan. The command does nothing once that deletion is confirmed.
    #[n(4)]
    pub removal: Option<DeletedReplica>,
}

impl RetainReplica {
    /// The cluster level of this command, and of datanodes that cancel deletions and keep a replica until it is replaced.
    pub const SINCE: ClusterLevel = ClusterLevel::new(5);
}

impl Operation for RetainReplica {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RetainReplica")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { block, generation, location, condition, removal } = *self;
        let storage = location.storage;
        let mut row = replicas::committed(txn, block, generation)?;
        if let Some(removal) = removal {
            let key = key::removal(storage, &DeletedReplica { block, ..removal });
            if txn.rows.get(&key)?.is_none() {
                return Ok(Reply::Done);
            }
            txn.remove(key);
            replicas::take(&mut row.leaving, storage);
        }
        if row.is_listed_on(storage) {
            return Err(Error::ReplicaInTheWay { block, storage }.into());
        }
        match condition {
            ReplicaCondition::Intact => {
                row.replicas.push(location);
                row.described_on.take_if(|described_on| *described_on == storage);
            }
            // The repair of stripes does not know former replicas.
            ReplicaCondition::Partial if row.stripe.is_none() && row.length > ByteSize::ZERO => {
                row.former.get_or_insert_default().push(location);
            }
            ReplicaCondition::Partial | ReplicaCondition::Damaged => row.bad.push(location),
        }
        txn.put_block(block, &row);
        txn.effect(Effect::ReplicationShort(block));
        Ok(Reply::Done)
    }
}
