//! Detects namenode outages. From the first timeout until a namenode responds again, requests fail immediately.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use client::Client;
use tokio::sync::watch;
use tracing::{info, warn};
use types::{Code, InodeId};

/// The timeout of a probe, and thus the time between two of them during an outage.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Tracks whether the namenodes are reachable.
#[derive(Debug)]
pub struct Outage {
    client: Client,
    state: watch::Sender<OutageState>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OutageState {
    None,
    /// A request timed out, and a probe is in flight.
    Suspected,
    Declared,
}

impl Outage {
    pub fn new(client: &Client) -> Arc<Self> {
        Arc::new(Self { client: client.with_op_timeout(PROBE_TIMEOUT), state: watch::Sender::new(OutageState::None) })
    }

    pub fn is_declared(&self) -> bool {
        *self.state.borrow() == OutageState::Declared
    }

    /// Resolves while there is an outage.
    pub async fn declared(&self) {
        let mut state = self.state.subscribe();
        let mut notification = pin!(state.wait_for(|state| *state == OutageState::Declared));
        // Waiters are notified one after the other. Once one has resolved, the others must do so at their next poll.
        poll_fn(
            |context| if self.is_declared() { Poll::Ready(()) } else { notification.as_mut().poll(context).map(drop) },
        )
        .await;
    }

    /// Starts probing after a request has timed out. Must be called on a runtime.
    pub fn suspect(self: &Arc<Self>) {
        let is_new = self.state.send_if_modified(|state| {
            let is_new = *state == OutageState::None;
            if is_new {
                *state = OutageState::Suspected;
            }
            is_new
        });
        if is_new {
            let outage = self.clone();
            tokio::spawn(async move { outage.probe().await });
        }
    }

    /// Probes until a namenode replies, even if with an error.
    async fn probe(&self) {
        while let Err(error) = self.client.lstat(InodeId::ROOT).await
            && error.code() == Code::TimedOut
        {
            if self.state.send_replace(OutageState::Declared) != OutageState::Declared {
                warn!(%error, "no namenode answers: requests fail until one does");
            }
        }
        if self.state.send_replace(OutageState::None) == OutageState::Declared {
            info!("a namenode answers again");
        }
    }
}
