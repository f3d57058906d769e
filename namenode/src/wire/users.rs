//! Converts users to and from their wire form.

use namespace::command::{Command, User};
use namespace::user::{UserEdit, UserRow};
use proto::{WireError, v1};

use super::fields::label;
use super::{MAX_GROUPS, fit_page, invalid_field, principal};

type ReplyResult = v1::reply::Result;

pub(super) fn change(wire: v1::ChangeUser) -> Result<Command, WireError> {
    use v1::change_user::Order;
    let order = match wire.order.ok_or(invalid_field("ChangeUser.order", "is missing"))? {
        Order::Add(claimed) => UserEdit::Add { principal: principal(claimed)? },
        Order::Change(v1::change_user::Change { uid, gid, groups, disabled }) => {
            let groups = groups.map(|wire| wire.groups);
            if groups.as_ref().is_some_and(|groups| groups.len() > MAX_GROUPS) {
                return Err(invalid_field("ChangeUser.groups", "has more than 1024 items"));
            }
            UserEdit::Change { uid, gid, groups, disabled }
        }
        Order::Remove(v1::change_user::Remove { with_keys }) => UserEdit::Remove { with_keys },
    };
    Ok(Command::User(User { name: label(wire.name, "ChangeUser.name")?, order }))
}

pub(crate) fn users(rows: Vec<(String, UserRow)>) -> ReplyResult {
    let user = |(name, row): (String, UserRow)| {
        let namespace::command::Principal { uid, gid, groups, .. } = row.principal;
        let principal = Some(v1::Principal { uid, gid, groups, path_checked: false });
        v1::User { name, principal, disabled: row.disabled, created: row.created.nanos() }
    };
    // Clients continue until a page is empty.
    let (users, _) = fit_page(rows.into_iter().map(user));
    ReplyResult::Users(v1::Users { users })
}

#[cfg(test)]
mod tests {
    use v1::change_user::{Change, Groups, Order};

    use super::*;

    #[test]
    fn invalid_user_changes_are_refused() {
        let wire = |name: &str, order| v1::ChangeUser { name: name.to_owned(), order };
        let groups = |count| {
            Some(Order::Change(Change { groups: Some(Groups { groups: vec![1; count] }), ..Change::default() }))
        };
        let oversized_principal = v1::Principal { groups: vec![1; MAX_GROUPS + 1], ..v1::Principal::default() };
        assert!(
            change(wire("ann", None)).is_err() && change(wire("ann", Some(Order::Add(oversized_principal)))).is_err()
        );
        assert!(
            change(wire("ann", groups(MAX_GROUPS))).is_ok() && change(wire("ann", groups(MAX_GROUPS + 1))).is_err()
        );
        assert!(change(wire(&"a".repeat(1 << 20), groups(1))).is_err());
    }
}
