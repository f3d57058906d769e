//! The limit on pieces that are decoded at a time.

use std::sync::Arc;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

/// The permission to decode one piece.
pub(crate) type DecodeSlot = OwnedSemaphorePermit;

/// The slots of a datanode. Clients overtake all waiting copies but the first, so that repair is slowed down and never starved.
#[derive(Debug)]
pub(crate) struct DecodeSlots {
    slots: Arc<Semaphore>,
    /// Held by the only copy that waits in the queue of `slots`.
    next_copy: Mutex<()>,
}

impl DecodeSlots {
    pub(crate) fn new(count: usize) -> Self {
        Self { slots: Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS))), next_copy: Mutex::new(()) }
    }

    pub(crate) fn try_acquire(&self) -> Option<DecodeSlot> {
        Arc::clone(&self.slots).try_acquire_owned().ok()
    }

    pub(crate) async fn acquire(&self, is_client: bool) -> DecodeSlot {
        let _turn = if is_client { None } else { Some(self.next_copy.lock().await) };
        Arc::clone(&self.slots).acquire_owned().await.expect("the semaphore is never closed")
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn client_overtakes_all_copies_but_the_first() {
        let slots = DecodeSlots::new(1);
        let held = slots.try_acquire().expect("a free slot");
        let mut first = pin!(slots.acquire(false));
        let mut second = pin!(slots.acquire(false));
        let mut client = pin!(slots.acquire(true));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending() && poll!(&mut client).is_pending());
        drop(held);
        assert!(slots.try_acquire().is_none(), "waiting reads come first");
        assert!(poll!(&mut first).is_ready());
        assert!(poll!(&mut second).is_pending());
        assert!(poll!(&mut client).is_ready());
        assert!(poll!(&mut second).is_ready());
    }
}
