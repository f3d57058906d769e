//! Finds the `posixAccount` and `posixGroup` entries of RFC 2307 for a list of names.
//!
//! Each search names a batch of entries, so that neither the size limit of a server nor the size of the whole directory
//! matters. The members of a group are read once, however many batches it has members in.

use std::collections::{BTreeSet, HashMap, HashSet};

use ldap3::{SearchEntry, ldap_escape};

use super::ranges::RangedValues;
use super::search::{Search, ServerError};
use crate::listing::{self, DirectoryUser, ListedEntry, Listing};

/// The number of values in one filter.
const BATCH: usize = 200;
const MEMBERS: &str = "memberUid";
const INVALID_ID: &str = "its uidNumber or gidNumber is missing or invalid";

/// A search for the entries of `class` whose attribute `key` has one of several values.
struct BatchQuery {
    class: &'static str,
    key: &'static str,
    attributes: &'static [&'static str],
}

const USERS_BY_NAME: BatchQuery =
    BatchQuery { class: "posixAccount", key: "uid", attributes: &["uid", "uidNumber", "gidNumber"] };
const GROUPS_BY_NAME: BatchQuery = BatchQuery { class: "posixGroup", key: "cn", attributes: &["cn", "gidNumber"] };
const GROUPS_BY_MEMBER: BatchQuery = BatchQuery { key: MEMBERS, ..GROUPS_BY_NAME };
const GROUPS_BY_GID: BatchQuery = BatchQuery { key: "gidNumber", ..GROUPS_BY_NAME };
const MEMBERS_BY_GID: BatchQuery = BatchQuery { attributes: &["gidNumber", MEMBERS], ..GROUPS_BY_GID };

impl BatchQuery {
    fn filter(&self, values: &[String]) -> String {
        let terms: Vec<String> = values.iter().map(|value| format!("({}={})", self.key, ldap_escape(value))).collect();
        format!("(&(objectClass={})(|{}))", self.class, terms.concat())
    }

    /// Visits the matching entries. Returns the values that exceed the server's size limit on their own.
    async fn try_each(
        &self,
        server: &mut impl Search,
        values: &[String],
        mut visit: impl FnMut(&SearchEntry),
    ) -> Result<Vec<String>, ServerError> {
        let mut pending: Vec<&[String]> = values.chunks(BATCH).collect();
        let mut excessive = Vec::new();
        while let Some(batch) = pending.pop() {
            match server.search(&self.filter(batch), self.attributes).await {
                Ok(entries) => entries.iter().for_each(&mut visit),
                Err(ServerError::TooManyEntries) if batch.len() == 1 => excessive.extend_from_slice(batch),
                Err(ServerError::TooManyEntries) => pending.extend(batch.chunks(batch.len().div_ceil(2))),
                Err(error) => return Err(error),
            }
        }
        Ok(excessive)
    }

    /// Visits all matching entries, or fails.
    async fn each(
        &self,
        server: &mut impl Search,
        values: &[String],
        visit: impl FnMut(&SearchEntry),
    ) -> Result<(), ServerError> {
        let excessive = self.try_each(server, values, visit).await?;
        if excessive.is_empty() { Ok(()) } else { Err(ServerError::TooManyEntries) }
    }
}

pub(super) async fn look_up(
    server: &mut impl Search,
    users: &[String],
    groups: &[String],
) -> Result<Listing, ServerError> {
    let mut found = Listing::default();
    find_users(server, users, &mut found).await?;
    let mut gids = find_memberships(server, &mut found).await?;
    let requested: HashSet<&String> = groups.iter().collect();
    let add_requested = |entry: &SearchEntry| {
        let gid = id(entry, "gidNumber").map_or(ListedEntry::Unusable(INVALID_ID), ListedEntry::Usable);
        for name in values(entry, "cn").iter().filter(|name| requested.contains(name)) {
            if let ListedEntry::Usable(gid) = gid {
                gids.remove(&gid);
            }
            listing::add(&mut found.groups, name, gid.clone());
        }
    };
    GROUPS_BY_NAME.each(server, groups, add_requested).await?;
    let add_other = |entry: &SearchEntry| {
        if let Some((name, gid)) = values(entry, "cn").first().zip(id(entry, "gidNumber")) {
            listing::add(&mut found.groups, name, ListedEntry::Usable(gid));
        }
    };
    GROUPS_BY_GID.each(server, &decimal(&gids), add_other).await?;
    Ok(found)
}

