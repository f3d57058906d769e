//! Notifications of the changes that other clients make.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::sync::Notify;
use types::{Code, InodeId};

use crate::boxed;
use crate::client::Client;
use crate::metadata::Metadata;
use crate::metadata::watching::{Event, WatcherPoll};
use crate::model::config::User;
use crate::model::error::{Error, Fault};
use crate::model::wire;

/// A receiver of notifications about changes to a set of inodes, created by [`Client::watcher`].
///
/// One task should receive the events; any task may watch and unwatch inodes. Changes that this client makes under its
/// current session are not reported. After a lost connection, all watches are registered again and
/// [`Event::Everything`] is reported.
#[derive(Debug)]
pub struct Watcher {
    client: Client,
    number: u64,
    wake: Arc<Notify>,
}

impl Client {
    /// Checks that the leader responds.
    ///
    /// If it does not, the connection is dropped, which watchers handle like any other lost connection.
    pub async fn probe(&self) {
        // The result is irrelevant: the connection task drops a stream that does not reply.
        self.0.metadata.call_leader(Op::KeepAlive(v1::KeepAlive {})).await.ok();
    }

    /// Creates a watcher that does not watch any inode yet.
    pub fn watcher(&self) -> Watcher {
        let wake = Arc::new(Notify::new());
        let number = self.0.metadata.watching().register(wake.clone());
        Watcher { client: self.clone(), number, wake }
    }
}

impl Watcher {
    fn metadata(&self) -> &Metadata {
        &self.client.0.metadata
    }

