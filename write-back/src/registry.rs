//! The hook through which the engine learns whether the cluster knows that a file is open for writing.

use std::fmt::Debug;

use futures::future::BoxFuture;
use types::{InodeId, SessionId};

/// The writers' handles of an interface. They end with their session, and the interface then opens them again.
pub trait WriterRegistry: Debug + Send + Sync {
    /// Returns the session that has the writer's handle of a file, if any. Waits while the handle is being opened again.
    fn session_of(&self, inode: InodeId) -> BoxFuture<'_, Option<SessionId>>;
}
