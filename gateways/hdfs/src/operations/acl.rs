//! Access control lists. HDFS edits lists by entries, with the rules of setfacl(1); the cluster stores whole lists.

use std::collections::BTreeMap;

use client::{Acl, Attributes, InodeId, Place};
use types::acl::{AclEntries, Named, Permissions};

use super::Call;
use super::listing::MODE_BITS;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{
    AclEntry, AclKind, AclRequest, AclResponse, AclStatus, Empty, PathRequest, Permission,
};

/// The kind of an entry and the id that it names, in the order of a listing.
type EntryKey = (AclKind, Option<u32>);
/// One list, or the part of a request for one list.
type Entries = BTreeMap<EntryKey, Permissions>;

const OWNER: EntryKey = (AclKind::User, None);
const GROUP: EntryKey = (AclKind::Group, None);
const MASK: EntryKey = (AclKind::Mask, None);
const OTHER: EntryKey = (AclKind::Other, None);
pub(super) const STICKY: u32 = 0o1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AclEdit {
    Replace,
    Merge,
    Remove,
}

fn entries_of(acl: &Acl) -> Entries {
    let mut entries = Entries::from([(OWNER, acl.owner()), (GROUP, acl.group()), (OTHER, acl.others())]);
    entries.extend(acl.mask().map(|mask| (MASK, mask)));
    for (kind, named) in [(AclKind::User, acl.users()), (AclKind::Group, acl.groups())] {
        entries.extend(named.iter().map(|named| ((kind, Some(named.id)), named.permissions)));
    }
    entries
}

/// Applies an edit to one list. The mask is computed unless the request sets it, and missing base entries come from `fallback`.
fn edit(mut list: Entries, operation: AclEdit, request: &Entries, fallback: Option<&Acl>) -> Result<Option<Acl>> {
    let needs_mask = list.contains_key(&MASK) && operation != AclEdit::Replace && !request.contains_key(&MASK);
    match operation {
        AclEdit::Replace => list.clone_from(request),
        AclEdit::Merge => list.extend(request),
        AclEdit::Remove => list.retain(|key, _| !request.contains_key(key)),
    }
    if list.is_empty() && fallback.is_some() {
        return Ok(None);
    }
    let named = |selected: AclKind| -> Vec<Named> {
        let of_kind = list.iter().filter(|((kind, _), _)| *kind == selected);
        of_kind.filter_map(|((_, id), permissions)| Some(Named { id: (*id)?, permissions: *permissions })).collect()
    };
    let base = |key, getter: fn(&Acl) -> Permissions| list.get(&key).copied().or(fallback.map(getter));
    let owner = base(OWNER, Acl::owner);
    let group = base(GROUP, Acl::group);
    let others = base(OTHER, Acl::others);
    let users = named(AclKind::User);
    let groups = named(AclKind::Group);
    let mask = if request.contains_key(&MASK) {
        list.get(&MASK).copied()
    } else {
        let union =
            users.iter().chain(&groups).fold(group.unwrap_or_default(), |union, named| union.or(named.permissions));
        (needs_mask || !users.is_empty() || !groups.is_empty()).then_some(union)
    };
    let built = AclEntries { owner, group, others, mask, users, groups }.build();
    built.map(Some).map_err(|error| ExceptionClass::Acl.with(format!("Invalid ACL: {error}")))
}

impl Call {
    /// Returns a file with its access list and its default list.
    async fn lists(&self, target: Place) -> Result<(Attributes, Acl, Option<Acl>)> {
        let file = self.client().stat(target).await?;
        let access = if file.access_acl { self.client().acl(file.inode).await? } else { Acl::of_mode(file.mode) };
        let default = if file.default_acl { self.client().default_acl(file.inode).await? } else { None };
        Ok((file, access, default))
    }

    /// Splits a request into the entries for the access list and for the default list.
    async fn parse_entries(&self, entries: &[AclEntry]) -> Result<[Entries; 2]> {
        let mut lists = [Entries::new(), Entries::new()];
        for entry in entries {
            let id = match (entry.kind(), entry.name()) {
                (_, "") => None,
                (AclKind::User, name) => Some(self.accounts().uid(name).await?),
                (AclKind::Group, name) => Some(self.accounts().gid(name).await?),
                (_, name) => {
                    return Err(
                        ExceptionClass::Acl.with(format!("Invalid ACL: this entry type must not have a name: {name}"))
                    );
                }
            };
            if lists[usize::from(entry.is_default)]
                .insert((entry.kind(), id), Permissions::of_bits(entry.permissions))
                .is_some()
            {
                return Err(ExceptionClass::Acl.with("Invalid ACL: multiple entries with same scope, type and name"));
            }
        }
        Ok(lists)
    }

    async fn edit_acl(&self, request: AclRequest, operation: AclEdit) -> Result<Empty> {
        let [for_access, for_default] = self.parse_entries(&request.entries).await?;
        let (file, access, default) = self.lists(self.place(&request.path).await?).await?;
        if !for_default.is_empty() && !file.is_directory() && operation != AclEdit::Remove {
            return Err(ExceptionClass::Acl.with("Invalid ACL: only directories may have a default ACL"));
        }
        let edit_access = |old: &Acl| -> Result<Acl> {
            let new = if for_access.is_empty() { None } else { edit(entries_of(old), operation, &for_access, None)? };
            Ok(new.unwrap_or_else(|| old.clone()))
        };
        let fallback = edit_access(&access)?;
        let edit_default =
            |old: Option<&Acl>| edit(old.map(entries_of).unwrap_or_default(), operation, &for_default, Some(&fallback));
        let changes_default = !for_default.is_empty() && file.is_directory();
        if changes_default {
            // An invalid default list must fail the call before the access list changes.
            edit_default(default.as_ref())?;
        }
        let client = self.client_without_id();
        let with_path = |error: client::Error| error.about(&request.path);
        if !for_access.is_empty() {
            client.update_acl(file.inode, access, edit_access).await.map_err(with_path)??;
        }
        if changes_default {
            client.update_default_acl(file.inode, default, edit_default).await.map_err(with_path)??;
        }
        Ok(Empty {})
    }