    /// Starts watching an inode.
    ///
    /// Every change made after this call returns is reported, either individually or as [`Event::Everything`].
    ///
    /// # Errors
    ///
    /// - `Code::NotFound` if the inode does not exist.
    /// - `Code::Denied` if the user may not reach the inode, or may not read it if it is a directory.
    /// - `Code::NoSpace` if the client already watches 65,536 inodes. Unwatch some first.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::{Event, Path};
    ///
    /// let path = Path::parse(b"/reports")?;
    /// let directory = client.stat(&path).await?.inode;
    /// let watcher = client.watcher();
    /// watcher.watch(directory).await?;
    /// while let Some(event) = watcher.next().await {
    ///     match event {
    ///         Event::Changed(changed) => println!("{} names changed", changed.names.len()),
    ///         Event::Everything => println!("anything may have changed"),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn watch(&self, inode: InodeId) -> Result<(), Error> {
        self.metadata().watching().add(self.number, inode);
        let result = send_watch(self.metadata(), inode).await;
        if result.is_err() {
            self.metadata().watching().remove(self.number, inode);
        }
        result.map_err(|fault| Error::new("watch", inode, fault))
    }

    /// Starts watching an inode like [`Self::watch`], with the permissions of a user for whom this client acts.
    pub async fn watch_as(&self, inode: InodeId, user: &User) -> Result<(), Error> {
        self.metadata().watching().set_principal(inode, wire::principal(user));
        self.watch(inode).await
    }

    /// Stops watching an inode.
    pub async fn unwatch(&self, inode: InodeId) -> Result<(), Error> {
        let watching = self.metadata().watching();
        if watching.remove(self.number, inode) {
            send_unwatch(self.metadata(), inode).await.map_err(|fault| Error::new("unwatch", inode, fault))?;
        }
        Ok(())
    }

    /// Waits for and returns a watched directory whose watch prevents another client from [deferring
    /// changes](Client::defer_changes) in it.
    pub async fn wanted(&self) -> InodeId {
        self.metadata().watching().wanted.next().await
    }

    /// Waits for a reply of the leader, and thus for the events of all changes that were acknowledged before the call.
    ///
    /// A cache that calls this periodically, and then applies [`Self::take_events`], has a bounded age. A leader of
    /// version 0.4.0 or older may send those events just after its reply.
    ///
    /// # Errors
    ///
    /// Fails with `Code::TimedOut` if no leader replies within the timeout of the client.
    pub async fn sync(&self) -> Result<(), Error> {
        match self.metadata().call_leader(Op::KeepAlive(v1::KeepAlive {})).await {
            // Watches belong to the stream, so they need no session. Older leaders refuse a request without one.
            Err(fault) if !matches!(fault.code(), Code::SessionExpired | Code::InvalidArgument) => {
                Err(Error::new("sync the watches of", InodeId::ROOT, fault))
            }
            _ => Ok(()),
        }
    }

    /// Returns the time to leave between two calls of [`Self::sync`]. It is one second, and up to a minute if more than
    /// a thousand clients watch and the leader has asked for that.
    pub fn probe_interval(&self) -> Duration {
        self.metadata().watching().probe_interval()
    }

    /// Removes and returns the events that have arrived, without waiting.
    ///
    /// After a lost connection it returns [`Event::Everything`], until [`Self::next`] has registered the watches again.
    pub fn take_events(&self) -> Vec<Event> {
        self.metadata().watching().take_events(self.number)
    }

    /// Waits for the next event, or returns `None` once the client is closed.
    ///
    /// This method is cancel safe: dropping its future loses no event.
    pub async fn next(&self) -> Option<Event> {
        loop {
            match self.metadata().watching().next(self.number) {
                WatcherPoll::Event(event) => return Some(event),
                WatcherPoll::NewStream { stream, inodes } => {
                    // After any other failure, the loop retries on the current stream.
                    if let Err(Fault::Closed) = self.restore_watches(stream, inodes).await {
                        return None;
                    }
                }
                WatcherPoll::Nothing => tokio::select! {
                    () = self.metadata().closed() => return None,
                    () = self.wake.notified() => {}
                },
            }
        }
    }

    /// Registers all watches on a new stream (invariant 2). If this is cancelled or the stream is replaced, it starts
    /// over.
    #[boxed(Sync)]
    async fn restore_watches(&self, number: u64, inodes: Vec<InodeId>) -> Result<(), Fault> {
        let replies =
            stream::iter(inodes).map(|inode| async move { (inode, send_watch(self.metadata(), inode).await) });
        let mut replies = std::pin::pin!(replies.buffer_unordered(MAX_CONCURRENT_WATCHES));
        let watching = self.metadata().watching();
        while let Some((inode, reply)) = replies.next().await {
            match reply {
                Ok(()) if watching.is_watched(inode) => {}
                // The inode was unwatched concurrently, and that request may have arrived first.
                Ok(()) => send_unwatch(self.metadata(), inode).await?,
                // The inode was deleted or the user has lost access, so there are no more events for it.
                Err(Fault::Refused(_)) => drop(watching.remove(self.number, inode)),
                Err(fault) => return Err(fault),
            }
        }
        watching.mark_restored(self.number, number);
        Ok(())
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let watched = self.metadata().watching().unregister(self.number);
        if watched.is_empty() {
            return;
        }
        let metadata = self.metadata().clone();
        // Without a runtime the connection is closed, which has ended its watches.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                for inode in watched {
                    if send_unwatch(&metadata, inode).await.is_err() {
                        return;
                    }
                }
            });
        }
    }
}

/// The maximum number of concurrent requests while watches are registered again.
const MAX_CONCURRENT_WATCHES: usize = 256;

async fn send_watch(metadata: &Metadata, inode: InodeId) -> Result<(), Fault> {
    let principal = metadata.watching().principal(inode);
    let user_metadata = principal.map(|principal| metadata.acting_for(principal));
    user_metadata.as_ref().unwrap_or(metadata).call_leader(Op::Watch(v1::Watch { inode: inode.get() })).await.map(drop)
}

/// Removes a watch that has no watchers left. The request may overtake a new watcher's request, so the watch is then
/// registered again.
async fn send_unwatch(metadata: &Metadata, inode: InodeId) -> Result<(), Fault> {
    metadata.call_leader(Op::Unwatch(v1::Unwatch { inode: inode.get() })).await?;
    if metadata.watching().is_watched(inode) {
        match send_watch(metadata, inode).await {
            Ok(()) | Err(Fault::Refused(_)) => metadata.watching().invalidate(inode),
            Err(fault) => return Err(fault),
        }
    }
    Ok(())
}
