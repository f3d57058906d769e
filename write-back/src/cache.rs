//! The engine's view of the caches of its interface.

use std::fmt::Debug;
use std::time::Duration;

use types::InodeId;

/// The value of the cache's invalidation counter when a request was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CacheTicket(pub u64);

/// Tracks changes by other clients, so that attributes and block maps can be cached.
///
/// The engine may call these methods while it holds the lock of a file: they must not call back into it.
pub trait AttributeCache: Debug + Send + Sync {
    /// Returns the ticket for a request that is about to be sent.
    fn ticket(&self) -> CacheTicket;

    /// Returns whether the file is watched and has not been invalidated since `ticket`.
    fn is_fresh(&self, inode: InodeId, ticket: CacheTicket) -> bool;

    /// Returns whether a change of the file's content may have been reported since `ticket`.
    fn is_outdated(&self, inode: InodeId, ticket: CacheTicket) -> bool;

    /// Returns how long a reply may be used if it is neither fresh nor outdated.
    fn unwatched_lifetime(&self) -> Duration;

    /// Drops the cached attributes of a file that the engine has changed.
    fn invalidate_attributes(&self, inode: InodeId);
}
