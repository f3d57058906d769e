//! Path resolution, entries and usage in the reference model.

use super::*;

impl ReferenceModel {
    pub(super) fn slot(&self, place: &PathRef) -> Outcome<(InodeId, Vec<u8>)> {
        let path = Path::parse(&place.path).expect("valid path");
        let Some((parents, last)) = path.split_last() else {
            return match place.base {
                InodeId::ROOT => Ok((InodeId::NONE, Vec::new())),
                base => self.resolve_inode(base),
            };
        };
        let mut current = place.base;
        if !self.objects.contains_key(&current) {
            return Err(Code::NotFound);
        }
        if self.is_directory(current) {
            self.require_ancestors(current)?;
        }
        for name in parents.names() {
            current = match self.children(current) {
                Some(children) => *children.get(name.as_bytes()).ok_or(Code::NotFound)?,
                None => return Err(self.no_directory(current, place.base)),
            };
            if self.is_directory(current) {
                self.require(current, 1)?;
            }
        }
        match self.is_directory(current) {
            true => Ok((current, last.as_bytes().to_vec())),
            false => Err(self.no_directory(current, place.base)),
        }
    }

    pub(super) fn make_parents(&mut self, place: &PathRef, uid: u32, gid: u32) -> Outcome<(InodeId, Vec<u8>)> {
        let path = Path::parse(&place.path).expect("valid path");
        let Some((parents, last)) = path.split_last() else { return self.slot(place) };
        let mut current = place.base;
        if !self.objects.contains_key(&current) {
            return Err(Code::NotFound);
        }
        if self.is_directory(current) {
            self.require_ancestors(current)?;
        }
        for name in parents.names() {
            let children = self.children(current).ok_or(self.no_directory(current, place.base))?;
            current = match children.get(name.as_bytes()) {
                Some(existing) if self.is_directory(*existing) => {
                    self.require(*existing, 1)?;
                    *existing
                }
                Some(existing) => *existing,
                None => {
                    self.require(current, 2)?;
                    self.add_directory(current, name.as_bytes(), (uid, gid), 0o755)
                }
            };
        }
        match self.is_directory(current) {
            true => Ok((current, last.as_bytes().to_vec())),
            false => Err(self.no_directory(current, place.base)),
        }
    }

    pub(crate) fn find(&self, place: &PathRef) -> Outcome<(InodeId, Vec<u8>, InodeId)> {
        let (parent, name) = self.slot(place)?;
        let inode = self.child(parent, &name).ok_or(Code::NotFound)?;
        Ok((parent, name, inode))
    }

    /// Resolves a path to an inode, including an unnamed file.
    pub(super) fn find_inode(&self, place: &PathRef) -> Outcome<InodeId> {
        let nameless = |inode: &InodeId| self.objects.contains_key(inode) && self.parent_of(*inode).is_none();
        match place.path.is_empty().then_some(place.base).filter(nameless) {
            Some(InodeId::ROOT) | None => self.find(place).map(|(_, _, inode)| inode),
            Some(inode) => Ok(inode),
        }
    }

    pub(super) fn child(&self, parent: InodeId, name: &[u8]) -> Option<InodeId> {
        match parent {
            InodeId::NONE => Some(InodeId::ROOT),
            _ => self.children(parent)?.get(name).copied(),
        }
    }

    pub(crate) fn children(&self, inode: InodeId) -> Option<&BTreeMap<Vec<u8>, InodeId>> {
        match &self.objects.get(&inode)?.body {
            ModelBody::Directory(children) => Some(children),
            ModelBody::File(_) | ModelBody::Other(_) => None,
        }
    }

    pub(crate) fn parent_of(&self, inode: InodeId) -> Option<(InodeId, Vec<u8>)> {
        self.objects.keys().find_map(|parent| {
            let name = self.children(*parent)?.iter().find(|(_, child)| **child == inode)?.0;
            Some((*parent, name.clone()))
        })
    }

    pub(super) fn ancestors(&self, inode: InodeId) -> BTreeSet<InodeId> {
        let mut chain = BTreeSet::from([inode]);
        let mut current = inode;
        while let Some((parent, _)) = self.parent_of(current) {
            chain.insert(parent);
            current = parent;
        }
        chain
    }

    pub(super) fn is_directory(&self, inode: InodeId) -> bool {
        self.children(inode).is_some()
    }

    pub(crate) fn is_symlink(&self, inode: InodeId) -> bool {
        matches!(&self.objects[&inode].body, ModelBody::Other(ModelSpecial { kind: InodeKind::Symlink, .. }))
    }

