use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::ciphertext::is_encrypted_xattr;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply, StreamSection, XattrMode, path};
use crate::rules::transaction::Transaction;
use crate::rules::{resolve, xattr};

/// Sets an extended attribute.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetXattr {
    #[n(0)]
    pub place: PathRef,
    /// The name. It starts with `user.`, `trusted.` or `security.`, or names an access control list.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub name: Vec<u8>,
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub value: Vec<u8>,
    #[n(3)]
    pub mode: XattrMode,
}

impl Operation for SetXattr {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetXattr").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (location, mut row) = resolve::find_inode(&txn.rows, txn.caller, &self.place)?;
        xattr::set(txn, &mut row, &self.name, &self.value, self.mode, || path::show(&self.place))?;
        xattr::check_not_mark(txn, &self.name, || path::show(&self.place))?;
        if is_encrypted_xattr(&self.name) {
            txn.cipher.check(row.encryption_key())?;
            xattr::set_stream(&mut row, &self.name, txn.cipher.stream(StreamSection::Properties));
        }
        xattr::save(txn, &location, row)?;
        Ok(Reply::Done)
    }
}
