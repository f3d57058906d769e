//! Applies a change to the cache as the state machine will. It handles only the common cases, in which the change
//! cannot fail, and does all checks before the first modification.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::acl::Acl;
use types::limits::MAX_TARGET;
use types::{InodeId, WATCHED_NAMES};

use super::cache::{CacheMiss, CachedContent, CachedInode, Delegation, DelegationCache, LocalCaller, require};
use super::directory::{CachedDirectory, Dentry};
use super::footprint::CacheTarget;

const SETGID: u32 = 0o2000;
/// The bits of a mode without setuid and setgid.
const BASIC_MODE_BITS: u32 = 0o1777;
/// The maximum length of a block with a deferred commit. Storing a longer block takes more time than committing it.
pub(super) const MAX_DEFERRED_BLOCK: u64 = 1 << 20;
/// The minimum charge of a block against the queue's byte limit, because a session may hold few uncommitted blocks.
const BLOCK_COST: u64 = 256 << 10;

/// The context in which one change is applied to the cache.
pub(super) struct LocalChange<'a> {
    pub(super) cache: &'a mut DelegationCache,
    /// The delegation that covers it.
    pub(super) root: InodeId,
    pub(super) caller: LocalCaller,
    pub(super) time: i64,
    /// The inode number to use if the change creates an inode.
    pub(super) next_inode: Option<InodeId>,
    /// The encryption key of the blocks that the change commits; empty for plaintext.
    pub(super) committed_key: &'a str,
    pub(super) effects: ChangeEffects,
}

/// The effects of a change that the queue tracks.
#[derive(Debug, Default)]
pub(super) struct ChangeEffects {
    /// The operation to commit in place of the original one, if any.
    pub(super) replacement: Option<Op>,
    pub(super) created: Option<InodeId>,
    pub(super) removed: Option<InodeId>,
    pub(super) moved_directory: Option<InodeId>,
    /// Whether the mode or the owner of a directory changes, which affects the rights of other users below it.
    pub(super) changes_rights: bool,
    /// The changed inodes, including the directories whose entries change.
    pub(super) changed: Vec<InodeId>,
    /// An upper bound of the bytes that the change adds to the usage of a quota.
    pub(super) raw_bytes: u64,
}

/// A name in a covered directory, with its inode if it exists.
struct CoveredEntry {
    directory: InodeId,
    name: Vec<u8>,
    inode: Option<InodeId>,
}

