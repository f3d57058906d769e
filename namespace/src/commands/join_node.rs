use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::identity::{InvitationRow, KeyHolder, NodeKeyRow, PublicKey};
use crate::model::{AuditedOperation, Error, Outcome, Reply, Rows, key};
use crate::rules::identities;
use crate::rules::transaction::Transaction;

/// Registers the key of an invited node. An invitation is valid for one key, and a retry with that key succeeds. Issued
/// by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JoinNode {
    /// The public key of the invitation.
    #[n(0)]
    pub invitation: PublicKey,
    /// The public key of the node.
    #[n(1)]
    pub key: PublicKey,
}

impl Operation for JoinNode {
    fn audit(&self) -> AuditedOperation {
        // The node's request is audited separately.
        AuditedOperation::internal("JoinNode")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Some(KeyHolder::Invitation { name }) = txn.rows.row(&key::identity(&self.invitation))? else {
            return Err(Error::InvitationOver.into());
        };
        let row: Option<InvitationRow> = txn.rows.row(&key::invitation(&name))?;
        let row = row.filter(|row| row.key == self.invitation && !identities::is_expired(row, txn.now));
        let row = row.ok_or(Error::InvitationOver)?;
        if let Some(used_for) = row.used_for {
            return if used_for == self.key { Ok(Reply::Done) } else { Err(Error::InvitationOver.into()) };
        }
        let previous: Option<NodeKeyRow> = txn.rows.row(&key::node_key(&name))?;
        match &previous {
            None => identities::check_limit(&txn.rows, &key::node_keys())?,
            // The node has obtained a key by other means since it was invited.
            Some(_) if !row.replaces => return Err(Error::NodeHasKey { name }.into()),
            Some(_) => {}
        }
        identities::register_key(txn, &self.key, &KeyHolder::Node { name: name.clone() })?;
        let datanode = previous.and_then(|previous| previous.datanode);
        txn.put(key::node_key(&name), &NodeKeyRow { key: self.key, datanode });
        txn.put(key::invitation(&name), &InvitationRow { used_for: Some(self.key), ..row });
        Ok(Reply::Done)
    }
}
