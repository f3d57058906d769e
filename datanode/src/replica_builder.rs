//! Builds a replica on this node from data that it pulls from other replicas.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use encryption::{DataKey, Encryptor};
use transfer::frame::MAX_DATA;
use transfer::{DurabilityLevel, Flags, Packet};
use types::checksum::{CHUNK, append_words};
use types::{BlockId, BlockOffset, ByteSize, Code, GenStamp};

use crate::disk_error::DiskErrorKind;
use crate::store::{BeginWrite, StoreError, Volume};

/// The size of a write in bytes. Shorter appends are buffered.
const WRITE_SIZE: usize = 256 << 10;

/// The writer of a replica that this node creates itself.
pub(crate) struct ReplicaBuilder {
    volume: Arc<Volume>,
    block: BlockId,
    generation: GenStamp,
    length: ByteSize,
    /// The number of bytes written. It is a multiple of the chunk size until the last write.
    written: u64,
    /// The appended bytes that have not been written yet.
    buffered: BytesMut,
    checksum: crc32fast::Hasher,
    encryptor: Option<Encryptor>,
    start: StartingPoint,
}

/// The replica that the volume had when the builder started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartingPoint {
    Nothing,
    /// A prefix that is being completed. A failure must not delete it.
    Prefix,
    /// A complete replica that does not verify. It stays until the new one is finished.
    Damaged,
}

/// The outcome of starting a replica: its builder, or the fact that an intact replica exists.
pub(crate) enum BuildStart {
    Started(ReplicaBuilder),
    AlreadyExists,
}

impl ReplicaBuilder {
    /// Starts the replica, unless the volume has an intact one.
    pub(crate) async fn begin(
        volume: &Arc<Volume>,
        block: BlockId,
        generation: GenStamp,
        length: ByteSize,
    ) -> Result<BuildStart, (Code, String)> {
        let start = on_disk(volume, move |volume| {
            // First, because an existing replica needs no free space.
            if confirm_intact(volume, block, generation, length)? {
                return Ok(None);
            }
            let max_length = length.max(ByteSize::new(1));
            let begin = BeginWrite { block, generation, level: DurabilityLevel::Close, max_length, resume: None };
            volume.forget_deleted(block);
            let is_replacement = match volume.begin(&begin) {
                Err(StoreError::Stale { current }) if current == generation => volume.begin_replacement(&begin)?,
                result => result.map(|_| false)?,
            };
            Ok(Some(if is_replacement { StartingPoint::Damaged } else { StartingPoint::Nothing }))
        });
        let Some(start) = start.await? else { return Ok(BuildStart::AlreadyExists) };
        Ok(BuildStart::Started(Self { start, ..Self::new(volume, block, generation, length) }))
    }

    /// Like [`Self::begin`], but keeps the prefix that the volume has. The caller appends from [`Self::position`].
    pub(crate) async fn resume(
        volume: &Arc<Volume>,
        block: BlockId,
        generation: GenStamp,
        length: ByteSize,
    ) -> Result<BuildStart, (Code, String)> {
        // First, because a repeated order must not reopen a replica that already counts.
        if on_disk(volume, move |volume| confirm_intact(volume, block, generation, length)).await? {
            return Ok(BuildStart::AlreadyExists);
        }
        let prefix = on_disk(volume, move |volume| match volume.resume_prefix(block, generation, length) {
            Err(error) if error.is_damage() || matches!(error, StoreError::NoSuchReplica { .. }) => Ok(None),
            result => result.map(Some),
        });
        let Some(prefix) = prefix.await? else { return Self::begin(volume, block, generation, length).await };
        // A short last chunk is written again as a whole.
        let written = if prefix == length.get() { prefix } else { prefix - prefix % CHUNK as u64 };
        Ok(BuildStart::Started(Self {
            written,
            start: StartingPoint::Prefix,
            ..Self::new(volume, block, generation, length)
        }))
    }

    fn new(volume: &Arc<Volume>, block: BlockId, generation: GenStamp, length: ByteSize) -> Self {
        Self {
            volume: Arc::clone(volume),
            block,
            generation,
            length,
            written: 0,
            buffered: BytesMut::new(),
            checksum: crc32fast::Hasher::new(),
            encryptor: None,
            start: StartingPoint::Nothing,
        }
    }

    /// Returns the offset in the block of the next appended byte.
    pub(crate) fn position(&self) -> u64 {
        self.written + self.buffered.len() as u64
    }

    /// Encrypts all appended bytes, if there is a key.
    pub(crate) fn with_key(self, key: Option<DataKey>) -> Self {
        Self { encryptor: key.map(DataKey::into_encryptor), ..self }
    }

    pub(crate) const fn block(&self) -> BlockId {
        self.block
    }

