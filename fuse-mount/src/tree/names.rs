//! The operations on names, attributes and directories.

use std::sync::Arc;
use std::time::Duration;

use client::{
    AttrChange, Attributes, Client, ContentOptions, CreateOptions, HandleOptions, Kind, MkdirOptions, NewHandleFile,
    NodeOptions, User,
};
use fuser::{Errno, FileHandle, FileType, INodeNo, Mode, RenameFlags, Request, TimeOrNow};
use types::{Code, InodeId, Name};
use write_back::WriteOrigin;

use crate::coherence::DentryKey;
use crate::handles::files::FileTable;
use crate::handles::registration::{HoldAccess, Registration};
use crate::model::attributes::KernelIds;
use crate::model::caller::{self, CallerCache, CallingThread};
use crate::model::errno::FuseError;
use crate::model::options::DirectoryOffsets;
use crate::model::users::UserMap;
use crate::tree::cluster_groups::ClusterGroups;
use crate::tree::last_known::LastKnown;
use crate::tree::open_directories::OpenDirectories;
use crate::tree::removed_directories::RemovedDirectories;
use crate::tree::stale_retries::RETRY_WINDOW;
use crate::tree::statfs::{ALLOCATION_TTL, BLOCK, FreeSpace, REPORT_TTL, SpaceCache};

/// The changes that a `setattr` requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SetattrRequest {
    pub(crate) mode: Option<u32>,
    pub(crate) uid: Option<u32>,
    pub(crate) gid: Option<u32>,
    pub(crate) size: Option<u64>,
    pub(crate) atime: Option<TimeOrNow>,
    pub(crate) mtime: Option<TimeOrNow>,
    /// Whether a change of the size clears setuid and setgid.
    pub(crate) clear_suid: bool,
    /// The open file through which the request is made, as by ftruncate(2).
    pub(crate) handle: Option<FileHandle>,
}

/// The mode and umask of a new inode. The umask applies only if the directory has no default access control list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CreationMode {
    pub(crate) mode: u32,
    pub(crate) umask: u32,
}

impl CreationMode {
    pub(crate) fn new(mode: Mode, umask: Mode) -> Self {
        Self { mode: mode.bits().into(), umask: umask.bits().into() }
    }

    /// Returns the options for a new file that `user` owns.
    pub(crate) fn file(self, user: &User) -> NewHandleFile {
        let uid = Some(user.uid);
        let gid = Some(user.gid);
        NewHandleFile { mode: self.mode, umask: self.umask, uid, gid, ..NewHandleFile::default() }
    }
}

/// The mounted part of the namespace, and its open directories.
#[derive(Debug)]
pub(crate) struct MountedTree {
    client: Client,
    pub(crate) files: Arc<FileTable>,
    space_cache: SpaceCache,
    root: LastKnown<Attributes>,
    pub(crate) users: UserMap,
    pub(crate) callers: CallerCache,
    cluster_groups: ClusterGroups,
    pub(crate) ids: KernelIds,
    pub(crate) directories: OpenDirectories,
    /// Whether all programs get the directory offsets of 32-bit programs.
    pub(crate) has_short_offsets: bool,
    pub(crate) removed: RemovedDirectories,
}

impl MountedTree {
    /// Creates the tree. `root` has the attributes of the mounted directory.
    pub(crate) fn new(
        client: Client,
        files: Arc<FileTable>,
        (root, ids): (Attributes, KernelIds),
        users: UserMap,
        offsets: DirectoryOffsets,
    ) -> Self {
        Self {
            has_short_offsets: offsets == DirectoryOffsets::Short,
            directories: OpenDirectories::new(files.coherence.clone(), users.clone()),
            users,
            callers: CallerCache::default(),
            cluster_groups: ClusterGroups::default(),
            client,
            space_cache: SpaceCache::new(files.outage.clone(), root.inode),
            root: LastKnown::new(files.outage.clone(), root),
            files,
            ids,
            removed: RemovedDirectories::default(),
        }
    }

