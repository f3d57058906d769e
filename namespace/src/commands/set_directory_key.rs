use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::Operation;
use crate::model::named_key::{LIFECYCLE_SINCE, NamedKeyRow};
use crate::model::{
    AuditedOperation, DirectoryKeyMode, DirectoryRow, InodeBody, Outcome, PathRef, Reply, Rows, key, path,
};
use crate::rules::transaction::Transaction;
use crate::rules::{directory_settings, file_keys, key_access, required_keys, resolve};

/// Sets or clears the encryption key for new files below a directory.
///
/// The owner must be permitted to choose both the old and the new key, even inherited ones, and so cannot undo the choice
/// of an operator.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetDirectoryKey {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub name: Option<String>,
    /// If absent, a directory that requires its key requires the new one. Only the superuser sets, changes or ends a requirement.
    /// Needs level 5.
    #[n(2)]
    pub mode: Option<DirectoryKeyMode>,
}

impl Operation for SetDirectoryKey {
    fn since_fields(&self) -> ClusterLevel {
        self.mode.map_or(ClusterLevel::FIRST, |_| LIFECYCLE_SINCE)
    }

    fn audit(&self) -> AuditedOperation {
        let name =
            if self.mode == Some(DirectoryKeyMode::Required) { "RequireDirectoryKey" } else { "SetDirectoryKey" };
        AuditedOperation::change(name).on(&self.place).and(self.name.clone().unwrap_or_default())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let place = &self.place;
        let (_, row) = resolve::find(&txn.rows, txn.caller, place)?;
        if row.body != InodeBody::Directory {
            return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
        }
        txn.caller.check_owner(&row, || path::show(place))?;
        let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
        let new_key = self.name.as_ref().map(|name| key_access::find(&txn.rows, name)).transpose()?;
        let new_id = new_key.as_ref().map(|key| key.id);
        new_key.as_ref().map_or(Ok(()), key_access::check_enabled)?;
        let old_requirement = required_keys::of_row(&directory);
        let mode =
            self.mode.or(old_requirement.map(|_| DirectoryKeyMode::Required)).unwrap_or(DirectoryKeyMode::Default);
        if new_id.filter(|_| mode == DirectoryKeyMode::Required) != old_requirement {
            txn.caller.check_superuser(|| format!("the required encryption key of {}", path::show(place)))?;
        }
        if new_id.is_some() {
            required_keys::check(&txn.rows, required_keys::in_directory(&txn.rows, directory.parent)?, new_id)?;
        }
        let effective_key = new_id.or(file_keys::of_directory(txn, directory.parent)?);
        let old_effective_key = file_keys::of_directory(txn, row.inode)?;
        if effective_key != old_effective_key {
            let keys = match txn.level() >= LIFECYCLE_SINCE {
                true => [old_effective_key, effective_key],
                false => [directory.policy.and_then(|policy| policy.key), new_id],
            };
            for key in keys.into_iter().flatten() {
                key_access::check_may_choose(txn.caller, &NamedKeyRow::load(&txn.rows, key)?)?;
            }
        }
        directory_settings::set_key(txn, row.inode, &mut directory, new_id.map(|key| (key, mode)));
        Ok(Reply::Attributes { attributes: row.attributes(Some(&directory)) })
    }
}