    pub(crate) async fn append(&mut self, bytes: Bytes) -> Result<(), (Code, String)> {
        let is_aligned = bytes.len().is_multiple_of(CHUNK) && bytes.len() <= MAX_DATA;
        if self.buffered.is_empty() && is_aligned && bytes.len() >= WRITE_SIZE {
            return self.write(bytes).await;
        }
        self.buffered.extend_from_slice(&bytes);
        while self.buffered.len() >= WRITE_SIZE {
            let data = self.buffered.split_to(WRITE_SIZE).freeze();
            self.write(data).await?;
        }
        Ok(())
    }

    /// Appends a verified piece of another replica of the same block, with the writer's checksums. New ones would hide damage that happens in the
    /// memory of this machine.
    pub(crate) async fn append_with_checksums(&mut self, data: Bytes, checksums: Bytes) -> Result<(), (Code, String)> {
        assert!(self.buffered.is_empty() && self.encryptor.is_none(), "a replica is either copied or gathered");
        let offset = BlockOffset::new(self.written);
        self.store(Packet { sequence: 0, offset, flags: Flags::NONE, words: checksums, data }).await
    }

    /// Finalizes and syncs the replica, and verifies it by reading it back. Returns the CRC-32 of its chunk checksums.
    pub(crate) async fn finish(mut self) -> Result<u32, (Code, String)> {
        while !self.buffered.is_empty() {
            let length = self.buffered.len().min(MAX_DATA);
            let data = self.buffered.split_to(length).freeze();
            self.write(data).await?;
        }
        let Self { block, generation, length, written, checksum, .. } = self;
        if written != length.get() {
            return Err((Code::Corrupt, format!("{block} has {written} bytes, expected {length}")));
        }
        on_disk(&self.volume, move |volume| {
            let final_packet = Packet { flags: Flags::FINISH, ..packet(block, written, Bytes::new()) };
            volume.append(block, generation, &[final_packet])?;
            volume.verify(block, generation, length)
        })
        .await?;
        Ok(checksum.finalize())
    }

    /// Deletes the partial replica, unless it was resumed. Reports a damaged one that it was to replace.
    pub(crate) async fn abandon(self) {
        let Self { block, generation, start, .. } = self;
        let end = move |volume: &Volume| {
            volume.detach_writer(block, generation);
            // An earlier report could arrive after the result of the copy, and condemn the new replica.
            if start == StartingPoint::Damaged {
                volume.report_bad(block, generation);
            }
            if start == StartingPoint::Prefix { Ok(()) } else { volume.discard_unfinished(block, generation) }
        };
        // If this fails, the comparison of the inventory with the replicated state finds the leftover.
        let _ = on_disk(&self.volume, end).await;
    }

    async fn write(&mut self, mut data: Bytes) -> Result<(), (Code, String)> {
        if let Some(encryptor) = &mut self.encryptor {
            let mut ciphertext = BytesMut::from(data);
            encryptor.encrypt(&mut ciphertext);
            data = ciphertext.freeze();
        }
        self.store(packet(self.block, self.written, data)).await
    }

    async fn store(&mut self, packet: Packet) -> Result<(), (Code, String)> {
        let block = self.block;
        let generation = self.generation;
        let length = packet.data.len() as u64;
        self.checksum.update(&packet.words);
        self.written += length;
        on_disk(&self.volume, move |volume| volume.append(block, generation, &[packet])).await
    }
}

/// Returns whether the volume has a complete and durable replica.
fn confirm_intact(volume: &Volume, block: BlockId, generation: GenStamp, length: ByteSize) -> Result<bool, StoreError> {
    match volume.verify(block, generation, length) {
        // An interrupted attempt may have renamed the file without syncing the directory.
        Ok(()) => volume.sync_final(block, generation).map(|()| true),
        Err(error) if error.disk_error() == Some(DiskErrorKind::Resources) => Err(error),
        Err(_) => Ok(false),
    }
}

/// Builds a packet with new checksums, because its chunk boundaries may differ from the source's boundaries.
fn packet(block: BlockId, offset: u64, data: Bytes) -> Packet {
    let mut checksums = Vec::with_capacity(4 * data.len().div_ceil(CHUNK));
    append_words(block, offset / CHUNK as u64, &data, &mut checksums);
    Packet { sequence: 0, offset: BlockOffset::new(offset), flags: Flags::NONE, words: checksums.into(), data }
}

async fn on_disk<T: Send + 'static>(
    volume: &Arc<Volume>,
    work: impl FnOnce(&Volume) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, (Code, String)> {
    let job_volume = Arc::clone(volume);
    match volume.disk.run(move || work(&job_volume)).await {
        Ok(result) => result.map_err(|error| (error.code(), error.to_string())),
        Err(error) => Err((Code::Io, error.to_string())),
    }
}
