use encryption::KeyId;
use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::named_key::{MAX_ALIASES, NamedKeyRow, check_name};
use crate::model::{AuditedOperation, Error, NamedKeyError, Outcome, Reply, key};
use crate::rules::named_keys;
use crate::rules::transaction::Transaction;

/// Adds or removes another name of an encryption key. It can be repeated, and requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetKeyAlias {
    #[n(0)]
    pub key: KeyId,
    #[n(1)]
    pub alias: String,
    #[n(2)]
    pub removes: bool,
}

impl Operation for SetKeyAlias {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("SetKeyAlias")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let row = named_keys::load_for_change(txn, self.key)?;
        let alias = self.alias.clone();
        check_name(&alias).map_err(Error::from)?;
        match (self.removes, row.aliases().contains(&alias)) {
            (false, true) => {}
            (true, true) => named_keys::remove_alias(txn, row, &alias),
            (true, false) if NamedKeyRow::find(&txn.rows, &alias)?.is_none() => {}
            (true, false) => return named_keys::refuse(NamedKeyError::NoSuchAlias { alias, name: row.name }),
            (false, false) if row.aliases().len() >= MAX_ALIASES => {
                return named_keys::refuse(NamedKeyError::TooManyAliases { name: row.name, limit: MAX_ALIASES as u32 });
            }
            (false, false) => {
                named_keys::free_name(txn, &alias)?;
                txn.put(key::named_key_id(&alias), &row.id);
                let aliases = Some([row.aliases(), &[alias]].concat());
                txn.put(key::named_key(row.id), &NamedKeyRow { aliases, ..row });
            }
        }
        Ok(Reply::Done)
    }
}
