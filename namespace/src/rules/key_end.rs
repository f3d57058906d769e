//! The directory that decides who may write or delete a key, whether or not an object is at that key.

use types::InodeId;

use crate::model::{BucketRow, InodeBody, InodeRow, Outcome, Right, Rows, View};
use crate::rules::access::{self, AccessContext};
use crate::rules::bucket::ObjectKey;

/// The last existing directory on the path of a key.
pub(crate) struct KeyEnd {
    directory: InodeId,
    /// The number of the key's names that lead to it.
    pub(crate) depth: usize,
    /// The entry for the next name of the key, if the directory has one.
    pub(crate) entry: Option<InodeRow>,
    /// Set if that name is the last one of the key.
    pub(crate) is_complete: bool,
}

impl KeyEnd {
    /// Follows a key through directories that the caller must be allowed to search.
    pub(crate) fn find(
        view: &dyn View,
        caller: AccessContext<'_>,
        bucket: &BucketRow,
        key: &ObjectKey,
    ) -> Outcome<Self> {
        let names = key.path.names();
        let mut directory = bucket.inode;
        let mut depth = 0;
        loop {
            let is_complete = depth + 1 == names.len();
            match view.entry(directory, names[depth].as_bytes())? {
                Some(row) if row.body == InodeBody::Directory && !is_complete => {
                    depth += 1;
                    caller.check(&row, Right::Search, || key.show_names(depth))?;
                    directory = row.inode;
                }
                entry => return Ok(Self { directory, depth, entry, is_complete }),
            }
        }
    }

    /// Refuses as [`Self::check_change`] does, but not the owner of the directory, who could grant itself that right.
    pub(crate) fn check_transfer(&self, view: &dyn View, caller: AccessContext<'_>, key: &ObjectKey) -> Outcome<()> {
        match caller.owns(&access::directory_entry(view, self.directory)?.0) {
            true => Ok(()),
            false => self.check_change(view, caller, key),
        }
    }

    /// Refuses unless the caller may remove the entry, or add one if there is none.
    pub(crate) fn check_change(&self, view: &dyn View, caller: AccessContext<'_>, key: &ObjectKey) -> Outcome<()> {
        let parent = || key.show_names(self.depth);
        match &self.entry {
            Some(row) => caller.check_remove(view, self.directory, row, parent, || key.show()),
            None => caller.check_add(view, self.directory, parent),
        }
    }
}