    /// Returns the error for a path that continues below a non-directory.
    pub(super) fn no_directory(&self, at: InodeId, base: InodeId) -> Code {
        if at != base && self.is_symlink(at) { Code::SymbolicLink } else { Code::NotDirectory }
    }

    pub(super) fn add_directory(&mut self, parent: InodeId, name: &[u8], (uid, gid): (u32, u32), mode: u32) -> InodeId {
        let inode = self.take_inode();
        self.objects.insert(inode, self.object((uid, gid, mode), ModelBody::Directory(BTreeMap::new())));
        self.inherit(parent, inode);
        self.add_entry(parent, name, inode);
        inode
    }

    pub(super) fn add_entry(&mut self, parent: InodeId, name: &[u8], inode: InodeId) {
        self.set_counting_name(inode, parent, name);
        self.change_entries(parent, |children| {
            children.insert(name.to_vec(), inode);
        });
    }

    pub(super) fn remove_entry(&mut self, parent: InodeId, name: &[u8]) {
        self.change_entries(parent, |children| {
            children.remove(name);
        });
    }

    pub(super) fn change_entries(&mut self, parent: InodeId, change: impl FnOnce(&mut BTreeMap<Vec<u8>, InodeId>)) {
        let now = self.now;
        let object = self.object_mut(parent);
        object.mtime = now;
        object.ctime = now;
        match &mut object.body {
            ModelBody::Directory(children) => change(children),
            ModelBody::File(_) | ModelBody::Other(_) => panic!("only directories have entries"),
        }
    }

    pub(super) fn attributes_reply(&self, inode: InodeId) -> Reply {
        Reply::Attributes { attributes: self.attributes(inode) }
    }

    pub(crate) fn attributes(&self, inode: InodeId) -> Attributes {
        let object = &self.objects[&inode];
        let file = match &object.body {
            ModelBody::File(file) => Some(file),
            ModelBody::Directory(_) | ModelBody::Other(_) => None,
        };
        let (kind, links, special) = match &object.body {
            ModelBody::File(_) => (InodeKind::File, self.names_of(inode).len(), None),
            ModelBody::Directory(children) => {
                let subdirectories = children.values().filter(|child| self.is_directory(**child)).count();
                (InodeKind::Directory, 2 + subdirectories, None)
            }
            ModelBody::Other(special) => (special.kind, self.names_of(inode).len(), Some(special)),
        };
        let target = special.and_then(|special| special.target.clone());
        let length = target.as_ref().map_or(file.map_or(0, ModelFile::length), |target| target.len() as u64);
        Attributes {
            inode,
            kind,
            mode: object.mode,
            uid: object.uid,
            gid: object.gid,
            length: ByteSize::new(length),
            atime: object.atime,
            mtime: object.mtime,
            ctime: object.ctime,
            links: u32::try_from(links).expect("the value is in range"),
            replication: file.map_or(0, |file| file.replication),
            block_size: file.map_or(ByteSize::ZERO, |file| file.block_size),
            writing: file.is_some_and(|file| file.writer.is_some()),
            usage: (kind == InodeKind::Directory).then(|| self.usage(inode)),
            device: special.map(|special| special.device).filter(|device| *device != 0),
            target,
            ttl_nanos: None,
            spread: file.and_then(|file| file.spread),
            class: None,
            policy: self.policies.get(&inode).copied().filter(|policy| *policy != DirectoryPolicy::default()),
            lists: None,
            holes: None,
            no_xattrs: object.xattrs.is_empty(),
            allows_snapshots: None,
            object: None,
            encrypted: None,
            quota: self.quotas.get(&inode).copied().filter(|quota| *quota != Quota::default()),
            key: None,
            has_customer_key: false,
        }
    }

    /// Computes the usage of a directory from scratch.
    pub(super) fn usage(&self, directory: InodeId) -> Usage {
        let mut sums = Usage::default();
        for (name, child) in self.children(directory).expect("a directory") {
            sums.entries += 1;
            match &self.objects[child].body {
                ModelBody::File(_) | ModelBody::Other(_) if !self.counts(*child, directory, name) => {}
                ModelBody::Other(_) => sums.files += 1,
                ModelBody::File(file) => {
                    sums.files += 1;
                    sums.bytes += file.length();
                    sums.raw_bytes += file.length() * u64::from(file.replication);
                }
                ModelBody::Directory(_) => {
                    let subtree = self.usage(*child);
                    sums.directories += 1 + subtree.directories;
                    sums.files += subtree.files;
                    sums.bytes += subtree.bytes;
                    sums.raw_bytes += subtree.raw_bytes;
                }
            }
        }
        sums
    }
}
