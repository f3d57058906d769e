//! Compares the accounts of the cluster with the entries of the directory, and decides what changes. It has no IO.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use namespace::command::{Principal, SyncDirectory};
use namespace::sign_on::{AccountSource, GroupRow};
use namespace::user::UserRow;
use types::Printable;
use user_directory::{DirectoryUser, ListedEntry, Listing};

use crate::rpc::sign_on::examples::examples;

/// The id of `nobody` and `nogroup`. It replaces a primary group that a user may not have.
const NOBODY: u32 = 65_534;
/// The maximum length of a name that is looked up, in bytes.
const MAX_NAME: usize = 128;
/// The number of users that may vanish in one round, even if they are more than a tenth of all.
const TOLERATED_DEPARTURES: usize = 10;

/// The name of a user or of a group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum AccountName {
    User(String),
    Group(String),
}

impl AccountName {
    /// Returns whether the name is worth a lookup. The state machine checks the exact rules.
    pub(super) fn is_plausible(&self) -> bool {
        let (Self::User(name) | Self::Group(name)) = self;
        name.len() <= MAX_NAME && !name.contains(char::is_control) && !name.bytes().all(|byte| byte.is_ascii_digit())
    }
}

impl fmt::Display for AccountName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "user {}", Printable::new(name)),
            Self::Group(name) => write!(f, "group {}", Printable::new(name)),
        }
    }
}

/// An entry of the directory that was not applied, with the reason.
pub(super) type SkippedEntry = (AccountName, String);

/// Accounts of the cluster. Those whose source is the directory have been looked up there.
#[derive(Debug, Default)]
pub(super) struct KnownAccounts {
    pub(super) users: BTreeMap<String, UserRow>,
    pub(super) groups: BTreeMap<String, GroupRow>,
    pub(super) supergroup: Option<u32>,
}

impl KnownAccounts {
    /// Returns the names of the accounts that follow the directory.
    pub(super) fn directory_names(&self) -> Vec<AccountName> {
        let users = self.directory_users().map(|(name, _)| AccountName::User(name.clone()));
        users.chain(self.directory_groups().map(|name| AccountName::Group(name.clone()))).collect()
    }

    fn directory_users(&self) -> impl Iterator<Item = (&String, &UserRow)> {
        self.users.iter().filter(|(_, row)| row.source == Some(AccountSource::Directory))
    }

    fn directory_groups(&self) -> impl Iterator<Item = &String> {
        self.groups.iter().filter(|(_, row)| row.source == AccountSource::Directory).map(|(name, _)| name)
    }
}

/// The settings that decide which ids an entry gets.
#[derive(Debug)]
pub(super) struct ImportRules {
    pub(super) min_id: u32,
    pub(super) admin_group: Option<String>,
}

impl ImportRules {
    /// Returns whether the directory may define an id. The highest one means "unchanged" to chown(2).
    const fn admits(&self, id: u32) -> bool {
        id >= self.min_id && id != NOBODY && id != u32::MAX
    }

    fn admin_gid(&self, listing: &Listing) -> Option<u32> {
        match listing.groups.get(self.admin_group.as_ref()?)? {
            ListedEntry::Usable(gid) => Some(*gid),
            ListedEntry::Unusable(_) => None,
        }
    }

    /// Returns the ids that a user gets in the cluster (invariant 2).
    fn principal(&self, user: &DirectoryUser, admin_gid: Option<u32>, supergroup: Option<u32>) -> Principal {
        let is_admin = admin_gid.is_some_and(|gid| user.gid == gid || user.groups.contains(&gid));
        let is_granted = |gid: u32| self.admits(gid) && (is_admin || Some(gid) != supergroup);
        let gid = if is_granted(user.gid) { user.gid } else { NOBODY };
        let mut groups: Vec<u32> = user.groups.iter().copied().filter(|gid| is_granted(*gid)).collect();
        groups.extend(supergroup.filter(|_| is_admin));
        groups.retain(|other| *other != gid);
        groups.sort_unstable();
        groups.dedup();
        Principal { uid: user.uid, gid, groups, path_check: None, verbatim: None }
    }
}

/// The differences between the cluster and the directory.
#[derive(Debug, Default)]
pub(super) struct SyncPlan {
    /// The lists may be longer than one command allows. The state machine refuses ids that other accounts have.
    pub(super) changes: SyncDirectory,
    pub(super) conflicts: Vec<SkippedEntry>,
    /// The departures that are held back.
    pub(super) vanished: Option<VanishedUsers>,
}

/// Users that are missing in such numbers that the directory may be failing.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct VanishedUsers {
    pub(super) names: Vec<String>,
    /// The number of enabled users that follow the directory.
    total: usize,
}

impl fmt::Display for VanishedUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.names.len();
        let names = examples(&self.names);
        write!(
            f,
            "{count} of {} users are missing from the directory ({names}); if they have left, run \
             ashlar admin user disable for each",
            self.total
        )
    }
}