    /// Returns the space that is available at an inode, in units of [`BLOCK`].
    pub(crate) async fn free_space(&self, user: &User, inode: INodeNo) -> Result<FreeSpace, FuseError> {
        self.space_within(user, inode, REPORT_TTL).await
    }

    async fn space_within(&self, user: &User, inode: INodeNo, max_age: Duration) -> Result<FreeSpace, FuseError> {
        let ancestry = self.files.coherence.ancestry(self.ids.to_inode(inode));
        let client = self.users.actor(user).client(&self.client);
        self.space_cache.get(&client, &ancestry, max_age).await
    }

    /// Fails with `ENOSPC` if [`Self::free_space`] reports fewer bytes. Reserves nothing.
    pub(crate) async fn check_space(&self, user: &User, inode: INodeNo, bytes: u64) -> Result<(), FuseError> {
        for max_age in [ALLOCATION_TTL, REPORT_TTL] {
            if bytes == 0 || self.space_within(user, inode, max_age).await?.free >= bytes.div_ceil(BLOCK.into()) {
                return Ok(());
            }
        }
        Err(Errno::ENOSPC.into())
    }

    /// Returns the user of a request with its current groups; on a personal mount, always the mount's own.
    pub(crate) fn caller(&self, request: &Request) -> User {
        self.users.personal_user().cloned().unwrap_or_else(|| self.callers.read(CallingThread::of(request)))
    }

    /// Returns a local user with the groups that it has in the cluster.
    pub(crate) async fn with_cluster_groups(&self, uid: u32) -> Result<User, FuseError> {
        self.cluster_groups.user(&self.client, uid).await
    }

    /// Fails with `EACCES` if a local user is disabled in the cluster.
    pub(crate) async fn check_enabled(&self, uid: u32) -> Result<(), FuseError> {
        if self.users.may_be_disabled(uid) { self.files.disabled_users.check(uid).await } else { Ok(()) }
    }

    /// Returns a client that acts on behalf of `user`.
    pub(crate) fn client_for(&self, user: &User) -> Client {
        if self.users.personal_user().is_some() {
            self.client.clone()
        } else if self.users.has_checked_paths(user.uid) {
            self.client.as_user_with_checked_paths(user.clone())
        } else {
            self.client.as_user(self.users.cluster_user(user))
        }
    }

    pub(crate) fn is_squashed(&self, user: &User) -> bool {
        self.users.is_squashed(user.uid)
    }

    /// Checks the rights in the `mask` of access(2) with the cluster, unless the kernel's check suffices. It does
    /// not for a squashed user, and there is none with the groups of the cluster.
    pub(crate) async fn check_access(&self, user: &User, inode: InodeId, mask: i32) -> Result<(), FuseError> {
        if self.is_squashed(user) || self.users.has_cluster_groups() {
            self.client_for(user).access(inode, mask.cast_unsigned()).await?;
        }
        Ok(())
    }

    /// Returns whether an inode is a directory that its owner may not search, and the kernel does not check that.
    pub(crate) fn lacks_search_check(&self, inode: &Attributes) -> bool {
        self.users.has_cluster_groups() && inode.is_directory() && inode.mode & libc::S_IXUSR == 0
    }

    /// Returns whether a change of content by the caller clears setuid and setgid. The cluster cannot decide this for
    /// open files, which are changed under the mount's identity.
    pub(crate) fn clears_privileges(&self, request: &Request) -> bool {
        let uid = self.users.personal_user().map_or_else(|| caller::uid(request), |user| user.uid);
        uid != 0 || self.users.is_squashed(uid)
    }

    pub(crate) fn child_place(&self, parent: INodeNo, name: &[u8]) -> Result<(InodeId, Name), FuseError> {
        Ok((self.ids.to_inode(parent), self::name(name)?))
    }

