//! Divides one connection among the users of a gateway.
//!
//! The leader starts the commands of a session in their order. A user's command therefore waits for all that the connection has sent
//! before it, and only the client can keep these few.

use std::time::Instant;

use fair_share::{FairPermit, FairSemaphore, RecentUsers};
use nonpoison::Mutex;

use super::Scope;

/// The limits on the operations in progress. Together they leave room in the connection for the first operation of other users.
const MAX_COMMANDS: usize = 512;
const MAX_QUERIES: usize = 2048;

#[derive(Debug)]
pub(super) struct UserShares {
    users: Mutex<RecentUsers>,
    commands: FairSemaphore,
    queries: FairSemaphore,
}

impl Default for UserShares {
    fn default() -> Self {
        let [commands, queries] = [MAX_COMMANDS, MAX_QUERIES].map(FairSemaphore::soft);
        Self { users: Mutex::default(), commands, queries }
    }
}

impl UserShares {
    /// Limits the commands to the window that the leader has reported, where 0 stands for none.
    pub(super) fn set_command_window(&self, window: u32) {
        self.commands.resize(if window == 0 { MAX_COMMANDS } else { MAX_COMMANDS.min(window as usize) });
    }

    /// Waits until an operation of `user` may be sent. A lone user needs no permit.
    pub(super) async fn acquire(&self, user: u32, scope: Scope) -> Option<FairPermit> {
        self.users.lock().record(user, Instant::now()).then_some(())?;
        let pool = if scope == Scope::Read { &self.queries } else { &self.commands };
        Some(pool.acquire(user, 1).await)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn command_passes_those_of_a_user_who_fills_the_window() {
        let shares = UserShares::default();
        shares.set_command_window(3);
        let admit = |user, scope| shares.acquire(user, scope).now_or_never();
        let admit_all = |user| Vec::from_iter(std::iter::from_fn(|| admit(user, Scope::Update)).take(10));
        assert_eq!(admit_all(1).len(), 10, "a lone user is not limited");
        drop(admit(2, Scope::Read));
        let flood = admit_all(1);
        assert_eq!(flood.len(), 3);
        assert!(admit(2, Scope::Update).is_some() && admit(1, Scope::Read).is_some());
        shares.set_command_window(0);
        assert_eq!(admit_all(1).len(), 10);
    }
}
