use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::identity::{InvitationRow, KeyHolder, NodeKeyRow, PublicKey};
use crate::model::{AuditedOperation, Error, Outcome, Reply, Rows, View, key};
use crate::rules::identities;
use crate::rules::transaction::Transaction;

/// Invites a node to register its key. A new invitation replaces an earlier one for the same name.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct InviteNode {
    #[n(0)]
    pub name: String,
    /// The public key of the key pair in the invitation.
    #[n(1)]
    pub key: PublicKey,
    #[n(2)]
    pub valid_nanos: u64,
    /// Whether the node's existing key is to be replaced. The node keeps its volumes.
    #[n(3)]
    pub replace: bool,
}

impl Operation for InviteNode {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("InviteNode")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { name, key: public_key, valid_nanos, replace } = self;
        txn.caller.check_superuser(|| format!("node {name}"))?;
        identities::check_name(name)?;
        // The leader retries if it has not received the result.
        let invitation: Option<InvitationRow> = txn.rows.row(&key::invitation(name))?;
        if invitation.is_some_and(|invitation| invitation.key == *public_key) {
            return Ok(Reply::Done);
        }
        let has_key = txn.rows.row::<NodeKeyRow>(&key::node_key(name))?.is_some();
        match (has_key, replace) {
            (true, false) => return Err(Error::NodeHasKey { name: name.clone() }.into()),
            (false, true) => return Err(Error::NoNodeKey { name: name.clone() }.into()),
            (true, true) | (false, false) => {}
        }
        identities::drop_expired(txn)?;
        if txn.rows.get(&key::invitation(name))?.is_none() {
            identities::check_limit(&txn.rows, &key::invitations())?;
        }
        identities::register_key(txn, public_key, &KeyHolder::Invitation { name: name.clone() })?;
        let expires = txn.now.saturating_add(std::time::Duration::from_nanos(*valid_nanos));
        txn.put(
            key::invitation(name),
            &InvitationRow { key: *public_key, expires, replaces: *replace, used_for: None },
        );
        Ok(Reply::Done)
    }
}