    /// Looks up a name. `is_retry` is set if the kernel is repeating a system call after `ESTALE`.
    pub(crate) async fn lookup(
        &self,
        user: &User,
        parent: INodeNo,
        name: &[u8],
        is_retry: bool,
    ) -> Result<Attributes, FuseError> {
        let client = self.client_for(user);
        let place = self.child_place(parent, name)?;
        // Prefetched entries skip the permission check that some users need, and may be too old for a retry.
        let may_prefetch = !is_retry && self.users.may_share_caches(user.uid);
        if may_prefetch && let Some(attributes) = self.lookup_prefetched((user, &client), place.0, name).await {
            return Ok(self.files.overlay(attributes));
        }
        let mut attributes = client.lstat(place.clone()).await?;
        if self.lacks_search_check(&attributes) {
            self.files.coherence.wait_until_closed(attributes.inode).await;
        }
        if may_prefetch && !attributes.is_directory() {
            self.files.coherence.count_miss(place.0);
        }
        if is_retry && attributes.kind == Kind::File {
            attributes = self.pin(user, place.clone()).await.unwrap_or(attributes);
        }
        if self.files.flush_appends(attributes.inode).await? {
            attributes = client.lstat(place).await?;
        }
        Ok(self.files.overlay(attributes))
    }

    /// Returns the attributes of a prefetched subdirectory, or of a file from a listing of its directory, whose next page
    /// is read if it is due.
    async fn lookup_prefetched(
        &self,
        (user, client): (&User, &Client),
        directory: InodeId,
        name: &[u8],
    ) -> Option<Attributes> {
        let coherence = &self.files.coherence;
        let key = DentryKey { directory, name: name.to_vec() };
        if let Some(inode) = coherence.tracked_inode(&key)
            && let Some(attributes) = self.directories.list_ahead.attributes(user, inode).await
        {
            return Some(attributes);
        }
        let attributes = coherence.take_prefetched(&key);
        // Dirty data can outlive the kernel's reference to its file, and would be stored after the page was read.
        if attributes.is_some() || self.files.write_back.is_dirty() {
            return attributes;
        }
        coherence.prefetch(client, directory).await;
        coherence.take_prefetched(&key)
    }

    /// Looks a file up and opens it in one step, so that it outlives its name for [`RETRY_WINDOW`].
    async fn pin(&self, user: &User, place: (InodeId, Name)) -> Option<Attributes> {
        let (file, session) = self.client_for(user).open_handle(place, HandleOptions::default()).await.ok()?;
        let registration = Registration { session, access: HoldAccess::Read };
        let hold = self.files.holds.adopt(file.inode, registration, &self.users.actor(user));
        tokio::spawn(async move {
            tokio::time::sleep(RETRY_WINDOW).await;
            drop(hold);
        });
        Some(file)
    }

    /// Returns the attributes of the mounted directory, or the last known ones if no namenode responds in time.
    async fn root_attributes(&self, user: &User) -> Result<Attributes, FuseError> {
        let client = self.client_for(user);
        let mut is_current = false;
        let query = async { Ok(client.lstat(self.ids.root).await.inspect(|_| is_current = true)?) };
        let result = self.root.refresh(query).await;
        if !is_current {
            // Old attributes must not be cached as proof that there is no ACL.
            self.files.coherence.mark_xattrs_changing(self.ids.root);
        }
        result
    }

    pub(crate) async fn attributes(&self, user: &User, inode: INodeNo) -> Result<Attributes, FuseError> {
        if inode == INodeNo::ROOT {
            return self.root_attributes(user).await;
        }
        let inode = self.ids.to_inode(inode);
        if let Some(attributes) = self.removed.with_directory(inode, |directory| directory.attributes.clone()) {
            return Ok(attributes);
        }
        if self.users.may_share_caches(user.uid)
            && let Some((attributes, _)) =
                self.files.cached_attributes(inode).filter(|(attributes, _)| attributes.links == 1)
        {
            return Ok(self.files.overlay(attributes));
        }
        if let Some(attributes) = self.directories.list_ahead.attributes(user, inode).await {
            return Ok(attributes);
        }
        self.files.flush_appends(inode).await?;
        match (self.client_for(user).lstat(inode).await, self.files.buffered_file(inode)) {
            // Another client removed the file before this mount had registered its handle.
            (Err(error), Some(file)) if error.code() == Code::NotFound => {
                Ok(Attributes { links: 0, ..file.attributes() })
            }
            (result, _) => Ok(self.files.overlay(result?)),
        }
    }

