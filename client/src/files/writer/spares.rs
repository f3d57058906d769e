//! Preallocates blocks for atomic writes, in batches that grow with the demand.
//!
//! 1. Every allocated block is committed to a file or released, even if its caller is cancelled.
//! 2. A block from the pool is recent, belongs to the current session, and has no suspect datanode.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use nonpoison::MutexGuard;
use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::sync::oneshot;
use tokio::time::Instant;
use types::{Code, NodeId, SessionId};

use super::allocation::{PLACEMENT_TIMEOUT, allocate};
use crate::blocks::cipher::{BlockEncryptor, WritableBlock};
use crate::blocks::datanode::MAX_EXCLUDED;
use crate::blocks::preallocated::{SpareBlock, SpareBlockPool, SparePoolState};
use crate::boxed;
use crate::client::Client;
use crate::metadata::{Metadata, Scope, SessionReply};
use crate::model::error::Fault;
use crate::model::named_key::KeyName;
use crate::model::placement;
use crate::model::placement::Copies;
use crate::model::wire::NewBlock;

/// The age at which an unused block is released, because its placement may be outdated.
const MAX_AGE: Duration = Duration::from_secs(20);
/// The maximum number of blocks in one allocation request.
const MAX_BATCH: usize = 32;
/// The maximum number of pooled and requested blocks, well below the limit of a session.
const MAX_POOLED: usize = 256;

impl SpareBlock {
    fn take(self, client: &Client) -> AllocatedBlock {
        let Self { block: WritableBlock { new, encryptor }, key, session, .. } = self;
        AllocatedBlock { client: client.clone(), new, encryptor, key, session, is_committed: false }
    }
}

/// A block that is allocated to the session. Dropping it uncommitted releases it (invariant 1).
pub(crate) struct AllocatedBlock {
    client: Client,
    pub(super) new: NewBlock,
    pub(super) encryptor: BlockEncryptor,
    pub(crate) key: Option<KeyName>,
    pub(crate) session: SessionId,
    is_committed: bool,
}

impl fmt::Debug for AllocatedBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AllocatedBlock")
            .field("block", &self.new.block)
            .field("is_committed", &self.is_committed)
            .finish_non_exhaustive()
    }
}

impl AllocatedBlock {
    /// Marks the block as part of a file, so that it is not released.
    pub(crate) fn mark_committed(mut self) {
        self.is_committed = true;
    }
}

impl Drop for AllocatedBlock {
    fn drop(&mut self) {
        // Without a runtime no request can be sent; the block is released when the session ends.
        if self.is_committed || tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        let release = Op::ReleaseBlocks(v1::ReleaseBlocks { blocks: vec![self.new.block.into()] });
        self.client.release(release, self.session);
    }
}

impl SpareBlockPool {
    fn state(&self) -> MutexGuard<'_, SparePoolState> {
        self.state.lock()
    }

    /// Returns a block with the given copies and key for a write that began at `started_at`. It allocates a batch if the
    /// pool has none.
    #[boxed(Sync)]
    pub(crate) async fn take(
        &self,
        client: &Client,
        copies: Copies,
        key: Option<KeyName>,
        started_at: Instant,
    ) -> Result<AllocatedBlock, Fault> {
        if let Some(block) = self.take_pooled(client, copies, key.as_ref(), started_at) {
            return Ok(block);
        }
        let count = {
            let mut state = self.state();
            let free_slots = MAX_POOLED.saturating_sub(state.ready.len() + state.requested).max(1);
            state.batch = (state.batch * 2).clamp(1, MAX_BATCH).min(free_slots);
            state.requested += state.batch;
            state.batch
        };
        let (sender, receiver) = oneshot::channel();
        let client = client.clone();
        // A separate task adds the blocks to the pool even if the caller is cancelled.
        client.0.tasks.spawn({
            let client = client.clone();
            async move {
                let reply = allocate_batch(&client, count, copies, key.as_ref(), started_at).await;
                client.0.spares.add_batch(&client, reply, count, sender);
            }
        });
        receiver.await.unwrap_or(Err(Fault::Closed))
    }

    fn add_batch(
        &self,
        client: &Client,
        reply: Result<Vec<SpareBlock>, Fault>,
        count: usize,
        sender: oneshot::Sender<Result<AllocatedBlock, Fault>>,
    ) {
        let mut state = self.state();
        state.requested -= count;
        let block = reply.and_then(|mut spares| {
            let last = spares.pop();
            state.ready.extend(spares);
            last.ok_or_else(|| Fault::Protocol {
                peer: "the namenode".to_owned(),
                problem: "no block was allocated".to_owned(),
            })
        });
        let has_spares = !state.ready.is_empty();
        drop(state);
        if has_spares {
            schedule_release(client);
        }
        // If the caller was cancelled, dropping the block releases it.
        drop(sender.send(block.map(|spare| spare.take(client))));
    }

    /// Drops the blocks of an ended session, which the namenode has already released.
    pub(crate) fn forget(&self, session: SessionId) {
        self.state().ready.retain(|spare| spare.session != session);
    }

    /// Releases the blocks that are too old (invariant 2).
    fn release_expired(&self, client: &Client) {
        let mut state = self.state();
        let (stale_blocks, fresh_blocks): (VecDeque<SpareBlock>, _) =
            std::mem::take(&mut state.ready).into_iter().partition(|spare| spare.since.elapsed() >= MAX_AGE);
        state.ready = fresh_blocks;
        // Each release is a command, so a client that writes rarely must not keep requesting full batches.
        state.batch = state.batch.saturating_sub(stale_blocks.len());
        drop(state);
        stale_blocks.into_iter().for_each(|spare| drop(spare.take(client)));
    }

    /// Takes a matching block from the pool, and releases the unusable blocks that it passes (invariant 2).
    fn take_pooled(
        &self,
        client: &Client,
        copies: Copies,
        key: Option<&KeyName>,
        started_at: Instant,
    ) -> Option<AllocatedBlock> {
        let mut stale_blocks = Vec::new();
        let mut state = self.state();
        let mut matching_block = None;
        let mut index = 0;
        while matching_block.is_none() && index < state.ready.len() {
            let SpareBlock { block, key: spare_key, copies: spare_copies, storage_class, since, session } =
                &state.ready[index];
            // The leader did not know of the failures since the allocation.
            let exclude = client.0.datanodes.exclusions(started_at.min(*since)).exclude;
            let has_unusable_target = block
                .new
                .targets
                .iter()
                .any(|hop| exclude.contains(&hop.node.get()) || client.0.datanodes.is_suspect(hop.address));
            if since.elapsed() >= MAX_AGE || has_unusable_target || client.0.metadata.has_ended(*session) {
                stale_blocks.extend(state.ready.remove(index));
                state.batch = 0;
            } else if (*spare_copies, storage_class) == (copies, &client.0.storage_class)
                && spare_key.as_ref() == key
                && client.0.metadata.may_use(*session)
            {
                matching_block = state.ready.remove(index);
            } else {
                index += 1;
            }
        }
        drop(state);
        stale_blocks.into_iter().for_each(|spare: SpareBlock| drop(spare.take(client)));
        matching_block.map(|spare| spare.take(client))
    }
}

