//! The hook through which an interface reacquires its lock after its session has expired.

use std::fmt::Debug;
use std::pin::Pin;

use types::{SessionId, Timestamp};

/// The result of [`SessionRenewal::confirm`].
pub type Confirmation<'a> = Pin<Box<dyn Future<Output = Result<(), client::Error>> + Send + 'a>>;

/// A renewable lock that covers all writes of an engine.
pub trait SessionRenewal: Debug + Send + Sync {
    /// Returns the session that holds the lock. It replaces the session of every write.
    fn session(&self) -> SessionId;

    /// Confirms the session, or takes the lock again if the file has not changed since the `ctime` of its `last_commit`.
    ///
    /// Fails with `SessionExpired` if the lock is lost.
    fn confirm(&self, last_commit: Timestamp) -> Confirmation<'_>;
}