    pub(crate) async fn set_attributes(
        &self,
        user: &User,
        inode: INodeNo,
        request: SetattrRequest,
    ) -> Result<Attributes, FuseError> {
        let SetattrRequest { mode, uid, gid, size, atime, mtime, clear_suid, handle } = request;
        let clear_suid = clear_suid || self.is_squashed(user);
        let inode_id = self.ids.to_inode(inode);
        let open_file = self.files.buffered_file(inode_id);
        let _change_guard = self.files.coherence.mark_changing(inode_id);
        // The cluster lets an owner change any file that this session has open, and a handle outlives the `close` of a reader.
        if size.is_some() && (handle.is_none() || self.is_squashed(user)) {
            self.check_access(user, inode_id, libc::W_OK).await?;
        }
        let origin = match handle.filter(|_| size.is_some()) {
            Some(handle) => self.files.write_origin(handle, clear_suid).await?,
            None => WriteOrigin::unlocked(clear_suid),
        };
        let mut truncated_attributes = None;
        match (size, &open_file) {
            (Some(size), Some(file)) => {
                self.files.write_as(file, self.users.actor(user));
                file.truncate(size, origin).await?;
                if clear_suid {
                    self.clear_foreign_setgid(user, inode_id).await?;
                }
                truncated_attributes = Some(file.attributes());
            }
            (Some(size), None) => {
                let options = ContentOptions { clear_suid, ..ContentOptions::default() };
                truncated_attributes = Some(self.client_for(user).truncate(inode_id, size, options).await?);
            }
            // Flush first, or earlier writes would overwrite the times that are set now.
            (None, Some(file)) if atime.is_some() || mtime.is_some() => file.flush().await?,
            (None, _) => {}
        }
        if let Some(attributes) = truncated_attributes
            && mode.is_none()
            && uid.is_none()
            && gid.is_none()
            && atime.is_none()
            && mtime.is_none()
        {
            return Ok(attributes);
        }
        if atime.is_some() {
            self.files.accesses.forget(inode_id).await;
        }
        let explicit_time = |time: Option<TimeOrNow>| match time {
            Some(TimeOrNow::SpecificTime(time)) => Some(time.into()),
            Some(TimeOrNow::Now) | None => None,
        };
        // "Now" is passed as a flag: it uses the cluster's clock, and setting both times to it requires only write
        // permission.
        let is_now = |time: Option<TimeOrNow>| matches!(time, Some(TimeOrNow::Now));
        let change = AttrChange {
            mode: mode.map(|mode| mode & 0o7777),
            uid,
            gid,
            atime: explicit_time(atime),
            mtime: explicit_time(mtime),
            atime_now: is_now(atime),
            mtime_now: is_now(mtime),
            ..AttrChange::default()
        };
        if let Some(attributes) = self.removed.with_directory(inode_id, |directory| directory.change(&change)) {
            return Ok(attributes);
        }
        let attributes = self.client_for(user).set_attr(inode_id, change).await?;
        if mode.is_some() && self.lacks_search_check(&attributes) {
            self.files.coherence.close_directory(inode_id);
        }
        Ok(self.files.overlay(attributes))
    }

    pub(crate) async fn make_directory(
        &self,
        user: &User,
        parent: INodeNo,
        name: &[u8],
        creation_mode: CreationMode,
    ) -> Result<Attributes, FuseError> {
        if let Some(directory) = client::snapshots_of(self.ids.to_inode(parent)) {
            return self.create_snapshot(user, directory, name).await;
        }
        let uid = Some(user.uid);
        let gid = Some(user.gid);
        let options = MkdirOptions { parents: false, mode: creation_mode.mode, umask: creation_mode.umask, uid, gid };
        Ok(self.client_for(user).mkdir(self.child_place(parent, name)?, options).await?)
    }

