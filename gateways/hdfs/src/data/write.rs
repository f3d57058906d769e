//! Receives the packets of a block, and acknowledges them as their flushes complete.

use std::time::Duration;

use client::InodeId;

use super::DataConnection;
use super::acks::PendingAcks;
use super::tail::FileTail;
use crate::operations::checksum_format;
use crate::operations::streams::StreamTurn;
use crate::protocol::checksum;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::frames::{self, DataPacket};
use crate::protocol::messages::{BlockClaims, BlockResponse, ChunkChecksum, PacketAck, Status, WriteBlock, WriteStage};

const READ_SIZE: usize = 256 << 10;
const HEARTBEAT: i64 = -1;

/// Checks the packets of one block.
struct PacketValidator<'a> {
    checksum: ChunkChecksum,
    claims: &'a BlockClaims,
    /// Whether a packet has failed its checksum.
    is_damaged: bool,
}

impl PacketValidator<'_> {
    /// Returns the offset of a valid packet in the file, or `None` if it has no data.
    fn validate(&mut self, DataPacket { header, checksums, data }: &DataPacket) -> Result<Option<u64>> {
        if data.is_empty() || header.sequence == HEARTBEAT {
            return Ok(None);
        }
        let computed = checksum::of_chunks(self.checksum.kind(), self.checksum.chunk as usize, data);
        if !computed.flatten().eq(checksums.iter().copied()) {
            self.is_damaged = true;
            return Err(
                ExceptionClass::Io.with(format!("checksum error in packet {}; check the network", header.sequence))
            );
        }
        let offset =
            u64::try_from(header.offset).ok().filter(|offset| offset + data.len() as u64 <= self.claims.length);
        let offset = offset.ok_or_else(|| ExceptionClass::Protocol.with("a packet exceeds its block"))?;
        Ok(Some(self.claims.start.saturating_add(offset)))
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
            return Err(ExceptionClass::Protocol.with("the checksum chunk size must not be zero"));
        }
        let inode = InodeId::new(claims.inode);
        let writer = claims.grant.map_or_else(|| relay.writer(name), |grant| relay.granted_writer(name, inode, grant));
        // A fenced stream must not interrupt its successor.
        if claims.grant.is_some() && state.streams.has(inode) {
            writer.file(inode, false).await?;
        }
        if claims.start == 0 && request.stage() == WriteStage::Create {
            checksum_format::store(relay.client(), state.identity.relay.client(), inode, request.checksum).await?;
        }
        let mut tail = FileTail::new(writer, &claims, relay.client().defaults().inline_max.get());
        let turn = state.streams.take_over(inode, claims.grant).await;
        state.metrics.streams.inc();
        let mut waiting = PendingAcks::default();
        let locations = request.targets.len() + 1;
        let mut validator = PacketValidator { checksum: request.checksum, claims: &claims, is_damaged: false };
        let received = self.receive(&request, &mut validator, &mut tail, &mut waiting, &turn).await;
        if received.is_err() && self.has_responded {
            // The client removes the first location, and continues at the next one.
            let mut statuses = vec![Status::Success.into(); locations];
            statuses[0] = if validator.is_damaged { Status::ErrorChecksum } else { Status::Error }.into();
            self.writer.send_message(&PacketAck { sequence: waiting.oldest().unwrap_or(-2), statuses }).await.ok();
        }
        let finished = tail.close_stream().await;
        state.metrics.streams.dec();
        received.and(finished)
    }

    async fn receive(
        &mut self,
        request: &WriteBlock,
        validator: &mut PacketValidator<'_>,
        tail: &mut FileTail,
        waiting: &mut PendingAcks,
        turn: &StreamTurn<'_>,
    ) -> Result<()> {
        if request.stage() != WriteStage::Create {
            tail.open_stream().await?;
        }
        if request.stage() == WriteStage::CloseRecovery {
            tail.finish().await?;
            return self.respond(Status::Success, BlockResponse::default()).await;
        }
        self.respond(Status::Success, BlockResponse::default()).await?;
        self.reader.read_size = READ_SIZE;
        let stop = &self.state.stop;
        let heartbeat_timeout = self.state.settings().stream_timeout.max(self.state.settings().idle_timeout);
        let locations = request.targets.len() + 1;
        let mut interrupted = std::pin::pin!(stop.run_until_cancelled(turn.replaced.cancelled()));
        loop {
            let flush_delay = waiting.flush_delay(self.reader.has_buffered_input(), tail.collects_first_block());
            if flush_delay == Some(Duration::ZERO) {
                waiting.cover_all(tail.start_flush(waiting.needs_sync()).await?);
                continue;
            }
            let timeout = flush_delay.unwrap_or(heartbeat_timeout);
            let packet = tokio::select! {
                biased;
                _ = &mut interrupted => return Err(ExceptionClass::Io.with("the gateway is stopping, or a newer stream has replaced this one")),
                flushed = waiting.next_flushed(), if waiting.is_flushing() => {
                    self.acknowledge(flushed?, locations).await?;
                    continue;
                }
                () = turn.commit_requested.notified() => {
                    tail.commit().await?;
                    continue;
                }
                packet = self.reader.next(frames::packet), if waiting.has_capacity() => {
                    packet?.ok_or_else(|| ExceptionClass::Io.with("the client closed the connection within a block"))?
                }
                () = tokio::time::sleep(timeout), if !waiting.is_flushing() => {
                    if flush_delay.is_none() {
                        return Err(ExceptionClass::Io.with("the client has sent no heartbeat within stream_timeout"));
                    }
                    waiting.cover_all(tail.start_flush(waiting.needs_sync()).await?);
                    continue;
                }
            };
            waiting.push(packet.header);
            if let Some(offset) = validator.validate(&packet)? {
                self.state.metrics.record_write(&validator.claims.user, packet.data.len());
                if let Some(flush) = tail.write(offset, &packet.data, waiting.needs_sync()).await? {
                    waiting.cover_earlier(flush);
                }
            }
            if packet.header.is_last {
                break;
            }
        }
        if waiting.needs_sync() {
            tail.start_flush(true).await?.await?;
        }
        tail.finish().await?;
        self.acknowledge(waiting.take_all(), locations).await
    }

    async fn acknowledge(&mut self, sequences: Vec<i64>, locations: usize) -> Result<()> {
        let ack = |sequence| PacketAck { sequence, statuses: vec![Status::Success.into(); locations] };
        let acks: Vec<u8> = sequences
            .into_iter()
            .flat_map(|sequence| prost::Message::encode_length_delimited_to_vec(&ack(sequence)))
            .collect();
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
            let mut validator = PacketValidator { checksum, claims: &claims, is_damaged: false };
            assert_eq!(validator.validate(&packet).map_err(|error| error.class), expected, "packet {sequence}");
            assert_eq!(validator.is_damaged, checksums != CRC);
        }
    }
}
