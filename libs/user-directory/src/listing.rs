//! The result of a lookup.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The ids of a user, as the directory lists them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryUser {
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// The groups that list the user as a member, in any order. They may include the primary one.
    pub groups: Vec<u32>,
}

/// An entry that exists in the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListedEntry<T> {
    Usable(T),
    /// The entry has no definite ids, for this reason.
    Unusable(&'static str),
}

/// Users and groups by name. A requested name that is missing does not exist in the directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    pub users: BTreeMap<String, ListedEntry<DirectoryUser>>,
    /// The gids of the requested groups, and of the groups of the users.
    pub groups: BTreeMap<String, ListedEntry<u32>>,
}

/// Adds an entry. A name that the directory defines in two ways becomes unusable.
pub(crate) fn add<T: PartialEq>(entries: &mut BTreeMap<String, ListedEntry<T>>, name: &str, entry: ListedEntry<T>) {
    match entries.entry(name.to_owned()) {
        Entry::Vacant(slot) => _ = slot.insert(entry),
        Entry::Occupied(slot) if *slot.get() == entry => {}
        Entry::Occupied(mut slot) => _ = slot.insert(ListedEntry::Unusable("several entries have this name")),
    }
}