    /// Takes a snapshot that includes the data which is still buffered in this mount.
    async fn create_snapshot(&self, user: &User, directory: InodeId, name: &[u8]) -> Result<Attributes, FuseError> {
        let client = self.client_for(user);
        let name = str::from_utf8(name).map_err(|_| Errno::EINVAL)?;
        self.files.write_back.flush().await;
        let snapshot = client.create_snapshot(directory, name).await?;
        Ok(client.lstat(snapshot.root).await?)
    }

    pub(crate) async fn symlink(
        &self,
        user: &User,
        parent: INodeNo,
        name: &[u8],
        target: Vec<u8>,
    ) -> Result<Attributes, FuseError> {
        Ok(self.client_for(user).symlink(&target, self.child_place(parent, name)?).await?)
    }

    pub(crate) async fn read_link(&self, user: &User, inode: INodeNo) -> Result<Vec<u8>, FuseError> {
        Ok(self.client_for(user).read_link(self.ids.to_inode(inode)).await?)
    }

    pub(crate) async fn link(
        &self,
        user: &User,
        inode: INodeNo,
        parent: INodeNo,
        name: &[u8],
    ) -> Result<Attributes, FuseError> {
        let place = self.child_place(parent, name)?;
        self.check_link_source(user, self.ids.to_inode(inode)).await?;
        self.store_before_naming(self.ids.to_inode(inode)).await;
        let _change_guard = self.files.coherence.mark_changing(self.ids.to_inode(inode));
        let attributes = self.client_for(user).link(self.ids.to_inode(inode), place).await?;
        Ok(self.files.overlay(attributes))
    }

    /// Implements mknod(2) for a FIFO, a socket, a device or an empty file.
    pub(crate) async fn make_node(
        &self,
        user: &User,
        parent: INodeNo,
        name: &[u8],
        file_type: FileType,
        creation_mode: CreationMode,
        device: u32,
    ) -> Result<Attributes, FuseError> {
        let client = self.client_for(user);
        let place = self.child_place(parent, name)?;
        let kind = match file_type {
            FileType::NamedPipe => Kind::Fifo,
            FileType::Socket => Kind::Socket,
            FileType::CharDevice => Kind::CharDevice,
            FileType::BlockDevice => Kind::BlockDevice,
            FileType::RegularFile => {
                let options =
                    CreateOptions { mode: creation_mode.mode, umask: creation_mode.umask, ..CreateOptions::default() };
                return Ok(client.put(place, bytes::Bytes::new(), options).await?);
            }
            FileType::Directory | FileType::Symlink => return Err(Errno::EINVAL.into()),
        };
        let options = NodeOptions { mode: creation_mode.mode, umask: creation_mode.umask, device: device.into() };
        Ok(client.mknod(place, kind, options).await?)
    }

    pub(crate) async fn remove(
        &self,
        user: &User,
        parent: INodeNo,
        name: &[u8],
        is_directory: bool,
    ) -> Result<(), FuseError> {
        let client = self.client_for(user);
        let place = self.child_place(parent, name)?;
        if let Some(owner) = client::snapshots_of(place.0).filter(|_| is_directory) {
            return Ok(client.delete_snapshot(owner, &String::from_utf8_lossy(name)).await?);
        }
        if !is_directory && self.files.coherence.is_file(&DentryKey { directory: place.0, name: name.to_vec() }) {
            self.wait_for_open_files().await?;
            return Ok(client.remove_file(place).await?);
        }
        // Below level 3, the cluster does not check the kind itself.
        let attributes = client.lstat(place.clone()).await?;
        match (is_directory, attributes.is_directory()) {
            (false, true) => Err(Errno::EISDIR.into()),
            (true, false) => Err(Errno::ENOTDIR.into()),
            _ => {
                // Open files must be registered first, so that they survive the removal.
                self.wait_for_open_files().await?;
                if !is_directory {
                    return Ok(client.remove_file(place).await?);
                }
                client.remove_directory(place).await?;
                self.record_removed(attributes);
                Ok(())
            }
        }
    }

