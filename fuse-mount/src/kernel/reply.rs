//! Runs the operation of a request, and replies exactly once with its result or an errno.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use client::Attributes;
use fuser::{
    Errno, Generation, INodeNo, ReplyAttr, ReplyCopyFileRange, ReplyCreate, ReplyData, ReplyDirectory,
    ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyLock, ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr,
    Request,
};
use futures::future::Either;
use futures::{FutureExt as _, TryFutureExt as _};
use tracing::debug;
use types::Code;
use write_back::{AttributeCache as _, Outage};

use crate::coherence::{CacheTicket, Coherence, DentryKey};
use crate::kernel::mounted::MountedFilesystem;
use crate::model::attributes::{self, KernelIds};
use crate::model::errno::FuseError;
use crate::model::{caller, signals};

/// The read-only requests, which a signal may interrupt. Other requests take effect even if the caller stops waiting,
/// so `EINTR` would be misleading and only `SIGKILL` interrupts them. Lock waits handle signals separately.
const INTERRUPTIBLE: [&str; 14] = [
    "access",
    "getattr",
    "getlk",
    "getxattr",
    "listxattr",
    "lookup",
    "lseek",
    "open",
    "opendir",
    "read",
    "readdir",
    "readdirplus",
    "readlink",
    "statfs",
];

pub(crate) type AttributesResult = Result<Attributes, FuseError>;
pub(crate) type EmptyResult = Result<(), FuseError>;

/// A reply that can carry an errno.
pub(crate) trait ErrorReply: Send + 'static {
    fn send_error(self, errno: Errno);
}

macro_rules! impl_error_reply {
    ($($reply:ty),*) => {$(
        impl ErrorReply for $reply {
            fn send_error(self, errno: Errno) {
                self.error(errno);
            }
        }
    )*};
}

impl_error_reply!(
    ReplyAttr,
    ReplyCreate,
    ReplyData,
    ReplyDirectory,
    ReplyDirectoryPlus,
    ReplyEmpty,
    ReplyEntry,
    ReplyLock
);
impl_error_reply!(ReplyCopyFileRange, ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr);

fn reply_entry(
    coherence: &Arc<Coherence>,
    ids: KernelIds,
    ticket: CacheTicket,
    key: &DentryKey,
    attributes: &Attributes,
    reply: ReplyEntry,
) {
    let attr = ids.attributes(attributes);
    coherence.reply_entry(ticket, key, attributes, |ttl| {
        reply.entry_with_ttls(&ttl.attributes, &ttl.name, &attr, ids.generation(attr.ino));
    });
}

fn reply_absent(coherence: &Coherence, ticket: CacheTicket, key: &DentryKey, reply: ReplyEntry) {
    coherence.reply_absent(ticket, key, |ttl| match ttl {
        Some(lifetime) => {
            reply.entry_with_ttls(&Duration::ZERO, &lifetime, &attributes::negative_entry(), Generation(0))
        }
        None => reply.error(Errno::ENOENT),
    });
}

/// Turns a panic into `EIO` for one request. Otherwise it would end a thread that serves the kernel, and with it the mount.
fn contain_panic<T>(
    operation: impl Future<Output = Result<T, FuseError>>,
) -> impl Future<Output = Result<T, FuseError>> {
    AssertUnwindSafe(operation).catch_unwind().map(|result| result.unwrap_or_else(|_| Err(Errno::EIO.into())))
}

/// The outcome of polling a future once.
enum FirstPoll<F: Future> {
    Done(F::Output),
    Waiting(Pin<Box<F>>),
}

/// A name that is being created. Dropped without a reply to the kernel, it removes the negative dentry of the name.
pub(crate) struct CreationGuard {
    coherence: Arc<Coherence>,
    key: Option<DentryKey>,
}

impl CreationGuard {
    /// Disarms the guard, because the reply to the kernel replaces the negative dentry.
    pub(crate) fn disarm(mut self) {
        if let Some(key) = self.key.take() {
            self.coherence.end_creation(key.directory);
        }
    }
}

impl Drop for CreationGuard {
    fn drop(&mut self) {
        if let Some(key) = self.key.take() {
            self.coherence.creation_failed(key);
        }
    }
}

