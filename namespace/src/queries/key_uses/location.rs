//! Finds the path of an entry, also in the trash.

use std::collections::{BTreeMap, BTreeSet};

use types::{InodeId, TrashId};

use super::{KeyUse, KeyUseKind, PAGE};
use crate::model::{EntryRef, Rows, TrashRow, View, ViewError, key, path};
use crate::rules::trash;

/// Locates the entries of one state.
pub(super) struct Locator<'a> {
    view: &'a dyn View,
    trash: Option<InodeId>,
    /// The owner of each item of the trash, which the key of its row begins with. It is read for the first entry in the trash.
    owners: Option<BTreeMap<TrashId, u32>>,
}

impl<'a> Locator<'a> {
    pub(super) fn new(view: &'a dyn View) -> Result<Self, ViewError> {
        Ok(Self { view, trash: trash::root(view)?, owners: None })
    }

    /// Returns a use of `kind`, or of the trash, without versions. Returns `None` in a removed tree.
    pub(super) fn locate(&mut self, kind: KeyUseKind, entry: &EntryRef) -> Result<Option<KeyUse>, ViewError> {
        let mut names = vec![entry.name.clone()];
        let mut directory = entry.directory;
        while directory != InodeId::ROOT && Some(directory) != self.trash {
            let Some(row) = self.view.directory(directory)? else { return Ok(None) };
            names.push(row.name);
            directory = row.parent;
        }
        let mut found = KeyUse::new(kind, Vec::new(), String::new(), BTreeSet::new());
        if directory != InodeId::ROOT {
            let id = String::from_utf8_lossy(&names.pop().unwrap_or_default()).into_owned();
            found = KeyUse { kind: KeyUseKind::Trash, path: self.former_path(&id)?, id, ..found };
        }
        found.path = names.iter().rev().fold(found.path, |path, name| join(&path, name));
        Ok(Some(found))
    }

    fn former_path(&mut self, item: &str) -> Result<Vec<u8>, ViewError> {
        let owners = match self.owners.take() {
            Some(owners) => owners,
            None => read_owners(self.view)?,
        };
        let owners = self.owners.insert(owners);
        let Some((item, uid)) = item.parse().ok().and_then(|id| owners.get_key_value(&TrashId::new(id))) else {
            return Ok(Vec::new());
        };
        let TrashRow { from, .. } = self.view.require(&key::trash_item(*uid, *item))?;
        Ok(if from.base == InodeId::ROOT { join(b"", &from.path) } else { path::show(&from).into_bytes() })
    }
}

fn read_owners(view: &dyn View) -> Result<BTreeMap<TrashId, u32>, ViewError> {
    let mut owners = BTreeMap::new();
    let mut range = key::all_trash();
    loop {
        let page = view.page(&range, PAGE)?;
        for (row_key, _) in &page {
            let (uid, item) = key::trash_of_key(row_key)?;
            owners.insert(item, uid);
        }
        let Some((last, _)) = page.get(PAGE - 1) else { return Ok(owners) };
        range = range.after(last.clone());
    }
}

/// Joins two paths with one slash.
pub(super) fn join(directory: &[u8], name: &[u8]) -> Vec<u8> {
    [directory.strip_suffix(b"/").unwrap_or(directory), name.strip_prefix(b"/").unwrap_or(name)].join(&b'/')
}
