//! Shares the threads of an async runtime among users.
//!
//! A runtime runs its tasks in the order in which they became ready, so a thousand connections of one user put a thousand tasks ahead
//! of each step of another user's request. Here a request keeps a permit until the runtime has run the tasks that were ready before it.
//! Requests thus start only as fast as the runtime works them off, and the others wait by user. A request that waits for its client or
//! for the cluster holds nothing.

use std::time::Instant;

use nonpoison::Mutex;
use tokio::runtime::Handle;

use crate::recent_users::RecentUsers;
use crate::semaphore::FairSemaphore;

/// Admits the requests of a server, in turns while several users are active.
#[derive(Debug)]
pub struct RequestTurns {
    users: Mutex<RecentUsers>,
    threads: FairSemaphore,
}

impl RequestTurns {
    /// Creates the turns of the current runtime.
    pub fn of_runtime() -> Self {
        Self { users: Mutex::default(), threads: FairSemaphore::new(Handle::current().metrics().num_workers()) }
    }

    /// Waits until a request of `user` may start.
    pub async fn wait(&self, user: u32) {
        if self.users.lock().record(user, Instant::now()) {
            let _permit = self.threads.acquire(user, 1).await;
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn request_passes_the_backlog_of_another_user() {
        let turns = Arc::new(RequestTurns::of_runtime());
        turns.wait(2).await;
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut requests = JoinSet::new();
        for user in std::iter::repeat_n(1, 20).chain([2]) {
            let (turns, order) = (turns.clone(), order.clone());
            requests.spawn(async move {
                turns.wait(user).await;
                order.lock().push(user);
            });
        }
        requests.join_all().await;
        assert_eq!(order.lock()[..3], [1, 2, 1]);
    }
}
