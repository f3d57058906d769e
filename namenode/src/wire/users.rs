//! Converts users and groups to and from their wire form.

use namespace::MAX_IMPORTED;
use namespace::account_history::Revocation;
use namespace::command::{Command, ImportAccounts, Principal, User};
use namespace::sign_on::{AccountSource, GroupRow, Subject};
use namespace::user::{UserEdit, UserRow};
use proto::{WireError, v1};
use types::Timestamp;

use super::fields::label;
use types::limits::MAX_USER_GROUPS;

use super::{fit_page, invalid_field, principal, s3_rights};

pub(super) fn change(wire: v1::ChangeUser) -> Result<Command, WireError> {
    use v1::change_user::Order;
    let order = match wire.order.ok_or(invalid_field("ChangeUser.order", "is missing"))? {
        Order::Add(claimed) => UserEdit::Add { principal: principal(claimed)? },
        Order::Change(v1::change_user::Change { uid, gid, groups, disabled }) => {
            let groups = groups.map(|wire| wire.groups);
            if groups.as_ref().is_some_and(|groups| groups.len() > MAX_USER_GROUPS) {
                return Err(invalid_field("ChangeUser.groups", "has more than 1024 items"));
            }
            UserEdit::Change { uid, gid, groups, disabled }
        }
        Order::Remove(v1::change_user::Remove { with_keys }) => UserEdit::Remove { with_keys },
        Order::SignOut(v1::change_user::SignOut {}) => UserEdit::SignOut,
        Order::Trust(wire) => UserEdit::Trust { subject: subject(wire)? },
        Order::Distrust(wire) => UserEdit::Distrust { subject: subject(wire)? },
        Order::Rename(to) => UserEdit::Rename { to: label(to, "ChangeUser.rename")? },
        Order::Release(v1::change_user::Release {}) => UserEdit::Release,
    };
    Ok(Command::User(User { name: label(wire.name, "ChangeUser.name")?, order }))
}

pub(crate) fn import_accounts(
    users: Vec<v1::User>,
    groups: Vec<v1::Group>,
    revocations: &[Vec<u8>],
    policies: Vec<v1::NamedPolicy>,
) -> Result<ImportAccounts, WireError> {
    if users.len().max(groups.len()).max(revocations.len()).max(policies.len()) > MAX_IMPORTED {
        return Err(invalid_field("ImportAccountsRequest", "has more than 256 items in a list"));
    }
    let policies: Vec<_> = policies.into_iter().map(s3_rights::policy).collect::<Result<_, _>>()?;
    let with_rights = groups.iter().filter_map(|group| Some((group.gid, group.rights.clone()?)));
    let group_rights: Vec<_> =
        with_rights.map(|(gid, rights)| Ok((gid, s3_rights::rights(rights)?))).collect::<Result<_, WireError>>()?;
    let users = users.into_iter().map(user).collect::<Result<_, _>>()?;
    let groups = groups.into_iter().map(group).collect::<Result<_, _>>()?;
    let revocations: Vec<_> = revocations.iter().map(|bytes| revocation(bytes)).collect::<Result<_, _>>()?;
    Ok(ImportAccounts {
        users,
        groups,
        revocations: Some(revocations).filter(|list| !list.is_empty()),
        policies: Some(policies).filter(|list| !list.is_empty()),
        group_rights: Some(group_rights).filter(|list| !list.is_empty()),
    })
}

pub(crate) fn revocation(bytes: &[u8]) -> Result<Revocation, WireError> {
    Revocation::from_bytes(bytes).ok_or(invalid_field("revocation", "is damaged"))
}

fn user(wire: v1::User) -> Result<(String, UserRow), WireError> {
    let claimed = wire.principal.ok_or(invalid_field("User.principal", "is missing"))?;
    let mut row = UserRow::new(Principal { path_check: None, ..principal(claimed)? }, Timestamp::EPOCH);
    // A departed user is reported as disabled, but must return with its entry in the directory.
    row.disabled = wire.disabled && !wire.departed;
    row.departed = wire.departed.then_some(Timestamp::EPOCH);
    row.rights = wire.rights.map(s3_rights::rights).transpose()?;
    row.source = wire.source.map(source).transpose()?;
    row.set_subjects(wire.subjects.into_iter().map(subject).collect::<Result<_, _>>()?);
    if !wire.history.is_empty() {
        row = row.with_history(&wire.history).ok_or(invalid_field("User.history", "is damaged"))?;
    }
    Ok((label(wire.name, "User.name")?, row))
}

fn group(wire: v1::Group) -> Result<(String, GroupRow), WireError> {
    let mut row = GroupRow::new(wire.gid, wire.source.map(source).transpose()?);
    if !wire.history.is_empty() {
        row = row.with_history(&wire.history).ok_or(invalid_field("Group.history", "is damaged"))?;
    }
    Ok((label(wire.name, "Group.name")?, row))
}

fn source(wire: v1::AccountSource) -> Result<AccountSource, WireError> {
    let name = label(wire.provider, "AccountSource.provider")?;
    Ok(if name.is_empty() { AccountSource::Directory } else { AccountSource::Provider { name } })
}

