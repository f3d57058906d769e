//! A semaphore whose waiters are served by user, and not in the order of their arrival.

use std::collections::BTreeMap;
use std::sync::Arc;

use nonpoison::Mutex;
use tokio::sync::oneshot;

/// A pool of units. Free units go to the waiting user who holds the fewest, and among equals to the one who was served least recently.
#[derive(Debug)]
pub struct FairSemaphore(Arc<Mutex<SemaphoreState>>);

#[derive(Debug)]
struct SemaphoreState {
    capacity: usize,
    /// Whether a user who holds nothing may exceed the capacity.
    is_soft: bool,
    held: usize,
    /// Numbers requests and grants in their order.
    clock: u64,
    /// The users who hold units or wait for them.
    users: BTreeMap<u32, SemaphoreUser>,
}

#[derive(Debug, Default)]
struct SemaphoreUser {
    held: usize,
    last_grant: u64,
    /// The units that each waiting request needs, by its number.
    waiters: BTreeMap<u64, (usize, oneshot::Sender<()>)>,
}

/// Units of a [`FairSemaphore`]. Dropping the permit returns them.
#[derive(Debug)]
pub struct FairPermit {
    semaphore: Arc<Mutex<SemaphoreState>>,
    user: u32,
    number: u64,
    units: usize,
}

impl FairSemaphore {
    /// Creates a pool. A request for more than `capacity` is granted alone.
    pub fn new(capacity: usize) -> Self {
        Self::with(capacity, false)
    }

    /// Creates a pool in which a user who holds nothing never waits.
    pub fn soft(capacity: usize) -> Self {
        Self::with(capacity, true)
    }

    fn with(capacity: usize, is_soft: bool) -> Self {
        Self(Arc::new(Mutex::new(SemaphoreState { capacity, is_soft, held: 0, clock: 0, users: BTreeMap::new() })))
    }

    /// Changes the capacity. Permits that exceed it stay valid.
    pub fn resize(&self, capacity: usize) {
        let mut state = self.0.lock();
        if std::mem::replace(&mut state.capacity, capacity) < capacity {
            state.grant();
        }
    }

    /// Waits for `units`. The requests of one user are granted in their order.
    pub async fn acquire(&self, user: u32, units: usize) -> FairPermit {
        let (sender, granted) = oneshot::channel();
        // The permit exists before the wait, so that a cancelled request leaves the queue or returns its units.
        let permit = {
            let mut state = self.0.lock();
            state.clock += 1;
            let number = state.clock;
            state.users.entry(user).or_default().waiters.insert(number, (units, sender));
            state.grant();
            FairPermit { semaphore: Arc::clone(&self.0), user, number, units }
        };
        granted.await.expect("only the permit removes a request without granting it");
        permit
    }
}

impl SemaphoreState {
    fn grant(&mut self) {
        let is_waiting = |user: &&mut SemaphoreUser| !user.waiters.is_empty();
        while let Some(user) =
            self.users.values_mut().filter(is_waiting).min_by_key(|user| (user.held, user.last_grant))
            && let Some(waiter) = user.waiters.first_entry()
            && (self.held + waiter.get().0 <= self.capacity || self.held == 0 || self.is_soft && user.held == 0)
        {
            let (units, sender) = waiter.remove();
            self.clock += 1;
            self.held += units;
            user.held += units;
            user.last_grant = self.clock;
            // If the request was just cancelled, its permit returns the units.
            let _ = sender.send(());
        }
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        let state = &mut *self.semaphore.lock();
        // A permit without units does not keep its user in the table.
        let Some(user) = state.users.get_mut(&self.user) else { return };
        if user.waiters.remove(&self.number).is_none() {
            user.held -= self.units;
            state.held -= self.units;
        }
        if user.held == 0 && user.waiters.is_empty() {
            state.users.remove(&self.user);
        }
        state.grant();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use futures::FutureExt as _;

    use super::*;

    type Request<'a> = Pin<Box<dyn Future<Output = FairPermit> + 'a>>;

    fn take(semaphore: &FairSemaphore, user: u32, units: usize) -> FairPermit {
        semaphore.acquire(user, units).now_or_never().expect("the units are free")
    }

    fn queue(semaphore: &FairSemaphore, user: u32, units: usize) -> Request<'_> {
        let mut request: Request<'_> = Box::pin(semaphore.acquire(user, units));
        assert!(poll(&mut request).is_none(), "the request must wait");
        request
    }

    fn poll(request: &mut Request<'_>) -> Option<FairPermit> {
        request.now_or_never()
    }

    #[test]
    fn free_units_go_to_the_user_who_holds_the_fewest() {
        let semaphore = FairSemaphore::new(2);
        let [first, _second] = [(); 2].map(|()| take(&semaphore, 1, 1));
        let [mut earlier, mut later] = [1, 2].map(|user| queue(&semaphore, user, 1));
        drop(first);
        assert!(poll(&mut earlier).is_none());
        drop(poll(&mut later).expect("the other user goes first"));
        assert!(poll(&mut earlier).is_some());
    }

    #[test]
    fn users_alternate_on_a_single_unit() {
        let semaphore = FairSemaphore::new(1);
        let first = take(&semaphore, 1, 1);
        let mut requests = [1, 1, 2, 2].map(|user| queue(&semaphore, user, 1));
        drop(first);
        for index in [2, 0, 3, 1] {
            assert!(poll(&mut requests[index]).is_some(), "request {index}");
        }
    }

    #[test]
    fn cancelled_requests_leave_nothing_behind() {
        let semaphore = FairSemaphore::new(2);
        let held = take(&semaphore, 1, 1);
        let large = queue(&semaphore, 2, 5);
        let unpolled = queue(&semaphore, 2, 1);
        drop(large);
        assert_eq!(semaphore.0.lock().held, 2, "the request behind a cancelled one is granted");
        drop((unpolled, held));
        drop([take(&semaphore, 3, 0), take(&semaphore, 3, 0)]);
        drop(take(&semaphore, 2, 5));
        assert!(semaphore.0.lock().users.is_empty());
    }

    #[test]
    fn soft_pool_admits_each_user_once() {
        let semaphore = FairSemaphore::soft(1);
        let _held = [1, 2, 3].map(|user| take(&semaphore, user, 1));
        let mut second = queue(&semaphore, 1, 1);
        semaphore.resize(4);
        assert!(poll(&mut second).is_some());
    }
}
