//! Receives a block and appends it to its file.
//!
//! `hflush` has no flag: the client waits for its acknowledgements. So each one follows a flush, which many packets can share. The
//! flush involves only the datanodes, and the stream commits its length in the background.

use std::time::Duration;

use bytes::Bytes;
use client::{Code, FileWriter, InodeId, NamedWriter};

use super::DataConnection;
use crate::operations::streams::StreamTurn;
use crate::protocol::checksum;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::frames::{self, DataPacket};
use crate::protocol::messages::{BlockClaims, BlockResponse, ChunkChecksum, PacketAck, Status, WriteBlock, WriteStage};

/// Half of the packets that Hadoop's client sends without an acknowledgement.
const PACKETS_PER_FLUSH: usize = 40;
/// The minimum size of a full packet. A shorter one indicates that the client has flushed.
const FULL_PACKET: usize = 32 << 10;
/// The time to wait for another packet after a full one.
const BATCH_DELAY: Duration = Duration::from_millis(2);
const READ_SIZE: usize = 256 << 10;
const HEARTBEAT: i64 = -1;

/// The end of a file, to which packets are appended.
struct FileTail {
    writer: NamedWriter,
    inode: InodeId,
    /// The length of the file, with the bytes that are not flushed.
    end: u64,
    inline_max: u64,
    /// The block stream, which is opened once the file is too large to be inline.
    stream: Option<FileWriter>,
}

impl FileTail {
    async fn stream(&mut self) -> Result<&mut FileWriter> {
        let stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.writer.stream(self.inode).await?,
        };
        self.end = stream.position();
        Ok(self.stream.insert(stream))
    }

    /// Appends the part of `data` that the file lacks. Clients repeat a partial chunk after a flush, and packets after a failure.
    async fn write(&mut self, offset: u64, data: Bytes) -> Result<()> {
        let end = offset + data.len() as u64;
        if self.stream.is_none() && offset <= self.end && end <= self.inline_max {
            match self.writer.write_inline(self.inode, offset, data.clone()).await {
                Err(error) if matches!(error.code(), Code::StoredOtherwise | Code::TooLarge | Code::LeaseLost) => {}
                written => return Ok(written.map(|()| self.end = self.end.max(end))?),
            }
        }
        let stream = self.stream().await?;
        let gap = || ExceptionClass::Io.with(format!("a packet begins at {offset}, behind the end of the file"));
        let known = stream.position().checked_sub(offset).ok_or_else(gap)?;
        Ok(stream.write_all(data.get(known as usize..).unwrap_or_default()).await?)
    }

    async fn flush(&mut self, sync: bool) -> Result<()> {
        let Some(stream) = &mut self.stream else { return Ok(()) };
        Ok(stream.flush_replicas(sync).await?)
    }

    async fn commit(&mut self) -> Result<()> {
        let Some(stream) = &mut self.stream else { return Ok(()) };
        Ok(stream.flush().await?)
    }

    /// Commits the block and returns the lease to the writer.
    async fn finish(&mut self) -> Result<()> {
        let Some(stream) = self.stream.take() else { return Ok(()) };
        Ok(stream.close().await.map(drop)?)
    }
}

/// The packets that wait for their acknowledgements.
#[derive(Default)]
struct PendingAcks {
    sequences: Vec<i64>,
    sync: bool,
    is_damaged: bool,
}

impl PendingAcks {
    /// Queues the acknowledgement of a packet and validates it. Returns its offset in the file and its data, if any.
    fn admit(
        &mut self,
        DataPacket { header, checksums, data }: DataPacket,
        checksum: ChunkChecksum,
        claims: &BlockClaims,
    ) -> Result<Option<(u64, Bytes)>> {
        self.sequences.push(header.sequence);
        self.sync |= header.sync();
        if data.is_empty() || header.sequence == HEARTBEAT {
            return Ok(None);
        }
        if !checksum::of_chunks(checksum.kind(), checksum.chunk as usize, &data).flatten().eq(checksums) {
            self.is_damaged = true;
            return Err(
                ExceptionClass::Io.with(format!("checksum error in packet {}; check the network", header.sequence))
            );
        }
        let offset = u64::try_from(header.offset).ok().filter(|offset| offset + data.len() as u64 <= claims.length);
        let offset = offset.ok_or_else(|| ExceptionClass::Protocol.with("a packet exceeds its block"))?;
        Ok(Some((claims.start.saturating_add(offset), data)))
    }
}

