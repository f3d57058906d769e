//! Hard links, symbolic links and special files in the reference model.

use std::collections::{BTreeMap, BTreeSet};

use types::{Code, InodeId};

use super::{ModelBody, Outcome, ReferenceModel};
use crate::model::{InodeKind, OwnerAndMode, PathRef, Reply, Usage};

pub(crate) type Name = (InodeId, Vec<u8>);

/// The counting name of each inode, and the transfers made by the last command.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct CountingNames {
    counted: BTreeMap<InodeId, Name>,
    /// Each transferred inode with its old and its new counting directory.
    transferred: Vec<(InodeId, InodeId, InodeId)>,
    /// Inodes with a name in a removed tree, which the real state drops only during garbage collection.
    pub(crate) late: BTreeSet<InodeId>,
}

/// A symbolic link or special file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ModelSpecial {
    pub(crate) kind: InodeKind,
    pub(crate) device: u64,
    pub(crate) target: Option<Vec<u8>>,
}

impl ReferenceModel {
    pub(super) fn link(&mut self, from: &PathRef, to: &PathRef) -> Outcome<Reply> {
        let (_, _, inode) = self.find(from)?;
        if self.is_directory(inode) {
            return Err(Code::NotPermitted);
        }
        let (parent, name) = self.empty_slot(to)?;
        let now = self.now;
        self.object_mut(inode).ctime = now;
        self.add_entry(parent, &name, inode);
        Ok(self.attributes_reply(inode))
    }

    pub(super) fn create_special(
        &mut self,
        place: &PathRef,
        ownership: OwnerAndMode,
        other: ModelSpecial,
    ) -> Outcome<Reply> {
        if matches!(other.kind, InodeKind::CharDevice | InodeKind::BlockDevice) && self.restricted().is_some() {
            return Err(Code::NotPermitted);
        }
        let OwnerAndMode { uid, gid, mode, .. } = self.owned(ownership);
        let (parent, name) = self.empty_slot(place)?;
        let inode = self.take_inode();
        self.objects.insert(inode, self.object((uid, gid, mode), ModelBody::Other(other)));
        self.inherit(parent, inode);
        self.add_entry(parent, &name, inode);
        Ok(self.attributes_reply(inode))
    }

    fn empty_slot(&self, place: &PathRef) -> Outcome<(InodeId, Vec<u8>)> {
        let (parent, name) = self.slot(place)?;
        if self.child(parent, &name).is_some() {
            return Err(Code::Exists);
        }
        self.require(parent, 2)?;
        Ok((parent, name))
    }

    /// Returns all names of an inode, sorted by directory.
    pub(crate) fn names_of(&self, inode: InodeId) -> Vec<Name> {
        let names_in = |parent: &InodeId| {
            let children = self.children(*parent).into_iter().flatten();
            let matching_entries = children.filter(|(_, child)| **child == inode);
            matching_entries.map(|(name, _)| (*parent, name.clone())).collect::<Vec<_>>()
        };
        self.objects.keys().flat_map(names_in).collect()
    }

    /// Resolves an inode number to its counting name, or else to any name that the caller can reach.
    pub(super) fn resolve_inode(&self, inode: InodeId) -> Outcome<Name> {
        let mut names = self.names_of(inode);
        if let Some(counting_name) = self.names.counted.get(&inode) {
            names.insert(0, counting_name.clone());
        }
        let first = names.first().ok_or(Code::NotFound)?;
        let reachable = names.iter().find(|(parent, _)| self.require_ancestors(*parent).is_ok());
        match reachable {
            Some(name) => Ok(name.clone()),
            None => self.require_ancestors(first.0).map(|()| first.clone()),
        }
    }

    /// Makes a new entry the counting name, unless the inode already has one.
    pub(super) fn set_counting_name(&mut self, inode: InodeId, parent: InodeId, name: &[u8]) {
        if !self.is_directory(inode) {
            self.names.counted.entry(inode).or_insert((parent, name.to_vec()));
        }
    }

    /// Clears the counting name if it is this entry. The caller assigns the new one.
    pub(super) fn clear_counting_name(&mut self, inode: InodeId, parent: InodeId, name: &[u8]) {
        if self
            .names
            .counted
            .get(&inode)
            .is_some_and(|counting_name| (counting_name.0, counting_name.1.as_slice()) == (parent, name))
        {
            self.names.counted.remove(&inode);
        }
    }

    /// Removes an entry, and with its last name the inode.
    pub(super) fn unlink(&mut self, inode: InodeId, parent: InodeId, name: &[u8]) {
        if let Some(object) = self.objects.get_mut(&parent)
            && let ModelBody::Directory(children) = &mut object.body
        {
            children.remove(name);
        }
        if self.is_directory(inode) {
            self.doom(inode);
            return;
        }
        let now = self.now;
        let remaining_names = self.names_of(inode);
        let Some(successor) = remaining_names.first() else {
            self.names.counted.remove(&inode);
            return self.doom(inode);
        };
        self.object_mut(inode).ctime = now;
        let is_counting_name = self.names.counted.get(&inode).is_some_and(|entry| *entry == (parent, name.to_vec()));
        if is_counting_name {
            self.names.counted.insert(inode, successor.clone());
            if self.objects.contains_key(&parent) {
                self.names.transferred.push((inode, parent, successor.0));
            }
        }
        if !self.objects.contains_key(&parent) {
            self.names.late.insert(inode);
        }
    }

    pub(super) fn counts(&self, inode: InodeId, parent: InodeId, name: &[u8]) -> bool {
        self.names.counted.get(&inode).is_some_and(|entry| (entry.0, entry.1.as_slice()) == (parent, name))
    }

    /// Adds the usage that the last command transferred into `directory` to its usage before that command.
    pub(super) fn with_transferred(&self, directory: InodeId, mut usage: Usage) -> Usage {
        let mut files = 0;
        let mut raw = 0;
        for (inode, from, to) in &self.names.transferred {
            let factor = i64::from(self.ancestors(*to).contains(&directory))
                - i64::from(self.ancestors(*from).contains(&directory));
            let length = match &self.objects[inode].body {
                ModelBody::File(file) => file.length() * u64::from(file.replication),
                ModelBody::Directory(_) | ModelBody::Other(_) => 0,
            };
            files += factor;
            raw += factor * i64::try_from(length).expect("the value is in range");
        }
        usage.files += u64::try_from(files).unwrap_or(0);
        usage.raw_bytes += u64::try_from(raw).unwrap_or(0);
        usage
    }

    pub(super) fn clear_transferred(&mut self) {
        self.names.transferred.clear();
    }
}