    async fn remove_default_list(&self, path: &str, file: &Attributes) -> Result<Empty> {
        if file.default_acl {
            self.client_without_id().set_default_acl(file.inode, None).await.map_err(|error| error.about(path))?;
        }
        Ok(Empty {})
    }

    pub(crate) async fn set_acl(&self, request: AclRequest) -> Result<Empty> {
        self.edit_acl(request, AclEdit::Replace).await
    }

    pub(crate) async fn modify_acl_entries(&self, request: AclRequest) -> Result<Empty> {
        self.edit_acl(request, AclEdit::Merge).await
    }

    pub(crate) async fn remove_acl_entries(&self, request: AclRequest) -> Result<Empty> {
        self.edit_acl(request, AclEdit::Remove).await
    }

    pub(crate) async fn remove_default_acl(&self, request: PathRequest) -> Result<Empty> {
        let file = self.client().stat(self.place(&request.path).await?).await?;
        self.remove_default_list(&request.path, &file).await
    }

    pub(crate) async fn remove_acl(&self, request: PathRequest) -> Result<Empty> {
        let (file, access, _) = self.lists(self.place(&request.path).await?).await?;
        let minimal = |old: &Acl| -> Result<Acl> {
            Ok(Acl::of_mode(old.owner().bits() << 6 | old.group().bits() << 3 | old.others().bits()))
        };
        self.client_without_id()
            .update_acl(file.inode, access, minimal)
            .await
            .map_err(|error| error.about(&request.path))??;
        self.remove_default_list(&request.path, &file).await
    }

    /// Converts an access list and a default list to the entries of HDFS.
    async fn named_entries(&self, access: Entries, default: Option<&Acl>) -> Result<Vec<AclEntry>> {
        let mut entries = Vec::new();
        for (is_default, list) in [(false, access), (true, default.map(entries_of).unwrap_or_default())] {
            for ((kind, id), permissions) in list {
                let name = match id {
                    Some(uid) if kind == AclKind::User => Some(self.user_name(uid).await?),
                    Some(gid) => Some(self.accounts().group_name(gid).await?),
                    None => None,
                };
                entries.push(AclEntry { kind: kind.into(), is_default, permissions: permissions.bits(), name });
            }
        }
        Ok(entries)
    }

    /// Returns all entries of a file, or none if it has only a mode.
    pub(super) async fn full_acl(&self, inode: InodeId) -> Result<Vec<AclEntry>> {
        let (_, access, default) = self.lists(inode.into()).await?;
        if !access.is_extended() && default.is_none() {
            return Ok(Vec::new());
        }
        self.named_entries(entries_of(&access), default.as_ref()).await
    }

    /// Lists the entries that the mode does not show.
    pub(crate) async fn acl_status(&self, request: PathRequest) -> Result<AclResponse> {
        let (file, access, default) = self.lists(self.place(&request.path).await?).await?;
        let mut extended = entries_of(&access);
        extended.retain(|key, _| access.is_extended() && ![OWNER, MASK, OTHER].contains(key));
        let entries = self.named_entries(extended, default.as_ref()).await?;
        let owner = self.user_name(file.uid).await?;
        let group = self.accounts().group_name(file.gid).await?;
        let permission = Some(Permission { mode: file.mode & MODE_BITS });
        Ok(AclResponse { status: AclStatus { owner, group, sticky: file.mode & STICKY != 0, entries, permission } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: EntryKey = (AclKind::User, Some(1001));

    fn apply(acl: &Acl, operation: AclEdit, request: &[(EntryKey, u32)]) -> Result<Acl> {
        let request = request.iter().map(|(key, bits)| (*key, Permissions::of_bits(*bits))).collect();
        edit(entries_of(acl), operation, &request, None).map(|acl| acl.expect("an access list"))
    }

    #[test]
    fn mask_is_computed_unless_the_request_has_one() {
        let shared = apply(&Acl::of_mode(0o640), AclEdit::Merge, &[(ANN, 3)]).expect("valid");
        assert_eq!(shared.mode(), 0o670);
        assert_eq!(apply(&shared, AclEdit::Merge, &[(MASK, 1)]).map(|acl| acl.mode()), Ok(0o610));
        assert_eq!(
            apply(&shared, AclEdit::Remove, &[(ANN, 0)]).map(|acl| acl.mask()),
            Ok(Some(Permissions::of_bits(4)))
        );
        assert!(apply(&shared, AclEdit::Remove, &[(MASK, 0)]).is_err());
        assert!(apply(&shared, AclEdit::Replace, &[(ANN, 7)]).is_err());
    }

    #[test]
    fn default_list_takes_base_entries_from_the_access_list() {
        let access = Acl::of_mode(0o741);
        let request = Entries::from([(ANN, Permissions::of_bits(2))]);
        let default = edit(Entries::new(), AclEdit::Merge, &request, Some(&access)).expect("valid").expect("a list");
        assert_eq!((default.mode(), default.group().bits()), (0o761, 4));
        assert_eq!(edit(entries_of(&default), AclEdit::Remove, &entries_of(&default), Some(&access)), Ok(None));
    }
}