impl LocalChange<'_> {
    pub(super) fn apply(&mut self, op: &Op) -> Result<Reply, CacheMiss> {
        let inode = match op {
            Op::Mkdir(op) if !op.parents => self.mkdir(op)?,
            Op::MakeSymlink(op) => self.symlink(op)?,
            Op::OpenHandle(op) => self.open_handle(op)?,
            Op::Link(op) => self.link(op)?,
            Op::Rename(op) => self.rename(op)?,
            Op::Delete(op) if !op.recursive => self.delete(op)?,
            Op::SetAttr(op) => self.set_attr(op)?,
            Op::SetXattr(op) => self.set_minimal_acl(op)?,
            Op::RemoveXattr(op) => self.remove_default_acl(op)?,
            Op::WriteExtents(op) if op.inline.is_none() => return self.write(op),
            Op::Truncate(op) => return self.truncate(op),
            _ => return Err(CacheMiss::Unsupported),
        };
        Ok(match op {
            Op::Rename(_) | Op::Delete(_) | Op::SetXattr(_) | Op::RemoveXattr(_) => Reply::Done(v1::Done {}),
            _ => Reply::Attributes(self.attributes(inode)?.clone()),
        })
    }

    fn mkdir(&mut self, op: &v1::Mkdir) -> Result<InodeId, CacheMiss> {
        let entry = self.entry(op.place.as_ref())?;
        let mut new_attributes = self.new_inode(&entry, v1::Kind::Directory, op.ownership)?;
        require(self.stays_covered(&new_attributes))?;
        new_attributes.mode |= self.attributes(entry.directory)?.mode & SETGID;
        let new_attributes = v1::Attributes { links: 2, usage: Some(v1::Usage::default()), ..new_attributes };
        let directory = CachedDirectory::new(Some(entry.directory), Some(0));
        Ok(self.create(&entry, new_attributes, CachedContent::Directory(directory)))
    }

    fn symlink(&mut self, op: &v1::MakeSymlink) -> Result<InodeId, CacheMiss> {
        require((1..=MAX_TARGET).contains(&op.target.len()) && !op.target.contains(&0))?;
        let entry = self.entry(op.place.as_ref())?;
        let new_attributes = self.new_inode(&entry, v1::Kind::Symlink, op.ownership)?;
        let new_attributes =
            v1::Attributes { mode: 0o777, length: op.target.len() as u64, target: op.target.clone(), ..new_attributes };
        self.cache.charge(self.root, op.target.len());
        Ok(self.create(&entry, new_attributes, CachedContent::Unknown))
    }

    fn open_handle(&mut self, op: &v1::OpenHandle) -> Result<InodeId, CacheMiss> {
        let inode = if let Some(create) = &op.create {
            require(create.layout.as_ref().is_none_or(|layout| *layout == v1::Layout::default()))?;
            let entry = self.entry(op.place.as_ref())?;
            let new_attributes = self.new_inode(&entry, v1::Kind::File, create.ownership)?;
            let grant = &self.delegation().grant;
            let &v1::Layout { replication, block_size, .. } = grant.layout.as_ref().ok_or(CacheMiss::Unsupported)?;
            let spread = grant.spread;
            let storage_class = grant.storage_class.clone();
            let encryption_key = grant.encryption_key.clone();
            let new_attributes =
                v1::Attributes { replication, block_size, spread, storage_class, encryption_key, ..new_attributes };
            self.create(&entry, new_attributes, CachedContent::Inline(Vec::new()))
        } else {
            let place = op.place.as_ref();
            let (inode, attributes) =
                if op.is_writer { self.writable_file(place)? } else { self.existing_inode(place)? };
            require(
                attributes.kind() == v1::Kind::File
                    && self.delegation().covers_key_of(attributes)
                    && !op.read
                    && !op.write,
            )?;
            inode
        };
        self.cached_inode(inode).is_open = true;
        Ok(inode)
    }

    fn link(&mut self, op: &v1::Link) -> Result<InodeId, CacheMiss> {
        let (inode, attributes) = self.existing_inode(op.from.as_ref())?;
        let to = self.entry(op.to.as_ref())?;
        require(attributes.kind() != v1::Kind::Directory && attributes.links < WATCHED_NAMES && to.inode.is_none())?;
        require(attributes.kind() != v1::Kind::File || self.delegation().covers_key_of(attributes))?;
        self.mark_changed(inode).links += 1;
        self.attach(&to, inode);
        Ok(inode)
    }

    fn rename(&mut self, op: &v1::Rename) -> Result<InodeId, CacheMiss> {
        let to = self.entry(op.to.as_ref())?;
        let from = self.entry(op.from.as_ref())?;
        let inode = from.inode.ok_or(CacheMiss::Unsupported)?;
        if self.is_directory(inode) {
            let mut ancestors =
                std::iter::successors(Some(to.directory), |ancestor| self.cache.directory(*ancestor)?.parent);
            require(
                to.inode.is_none() && ancestors.all(|ancestor| ancestor != inode) && !self.has_delegations_below(inode),
            )?;
            self.effects.moved_directory = Some(inode);
        }
        if let Some(replaced_inode) = to.inode {
            require(op.overwrite && replaced_inode != inode && !self.is_directory(replaced_inode))?;
            self.unlink(replaced_inode);
        }
        self.mark_changed(inode);
        self.detach(&from, inode);
        self.attach(&to, inode);
        Ok(inode)
    }

    fn delete(&mut self, op: &v1::Delete) -> Result<InodeId, CacheMiss> {
        let entry = self.entry(op.place.as_ref()).or_else(|miss| self.entry_of_root(op.place.as_ref()).ok_or(miss))?;
        let inode = entry.inode.ok_or(CacheMiss::Unsupported)?;
        require(op.is_directory.is_none_or(|expected| expected == self.cache.directory(inode).is_some()))?;
        require(self.cache.directory(inode).is_none_or(CachedDirectory::is_empty))?;
        self.cache
            .evictions
            .delegations
            .extend(self.cache.delegations.remove(&inode).map(|delegation| (inode, delegation.session)));
        self.detach(&entry, inode);
        self.unlink(inode);
        Ok(inode)
    }

    fn set_attr(&mut self, op: &v1::SetAttr) -> Result<InodeId, CacheMiss> {
        let (inode, old) = self.existing_inode(op.place.as_ref())?;
        require(self.caller.may(old, 0) && op.replication.is_none())?;
        let now = |requested: bool| (requested || op.touch).then_some(self.time);
        let new = v1::Attributes {
            mode: op.mode.unwrap_or(old.mode),
            uid: op.uid.unwrap_or(old.uid),
            gid: op.gid.unwrap_or(old.gid),
            atime: op.atime.or(now(op.atime_now)).unwrap_or(old.atime),
            mtime: op.mtime.or(now(op.mtime_now)).unwrap_or(old.mtime),
            ctime: self.time,
            ..old.clone()
        };
        require(self.caller.is_root() || (new.uid, new.gid) == (old.uid, old.gid))?;
        require(match old.kind() {
            _ if (op.mode, op.uid, op.gid) == (None, None, None) => true,
            v1::Kind::Directory => {
                let settable_bits =
                    if self.may_own(new.uid, new.gid) { BASIC_MODE_BITS | SETGID } else { BASIC_MODE_BITS };
                // Other sessions may hold delegations below a directory that was not created locally, unless it has no
                // subdirectories.
                let is_private =
                    (inode != self.root || old.links == 2 && !old.access_acl) && !self.has_delegations_below(inode);
                is_private && op.mode.is_none_or(|mode| mode & !settable_bits == 0) && self.stays_covered(&new)
            }
            v1::Kind::Symlink if op.mode.is_some() => false,
            _ => has_basic_permissions(old) && has_basic_permissions(&new),
        })?;
        self.effects.changes_rights =
            new.kind() == v1::Kind::Directory && (new.mode, new.uid, new.gid) != (old.mode, old.uid, old.gid);
        *self.mark_changed(inode) = new;
        Ok(inode)
    }

    /// Applies an ACL without named entries as a change of mode. `cp -p` sets every mode this way.
    fn set_minimal_acl(&mut self, op: &v1::SetXattr) -> Result<InodeId, CacheMiss> {
        require(op.name == b"system.posix_acl_access" && op.mode() == v1::XattrMode::Any)?;
        let acl =
            Acl::of_xattr(&op.value).ok().flatten().filter(|acl| !acl.is_extended()).ok_or(CacheMiss::Unsupported)?;
        let (_, old) = self.existing_inode(op.place.as_ref())?;
        let chmod =
            v1::SetAttr { place: op.place.clone(), mode: Some(old.mode & !0o777 | acl.mode()), ..Default::default() };
        self.replace_with_set_attr(chmod)
    }

    /// Applies the removal of a default ACL, which `cp -p` sends for each directory. Covered directories have none.
    fn remove_default_acl(&mut self, op: &v1::RemoveXattr) -> Result<InodeId, CacheMiss> {
        require(
            op.name == b"system.posix_acl_default" && self.is_directory(self.existing_inode(op.place.as_ref())?.0),
        )?;
        self.replace_with_set_attr(v1::SetAttr { place: op.place.clone(), ..Default::default() })
    }

    fn replace_with_set_attr(&mut self, op: v1::SetAttr) -> Result<InodeId, CacheMiss> {
        let inode = self.set_attr(&op)?;
        self.effects.replacement = Some(Op::SetAttr(op));
        Ok(inode)
    }

    /// Applies a write with one edit: bytes for an inline file, or the first block of an empty one.
    fn write(&mut self, op: &v1::WriteExtents) -> Result<Reply, CacheMiss> {
        let [edit] = &op.edits[..] else { return Err(CacheMiss::Unsupported) };
        if let [block] = &op.blocks[..] {
            require((edit.offset, edit.block_offset, edit.block, edit.length) == (0, 0, block.block, block.length))?;
            require((1..=MAX_DEFERRED_BLOCK).contains(&block.length))?;
            let (inode, file) = self.writable_file(op.place.as_ref())?;
            require((file.length, file.holes) == (0, 0) && block.length <= file.block_size)?;
            require(file.encryption_key == self.committed_key)?;
            self.effects.raw_bytes = BLOCK_COST;
            return Ok(self.finish_write(inode, (CachedContent::Blocks { is_short: true }, block.length), op.terms, 0));
        }
        require(op.blocks.is_empty() && !edit.content.is_empty())?;
        let (inode, file) = self.writable_file(op.place.as_ref())?;
        let is_encrypted = !file.encryption_key.is_empty();
        let mut content = self.inline_content(inode)?;
        let start = edit.offset.saturating_add(if op.append { content.len() as u64 } else { 0 });
        let length = start.saturating_add(edit.content.len() as u64).max(content.len() as u64);
        require(length <= self.delegation().grant.inline_max)?;
        content.resize(length as usize, 0);
        content[start as usize..][..edit.content.len()].copy_from_slice(&edit.content);
        // The leader selects the encryption key before it applies the batch, which may change what a name refers to.
        let place = CacheTarget::Inode(inode).place();
        if is_encrypted {
            // A partial write adds segments, and is refused at their limit.
            let edits = vec![v1::Edit { content: content.clone(), ..Default::default() }];
            let whole = v1::WriteExtents { place, edits, terms: op.terms, ..Default::default() };
            self.effects.replacement = Some(Op::WriteExtents(whole));
        } else if place != op.place {
            self.effects.replacement = Some(Op::WriteExtents(v1::WriteExtents { place, ..op.clone() }));
        }
        Ok(self.finish_write(inode, (CachedContent::Inline(content), length), op.terms, start))
    }

    /// Sets the length of an inline file, or empties a short file in blocks.
    fn truncate(&mut self, op: &v1::Truncate) -> Result<Reply, CacheMiss> {
        require(op.length <= self.delegation().grant.inline_max)?;
        let (inode, file) = self.writable_file(op.place.as_ref())?;
        // An extension of encrypted content adds a segment, which may exceed their limit.
        require(file.encryption_key.is_empty() || file.length == 0 || op.length <= file.length)?;
        if (op.length, file.holes) == (0, 0) {
            match self.cache.nodes[&inode].body {
                // Only the namenodes know whether such a file accepts inline content afterwards.
                CachedContent::Blocks { is_short: true } => {
                    return Ok(self.finish_write(inode, (CachedContent::Blocks { is_short: true }, 0), op.terms, 0));
                }
                CachedContent::Unknown if file.length <= MAX_DEFERRED_BLOCK => return Err(CacheMiss::Content(inode)),
                _ => {}
            }
        }
        let mut content = self.inline_content(inode)?;
        content.resize(op.length as usize, 0);
        Ok(self.finish_write(inode, (CachedContent::Inline(content), op.length), op.terms, op.length))
    }
}

