use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::Operation;
use crate::commands::user::User;
use crate::model::account_history::Revocation;
use crate::model::s3_rights::{NamedPolicyRow, S3Rights};
use crate::model::sign_on::{GroupRow, LIFECYCLE_SINCE};
use crate::model::{AuditedOperation, Outcome, Reply, UserEdit, UserRow};
use crate::rules::account_imports::{self, ConflictList};
use crate::rules::transaction::Transaction;
use crate::rules::{account_ids, account_merges, groups, users};

/// Adds the users and groups of another cluster, and replies with `Reply::Conflicts`. Issued by the leader for an
/// operator.
///
/// Each list has at most `MAX_IMPORTED` items. An account that exists with the same id is left unchanged, except that from
/// level 5 a user that is disabled or has departed there becomes so here. Accounts with a history are merged (module `account_merges`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct ImportAccounts {
    #[n(0)]
    pub users: Vec<(String, UserRow)>,
    #[n(1)]
    pub groups: Vec<(String, GroupRow)>,
    /// From level 5 on. They apply first, because a removal may free a name.
    #[n(2)]
    pub revocations: Option<Vec<Revocation>>,
    /// From level 5 on.
    #[n(3)]
    pub policies: Option<Vec<(String, NamedPolicyRow)>>,
    /// The rights of some of `groups`, by gid. From level 5 on.
    #[n(4)]
    pub group_rights: Option<Vec<(u32, S3Rights)>>,
}

impl Operation for ImportAccounts {
    fn since_fields(&self) -> ClusterLevel {
        let has_history = self.users.iter().any(|(_, row)| row.times.is_some())
            || self.groups.iter().any(|(_, row)| row.named.is_some() || row.source.is_none());
        let has_rights = self.users.iter().any(|(_, row)| row.rights.is_some())
            || self.policies.is_some()
            || self.group_rights.is_some();
        if has_history || has_rights || self.revocations.is_some() { LIFECYCLE_SINCE } else { ClusterLevel::FIRST }
    }

    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("ImportAccounts")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "users and groups".to_owned())?;
        let revocations = self.revocations.as_deref().unwrap_or_default();
        let policies = self.policies.as_deref().unwrap_or_default();
        let group_rights = self.group_rights.as_deref().unwrap_or_default();
        let lengths = [self.users.len(), self.groups.len(), revocations.len(), policies.len(), group_rights.len()];
        account_imports::check_lengths(&lengths)?;
        // A refusal ends the import, because users would otherwise arrive with an outdated policy.
        policies.iter().try_for_each(|(name, row)| account_merges::merge_policy(txn, name, row))?;
        // The block must avoid the ids of the other cluster, which revocations and policies do not show.
        if txn.level() >= LIFECYCLE_SINCE && self.revocations.is_none() && self.policies.is_none() {
            let uids = self.users.iter().map(|(_, row)| row.principal.uid);
            account_ids::claim_block(txn, &Vec::from_iter(uids.chain(self.groups.iter().map(|(_, row)| row.gid))))?;
        }
        let mut conflicts = ConflictList::default();
        for revocation in revocations {
            conflicts.record_user("of a revocation", import_revocation(txn, revocation))?;
        }
        for (name, row) in &self.groups {
            let import = if row.named.is_some() { account_merges::merge_group } else { groups::add };
            let rights = group_rights.iter().find(|(gid, _)| *gid == row.gid).map(|(_, rights)| rights);
            let outcome =
                import(txn, name, row).and_then(|()| account_merges::merge_group_rights(txn, name, row.gid, rights));
            conflicts.record_group(name, outcome)?;
        }
        for (name, row) in &self.users {
            let import = if row.times.is_some() { account_merges::merge_user } else { import_user };
            conflicts.record_user(name, import(txn, name, row))?;
        }
        Ok(conflicts.into_reply())
    }
}

fn import_revocation(txn: &mut Transaction<'_>, revocation: &Revocation) -> Outcome<()> {
    if let Some(name) = account_merges::merge_revocation(txn, revocation)? {
        User { name, order: UserEdit::Remove { with_keys: true } }.apply(txn)?;
    }
    Ok(())
}

fn import_user(txn: &mut Transaction<'_>, name: &str, imported: &UserRow) -> Outcome<()> {
    // Times of another cluster mean nothing here.
    let departed = imported.departed.map(|_| txn.now);
    let Some(mut row) = users::find_with_uid(txn, name, imported.principal.uid)? else {
        let rights = account_merges::merged_rights(txn, name, None, imported)?;
        let row = UserRow { created: txn.now, not_before: None, departed, statement: None, rights, ..imported.clone() };
        users::store(txn, name, &row)?;
        return Ok(account_ids::reserve(txn, row.source.as_ref(), row.principal.uid)?);
    };
    // An export has no times, so it cannot show that a user was enabled after it was disabled here.
    if imported.is_disabled() && !row.is_disabled() && txn.level() >= LIFECYCLE_SINCE {
        // Only the directory ends a departure, so any other user must remain one that an operator can enable.
        row.departed = departed.filter(|_| row.follows_directory());
        row.disabled = imported.disabled || row.departed.is_none();
        row.sign_out(txn.now);
    }
    row.set_rights(account_merges::merged_rights(txn, name, Some(&row), imported)?, txn.now);
    users::store(txn, name, &row)
}
