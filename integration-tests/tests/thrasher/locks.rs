//! Takes locks under a delegation, and checks that they exclude another client.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use client::{Bytes, Client, CreateOptions, LockFamily, LockKind, LockRequest};
use tokio::time::Interval;
use types::Code;

use crate::worker::path;
use crate::world::ThrasherState;

const NAME: &str = "/locked";
/// The number of locks in a round. The first two are granted by the cluster.
const LOCKS: u64 = 8;
/// The interval between locks, which lets faults occur during a delegation.
const INTERVAL: Duration = Duration::from_millis(250);

fn write_lock(owner: u64) -> LockRequest {
    LockRequest { owner, family: LockFamily::Ranges, first: owner, last: owner, kind: Some(LockKind::Write), pid: 1 }
}

/// Runs rounds until the end of the run, and removes the file, which the ledger does not know.
pub(crate) async fn run(mut clients: [Client; 2], run_state: Arc<ThrasherState>) -> Result<()> {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !run_state.is_over() {
        ticks.tick().await;
        run_state.count_and_log("locks", &run_round(&clients, &run_state, &mut ticks).await);
        clients.reverse();
    }
    clients[0].delete(&path(NAME), false).await?;
    for client in clients {
        client.close().await?;
    }
    Ok(())
}

async fn run_round(
    [holder, contender]: &[Client; 2],
    run_state: &ThrasherState,
    ticks: &mut Interval,
) -> Result<(), client::Error> {
    // A new file, because a recall pauses the delegations of the old one.
    let options = CreateOptions { overwrite: true, ..CreateOptions::default() };
    let inode = holder.put(&path(NAME), Bytes::new(), options).await?.inode;
    let locker = holder.locker(inode);
    let mut sessions = Vec::new();
    for owner in 0..LOCKS {
        sessions.push(locker.lock(write_lock(owner)).await?.session);
        ticks.tick().await;
    }
    for (owner, session) in (0..).zip(sessions) {
        match contender.lock(inode, write_lock(owner)).await {
            Err(error) if error.code() == Code::LockConflict => locker.release(owner).await?,
            Err(error) => return Err(error),
            Ok(_) => {
                holder.confirm_session(session).await?;
                run_state.record_violation("two sessions hold the same write lock");
            }
        }
    }
    Ok(())
}
