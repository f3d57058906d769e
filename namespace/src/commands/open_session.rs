use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::Operation;
use crate::model::identity::SessionOwner;
use crate::model::limits::MAX_TEXT;
use crate::model::{AuditedOperation, Error, Outcome, Reply, View, key};
use crate::rules::transaction::Transaction;
use crate::rules::{identities, sessions};

/// Opens a session. A retry opens another one; the first is never used and expires.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct OpenSession {
    /// A description for operators: host, process and kind of client.
    #[n(0)]
    pub client: String,
    /// The owner of the session, if known. From level 2 on.
    #[n(1)]
    pub owner: Option<SessionOwner>,
}

impl Operation for OpenSession {
    fn since_fields(&self) -> ClusterLevel {
        if self.owner.is_some() { ClusterLevel::new(2) } else { ClusterLevel::FIRST }
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("OpenSession")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let client = &self.client;
        if client.len() > MAX_TEXT {
            let length = u32::try_from(client.len()).unwrap_or(u32::MAX);
            return Err(Error::ClientNameTooLong { length, limit: MAX_TEXT as u32 }.into());
        }
        // The key may have been revoked since the request was sent.
        if let Some(SessionOwner::Key(public_key)) = &self.owner
            && identities::access_key_with(&txn.rows, public_key)?.is_none()
            && txn.rows.get(&key::login(public_key))?.is_none()
        {
            return Err(Error::KeyRevoked.into());
        }
        Ok(Reply::Session { session: sessions::open(txn, client, self.owner, None) })
    }
}