impl DataConnection<'_> {
    pub(super) async fn write_block(&mut self, request: WriteBlock) -> Result<()> {
        let state = self.state;
        let (claims, relay) = self.authorize(&request.header.base).await?;
        let name = claims
            .writer
            .as_deref()
            .ok_or_else(|| ExceptionClass::InvalidToken.with("the block token is not for writing"))?;
        if request.stage() == WriteStage::Create && request.targets.is_empty() && claims.locations > 1 {
            let message = "a block cannot be sent to each of its locations; set hbase.wal.provider=filesystem, or write_locations = 1";
            return Err(ExceptionClass::Unsupported.with(message));
        }
        if request.checksum.chunk == 0 {
            return Err(ExceptionClass::Protocol.with("the chunks of checksums cannot be empty"));
        }
        let inode = InodeId::new(claims.inode);
        let inline_max = relay.client().defaults().inline_max.get().min(claims.length);
        let writer = claims.grant.map_or_else(|| relay.writer(name), |grant| relay.granted_writer(name, inode, grant));
        // A fenced stream must not interrupt its successor.
        if claims.grant.is_some() && state.streams.has(inode) {
            writer.file(inode, false).await?;
        }
        let mut tail = FileTail { writer, inode, end: claims.start, inline_max, stream: None };
        let turn = state.streams.take_over(inode, claims.grant).await;
        state.metrics.streams.inc();
        let mut waiting = PendingAcks::default();
        let locations = request.targets.len() + 1;
        let received = self.receive(&request, &claims, &mut tail, &mut waiting, &turn).await;
        if received.is_err() && self.has_responded {
            // The client removes the first location, and continues at the next one.
            let mut statuses = vec![Status::Success.into(); locations];
            statuses[0] = if waiting.is_damaged { Status::ErrorChecksum } else { Status::Error }.into();
            self.writer
                .send_message(&PacketAck { sequence: waiting.sequences.first().copied().unwrap_or(-2), statuses })
                .await
                .ok();
        }
        let finished = tail.finish().await;
        state.metrics.streams.dec();
        received.and(finished)
    }

    async fn receive(
        &mut self,
        request: &WriteBlock,
        claims: &BlockClaims,
        tail: &mut FileTail,
        waiting: &mut PendingAcks,
        turn: &StreamTurn<'_>,
    ) -> Result<()> {
        if request.stage() != WriteStage::Create {
            tail.stream().await?;
        }
        if request.stage() == WriteStage::CloseRecovery {
            tail.finish().await?;
            return self.respond(Status::Success, BlockResponse::default()).await;
        }
        self.respond(Status::Success, BlockResponse::default()).await?;
        self.reader.read_size = READ_SIZE;
        let stop = &self.state.stop;
        let locations = request.targets.len() + 1;
        let mut interrupted = std::pin::pin!(stop.run_until_cancelled(turn.replaced.cancelled()));
        loop {
            let timeout = if waiting.sequences.is_empty() { self.state.settings().idle_timeout } else { BATCH_DELAY };
            let packet = tokio::select! {
                _ = &mut interrupted => return Err(ExceptionClass::Io.with("the gateway stops, or a newer stream has replaced this one")),
                () = turn.commit_requested.notified() => {
                    tail.commit().await?;
                    continue;
                }
                packet = tokio::time::timeout(timeout, self.reader.next(frames::packet)) => packet,
            };
            let packet = match packet {
                Ok(packet) => {
                    packet?.ok_or_else(|| ExceptionClass::Io.with("the client closed the connection within a block"))?
                }
                Err(_) if waiting.sequences.is_empty() => {
                    return Err(ExceptionClass::Io.with("the client sends no heartbeats"));
                }
                Err(_) => {
                    self.acknowledge(tail, waiting, locations).await?;
                    continue;
                }
            };
            let is_last = packet.header.is_last;
            let is_full = packet.data.len() >= FULL_PACKET;
            self.store(packet, request.checksum, claims, tail, waiting).await?;
            if is_last {
                if waiting.sync {
                    tail.flush(true).await?;
                }
                tail.finish().await?;
                return self.acknowledge(tail, waiting, locations).await;
            }
            let expects_more = (is_full && !waiting.sync) || self.reader.has_buffered_input();
            if !expects_more || waiting.sequences.len() >= PACKETS_PER_FLUSH {
                self.acknowledge(tail, waiting, locations).await?;
            }
        }
    }

    async fn store(
        &mut self,
        packet: DataPacket,
        checksum: ChunkChecksum,
        claims: &BlockClaims,
        tail: &mut FileTail,
        waiting: &mut PendingAcks,
    ) -> Result<()> {
        let Some((offset, data)) = waiting.admit(packet, checksum, claims)? else { return Ok(()) };
        self.state.metrics.written_bytes.inc_by(data.len() as u64);
        tail.write(offset, data).await
    }

    async fn acknowledge(&mut self, tail: &mut FileTail, waiting: &mut PendingAcks, locations: usize) -> Result<()> {
        tail.flush(waiting.sync).await?;
        let ack = |sequence| PacketAck { sequence, statuses: vec![Status::Success.into(); locations] };
        let sequences = std::mem::take(waiting).sequences.into_iter();
        let acks: Vec<u8> =
            sequences.flat_map(|sequence| prost::Message::encode_length_delimited_to_vec(&ack(sequence))).collect();
        self.writer.send(&acks[..]).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::messages::{ChecksumType, PacketHeader};

    #[test]
    fn packet_must_be_intact_and_within_its_block() {
        const CRC: &[u8] = b"\xe3\x06\x92\x83";
        let claims = BlockClaims { start: 100, length: 10, ..BlockClaims::default() };
        let checksum = ChunkChecksum { kind: ChecksumType::Crc32c.into(), chunk: 512 };
        for (sequence, offset, checksums, expected) in [
            (0, 1, CRC, Ok(Some(101))),
            (1, 2, CRC, Err(ExceptionClass::Protocol)),
            (2, -1, CRC, Err(ExceptionClass::Protocol)),
            (3, 0, b"bad!", Err(ExceptionClass::Io)),
            (4, 0, b"", Err(ExceptionClass::Io)),
            (HEARTBEAT, 0, CRC, Ok(None)),
        ] {
            let header = PacketHeader { offset, sequence, is_last: false, length: 9, sync: None };
            let packet = DataPacket { header, checksums: checksums.into(), data: "123456789".into() };
            let mut waiting = PendingAcks::default();
            let admitted = waiting.admit(packet, checksum, &claims).map_err(|error| error.class);
            assert_eq!(admitted.map(|data| data.map(|(offset, _)| offset)), expected, "packet {sequence}");
            assert_eq!((waiting.sequences, waiting.is_damaged), (vec![sequence], checksums != CRC));
        }
    }

    /// Checks invariant 2: packets share a flush, so a later one must not clear the flag.
    #[test]
    fn sync_flag_holds_for_the_whole_batch() {
        let mut waiting = PendingAcks::default();
        for (sync, expected) in [(None, false), (Some(true), true), (Some(false), true)] {
            let header = PacketHeader { sync, ..PacketHeader::default() };
            let packet = DataPacket { header, checksums: Bytes::new(), data: Bytes::new() };
            assert_eq!(waiting.admit(packet, ChunkChecksum::default(), &BlockClaims::default()), Ok(None));
            assert_eq!(waiting.sync, expected);
        }
    }
}
