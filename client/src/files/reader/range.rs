//! Reads a range of a file in order, failing over between replicas.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use proto::v1;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};
use transfer::frame::MAX_DATA;
use transfer::{DamagedChunks, ReadError};
use types::{BlockId, StorageId};

use super::attempt::{BlockRead, ReadRange, ReplicaError};
use super::blocks::ReaderFileState;
use super::choice;
use super::local::LocalBlockRead;
use super::map::MapPiece;
use super::race::{RaceInput, RaceOutput, ReplicaRace};
use crate::blocks::datanode::ReadSizeClass;
use crate::blocks::local::{LOCAL_PIECE_BYTES, LocalError};
use crate::model::error::Fault;
use crate::model::wire::{LocatedExtent, ReplicaSource};

/// The pauses before each refresh of the block map after all replicas of a block have failed.
pub(super) const REFRESH_DELAYS: [Duration; 4] =
    [Duration::ZERO, Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(2)];
/// The pause before busy replicas are tried again.
const BUSY_DELAY: Duration = Duration::from_millis(100);
/// The longest time for which reporting a damaged replica delays a reader.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// One packet of zeros, from which holes are read.
static ZEROS: [u8; MAX_DATA] = [0; MAX_DATA];

/// A reader of the bytes from `position` to `end`.
#[derive(Debug)]
pub(super) struct RangeReader {
    file: Arc<ReaderFileState>,
    position: u64,
    end: u64,
    /// The block that is read instead of the file. `position` and `end` are then offsets in this block.
    block: Option<Arc<LocatedExtent>>,
    current_read: Option<ActiveBlockRead>,
    /// The end of the hole that `position` is in, if it is in one.
    hole_end: u64,
    /// The replicas of the block at `position` that have failed, each with the reason.
    tried: Vec<(StorageId, String)>,
    /// The block whose replicas have failed last, and their damaged chunks.
    damage: Option<(BlockId, DamagedChunks)>,
    refresh_count: usize,
    /// The time since which no replica has answered, and some have been busy.
    busy_since: Option<Instant>,
    damaged: bool,
    /// The maximum length of one read from a local replica.
    max_local_read: usize,
}

/// The read of the block at `position`.
#[derive(Debug)]
enum ActiveBlockRead {
    Remote(Box<BlockRead>),
    Local(LocalBlockRead),
}

/// The replicas that failed in a race, each with its error.
type ReplicaFailures = Vec<(ReplicaSource, ReplicaError)>;

impl RangeReader {
    pub(super) fn new(file: Arc<ReaderFileState>, position: u64, end: u64) -> Self {
        Self {
            file,
            position,
            end,
            block: None,
            current_read: None,
            hole_end: 0,
            tried: Vec::new(),
            damage: None,
            refresh_count: 0,
            busy_since: None,
            damaged: false,
            max_local_read: LOCAL_PIECE_BYTES,
        }
    }

    /// Reads local replicas in pieces as long as a packet, for a caller that would otherwise have to join them.
    pub(super) fn with_large_pieces(self) -> Self {
        Self { max_local_read: MAX_DATA, ..self }
    }

    /// Creates a reader for a range of the block of `extent`. It tries each replica once, and never refreshes the block
    /// map.
    pub(super) fn for_block(file: Arc<ReaderFileState>, extent: &LocatedExtent, start: u64, end: u64) -> Self {
        let block = LocatedExtent { offset: 0, block_offset: 0, length: end, ..extent.clone() };
        Self { block: Some(Arc::new(block)), ..Self::new(file, start, end) }
    }

