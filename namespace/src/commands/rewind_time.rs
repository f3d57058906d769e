use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::commands::operation::Operation;
use crate::model::backup::BackupsRow;
use crate::model::rewind::RedatingRow;
use crate::model::{AuditedOperation, Outcome, Reply, Rows, TokenKeysRow, key};
use crate::rules::identities;
use crate::rules::transaction::Transaction;

/// Sets the time of the state back, and starts the sweep of [`RedateRows`](super::RedateRows). It does nothing unless the state is
/// ahead. Issued by the leader, with its confirmed clock.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RewindTime {
    #[n(0)]
    pub to: Timestamp,
}

impl Operation for RewindTime {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("RewindTime")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "the time of the cluster".to_owned())?;
        let now = self.to;
        if txn.system.time <= now {
            return Ok(Reply::Done);
        }
        txn.system.rewind(now);
        txn.now = now;
        txn.put(key::REDATING.to_vec(), &RedatingRow::default());
        // An invitation does not record when it was made.
        identities::expire_invitations(txn)?;
        if let Some(mut row) = txn.rows.row::<TokenKeysRow>(key::TOKEN_KEYS)? {
            row.keys.iter_mut().for_each(|key| key.created = key.created.min(now));
            txn.put(key::TOKEN_KEYS.to_vec(), &row);
        }
        if let Some(BackupsRow { attempted, completed }) = txn.rows.row(key::BACKUPS)? {
            // The true time of such a backup is unknown, so it must not release any retained block.
            let completed = if completed > now { Timestamp::EPOCH } else { completed };
            txn.put(key::BACKUPS.to_vec(), &BackupsRow { attempted: attempted.min(now), completed });
        }
        Ok(Reply::Done)
    }
}
