//! Path resolution. A removed subtree is not found, although its rows remain until garbage collection frees them.

use types::{InodeId, Path};

use crate::model::{
    AncestryProperty, EntryRef, Error, InodeBody, InodeRow, Outcome, PathRef, QueryError, Right, Rows, View, ViewError,
    holds_for_ancestry, key, path, rows,
};
use crate::rules::access::{self, AccessContext};
use crate::rules::home::InodeLocation;

pub(crate) fn parse(place: &PathRef) -> Outcome<Path> {
    Path::parse(&place.path).map_err(|reason| Error::path(&place.path, &reason).into())
}

/// Returns the number of components in a path.
pub(crate) fn count(place: &PathRef) -> Outcome<usize> {
    Ok(parse(place)?.names().len())
}

/// Formats the parent directory of `place` for error messages.
pub(crate) fn show_parent(place: &PathRef, slot: &EntryRef) -> String {
    match Path::parse(&place.path) {
        Ok(path) if !path.is_root() => path::show_names(place.base, &path, path.names().len() - 1),
        _ => slot.directory.to_string(),
    }
}

/// Resolves a path to a slot, which may be empty. Every parent must exist and be searchable by the caller.
pub(crate) fn slot(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Outcome<EntryRef> {
    let path = parse(place)?;
    let Some(name) = path.last() else { return slot_of_inode(view, caller, place.base) };
    let mut directory = base_directory(view, caller, place.base)?;
    let parents = path.names().len() - 1;
    for (index, parent) in path.names()[..parents].iter().enumerate() {
        let display_path = || path::show_names(place.base, &path, index + 1);
        directory = match view.entry(directory, parent.as_bytes())? {
            Some(row) if row.body == InodeBody::Directory => {
                caller.check(&row, Right::Search, display_path)?;
                row.inode
            }
            Some(row) => return Err(not_a_directory(place, index + 1, &row).into()),
            None => return Err(Error::NotFound { place: display_path() }.into()),
        };
    }
    Ok(EntryRef { directory, name: name.as_bytes().to_vec() })
}

/// Returns the error for a path whose first `names` components lead to `row`, which is not a directory.
pub(crate) fn not_a_directory(place: &PathRef, names: usize, row: &InodeRow) -> Error {
    if let InodeBody::Symlink(link) = &row.body {
        let names = u32::try_from(names).expect("the component count fits in u32");
        return Error::SymlinkOnTheWay { place: place.clone(), names, target: link.target.clone() };
    }
    let display_path = Path::parse(&place.path).map(|path| path::show_names(place.base, &path, names));
    Error::NotDirectory { place: display_path.unwrap_or_else(|_| path::show(place)) }
}

/// Returns the error for accessing the content of an inode that is not a regular file.
pub(crate) fn not_a_file(place: &PathRef, row: &InodeRow) -> Outcome<Error> {
    Ok(match &row.body {
        InodeBody::Directory => Error::IsDirectory { place: path::show(place) },
        InodeBody::Symlink(_) => not_a_directory(place, count(place)?, row),
        InodeBody::File(_) | InodeBody::Special(_) => Error::NotAFile { place: path::show(place) },
    })
}

/// Resolves a path to its entry and inode. Fails with `NotFound` if it does not exist.
pub(crate) fn find(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Outcome<(EntryRef, InodeRow)> {
    let slot = slot(view, caller, place)?;
    let Some(row) = view.entry(slot.directory, &slot.name)? else {
        return Err(Error::NotFound { place: path::show(place) }.into());
    };
    // The directories that protected a noncurrent version may be gone, so it is only for its owner and the bucket's.
    if key::is_noncurrent_name(&slot.name) && !caller.owns(&row) {
        caller.check_owner(&access::directory_entry(view, slot.directory)?.0, || path::show(place))?;
    }
    Ok((slot, row))
}

/// Resolves a path to an inode and its location. An inode number with an empty path also finds unnamed files, and open
/// files in removed subtrees.
pub(crate) fn find_inode(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
) -> Outcome<(InodeLocation, InodeRow)> {
    match find(view, caller, place) {
        Err(QueryError::Refused(Error::NotFound { place: display_path })) => {
            let shared_row = if place.path.is_empty() { view.shared(place.base)? } else { None };
            if let Some(unnamed_row) = shared_row.filter(|row| row.links() == 0) {
                return Ok((InodeLocation::Shared, unnamed_row));
            }
            // An open file is found even in a removed subtree.
            let open_file = if place.path.is_empty() && rows::is_open(view, place.base)? {
                InodeLocation::find(view, place.base)?
            } else {
                None
            };
            open_file.ok_or_else(|| Error::NotFound { place: display_path }.into())
        }
        result => result.map(|(slot, row)| (InodeLocation::at(&slot, &row), row)),
    }
}

/// Returns `base` if it is a directory in the tree, and the caller can search it and its ancestors.
pub(crate) fn base_directory(view: &dyn View, caller: AccessContext<'_>, base: InodeId) -> Outcome<InodeId> {
    if base == InodeId::ROOT || is_attached(view, base)? {
        caller.check_ancestors(view, base)?;
        return Ok(base);
    }
    let place = base.to_string();
    let exists = match view.shared(base)?.is_some_and(|row| row.links() == 0) {
        true => Ok(()),
        false => slot_of_inode(view, AccessContext::SYSTEM, base).map(drop),
    };
    Err(match exists {
        Ok(()) => Error::NotDirectory { place }.into(),
        Err(error) => error,
    })
}

/// Returns the entry of a directory, or the first entry of another inode.
pub(crate) fn first_slot(view: &dyn View, inode: InodeId) -> Result<Option<EntryRef>, ViewError> {
    Ok(match view.link(inode)? {
        Some(link) => Some(EntryRef { directory: link.parent, name: link.name }),
        None => view.directory(inode)?.map(|row| EntryRef { directory: row.parent, name: row.name }),
    })
}

fn slot_of_inode(view: &dyn View, caller: AccessContext<'_>, inode: InodeId) -> Outcome<EntryRef> {
    if inode == InodeId::ROOT {
        return Ok(EntryRef::root());
    }
    let Some(slot) = first_slot(view, inode)? else { return Err(Error::NotFound { place: inode.to_string() }.into()) };
    let first_result = match is_attached(view, slot.directory)? {
        true => caller.check_ancestors_of_inode(view, slot.directory).map(|()| slot),
        false => Err(Error::NotFound { place: inode.to_string() }.into()),
    };
    if first_result.is_ok() || view.directory(inode)?.is_some() {
        return first_result;
    }
    // One reachable hard link is enough.
    for slot in rows::names_of(view, inode)? {
        if is_attached(view, slot.directory)? && caller.check_ancestors_of_inode(view, slot.directory).is_ok() {
            return Ok(slot);
        }
    }
    first_result
}

/// Formats the path of a directory for error messages.
pub(crate) fn path_of(view: &dyn View, directory: InodeId) -> Result<String, ViewError> {
    let mut path = String::new();
    let mut current = directory;
    while current != InodeId::ROOT && current != InodeId::NONE {
        let Some(row) = view.directory(current)? else { break };
        path = format!("/{}{path}", String::from_utf8_lossy(&row.name));
        current = row.parent;
    }
    Ok(if path.is_empty() { "/".to_owned() } else { path })
}

/// Returns one current path of an inode, or `None` if it has no name in the tree.
pub(crate) fn path_to(view: &dyn View, inode: InodeId) -> Result<Option<Vec<u8>>, ViewError> {
    let slot = match slot_of_inode(view, AccessContext::SYSTEM, inode) {
        Ok(slot) => slot,
        Err(QueryError::Refused(_)) => return Ok(None),
        Err(QueryError::View(error)) => return Err(error),
    };
    let mut names = vec![slot.name];
    let mut current = slot.directory;
    while current != InodeId::ROOT && current != InodeId::NONE {
        let Some(row) = view.directory(current)? else { return Ok(None) };
        names.push(row.name);
        current = row.parent;
    }
    Ok(Some(names.iter().rev().flat_map(|name| [b"/", &name[..]].concat()).collect()))
}

/// Returns whether a directory is reachable from the root, and not in a removed subtree or the trash.
pub(crate) fn is_attached(view: &dyn View, directory: InodeId) -> Result<bool, ViewError> {
    let parent = |current| match current {
        InodeId::ROOT => Ok(Some(InodeId::NONE)),
        _ => Ok(view.directory(current)?.map(|row| row.parent).filter(|parent| *parent != InodeId::NONE)),
    };
    Ok(directory != InodeId::NONE
        && holds_for_ancestry::<ViewError>(view.ancestry(), || AncestryProperty::Attached, directory, parent)?)
}

/// Returns whether `directory` is `ancestor` or below it.
pub(crate) fn is_within(view: &dyn View, directory: InodeId, ancestor: InodeId) -> Result<bool, ViewError> {
    let mut current = directory;
    while current != ancestor {
        match view.directory(current)? {
            Some(row) => current = row.parent,
            None => return Ok(false),
        }
    }
    Ok(true)
}