fn subject(wire: v1::Subject) -> Result<Subject, WireError> {
    Ok(Subject { provider: label(wire.provider, "Subject.provider")?, id: label(wire.id, "Subject.id")? })
}

/// Converts a page of users. Clients continue until a page is empty.
pub(crate) fn users(rows: Vec<(String, UserRow)>, with_history: bool) -> v1::Users {
    let convert = |(name, row): (String, UserRow)| {
        let history = if with_history { row.history() } else { Vec::new() };
        v1::User { history, ..wire_user((name, row)) }
    };
    let (users, _) = fit_page(rows.into_iter().map(convert));
    v1::Users { users, ..v1::Users::default() }
}

/// Converts a page of groups, without their rights.
pub(crate) fn groups(rows: Vec<(String, GroupRow)>, with_history: bool) -> v1::Users {
    let convert = |(name, row): (String, GroupRow)| {
        let history = if with_history { row.history() } else { Vec::new() };
        v1::Group { history, ..wire_group((name, row)) }
    };
    v1::Users { groups: rows.into_iter().map(convert).collect(), ..v1::Users::default() }
}

/// Converts all of these users and groups. The caller has bounded their number.
pub(crate) fn accounts(users: Vec<(String, UserRow)>, groups: Vec<(String, GroupRow)>) -> v1::Users {
    let users = users.into_iter().map(wire_user).collect();
    v1::Users { users, groups: groups.into_iter().map(wire_group).collect(), ..v1::Users::default() }
}

pub(crate) fn wire_user((name, row): (String, UserRow)) -> v1::User {
    v1::User {
        name,
        disabled: row.is_disabled(),
        principal: Some(wire_principal(row.principal)),
        created: row.created.nanos(),
        not_before: row.not_before.map_or(0, Timestamp::nanos),
        source: row.source.map(wire_source),
        subjects: row.subjects.into_iter().flatten().map(wire_subject).collect(),
        departed: row.departed.is_some(),
        former_names: row.former_names.unwrap_or_default(),
        history: Vec::new(),
        rights: row.rights.map(s3_rights::wire_rights),
    }
}

pub(crate) fn wire_group((name, row): (String, GroupRow)) -> v1::Group {
    v1::Group {
        name,
        gid: row.gid,
        source: row.source.map(wire_source),
        claim: row.claim.unwrap_or_default(),
        history: Vec::new(),
        rights: None,
    }
}

pub(crate) fn wire_principal(Principal { uid, gid, groups, .. }: Principal) -> v1::Principal {
    v1::Principal { uid, gid, groups, ..Default::default() }
}

pub(crate) fn wire_subject(Subject { provider, id }: Subject) -> v1::Subject {
    v1::Subject { provider, id }
}

fn wire_source(source: AccountSource) -> v1::AccountSource {
    match source {
        AccountSource::Directory => v1::AccountSource::default(),
        AccountSource::Provider { name } => v1::AccountSource { provider: name },
    }
}

#[cfg(test)]
mod tests {
    use v1::change_user::{Change, Groups, Order};

    use super::*;

    #[test]
    fn invalid_imports_are_refused() {
        let valid =
            v1::User { name: "ann".to_owned(), principal: Some(v1::Principal::default()), ..Default::default() };
        assert!(import_accounts(vec![valid.clone(); MAX_IMPORTED], Vec::new(), &[], Vec::new()).is_ok());
        assert!(import_accounts(vec![valid.clone(); MAX_IMPORTED + 1], Vec::new(), &[], Vec::new()).is_err());
        assert!(
            import_accounts(vec![v1::User { principal: None, ..valid.clone() }], Vec::new(), &[], Vec::new()).is_err()
        );
        assert!(
            import_accounts(vec![v1::User { name: "a".repeat(1 << 16), ..valid.clone() }], Vec::new(), &[], Vec::new())
                .is_err()
        );
        for rubbish in [vec![1], vec![1, 0x9f], vec![0xff; 9], vec![1; 1 << 16]] {
            let user = v1::User { history: rubbish.clone(), ..valid.clone() };
            assert!(import_accounts(vec![user], Vec::new(), &[], Vec::new()).is_err());
            assert!(
                import_accounts(
                    Vec::new(),
                    vec![v1::Group { history: rubbish.clone(), ..Default::default() }],
                    &[],
                    Vec::new()
                )
                .is_err()
            );
            assert!(import_accounts(Vec::new(), Vec::new(), &[rubbish], Vec::new()).is_err());
        }
    }

    #[test]
    fn invalid_user_changes_are_refused() {
        let wire = |name: &str, order| v1::ChangeUser { name: name.to_owned(), order };
        let groups = |count| {
            Some(Order::Change(Change { groups: Some(Groups { groups: vec![1; count] }), ..Change::default() }))
        };
        let oversized_principal = v1::Principal { groups: vec![1; MAX_USER_GROUPS + 1], ..v1::Principal::default() };
        assert!(
            change(wire("ann", None)).is_err() && change(wire("ann", Some(Order::Add(oversized_principal)))).is_err()
        );
        assert!(
            change(wire("ann", groups(MAX_USER_GROUPS))).is_ok()
                && change(wire("ann", groups(MAX_USER_GROUPS + 1))).is_err()
        );
        assert!(change(wire(&"a".repeat(1 << 20), groups(1))).is_err());
    }
}