impl MountedFilesystem {
    /// Runs `operation` and replies with its result. Replies with an error early if a signal interrupts the caller or
    /// an outage is declared. The operation then still runs to completion, unless it began during the outage.
    ///
    /// An operation that completes at once is answered on the thread that read the request, because waking another
    /// costs more than most operations.
    pub(crate) fn respond<R: ErrorReply, T: Send + 'static>(
        &self,
        (name, request): (&'static str, &Request),
        reply: R,
        operation: impl Future<Output = Result<T, FuseError>> + Send + 'static,
        on_success: impl FnOnce(R, T) + Send + 'static,
    ) {
        let _intake = self.intake.enter();
        let outage = self.outage.clone();
        let thread = request.pid();
        let began_in_outage = outage.is_declared();
        let retries = self.stale_retries.clone();
        let finish = move |outage: &Arc<Outage>, reply: R, result| match result {
            Ok(value) => on_success(reply, value),
            Err(failure) => {
                debug!(name, ?failure, "refused");
                if FuseError::is_timeout(&failure) {
                    outage.suspect();
                }
                if failure.errno() == Errno::ESTALE {
                    retries.record(thread);
                }
                reply.send_error(failure.errno());
            }
        };
        let mut operation = match self.poll_once(contain_panic(operation)) {
            FirstPoll::Done(result) => {
                let _runtime = self.runtime.enter();
                return finish(&outage, reply, result);
            }
            FirstPoll::Waiting(operation) => operation,
        };
        let task = async move {
            let given_up = tokio::select! {
                // First, so that operations which need no namenode succeed during an outage.
                biased;
                result = &mut operation => return finish(&outage, reply, result),
                () = outage.declared() => Errno::EIO,
                () = signals::wait_for_termination(thread, !INTERRUPTIBLE.contains(&name)) => Errno::EINTR,
            };
            // The outage may have begun after the last poll. A write then stops waiting and keeps its data, so it must not fail.
            if let Some(result) = operation.as_mut().now_or_never() {
                return finish(&outage, reply, result);
            }
            debug!(name, ?given_up, "given up");
            reply.send_error(given_up);
            if !began_in_outage {
                drop(operation.await);
            }
        };
        self.intake.requests.spawn_on(task, &self.runtime);
    }

    /// Runs a future on this thread until it has to wait.
    fn poll_once<F: Future>(&self, future: F) -> FirstPoll<F> {
        let _runtime = self.runtime.enter();
        let mut future = Box::pin(future);
        match future.as_mut().now_or_never() {
            Some(result) => FirstPoll::Done(result),
            None => FirstPoll::Waiting(future),
        }
    }

