//! Answers the requests that open and list a directory.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use fuser::{FileHandle, FileType, FopenFlags, INodeNo, ReplyDirectory, ReplyDirectoryPlus, ReplyOpen, Request};
use futures::TryFutureExt as _;

use crate::kernel::mounted::MountedFilesystem;
use crate::model::errno::FuseError;
use crate::model::{attributes, caller};

impl MountedFilesystem {
    pub(super) fn open_directory(&self, request: &Request, inode: INodeNo, reply: ReplyOpen) {
        let tree = self.tree.clone();
        let coherence = self.coherence.clone();
        let directory = tree.ids.to_inode(inode);
        let is_32_bit = tree.has_short_offsets || caller::is_32_bit(request);
        let open = move |reply: ReplyOpen, user: client::User| {
            coherence.watch_and_ticket(directory);
            // The cached listing has the offsets for 64-bit programs.
            let mut flags = if is_32_bit { FopenFlags::empty() } else { FopenFlags::FOPEN_CACHE_DIR };
            if coherence.is_listed(directory) {
                flags |= FopenFlags::FOPEN_KEEP_CACHE;
            }
            reply.opened(tree.directories.open(tree.client_for(&user), user, directory, is_32_bit), flags);
        };
        if !self.tree.users.has_cluster_groups() {
            let user = self.tree.caller(request);
            return self.respond(("opendir", request), reply, self.enabled_check(request).map_ok(|()| user), open);
        }
        let permitted_user = self.user(request).run(move |tree, user| async move {
            tree.check_access(&user, directory, libc::R_OK).await.map_err(FuseError::stale_if_missing)?;
            Ok(user)
        });
        self.respond(("opendir", request), reply, permitted_user, open);
    }

    pub(super) fn list_names(&self, request: &Request, handle: FileHandle, offset: u64, reply: ReplyDirectory) {
        let tree = self.tree.clone();
        let coherence = self.coherence.clone();
        let ids = tree.ids;
        let slice = async move { tree.directories.read(handle, offset, false).await };
        self.respond(("readdir", request), reply, slice, move |mut reply, slice| {
            for (next_offset, name) in slice.dots() {
                if reply.add(ids.to_kernel(slice.directory), next_offset, FileType::Directory, name) {
                    return reply.ok();
                }
            }
            for (next_offset, entry) in slice.entries() {
                let inode = ids.to_kernel(entry.attributes.inode);
                let kind = entry.attributes.kind;
                let name = OsStr::from_bytes(entry.name.as_bytes());
                if reply.add(inode, next_offset, attributes::file_type(kind), name) {
                    break;
                }
            }
            reply.ok();
            if let Some(listing) = slice.complete {
                coherence.record_listing(slice.directory, listing);
            }
        });
    }

    pub(super) fn list_entries(&self, request: &Request, handle: FileHandle, offset: u64, reply: ReplyDirectoryPlus) {
        let tree = self.tree.clone();
        let files = self.files.clone();
        let coherence = self.coherence.clone();
        let ids = tree.ids;
        let slice = async move { tree.directories.read(handle, offset, true).await };
        self.respond(("readdirplus", request), reply, slice, move |mut reply, slice| {
            let dot = attributes::dot_entry(ids.to_kernel(slice.directory));
            for (next_offset, name) in slice.dots() {
                // The kernel uses only the inode number of these entries.
                if reply.add(next_offset, name, &Duration::ZERO, &dot, ids.generation(dot.ino)) {
                    return reply.ok();
                }
            }
            let entries: Vec<_> = slice.entries().collect();
            let current_attributes: Vec<_> =
                entries.iter().map(|(_, entry)| files.overlay(entry.attributes.clone())).collect();
            coherence.reply_entries((slice.ticket, slice.age), slice.directory, |mut pending_reply| {
                for (index, ((next_offset, entry), attributes)) in entries.iter().zip(&current_attributes).enumerate() {
                    let attr = ids.attributes(attributes);
                    let name = entry.name.as_bytes();
                    let sibling = current_attributes[index + 1..].iter().find(|later| later.kind == attributes.kind);
                    let ttl = pending_reply.entry(name, attributes, sibling.map(|sibling| sibling.inode));
                    // The kernel then looks the name up at each use, which the cluster refuses.
                    let ttl = if slice.hides_entries() { Duration::ZERO } else { ttl };
                    if reply.add(*next_offset, OsStr::from_bytes(name), &ttl, &attr, ids.generation(attr.ino)) {
                        pending_reply.revert_entry(attributes.inode);
                        break;
                    }
                }
                reply.ok();
            });
            if let Some(listing) = slice.complete {
                coherence.record_listing(slice.directory, listing);
            }
        });
    }
}
