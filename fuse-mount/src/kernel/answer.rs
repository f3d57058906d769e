//! How a request is answered: once, when its operation has ended, with what it gave or with an errno.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use client::Attributes;
use fuser::{
    Errno, Generation, INodeNo, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty,
    ReplyEntry, ReplyLock, ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr, Request,
};
use futures::future::Either;
use futures::{FutureExt as _, TryFutureExt as _};
use tracing::debug;
use types::Code;
use write_back::{AttributeCache as _, Outage};

use crate::coherence::{Coherence, Slot, Ticket};
use crate::kernel::mounted::Mounted;
use crate::model::attributes::{self, Numbers};
use crate::model::errno::Failure;
use crate::model::signals;

/// The kernel identifies an inode by number and generation; our numbers are never reused.
pub(crate) const GENERATION: Generation = Generation(0);

/// The requests that change nothing. Any other takes effect even if its caller stops waiting, so `EINTR` would be untrue: only
/// `SIGKILL` ends its wait. A wait for a lock handles signals itself.
const INTERRUPTIBLE: [&str; 12] = [
    "getattr",
    "getlk",
    "getxattr",
    "listxattr",
    "lookup",
    "lseek",
    "open",
    "read",
    "readdir",
    "readdirplus",
    "readlink",
    "statfs",
];

pub(crate) type Found = Result<Attributes, Failure>;
pub(crate) type Done = Result<(), Failure>;

/// An answer that may be an error.
pub(crate) trait Refuse: Send + 'static {
    fn refuse(self, errno: Errno);
}

macro_rules! refuse {
    ($($reply:ty),*) => {$(
        impl Refuse for $reply {
            fn refuse(self, errno: Errno) {
                self.error(errno);
            }
        }
    )*};
}

refuse!(ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyLock);
refuse!(ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr);

fn tell_entry(
    coherence: &Arc<Coherence>,
    numbers: Numbers,
    ticket: Ticket,
    slot: &Slot,
    attributes: &Attributes,
    reply: ReplyEntry,
) {
    let attr = numbers.attributes(attributes);
    coherence.tell_entry(ticket, slot, attributes, |kept| {
        reply.entry_with_ttls(&kept.attributes, &kept.name, &attr, GENERATION);
    });
}

fn tell_absent(coherence: &Coherence, ticket: Ticket, slot: &Slot, reply: ReplyEntry) {
    coherence.tell_absent(ticket, slot, |kept| match kept {
        Some(lifetime) => reply.entry_with_ttls(&Duration::ZERO, &lifetime, &attributes::of_nothing(), GENERATION),
        None => reply.error(Errno::ENOENT),
    });
}

/// Turns a panic into `EIO` for one request. Otherwise it would end a thread that serves the kernel, and with it the mount.
fn contain_panic<T>(operation: impl Future<Output = Result<T, Failure>>) -> impl Future<Output = Result<T, Failure>> {
    AssertUnwindSafe(operation).catch_unwind().map(|result| result.unwrap_or_else(|_| Err(Errno::EIO.into())))
}

/// A future that ran until it was done or had to wait.
enum Begun<F: Future> {
    Done(F::Output),
    Waiting(Pin<Box<F>>),
}

/// A name that is being created. Dropped without a reply to the kernel, it removes the negative dentry of the name.
pub(crate) struct Making {
    coherence: Arc<Coherence>,
    slot: Option<Slot>,
}

impl Making {
    /// The kernel gets the reply now.
    pub(crate) fn told(mut self) {
        self.slot = None;
    }
}

impl Drop for Making {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take() {
            self.coherence.not_made(slot);
        }
    }
}

impl Mounted {
    /// Runs `operation` and replies with its result, or with an error as soon as the waiting thread is ended by a signal or no namenode
    /// answers. An operation that was started before that is completed all the same.
    ///
    /// What needs no waiting is answered on the thread that took the request: waking another costs more than most answers.
    pub(crate) fn answer<R: Refuse, T: Send + 'static>(
        &self,
        (name, request): (&'static str, &Request),
        reply: R,
        operation: impl Future<Output = Result<T, Failure>> + Send + 'static,
        accept: impl FnOnce(R, T) + Send + 'static,
    ) {
        let _turn = self.intake.turn();
        let outage = self.outage.clone();
        let thread = request.pid();
        let is_hopeless = outage.is_declared();
        let retries = self.stale_retries.clone();
        let finish = move |outage: &Arc<Outage>, reply: R, done| match done {
            Ok(value) => accept(reply, value),
            Err(failure) => {
                debug!(name, ?failure, "refused");
                if Failure::is_late(&failure) {
                    outage.suspect();
                }
                if failure.errno() == Errno::ESTALE {
                    retries.record(thread);
                }
                reply.refuse(failure.errno());
            }
        };
        let mut operation = match self.begin(contain_panic(operation)) {
            Begun::Done(done) => {
                let _runtime = self.runtime.enter();
                return finish(&outage, reply, done);
            }
            Begun::Waiting(operation) => operation,
        };
        let waiting = async move {
            let given_up = tokio::select! {
                // First, so that operations which need no namenode succeed during an outage.
                biased;
                done = &mut operation => return finish(&outage, reply, done),
                () = outage.declared() => Errno::EIO,
                () = signals::ending(thread, !INTERRUPTIBLE.contains(&name)) => Errno::EINTR,
            };
            // The outage may have begun after the last poll. A write then stops waiting and keeps its data, so it must not fail.
            if let Some(done) = operation.as_mut().now_or_never() {
                return finish(&outage, reply, done);
            }
            debug!(name, ?given_up, "given up");
            reply.refuse(given_up);
            if !is_hopeless {
                drop(operation.await);
            }
        };
        self.intake.requests.spawn_on(waiting, &self.runtime);
    }