async fn find_users(server: &mut impl Search, names: &[String], found: &mut Listing) -> Result<(), ServerError> {
    let requested: HashSet<&String> = names.iter().collect();
    let add = |entry: &SearchEntry| {
        let user = match id(entry, "uidNumber").zip(id(entry, "gidNumber")) {
            Some((uid, gid)) => ListedEntry::Usable(DirectoryUser { uid, gid, groups: Vec::new() }),
            None => ListedEntry::Unusable(INVALID_ID),
        };
        for name in values(entry, "uid").iter().filter(|name| requested.contains(name)) {
            listing::add(&mut found.users, name, user.clone());
        }
    };
    USERS_BY_NAME.each(server, names, add).await
}

/// Adds the groups to the users that were found. Returns the gids of all their groups, including the primary ones.
async fn find_memberships(server: &mut impl Search, found: &mut Listing) -> Result<BTreeSet<u32>, ServerError> {
    let names: Vec<String> = found.users.keys().cloned().collect();
    // A first sign-in does not wait for the members of large groups.
    let undecided = if names.len() == 1 { BTreeSet::from_iter(names) } else { read_members(server, found).await? };
    for name in undecided {
        let gids = groups_with_members(server, std::slice::from_ref(&name), found).await?;
        if let Some(ListedEntry::Usable(user)) = found.users.get_mut(&name) {
            user.groups = gids.into_iter().collect();
        }
    }
    let mut gids = BTreeSet::new();
    for user in found.users.values() {
        if let ListedEntry::Usable(user) = user {
            gids.insert(user.gid);
            gids.extend(&user.groups);
        }
    }
    Ok(gids)
}

/// Returns the gids of the groups that list any of these users, by the matching rules of the server.
async fn groups_with_members(
    server: &mut impl Search,
    names: &[String],
    found: &mut Listing,
) -> Result<BTreeSet<u32>, ServerError> {
    let mut gids = BTreeSet::new();
    for name in GROUPS_BY_MEMBER.try_each(server, names, |entry| gids.extend(id(entry, "gidNumber"))).await? {
        found.users.insert(name, ListedEntry::Unusable("it is in more groups than one search returns"));
    }
    Ok(gids)
}

/// Adds the groups that list the exact names of the users, which saves a search for each user.
///
/// Returns the users that a group spells differently. Only the server knows whether such a value matches.
async fn read_members(server: &mut impl Search, found: &mut Listing) -> Result<BTreeSet<String>, ServerError> {
    let names: Vec<String> = found.users.keys().cloned().collect();
    let gids = groups_with_members(server, &names, found).await?;
    let mut groups = Vec::new();
    let collect = |entry: &SearchEntry| {
        groups.extend(id(entry, "gidNumber").map(|gid| (gid, RangedValues::of(entry, MEMBERS))));
    };
    MEMBERS_BY_GID.each(server, &decimal(&gids), collect).await?;
    let mut spellings: HashMap<String, Vec<&String>> = HashMap::new();
    names.iter().for_each(|name| spellings.entry(folded(name)).or_default().push(name));
    let mut undecided = BTreeSet::new();
    for (gid, members) in groups {
        for member in members.complete(server, &GROUPS_BY_GID.filter(&[gid.to_string()])).await? {
            if let Some(ListedEntry::Usable(user)) = found.users.get_mut(&member) {
                user.groups.push(gid);
            }
            let similar = spellings.get(&folded(&member)).into_iter().flatten();
            undecided.extend(similar.filter(|name| ***name != member).map(|name| (*name).clone()));
        }
    }
    Ok(undecided)
}

/// Returns a name without what the matching rules of LDAP may ignore: case, and surrounding spaces.
fn folded(name: &str) -> String {
    name.trim().to_lowercase()
}

fn values<'e>(entry: &'e SearchEntry, attribute: &str) -> &'e [String] {
    let mut attributes = entry.attrs.iter();
    attributes.find(|(name, _)| name.eq_ignore_ascii_case(attribute)).map_or(&[], |(_, values)| values)
}

fn id(entry: &SearchEntry, attribute: &str) -> Option<u32> {
    if let [value] = values(entry, attribute) { value.parse().ok() } else { None }
}

fn decimal(ids: &BTreeSet<u32>) -> Vec<String> {
    ids.iter().map(u32::to_string).collect()
}

#[cfg(test)]
mod tests;
