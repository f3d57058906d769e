//! Named policies, and their attachment to users and groups. From level 5 on.
//!
//! 1. Each attachment has an index row, and a policy with one cannot be removed.
//! 2. An operator attaches only existing policies. An import may name a missing one, which then denies everything.
//! 3. The policies of a group belong to its gid, so that a rename in the directory drops no `Deny`.
//! 4. Of two clusters, the later change wins.

use std::collections::BTreeSet;

use types::Timestamp;
use types::names::{self, MAX_ATTACHED_POLICIES};

use crate::model::key::PolicyHolder;
use crate::model::limits::{MAX_NAMED_POLICIES, MAX_POLICY_DOCUMENT};
use crate::model::s3_rights::{NamedPolicyRow, S3Rights};
use crate::model::{Error, Outcome, Rows, View, ViewError, key};
use crate::rules::transaction::Transaction;
use crate::rules::{account_counters, account_ids};

fn invalid(name: &str, reason: String) -> Error {
    Error::BadNamedPolicy { name: name.chars().take(names::MAX_LABEL).collect(), reason }
}

fn check_name(name: &str) -> Result<(), Error> {
    names::check_policy(name).map_err(|rule| invalid(name, rule.to_owned()))
}

/// Returns the time for a change. The previous one may come from a cluster whose clock is ahead.
pub(crate) fn change_time(txn: &Transaction<'_>, previous: Option<Timestamp>) -> Timestamp {
    txn.now.max(Timestamp::from_nanos(previous.map_or(0, |time| time.nanos().saturating_add(1))))
}

/// Adds or replaces a policy.
pub(crate) fn store_policy(txn: &mut Transaction<'_>, name: &str, row: &NamedPolicyRow) -> Outcome<()> {
    check_name(name)?;
    if !(1..=MAX_POLICY_DOCUMENT).contains(&row.document.len()) {
        return Err(invalid(name, format!("a document has 1 to {MAX_POLICY_DOCUMENT} bytes")).into());
    }
    if txn.rows.get(&key::named_policy(name))?.is_none() {
        let count = account_counters::counters(&txn.rows)?.policies.unwrap_or(0);
        if count >= MAX_NAMED_POLICIES {
            return Err(invalid(name, format!("the limit of {MAX_NAMED_POLICIES} policies is reached")).into());
        }
        account_counters::update_counters(txn, |counters| counters.policies = Some(count + 1))?;
    }
    txn.put(key::named_policy(name), row);
    Ok(())
}

pub(crate) fn remove_policy(txn: &mut Transaction<'_>, name: &str) -> Outcome<()> {
    require_policy(&txn.rows, name)?;
    if let Some((index_key, _)) = txn.rows.page(&key::attachments(name), 1)?.pop() {
        let holder = describe(&txn.rows, key::holder_of_attachment(&index_key)?)?;
        return Err(Error::PolicyAttached { name: name.to_owned(), holder }.into());
    }
    txn.remove(key::named_policy(name));
    let decrement = |count: u32| count.saturating_sub(1);
    Ok(account_counters::update_counters(txn, |counters| counters.policies = counters.policies.map(decrement))?)
}

fn require_policy(view: &dyn View, name: &str) -> Outcome<()> {
    check_name(name)?;
    match view.get(&key::named_policy(name))? {
        Some(_) => Ok(()),
        None => Err(Error::NotFound { place: format!("policy {name}") }.into()),
    }
}

fn describe(view: &dyn View, holder: PolicyHolder) -> Result<String, ViewError> {
    Ok(match holder {
        PolicyHolder::User(uid) => {
            format!("user {}", account_ids::user_with_uid(view, uid)?.map_or_else(|| uid.to_string(), |(name, _)| name))
        }
        PolicyHolder::Group(gid) => format!("group {}", view.row(&key::gid(gid))?.unwrap_or_else(|| gid.to_string())),
    })
}

/// Returns the rights after an operator has set some of their parts (invariant 2).
pub(crate) fn edited(
    txn: &Transaction<'_>,
    stored: Option<&S3Rights>,
    policies: Option<&[String]>,
    s3_only: Option<bool>,
) -> Outcome<Option<S3Rights>> {
    let old = stored.map_or((Vec::new(), false), |rights| (rights.policies.clone(), rights.s3_only));
    let mut new = (old.0.clone(), s3_only.unwrap_or(old.1));
    if let Some(policies) = policies {
        new.0 = normalized(policies)?;
        new.0.iter().try_for_each(|name| require_policy(&txn.rows, name))?;
    }
    if new == old {
        return Ok(stored.cloned());
    }
    let changed = change_time(txn, stored.map(|rights| rights.changed));
    Ok(Some(S3Rights { policies: new.0, s3_only: new.1, changed }))
}

fn normalized(policies: &[String]) -> Result<Vec<String>, Error> {
    if let Some(excess) = policies.get(MAX_ATTACHED_POLICIES) {
        return Err(invalid(excess, format!("a user or group has at most {MAX_ATTACHED_POLICIES} policies")));
    }
    policies.iter().try_for_each(|name| check_name(name))?;
    Ok(BTreeSet::from_iter(policies.iter().cloned()).into_iter().collect())
}

/// Returns the rights of an account that another cluster has too (invariant 4).
pub(crate) fn merged(stored: Option<&S3Rights>, imported: Option<&S3Rights>) -> Result<Option<S3Rights>, Error> {
    match imported {
        Some(imported) if stored.is_none_or(|stored| stored.changed < imported.changed) => {
            Ok(Some(S3Rights { policies: normalized(&imported.policies)?, ..imported.clone() }))
        }
        Some(_) | None => Ok(stored.cloned()),
    }
}

/// Replaces the rights of a group, or removes them with `None`.
pub(crate) fn store_for_group(txn: &mut Transaction<'_>, gid: u32, rights: Option<&S3Rights>) -> Result<(), ViewError> {
    let stored: Option<S3Rights> = txn.rows.row(&key::group_rights(gid))?;
    if stored.as_ref() == rights {
        return Ok(());
    }
    unindex(txn, PolicyHolder::Group(gid), stored.as_ref());
    index(txn, PolicyHolder::Group(gid), rights);
    match rights {
        Some(rights) => txn.put(key::group_rights(gid), &S3Rights { s3_only: false, ..rights.clone() }),
        None => txn.remove(key::group_rights(gid)),
    }
    Ok(())
}

pub(crate) fn index(txn: &mut Transaction<'_>, holder: PolicyHolder, rights: Option<&S3Rights>) {
    rights.iter().flat_map(|rights| &rights.policies).for_each(|policy| txn.mark(key::attachment(policy, holder)));
}

pub(crate) fn unindex(txn: &mut Transaction<'_>, holder: PolicyHolder, rights: Option<&S3Rights>) {
    rights.iter().flat_map(|rights| &rights.policies).for_each(|policy| txn.remove(key::attachment(policy, holder)));
}