    /// Runs a future on this thread until it has to wait.
    fn begin<F: Future>(&self, future: F) -> Begun<F> {
        let _runtime = self.runtime.enter();
        let mut future = Box::pin(future);
        match future.as_mut().now_or_never() {
            Some(done) => Begun::Done(done),
            None => Begun::Waiting(future),
        }
    }

    /// Runs an operation to its end, whether or not the program waits for it. The future that is returned resolves with it.
    pub(crate) fn complete(
        &self,
        operation: impl Future<Output = Done> + Send + 'static,
    ) -> impl Future<Output = Done> + Send + 'static {
        let begun = match self.begin(contain_panic(operation)) {
            Begun::Done(done) => Either::Left(std::future::ready(done)),
            Begun::Waiting(operation) => Either::Right(self.intake.requests.spawn_on(operation, &self.runtime)),
        };
        async move {
            match begun {
                Either::Left(done) => done.await,
                Either::Right(task) => task.await.expect("it does not panic"),
            }
        }
    }

    /// Looks up an inode by its number, or the directory above it, for open_by_handle_at(2) and NFS servers.
    pub(crate) fn lookup_by_number(&self, request: &Request, inode: INodeNo, above: bool, reply: ReplyEntry) {
        let names = self.names.clone();
        let coherence = self.coherence.clone();
        let user = self.names.caller(request);
        let numbers = names.numbers;
        let found = async move {
            let inode = match above && inode != INodeNo::ROOT {
                true => names.parent(inode).ok_or(Errno::ESTALE)?,
                false => inode,
            };
            names.attributes(&user, inode).await
        };
        self.answer(("lookup", request), reply, found, move |reply, attributes| {
            coherence.held(attributes.inode);
            reply.entry(&Duration::ZERO, &numbers.attributes(&attributes), GENERATION);
        });
    }

    /// What a name stands for, or that there is no such name: that the kernel may keep too.
    pub(crate) fn lookup(
        &self,
        request: &Request,
        reply: ReplyEntry,
        slot: Slot,
        found: impl Future<Output = Found> + Send + 'static,
    ) {
        let numbers = self.names.numbers;
        let coherence = self.coherence.clone();
        let ticket = coherence.ask(slot.directory);
        if coherence.is_absent(&slot) {
            return tell_absent(&coherence, ticket, &slot, reply);
        }
        let found = found.map(|found| match found {
            Err(Failure::Cluster(error)) if error.code() == Code::NotFound => Ok(None),
            found => found.map(Some),
        });
        self.answer(("lookup", request), reply, found, move |reply, found| match found {
            Some(attributes) => tell_entry(&coherence, numbers, ticket, &slot, &attributes, reply),
            None => tell_absent(&coherence, ticket, &slot, reply),
        });
    }

    /// A name that is made.
    pub(crate) fn entry(
        &self,
        name: (&'static str, &Request),
        reply: ReplyEntry,
        slot: Slot,
        made: impl Future<Output = Found> + Send + 'static,
    ) {
        let numbers = self.names.numbers;
        let coherence = self.coherence.clone();
        let ticket = coherence.ask(slot.directory);
        let made = self.made(slot.clone(), made);
        self.answer(name, reply, made, move |reply, (attributes, making)| {
            making.told();
            // Of these requests only mkdir(2) gives a directory.
            if attributes.is_directory() {
                coherence.made_directory(attributes.inode);
            }
            tell_entry(&coherence, numbers, ticket, &slot, &attributes, reply);
        });
    }

    /// `made`, which is to give something that name.
    pub(crate) fn made<T>(
        &self,
        slot: Slot,
        made: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> impl Future<Output = Result<(T, Making), Failure>> + Send + 'static {
        let coherence = self.coherence.clone();
        coherence.making(&slot);
        let making = Making { coherence, slot: Some(slot) };
        // An async block would hold two copies of the large future.
        made.map_ok(|made| (made, making))
    }

    pub(crate) fn attributes(
        &self,
        name: (&'static str, &Request),
        reply: ReplyAttr,
        found: impl Future<Output = Found> + Send + 'static,
    ) {
        let numbers = self.names.numbers;
        let coherence = self.coherence.clone();
        let ticket = coherence.ticket();
        self.answer(name, reply, found, move |reply, attributes| {
            let attr = numbers.attributes(&attributes);
            coherence.tell_attributes(ticket, &attributes, |kept| reply.attr(&kept, &attr));
        });
    }

    pub(crate) fn empty(
        &self,
        name: (&'static str, &Request),
        reply: ReplyEmpty,
        done: impl Future<Output = Done> + Send + 'static,
    ) {
        self.answer(name, reply, done, |reply, ()| reply.ok());
    }

    /// A value whose size is asked for first, with size 0.
    pub(crate) fn sized(
        &self,
        name: (&'static str, &Request),
        reply: ReplyXattr,
        size: u32,
        value: impl Future<Output = Result<Vec<u8>, Failure>> + Send + 'static,
    ) {
        self.answer(name, reply, value, move |reply, value| match value.len() {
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
        let result: Option<Done> = contain_panic(async { panic!("a bug") }).now_or_never();
        assert_eq!(result.expect("ready").expect_err("failed").errno(), Errno::EIO);
    }
}