/// Schedules the release of expired blocks, so that an idle client does not delay a decommission.
fn schedule_release(client: &Client) {
    // The calling handle may exist for one request only.
    let client = Arc::downgrade(&client.origin().0);
    tokio::spawn(async move {
        tokio::time::sleep(MAX_AGE).await;
        if let Some(shared) = client.upgrade() {
            shared.spares.release_expired(&Client(shared.clone()));
        }
    });
}

/// Allocates a block with one replica on `node`, without retrying. `others` lists all other datanodes, which must be
/// excluded for leaders before 0.4.0.
pub(super) async fn allocate_one(
    client: &Client,
    node: NodeId,
    others: &[NodeId],
) -> Result<Option<AllocatedBlock>, Fault> {
    let copies = Copies { replication: 1, spread: None };
    let request = v1::AllocateBlocks {
        exclude: others.iter().take(MAX_EXCLUDED).map(|other| other.get()).collect(),
        only_node: Some(node.get()),
        ..batch_request(client, 1, copies, None)
    };
    let reply = client.0.metadata.call(Op::AllocateBlocks(request), Scope::Update).await?;
    Ok(decode_batch(client, reply, copies, None)?.into_iter().next().map(|spare| spare.take(client)))
}

/// Allocates up to `count` blocks.
async fn allocate_batch(
    client: &Client,
    mut count: usize,
    copies: Copies,
    key: Option<&KeyName>,
    started_at: Instant,
) -> Result<Vec<SpareBlock>, Fault> {
    loop {
        let request = Op::AllocateBlocks(batch_request(client, count, copies, key));
        match allocate(client, request, Scope::Update, started_at, PLACEMENT_TIMEOUT).await {
            // The session has no room for a batch, but may have room for the block that is needed.
            Err(fault) if fault.code() == Code::TooLarge && count > 1 => count = 1,
            reply => return decode_batch(client, reply?, copies, key),
        }
    }
}

fn batch_request(client: &Client, count: usize, copies: Copies, key: Option<&KeyName>) -> v1::AllocateBlocks {
    v1::AllocateBlocks {
        count: u32::try_from(count).expect("the batch size fits in u32"),
        replication: copies.replication.into(),
        spread: placement::to_wire(copies.spread).into(),
        storage_class: client.wire_class(),
        encryption_key: key.map(ToString::to_string).unwrap_or_default(),
        ..Default::default()
    }
}

fn decode_batch(
    client: &Client,
    reply: SessionReply,
    copies: Copies,
    key: Option<&KeyName>,
) -> Result<Vec<SpareBlock>, Fault> {
    match reply {
        (v1::reply::Result::Blocks(v1::NewBlocks { blocks }), session) => {
            let since = Instant::now();
            let spare = |block| SpareBlock {
                block,
                key: key.cloned(),
                session,
                copies,
                storage_class: client.0.storage_class.clone(),
                since,
            };
            blocks.into_iter().map(|wire| WritableBlock::from_wire(wire, key.is_some()).map(spare)).collect()
        }
        (other, _) => Err(Metadata::unexpected(&other)),
    }
}
