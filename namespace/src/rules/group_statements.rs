//! Decides which groups a user of a provider has. From level 5 on.
//!
//! 1. A token that is older than the user's statement changes nothing.
//! 2. A token that does not list the groups grants none, and withdraws the supergroup.
//! 3. Groups end with the setting that has granted them. Those that an operator has set depend on no setting.

use types::Timestamp;

use crate::model::UserRow;
use crate::model::sign_on::{GroupSettings, GroupStatement};

/// Returns whether a token that was issued at this time may change the groups of a user.
///
/// Tokens have whole seconds, so of two from the same second the one that arrives last wins.
pub(crate) fn is_current(row: &UserRow, issued: Timestamp) -> bool {
    row.statement.as_ref().is_none_or(|stored| stored.issued <= issued)
}

/// Applies a current token. `listed` has the gids of its groups, if the provider has a `groups_claim` and the token is complete.
pub(crate) fn apply(row: &mut UserRow, statement: &GroupStatement, listed: Option<Vec<u32>>, supergroup: Option<u32>) {
    let is_set_by_operator = row.statement.as_ref().is_some_and(|stored| stored.settings.is_none());
    withdraw_outdated(row, statement.settings.as_ref(), supergroup);
    match listed {
        Some(gids) => row.principal.groups = gids,
        None if statement.settings.is_none() || is_set_by_operator => return,
        None => row.principal.groups.retain(|gid| Some(*gid) != supergroup),
    }
    row.statement = Some(statement.clone());
}

/// Withdraws the groups that the current settings of the user's provider would not grant. `None` means that it grants no groups.
pub fn withdraw_outdated(row: &mut UserRow, current: Option<&GroupSettings>, supergroup: Option<u32>) {
    let Some(GroupStatement { settings, .. }) = &mut row.statement else { return };
    let Some(granting) = settings else { return };
    match current.filter(|current| current.claim == granting.claim) {
        None => {
            row.principal.groups.clear();
            *settings = None;
        }
        Some(current) if granting.admin_group.is_some() && granting.admin_group != current.admin_group => {
            row.principal.groups.retain(|gid| Some(*gid) != supergroup);
            granting.admin_group = None;
        }
        Some(_) => {}
    }
}

/// Records that an operator has set the groups of a user. They stay until a current token lists others.
pub(crate) fn record_operator(row: &mut UserRow) {
    if row.source.is_some() {
        let issued = row.statement.as_ref().map_or(Timestamp::EPOCH, |stored| stored.issued);
        row.statement = Some(GroupStatement { issued, settings: None });
    }
}