/// Plans a refresh of all accounts. If too many users vanish, nothing is concluded from an absence (invariant 1), but the entries
/// that were returned still apply. Disabled users do not count.
pub(super) fn plan_round(known: &KnownAccounts, listing: &Listing, rules: &ImportRules) -> SyncPlan {
    let mut plan = plan(known, listing, rules);
    let total = known.directory_users().filter(|(_, row)| !row.is_disabled()).count();
    let vanished = plan.changes.departed_users.iter().filter(|name| !known.users[*name].is_disabled());
    let names: Vec<String> = vanished.cloned().collect();
    if names.len() > total / 2 || names.len() > TOLERATED_DEPARTURES.max(total / 10) {
        plan.vanished = Some(VanishedUsers { names, total });
        plan.changes.departed_users.clear();
        let renamed: BTreeSet<u32> = plan.changes.groups.iter().map(|(_, gid)| *gid).collect();
        plan.changes.dropped_groups.retain(|name| renamed.contains(&known.groups[name].gid));
    }
    if let Some(name) = &rules.admin_group {
        let mut report = |reason: &str| plan.conflicts.push((AccountName::Group(name.clone()), reason.to_owned()));
        if !listing.groups.contains_key(name) {
            report("admin_group names it, but the directory does not list it");
        } else if known.supergroup.is_none() {
            report("admin_group has no effect until a supergroup is set; use ashlar admin supergroup");
        }
    }
    plan
}

/// Returns the changes that make the known accounts follow a listing.
pub(super) fn plan(known: &KnownAccounts, listing: &Listing, rules: &ImportRules) -> SyncPlan {
    let mut plan = SyncPlan::default();
    plan_users(&mut plan, known, listing, rules);
    plan_groups(&mut plan, known, listing, rules);
    plan
}

fn plan_users(plan: &mut SyncPlan, known: &KnownAccounts, listing: &Listing, rules: &ImportRules) {
    for (name, row) in known.directory_users() {
        let is_listed = listing.users.contains_key(name) && rules.admits(row.principal.uid);
        if !is_listed && row.departed.is_none() {
            plan.changes.departed_users.push(name.clone());
        }
    }
    let admin_gid = rules.admin_gid(listing);
    for (name, entry) in &listing.users {
        let row = known.users.get(name);
        if row.is_some_and(|row| row.source != Some(AccountSource::Directory) || !rules.admits(row.principal.uid)) {
            continue;
        }
        let mut report = |reason: String| plan.conflicts.push((AccountName::User(name.clone()), reason));
        let listed = match entry {
            ListedEntry::Usable(user) => rules.principal(user, admin_gid, known.supergroup),
            ListedEntry::Unusable(reason) => {
                report((*reason).to_owned());
                continue;
            }
        };
        let principal = match row {
            None => Some(listed).filter(|listed| rules.admits(listed.uid)),
            Some(row) if row.principal.uid != listed.uid => {
                report(format!("it has uid {} in the cluster, and {} in the directory", row.principal.uid, listed.uid));
                // The entry may be that of another person, so it can withdraw rights but not grant any (invariant 3).
                let reduced = common_groups(&row.principal, &listed);
                Some(reduced).filter(|reduced| row.departed.is_none() && *reduced != row.principal)
            }
            Some(row) => Some(listed).filter(|listed| row.departed.is_some() || *listed != row.principal),
        };
        plan.changes.users.extend(principal.map(|principal| (name.clone(), principal)));
    }
}

/// Returns `user` with only the groups that `other` has too.
fn common_groups(user: &Principal, other: &Principal) -> Principal {
    let is_common = |gid: &u32| *gid == other.gid || other.groups.contains(gid);
    let gid = if is_common(&user.gid) { user.gid } else { NOBODY };
    Principal {
        uid: user.uid,
        gid,
        groups: user.groups.iter().copied().filter(is_common).collect(),
        path_check: None,
        verbatim: None,
    }
}

fn plan_groups(plan: &mut SyncPlan, known: &KnownAccounts, listing: &Listing, rules: &ImportRules) {
    let is_dropped = |name: &&String| !listing.groups.contains_key(*name) || !rules.admits(known.groups[*name].gid);
    plan.changes.dropped_groups.extend(known.directory_groups().filter(is_dropped).cloned());
    for (name, entry) in &listing.groups {
        let mut report = |reason: String| plan.conflicts.push((AccountName::Group(name.clone()), reason));
        match (entry, known.groups.get(name)) {
            (ListedEntry::Unusable(reason), _) => report((*reason).to_owned()),
            (ListedEntry::Usable(gid), Some(row)) if row.gid != *gid => {
                report(format!("it has gid {} in the cluster, and {gid} in the directory", row.gid));
            }
            (ListedEntry::Usable(gid), None) if rules.admits(*gid) => plan.changes.groups.push((name.clone(), *gid)),
            (ListedEntry::Usable(_), _) => {}
        }
    }
}

#[cfg(test)]
mod tests;