    /// Waits until all open files are registered. Fails in an outage, after which the name might refer to another file.
    async fn wait_for_open_files(&self) -> Result<(), FuseError> {
        tokio::select! {
            biased;
            () = self.files.outage.declared() => Err(Errno::EIO.into()),
            () = self.files.holds.wait_for_registrations() => Ok(()),
        }
    }

    pub(crate) async fn rename(
        &self,
        user: &User,
        from: (INodeNo, &[u8]),
        to: (INodeNo, &[u8]),
        flags: RenameFlags,
    ) -> Result<(), FuseError> {
        let client = self.client_for(user);
        let from = self.child_place(from.0, from.1)?;
        let to = self.child_place(to.0, to.1)?;
        self.store_before_move(&client, from.clone()).await;
        if flags == RenameFlags::RENAME_EXCHANGE {
            self.store_before_move(&client, to.clone()).await;
        }
        // Open files must be registered first, so that they survive being replaced.
        self.wait_for_open_files().await?;
        let leaves_whiteout = flags.contains(RenameFlags::RENAME_WHITEOUT);
        match flags - RenameFlags::RENAME_WHITEOUT {
            RenameFlags::RENAME_EXCHANGE if !leaves_whiteout => return Ok(client.exchange(from, to).await?),
            RenameFlags::RENAME_NOREPLACE => client.rename(from.clone(), to, false).await?,
            flags if flags.is_empty() => {
                // Only a directory replaces another, which programs may have open.
                let has_open_directories = !self.directories.is_empty();
                let replaced_entry = if has_open_directories { client.lstat(to.clone()).await.ok() } else { None };
                client.rename(from.clone(), to, true).await?;
                replaced_entry
                    .into_iter()
                    .filter(Attributes::is_directory)
                    .for_each(|directory| self.record_removed(directory));
            }
            _ => return Err(Errno::EINVAL.into()),
        }
        if leaves_whiteout {
            // overlayfs uses device 0:0 as a whiteout. Creating it is not atomic with the rename, so the lower file is
            // briefly visible.
            let options = NodeOptions { mode: 0, umask: 0, device: 0 };
            client.mknod(from, Kind::CharDevice, options).await?;
        }
        Ok(())
    }

    /// Stores dirty data before a file or a directory is renamed. Other clients take the new name as proof that the content is complete.
    /// Dirty data also counts for no quota, so it would be lost if the quota of the new directory has no room for it.
    async fn store_before_move(&self, client: &Client, place: (InodeId, Name)) {
        if !self.files.write_back.is_dirty() && !self.files.has_mappable_files() {
            return;
        }
        match client.lstat(place).await {
            Ok(source) if source.is_directory() => self.files.write_back.flush().await,
            Ok(source) => self.store_before_naming(source.inode).await,
            Err(_) => {}
        }
    }

    /// Stores the dirty data of a file, including the dirty pages of its mappings. A failure is reported to the writer.
    async fn store_before_naming(&self, inode: InodeId) {
        if self.files.is_mappable(inode) {
            self.files.coherence.write_out_pages(inode).await;
        }
        if let Some(file) = self.files.buffered_file(inode) {
            drop(file.flush().await);
        }
    }

    fn record_removed(&self, directory: Attributes) {
        self.removed.insert(directory, |inode| self.files.coherence.is_held(inode));
    }
}

/// Validates a name from the kernel, which has no slashes but may be too long.
fn name(bytes: &[u8]) -> Result<Name, FuseError> {
    Name::new(bytes).map_err(|error| match error {
        types::PathError::NameTooLong { .. } | types::PathError::PathTooLong { .. } => Errno::ENAMETOOLONG.into(),
        types::PathError::EmptyName | types::PathError::DotName { .. } | types::PathError::BadByte => {
            Errno::EINVAL.into()
        }
    })
}
