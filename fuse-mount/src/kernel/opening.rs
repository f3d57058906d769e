//! Answers the requests that open or create a file and return its handle.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use fuser::{FopenFlags, INodeNo, ReplyCreate, ReplyOpen, Request};
use write_back::AttributeCache as _;

use crate::handles::files::HandleGuard;
use crate::kernel::mounted::MountedFilesystem;
use crate::model::errno::FuseError;
use crate::model::flags::HandleFlags;
use crate::tree::names::CreationMode;

/// Returns the caching flags for the reply to an open. `has_valid_pages` lets the kernel keep its cached pages.
fn cache_flags(flags: HandleFlags, has_valid_pages: bool) -> FopenFlags {
    match (flags.direct(), has_valid_pages) {
        (true, _) => FopenFlags::FOPEN_DIRECT_IO,
        (false, true) => FopenFlags::FOPEN_KEEP_CACHE,
        (false, false) => FopenFlags::empty(),
    }
}

impl MountedFilesystem {
    pub(super) fn open_file(
        &self,
        request: &Request,
        inode: INodeNo,
        flags: HandleFlags,
        clear_suid: bool,
        reply: ReplyOpen,
    ) {
        let files = self.files.clone();
        // An actor keeps its groups for as long as the file is open, and they decide whether a truncation clears setgid.
        let needs_groups = self.tree.users.needs_actors() || clear_suid;
        let user = if needs_groups { self.current_user(request) } else { self.user(request) };
        let inode = self.tree.ids.to_inode(inode);
        let coherence = self.coherence.clone();
        let ticket = coherence.ticket();
        let operation = user.run(move |tree, user| async move {
            let mask = if tree.users.has_cluster_groups() { flags.exact_access_mask() } else { flags.access_mask() };
            tree.check_access(&user, inode, mask).await.map_err(FuseError::stale_if_missing)?;
            let actor = tree.users.actor(&user);
            if let Some(handle) = files.reopen_cached(inode, flags, &actor) {
                return Ok(HandleGuard::new(files, handle));
            }
            if let Some(handle) = files.open_prefetched((&user, &actor), inode, flags).await {
                return Ok(HandleGuard::new(files, handle));
            }
            let clear_suid = clear_suid || tree.is_squashed(&user);
            let result = files.open_file(actor, inode, (flags, clear_suid), ticket).await;
            let guard = HandleGuard::new(files, result.map_err(FuseError::stale_if_missing)?);
            if clear_suid && flags.truncate() {
                tree.clear_foreign_setgid(&user, inode).await?;
            }
            Ok(guard)
        });
        let name = if flags.truncate() { "open with O_TRUNC" } else { "open" };
        self.respond((name, request), reply, operation, move |reply, guard| {
            let handle = guard.into_handle();
            coherence.reply_opened(inode, ticket, |has_valid_pages| {
                reply.opened(handle, cache_flags(flags, has_valid_pages))
            });
        });
    }

    pub(super) fn create_file(
        &self,
        request: &Request,
        (parent, name): (INodeNo, &OsStr),
        mode: CreationMode,
        flags: HandleFlags,
        clear_suid: bool,
        reply: ReplyCreate,
    ) {
        let files = self.files.clone();
        let user = self.user_for_mode(request, mode.mode);
        let name = name.as_bytes().to_vec();
        let ids = self.tree.ids;
        let coherence = self.coherence.clone();
        let key = self.dentry_key(parent, &name);
        let ticket = coherence.watch_and_ticket(key.directory);
        let operation = user.run(move |tree, user| async move {
            let place = tree.child_place(parent, &name)?;
            let options = mode.file(&user);
            let (attributes, handle) = files
                .create_file(
                    (&tree.client_for(&user), tree.users.actor(&user)),
                    place,
                    options,
                    (flags, clear_suid),
                    ticket,
                )
                .await?;
            Ok((attributes, HandleGuard::new(files, handle)))
        });
        self.respond(
            ("create", request),
            reply,
            self.guard_creation(key.clone(), operation),
            move |reply, ((attributes, handle_guard), guard)| {
                guard.disarm();
                let handle = handle_guard.into_handle();
                let attr = ids.attributes(&attributes);
                coherence.reply_entry(ticket, &key, &attributes, |ttl| {
                    let ttl = ttl.name.min(ttl.attributes);
                    reply.created(&ttl, &attr, ids.generation(attr.ino), handle, cache_flags(flags, false));
                });
            },
        );
    }

    pub(super) fn create_unnamed(
        &self,
        request: &Request,
        parent: INodeNo,
        mode: CreationMode,
        flags: HandleFlags,
        reply: ReplyCreate,
    ) {
        let files = self.files.clone();
        let ids = self.tree.ids;
        let coherence = self.coherence.clone();
        let operation = self.current_user(request).run(move |tree, user| async move {
            let options = mode.file(&user);
            let directory = tree.ids.to_inode(parent);
            let (attributes, handle) = files
                .create_unnamed((&tree.client_for(&user), tree.users.actor(&user)), directory, options, flags)
                .await?;
            Ok((attributes, HandleGuard::new(files, handle)))
        });
        self.respond(("tmpfile", request), reply, operation, move |reply, (attributes, guard)| {
            coherence.count_lookup(attributes.inode, None);
            let attr = ids.attributes(&attributes);
            let handle = guard.into_handle();
            reply.created(&Duration::ZERO, &attr, ids.generation(attr.ino), handle, cache_flags(flags, false));
        });
    }
}