/// Helpers that the changes share.
impl LocalChange<'_> {
    fn delegation(&self) -> &Delegation {
        &self.cache.delegations[&self.root]
    }

    fn attributes(&self, inode: InodeId) -> Result<&v1::Attributes, CacheMiss> {
        self.cache.attributes(self.root, inode)
    }

    fn is_directory(&self, inode: InodeId) -> bool {
        self.cache.directory(inode).is_some()
    }

    fn has_delegations_below(&self, directory: InodeId) -> bool {
        self.cache.delegations.values().any(|delegation| delegation.has_ancestor(&CacheTarget::Inode(directory)))
    }

    /// Returns whether the user of the delegation has all rights in a directory with these attributes.
    fn stays_covered(&self, directory: &v1::Attributes) -> bool {
        LocalCaller(self.delegation().principal.uid).may(directory, 0o700)
    }

    fn may_own(&self, uid: u32, gid: u32) -> bool {
        self.caller.is_root() || (uid, gid) == (self.caller.0, self.delegation().grant.gid)
    }

    fn entry(&self, place: Option<&v1::Where>) -> Result<CoveredEntry, CacheMiss> {
        let target = place.and_then(CacheTarget::from_place).ok_or(CacheMiss::Unsupported)?;
        // A directory that does not count its subdirectories has one link.
        require(self.attributes(target.base())?.links >= 2)?;
        let inode = self.cache.lookup(self.root, &target)?.map(|attributes| InodeId::new(attributes.inode));
        let CacheTarget::Name(directory, name) = target else { return Err(CacheMiss::Unsupported) };
        Ok(CoveredEntry { directory, name, inode })
    }

    /// Returns the entry of an older subdirectory that has a delegation of its own, as when `rm -r` has emptied it.
    fn entry_of_root(&self, place: Option<&v1::Where>) -> Option<CoveredEntry> {
        let target = CacheTarget::from_place(place?)?;
        let inode = self.cache.root_at(&target).filter(|root| self.cache.attributes(*root, *root).is_ok())?;
        let CacheTarget::Name(directory, name) = target else { return None };
        (self.attributes(directory).ok()?.links > 2).then_some(CoveredEntry { directory, name, inode: Some(inode) })
    }

    fn existing_inode(&self, place: Option<&v1::Where>) -> Result<(InodeId, &v1::Attributes), CacheMiss> {
        let target = place.and_then(CacheTarget::from_place).ok_or(CacheMiss::Unsupported)?;
        let attributes = self.cache.lookup(self.root, &target)?.ok_or(CacheMiss::Unsupported)?;
        Ok((InodeId::new(attributes.inode), attributes))
    }

    /// Returns a file whose content the caller may change.
    fn writable_file(&self, place: Option<&v1::Where>) -> Result<(InodeId, &v1::Attributes), CacheMiss> {
        let (inode, attributes) = self.existing_inode(place)?;
        let required_bits = if self.cache.nodes[&inode].is_open { 0 } else { 0o200 };
        require(
            attributes.kind() == v1::Kind::File
                && has_basic_permissions(attributes)
                && self.delegation().covers_key_of(attributes)
                && self.caller.may(attributes, required_bits),
        )?;
        Ok((inode, attributes))
    }

    fn inline_content(&self, inode: InodeId) -> Result<Vec<u8>, CacheMiss> {
        let is_small = self.attributes(inode)?.length <= self.delegation().grant.inline_max;
        match &self.cache.nodes[&inode].body {
            CachedContent::Inline(content) => Ok(content.clone()),
            CachedContent::Unknown if is_small => Err(CacheMiss::Content(inode)),
            _ => Err(CacheMiss::Unsupported),
        }
    }

    fn new_inode(
        &self,
        entry: &CoveredEntry,
        kind: v1::Kind,
        ownership: Option<v1::Ownership>,
    ) -> Result<v1::Attributes, CacheMiss> {
        let (v1::Ownership { uid, gid, mode, umask }, inode) =
            ownership.zip(self.next_inode).ok_or(CacheMiss::Unsupported)?;
        require(entry.inode.is_none() && mode & !BASIC_MODE_BITS == 0 && self.may_own(uid, gid))?;
        let parent = self.attributes(entry.directory)?;
        Ok(v1::Attributes {
            inode: inode.get(),
            kind: kind.into(),
            mode: mode & !umask,
            uid,
            gid: if parent.mode & SETGID == 0 { gid } else { parent.gid },
            atime: self.time,
            mtime: self.time,
            ctime: self.time,
            links: 1,
            no_xattrs: true,
            ..Default::default()
        })
    }

    fn cached_inode(&mut self, inode: InodeId) -> &mut CachedInode {
        self.cache.nodes.get_mut(&inode).expect("the inode is cached")
    }

    /// Records an inode as changed, updates its ctime, and returns its attributes for modification.
    fn mark_changed(&mut self, inode: InodeId) -> &mut v1::Attributes {
        self.effects.changed.push(inode);
        let time = self.time;
        let attributes = self.cached_inode(inode).attributes.as_deref_mut().expect("the attributes are cached");
        attributes.ctime = time;
        attributes
    }

    fn create(&mut self, entry: &CoveredEntry, attributes: v1::Attributes, body: CachedContent) -> InodeId {
        let inode = InodeId::new(attributes.inode);
        self.effects.created = Some(inode);
        self.effects.changed.push(inode);
        self.cache.insert(self.root, attributes, body);
        self.attach(entry, inode);
        inode
    }

    fn attach(&mut self, entry: &CoveredEntry, inode: InodeId) {
        self.set_name(entry, Dentry::Inode(inode)).links += u32::from(self.is_directory(inode));
        if let Some(directory) = self.cache.directory_mut(inode) {
            directory.parent = Some(entry.directory);
        }
    }

    fn detach(&mut self, entry: &CoveredEntry, inode: InodeId) {
        self.set_name(entry, Dentry::Absent).links -= u32::from(self.is_directory(inode));
    }

    /// Sets an entry, updates the times of its directory, and returns the directory's attributes.
    fn set_name(&mut self, entry: &CoveredEntry, dentry: Dentry) -> &mut v1::Attributes {
        self.cache.set_name(entry.directory, &entry.name, dentry);
        let directory = self.mark_changed(entry.directory);
        directory.mtime = directory.ctime;
        directory
    }

    /// Decrements the link count. An inode without names is evicted, because no delegation covers it.
    fn unlink(&mut self, inode: InodeId) {
        let attributes = self.mark_changed(inode);
        attributes.links -= 1;
        if attributes.links == 0 || self.is_directory(inode) {
            self.cache.nodes.remove(&inode);
            self.effects.removed = Some(inode);
        }
    }

    fn finish_write(
        &mut self,
        inode: InodeId,
        (body, length): (CachedContent, u64),
        terms: Option<v1::ContentTerms>,
        offset: u64,
    ) -> Reply {
        if let CachedContent::Inline(content) = &body {
            self.cache.charge(inode, content.len());
        }
        self.cached_inode(inode).body = body;
        let attributes = self.mark_changed(inode);
        attributes.length = length;
        attributes.mtime = terms.and_then(|terms| terms.mtime).unwrap_or(attributes.ctime);
        let attributes = attributes.clone();
        self.effects.raw_bytes += length * u64::from(attributes.replication);
        Reply::Written(v1::Written { attributes: Some(attributes), offset, next: None })
    }
}

/// Returns whether a file has no setuid or setgid bit, extended attribute or ACL that a change might clear or adjust.
const fn has_basic_permissions(attributes: &v1::Attributes) -> bool {
    attributes.mode & !BASIC_MODE_BITS == 0 && attributes.no_xattrs && !attributes.access_acl
}