    /// Returns the next bytes, or `None` at the end of the range.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Fault> {
        if let Some(content) = self.file.inline() {
            let bytes = content.slice(self.position as usize..self.end as usize);
            self.position = self.end;
            return Ok((!bytes.is_empty()).then_some(bytes));
        }
        while self.position < self.end {
            if self.position < self.hole_end {
                let length = (self.hole_end.min(self.end) - self.position).min(MAX_DATA as u64);
                self.position += length;
                return Ok(Some(Bytes::from_static(&ZEROS[..length as usize])));
            }
            let bytes = match &mut self.current_read {
                None => self.start().await?,
                Some(ActiveBlockRead::Remote(read)) => match read.next(&self.file.client.0.datanodes).await {
                    Ok(bytes) => bytes,
                    Err(error) => {
                        let block = Arc::clone(&read.block);
                        let replica = read.replica.clone();
                        self.current_read = None;
                        self.exclude_replica(&block, &replica, error).await;
                        None
                    }
                },
                Some(ActiveBlockRead::Local(read)) => match read.next(&self.file.client, self.max_local_read).await {
                    Ok(bytes) => Some(bytes),
                    Err(error) => {
                        let block = Arc::clone(&read.block);
                        let replica = read.replica.clone();
                        self.current_read = None;
                        self.handle_local_failure(&block, &replica, error).await;
                        None
                    }
                },
            };
            self.release_if_done();
            if let Some(bytes) = bytes {
                self.position += bytes.len() as u64;
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }

    /// Ends the current read if it is complete, and returns its connection to the pool.
    fn release_if_done(&mut self) {
        let is_done = |read: &mut ActiveBlockRead| match read {
            ActiveBlockRead::Remote(read) => read.is_done(),
            ActiveBlockRead::Local(read) => read.is_done(),
        };
        if let Some(read) = self.current_read.take_if(is_done) {
            match read {
                ActiveBlockRead::Remote(read) => read.finish(&self.file.client.0.datanodes),
                ActiveBlockRead::Local(_) => {}
            }
            self.tried.clear();
            self.refresh_count = 0;
        }
    }

    /// Starts reading the block at `position` from an untried replica.
    ///
    /// Returns the first bytes of a network read, or `None` if the caller has to continue its loop.
    async fn start(&mut self) -> Result<Option<Bytes>, Fault> {
        let piece = match &self.block {
            Some(block) => MapPiece::Block(Arc::clone(block)),
            None => self.file.locate(self.position).await?,
        };
        let block = match piece {
            MapPiece::Block(block) => block,
            MapPiece::Hole { end } => {
                self.hole_end = end;
                return Ok(None);
            }
        };
        let is_untried =
            |replica: &&ReplicaSource| self.tried.iter().all(|(storage, _)| *storage != replica.hop.storage);
        let mut candidates: Vec<ReplicaSource> = block.replicas.iter().filter(is_untried).cloned().collect();
        let offset = block.block_offset + (self.position - block.offset);
        let mut range = ReadRange { offset, length: self.end.min(block.offset + block.length) - self.position };
        if candidates.is_empty() {
            let Some((replica, end)) = self.intact_part(&block, offset) else {
                return self.refresh(&block).await.map(|()| None);
            };
            range.length = range.length.min(end - offset);
            candidates.push(replica);
        }
        if let Some(replica) = self.file.local_replicas.choose(&self.file.client, block.block, &candidates) {
            match self.file.local_replicas.open(&self.file.client, &block, replica).await {
                Ok(file) => {
                    let read = LocalBlockRead::new(file, Arc::clone(&block), replica.clone(), range);
                    self.current_read = Some(ActiveBlockRead::Local(read));
                }
                Err(error) => self.handle_local_failure(&block, replica, error).await,
            }
            return Ok(None);
        }
        let (winner, mut failures) = self.race(&block, candidates, range).await;
        if winner.is_some() {
            self.busy_since = None;
        } else if failures.iter().any(|(_, error)| error.is_busy()) && self.wait_while_busy().await {
            failures.retain(|(_, error)| !error.is_busy());
        }
        for (replica, error) in failures {
            self.exclude_replica(&block, &replica, error).await;
        }
        Ok(winner.map(|(read, first_chunk)| {
            self.current_read = Some(ActiveBlockRead::Remote(Box::new(read)));
            first_chunk
        }))
    }

    /// Pauses, or returns `false` if the timeout of an operation has passed since the first pause.
    async fn wait_while_busy(&mut self) -> bool {
        let may_wait =
            self.busy_since.get_or_insert_with(Instant::now).elapsed() < self.file.client.0.config.op_timeout;
        if may_wait {
            tokio::time::sleep(BUSY_DELAY).await;
        }
        may_wait
    }

    /// Returns a replica that has failed only because it is damaged or short, and the offset in the block up to which it has no known defect.
    fn intact_part(&self, block: &LocatedExtent, offset: u64) -> Option<(ReplicaSource, u64)> {
        let (_, damaged_chunks) = self.damage.as_ref().filter(|(id, _)| *id == block.block)?;
        let (storage, end) = damaged_chunks.longest_intact(offset)?;
        Some((block.replicas.iter().find(|replica| replica.hop.storage == storage)?.clone(), end))
    }

    /// Falls back to the network after a failed local read. The replica is excluded only if it is damaged; otherwise
    /// its datanode may still serve it.
    async fn handle_local_failure(&mut self, block: &LocatedExtent, replica: &ReplicaSource, error: LocalError) {
        self.file.local_replicas.avoid(&self.file.client, block.block, replica, &error);
        match error {
            LocalError::Corrupt(mismatch) => {
                self.exclude_replica(block, replica, ReadError::Corrupt(mismatch).into()).await;
            }
            LocalError::Short { wanted, length } => {
                self.exclude_replica(block, replica, ReadError::Short { wanted, total: length }.into()).await;
            }
            LocalError::Silent(_)
            | LocalError::Socket(_)
            | LocalError::Refused(_)
            | LocalError::Protocol(_)
            | LocalError::Read(_) => {}
        }
    }

    /// Reads from the best replica, with a hedged read if it is late. Returns the winning read, if any, and the
    /// failures.
    async fn race(
        &self,
        block: &Arc<LocatedExtent>,
        replicas: Vec<ReplicaSource>,
        range: ReadRange,
    ) -> (Option<(BlockRead, Bytes)>, ReplicaFailures) {
        let pool = &self.file.client.0.datanodes;
        let timeout = self.file.client.0.config.read_timeout;
        let class = ReadSizeClass::from_length(range.length);
        let addresses: Vec<_> = replicas.iter().map(|replica| replica.hop.address).collect();
        let (mut estimates, hedge_delay) = pool.estimate(&addresses, class);
        let first_storage = |replicas: &[ReplicaSource]| replicas.first().map(|replica| replica.hop.storage);
        if class == ReadSizeClass::Long && first_storage(&replicas) == first_storage(&block.replicas) {
            let file_age = SystemTime::from(self.file.attributes.ctime).elapsed().unwrap_or_default();
            choice::favor_cached(&mut estimates, file_age);
        }
        let order = choice::order(&replicas.iter().zip(estimates).collect::<Vec<_>>());

        type Attempt = BoxFuture<'static, (usize, Result<(BlockRead, Bytes), ReplicaError>)>;
        let mut attempts: FuturesUnordered<Attempt> = FuturesUnordered::new();
        let mut sent_at: Vec<Option<Instant>> = vec![None; order.len()];
        let started_at = Instant::now();
        let mut race = ReplicaRace::new(order.len(), hedge_delay);
        let mut failures = ReplicaFailures::new();
        let mut action = Some((race.start(Duration::ZERO), None));
        loop {
            match action.take() {
                Some((RaceOutput::Start(rank), _)) => {
                    sent_at[rank] = Some(Instant::now());
                    let replica = replicas[order[rank]].clone();
                    let read = BlockRead::start(Arc::clone(pool), (Arc::clone(block), replica), range, timeout);
                    attempts.push(Box::pin(async move { (rank, read.await) }));
                }
                Some((RaceOutput::Accept(winner), winning_read)) => {
                    for (rank, start_time) in sent_at.iter().enumerate() {
                        let replica = &replicas[order[rank]];
                        if let Some(start_time) = start_time.filter(|_| rank != winner && !replica.decodes) {
                            pool.record_overtaken(replica.hop.address, class, start_time.elapsed());
                        }
                    }
                    return (winning_read, failures);
                }
                Some((RaceOutput::GiveUp, _)) => return (None, failures),
                None => {}
            }
            let hedge_timer = async {
                match race.late_at() {
                    Some(delay) => sleep_until(started_at + delay).await,
                    None => std::future::pending().await,
                }
            };
            action = tokio::select! {
                biased;
                Some((rank, read)) = attempts.next() => match read {
                    Ok(winning_read) => race
                        .handle(started_at.elapsed(), RaceInput::Replied(rank))
                        .map(|output| (output, Some(winning_read))),
                    Err(error) => {
                        sent_at[rank] = None;
                        failures.push((replicas[order[rank]].clone(), error));
                        race.handle(started_at.elapsed(), RaceInput::Failed).map(|output| (output, None))
                    }
                },
                () = hedge_timer => {
                    let may_hedge = pool.may_hedge();
                    race.handle(started_at.elapsed(), RaceInput::Late { may_hedge }).map(|output| (output, None))
                }
            };
        }
    }

    /// Refreshes the block map after all replicas have failed. Fails once the retries are exhausted.
    async fn refresh(&mut self, block: &LocatedExtent) -> Result<(), Fault> {
        let Some(pause) = REFRESH_DELAYS.get(self.refresh_count).filter(|_| self.block.is_none()) else {
            let mut tried: Vec<String> =
                self.tried.iter().map(|(storage, reason)| format!("{storage}: {reason}")).collect();
            if tried.is_empty() {
                tried.push("the namenode lists no replicas".to_owned());
            }
            let damaged = self.damaged;
            let tried = tried.join("; ");
            return Err(Fault::NoReplica { block: block.block, offset: self.position, damaged, tried });
        };
        self.refresh_count += 1;
        tokio::time::sleep(*pause).await;
        self.file.refresh(self.position).await?;
        // If the new map has no replicas, keep the earlier reasons for the error message.
        match self.file.locate(self.position).await? {
            MapPiece::Block(extent) if extent.replicas.is_empty() => {}
            MapPiece::Block(_) | MapPiece::Hole { .. } => self.tried.clear(),
        }
        Ok(())
    }

    /// Excludes a failed replica from this read, and reports it if it is damaged.
    async fn exclude_replica(&mut self, block: &LocatedExtent, replica: &ReplicaSource, error: ReplicaError) {
        let id = block.block;
        let storage = replica.hop.storage;
        let address = replica.hop.address;
        self.tried.retain(|(failed_storage, _)| *failed_storage != storage);
        self.tried.push((storage, error.to_string()));
        self.damage.take_if(|(damaged_block, _)| *damaged_block != id);
        let (_, chunks) = self.damage.get_or_insert_with(|| (id, DamagedChunks::default()));
        chunks.record(storage, if let ReplicaError::Read(error) = &error { Some(error) } else { None });
        if error.is_node_failure() {
            info!(block = %id, %storage, %address, %error, "reading from another replica");
            self.file.client.0.datanodes.suspect(address);
        }
        if error.is_damage(block) {
            self.damaged = true;
            if replica.decodes {
                warn!(block = %id, %address, %error, "a decoder cannot restore the block");
            } else {
                warn!(block = %id, %storage, %address, %error, "a replica is damaged");
                self.report_bad_replica(block, storage).await;
            }
        }
    }

    async fn report_bad_replica(&self, block: &LocatedExtent, storage: StorageId) {
        let report = v1::ReportBadReplica {
            block: Some(block.block.into()),
            generation: block.generation.get(),
            storage: storage.as_bytes().to_vec(),
        };
        let reply = self.file.client.0.metadata.call_leader(v1::op::Kind::ReportBadReplica(report));
        match tokio::time::timeout(REPORT_TIMEOUT, reply).await {
            Ok(Ok(_)) => {}
            Ok(Err(fault)) => warn!(block = %block.block, %storage, %fault, "cannot report the damaged replica"),
            Err(_) => warn!(block = %block.block, %storage, "timed out reporting the damaged replica"),
        }
    }
}