    /// Runs an operation to completion, even if the program stops waiting. The returned future yields its result.
    pub(crate) fn complete(
        &self,
        operation: impl Future<Output = EmptyResult> + Send + 'static,
    ) -> impl Future<Output = EmptyResult> + Send + 'static {
        let completion = match self.poll_once(contain_panic(operation)) {
            FirstPoll::Done(result) => Either::Left(std::future::ready(result)),
            FirstPoll::Waiting(operation) => Either::Right(self.intake.requests.spawn_on(operation, &self.runtime)),
        };
        async move {
            match completion {
                Either::Left(result) => result.await,
                Either::Right(task) => task.await.expect("panics are caught by contain_panic"),
            }
        }
    }

    /// Looks up an inode by its number, or the directory above it, for open_by_handle_at(2) and NFS servers.
    pub(crate) fn lookup_by_number(&self, request: &Request, inode: INodeNo, is_parent: bool, reply: ReplyEntry) {
        let coherence = self.coherence.clone();
        let ids = self.tree.ids;
        let operation = self.current_user(request).run(move |tree, user| async move {
            let inode = if is_parent { tree.parent(&user, inode).await? } else { inode };
            tree.find_by_number(&user, inode).await
        });
        let operation = operation.map_err(FuseError::stale_if_missing);
        self.respond(("lookup", request), reply, operation, move |reply, (attributes, ancestors)| {
            coherence.count_lookup(attributes.inode, ancestors);
            let attr = ids.attributes(&attributes);
            reply.entry(&Duration::ZERO, &attr, ids.generation(attr.ino));
        });
    }

    /// Replies to a lookup with the entry, or with a negative dentry that the kernel may cache.
    pub(crate) fn lookup(
        &self,
        request: &Request,
        reply: ReplyEntry,
        key: DentryKey,
        operation: impl Future<Output = AttributesResult> + Send + 'static,
    ) {
        let ids = self.tree.ids;
        let coherence = self.coherence.clone();
        let ticket = coherence.watch_and_ticket(key.directory);
        if coherence.is_absent(&key) && !self.tree.users.needs_cluster_groups(caller::uid(request)) {
            return reply_absent(&coherence, ticket, &key, reply);
        }
        let operation = operation.map(|result| match result {
            Err(FuseError::Cluster(error)) if error.code() == Code::NotFound => Ok(None),
            result => result.map(Some),
        });
        self.respond(("lookup", request), reply, operation, move |reply, entry| match entry {
            Some(attributes) => reply_entry(&coherence, ids, ticket, &key, &attributes, reply),
            None => reply_absent(&coherence, ticket, &key, reply),
        });
    }

    /// Replies to a request that creates a name.
    pub(crate) fn respond_entry(
        &self,
        name: (&'static str, &Request),
        reply: ReplyEntry,
        key: DentryKey,
        creation: impl Future<Output = AttributesResult> + Send + 'static,
    ) {
        let ids = self.tree.ids;
        let coherence = self.coherence.clone();
        let ticket = coherence.watch_and_ticket(key.directory);
        let creation = self.guard_creation(key.clone(), creation);
        let tree = self.tree.clone();
        self.respond(name, reply, creation, move |reply, (attributes, guard)| {
            guard.disarm();
            // Only mkdir(2) returns a directory here.
            if attributes.is_directory() && !tree.lacks_search_check(&attributes) {
                coherence.record_new_directory(attributes.inode);
            }
            reply_entry(&coherence, ids, ticket, &key, &attributes, reply);
        });
    }

    /// Records that `creation` is about to create a name, and adds the name's guard to its result.
    pub(crate) fn guard_creation<T>(
        &self,
        key: DentryKey,
        creation: impl Future<Output = Result<T, FuseError>> + Send + 'static,
    ) -> impl Future<Output = Result<(T, CreationGuard), FuseError>> + Send + 'static {
        let coherence = self.coherence.clone();
        coherence.record_creation(&key);
        let guard = CreationGuard { coherence, key: Some(key) };
        // An async block would hold two copies of the large future.
        creation.map_ok(|value| (value, guard))
    }

    pub(crate) fn respond_attributes(
        &self,
        name: (&'static str, &Request),
        reply: ReplyAttr,
        operation: impl Future<Output = AttributesResult> + Send + 'static,
    ) {
        let ids = self.tree.ids;
        let coherence = self.coherence.clone();
        let ticket = coherence.ticket();
        let thread = name.1.pid();
        self.respond(name, reply, operation, move |reply, attributes| {
            let attr = ids.attributes(&attributes);
            coherence.reply_attributes((thread, ticket), &attributes, |ttl| reply.attr(&ttl, &attr));
        });
    }

    pub(crate) fn respond_empty(
        &self,
        name: (&'static str, &Request),
        reply: ReplyEmpty,
        result: impl Future<Output = EmptyResult> + Send + 'static,
    ) {
        self.respond(name, reply, result, |reply, ()| reply.ok());
    }

    /// Replies with an extended attribute or their list. A `size` of 0 queries only the length.
    pub(crate) fn respond_sized(
        &self,
        name: (&'static str, &Request),
        reply: ReplyXattr,
        size: u32,
        value: impl Future<Output = Result<Vec<u8>, FuseError>> + Send + 'static,
    ) {
        self.respond(name, reply, value, move |reply, value| match value.len() {
            length if size == 0 => reply.size(u32::try_from(length).expect("attributes have at most 64 KiB")),
            length if length > size as usize => reply.error(Errno::ERANGE),
            _ => reply.data(&value),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_fails_only_its_request() {
        let result: Option<EmptyResult> = contain_panic(async { panic!("a bug") }).now_or_never();
        assert_eq!(result.expect("the future is ready").expect_err("a panic must become an error").errno(), Errno::EIO);
    }
}
