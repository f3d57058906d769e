use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::account_history::Revocation;
use crate::model::sign_on::{GroupEdit, GroupRow};
use crate::model::{AuditedOperation, Error, Outcome, Reply, Rows, UserRow, key};
use crate::rules::transaction::Transaction;
use crate::rules::{account_ids, account_imports, group_statements, groups, revocations, s3_rights, users};

/// Adds, changes or removes a group. Issued by the leader for an operator.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Group {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub order: GroupEdit,
}

impl Operation for Group {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("Group")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let name = &self.name;
        txn.caller.check_superuser(|| format!("group {name}"))?;
        match &self.order {
            GroupEdit::Add { gid, first_id, claim } => {
                check_unused(txn, name)?;
                // An invalid value stays as it is, and is refused with the rule for names.
                let claim = claim.as_ref().map(|value| groups::name_for_claim(value).unwrap_or_else(|| value.clone()));
                let gid = gid.map_or_else(|| account_ids::allocate(txn, *first_id), Ok)?;
                groups::add(
                    txn,
                    name,
                    &GroupRow { claim: claim.filter(|claim| claim != name), ..GroupRow::new(gid, None) },
                )?;
            }
            GroupEdit::Rename { to } => {
                let row = self.require(txn)?;
                if row.follows_directory() {
                    let reason = "its name follows the directory; rename it there".to_owned();
                    return Err(Error::BadGroup { name: name.clone(), reason }.into());
                }
                check_unused(txn, to)?;
                let claim = Some(row.selector(name).to_owned()).filter(|claim| claim != to);
                let renamed = GroupRow { claim, named: row.named.max(Some(txn.now)), ..row.clone() };
                groups::replace(txn, Some((name, &row)), to, &renamed)?;
            }
            GroupEdit::RemoveMembers { users: members } => {
                account_imports::check_lengths(&[members.len()])?;
                let gid = self.require(txn)?.gid;
                for member in members {
                    let Some(mut row) = txn.rows.row::<UserRow>(&key::user(member))? else { continue };
                    group_statements::leave(&mut row, Some(gid));
                    users::store(txn, member, &row)?;
                }
            }
            GroupEdit::SetPolicies { policies } => {
                let gid = name.parse().or_else(|_| self.require(txn).map(|row| row.gid))?;
                let stored = txn.rows.row(&key::group_rights(gid))?;
                let rights = s3_rights::edited(txn, stored.as_ref(), Some(policies), None)?;
                s3_rights::store_for_group(txn, gid, rights.as_ref())?;
            }
            GroupEdit::Remove => {
                let row = self.require(txn)?;
                groups::remove(txn, name, &row)?;
                s3_rights::store_for_group(txn, row.gid, None)?;
                let removal =
                    Revocation::Group { gid: row.gid, selector: row.selector(name).to_owned(), removed: txn.now };
                txn.put(revocations::key_of(&removal), &removal);
            }
        }
        Ok(Reply::Done)
    }
}

impl Group {
    fn require(&self, txn: &Transaction<'_>) -> Outcome<GroupRow> {
        let name = self.name.clone();
        match txn.rows.row(&key::group(&name))? {
            Some(row) => Ok(row),
            None if groups::with_name(&txn.rows, &name)?.is_some() => Err(Error::BadGroup {
                name,
                reason: "it is the private group of a user, and follows that user".to_owned(),
            }
            .into()),
            None => Err(Error::NotFound { place: format!("group {name}") }.into()),
        }
    }
}

fn check_unused(txn: &Transaction<'_>, name: &str) -> Outcome<()> {
    match groups::with_name(&txn.rows, name)? {
        Some(_) => Err(Error::Exists { place: format!("group {name}") }.into()),
        None => Ok(()),
    }
}
