//! Determines the length of an open file, including flushed bytes that are not committed at the namenode yet.

use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::timeout;

use super::attempt::replica_length;
use super::blocks::fetch_block_map;
use super::range::REFRESH_DELAYS;
use crate::boxed;
use crate::client::Client;
use crate::model::attributes::Attributes;
use crate::model::error::Fault;
use crate::model::snapshot::is_in_snapshot;
use crate::model::wire::{self, LocatedExtent};

/// The wait for each further replica after one has replied.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns a length that covers every flush which ended before `file` was read.
#[boxed(Sync)]
pub(crate) async fn flushed_length(client: &Client, file: &Attributes) -> Result<u64, Fault> {
    let is_growing = file.writing && !is_in_snapshot(file.inode);
    // The first flush of a block is always committed, so later ones lie in the block of the last committed byte.
    let Some(last) = file.length.get().checked_sub(1).filter(|_| is_growing) else { return Ok(file.length.get()) };
    let mut pauses = REFRESH_DELAYS.into_iter();
    loop {
        let mut opened = fetch_block_map(client, wire::inode(file.inode), last..last + 1, false).await?;
        let committed = opened.attributes.map_or(0, |attributes| attributes.length);
        let Some(block) = opened.blocks.pop().filter(|block| block.writing) else { return Ok(committed) };
        let block = wire::located_block(block)?;
        match (longest_replica(client, &block).await, pauses.next()) {
            (Ok(length), _) => return Ok(committed.max(block.offset + length.min(file.block_size.get()))),
            // The block may be changing its generation.
            (Err(_), Some(pause)) => tokio::time::sleep(pause).await,
            (Err(tried), None) => {
                return Err(Fault::NoReplica { block: block.block, offset: last, damaged: false, tried });
            }
        }
    }
}

/// Returns the length of the longest replica, or the errors if all fail. It queries every replica, because a replica
/// that has lost power may lack flushed data.
async fn longest_replica(client: &Client, block: &LocatedExtent) -> Result<u64, String> {
    let requests = block
        .replicas
        .iter()
        .map(|replica| async move { (replica.hop.storage, replica_length(client, block, replica).await) });
    let mut requests = requests.collect::<FuturesUnordered<_>>();
    let mut failures = Vec::new();
    while let Some((storage, reply)) = requests.next().await {
        match reply {
            Ok(mut longest) => {
                while let Ok(Some((_, reply))) = timeout(STRAGGLER_TIMEOUT, requests.next()).await {
                    longest = longest.max(reply.unwrap_or(0));
                }
                return Ok(longest);
            }
            Err(error) => failures.push(format!("{storage}: {error}")),
        }
    }
    Err(failures.join("; "))
}
