//! Sends a range of a block, or its checksum.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes, BytesMut};
use client::{Client, FileReader, InodeId, Place};

use super::DataConnection;
use crate::operations::checksum_format;
use crate::operations::paths::place;
use crate::protocol::checksum::{self, BlockDigest, ChecksumFormat};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::frames;
use crate::protocol::messages::{
    BlockChecksum, BlockChecksumOptions, BlockChecksumType, BlockClaims, BlockHeader, BlockResponse, ChecksumBlock,
    ChecksumType, ChunkChecksum, PacketHeader, ReadBlock, ReadInfo, ReadStatus, Status,
};

/// The longest chunk that all clients accept.
const CHUNK: usize = 4096;
/// The time for which reads with the same token on a connection reuse the open file.
const REUSE_TIME: Duration = Duration::from_secs(1);

/// A block that is open for reading.
pub(super) struct OpenBlock {
    header: BlockHeader,
    claims: BlockClaims,
    /// Acts for the user of the token.
    client: Client,
    file: FileReader,
    opened_at: Instant,
}

impl OpenBlock {
    /// Returns the range of the file for a range of the block, which the file must still have.
    fn range(&self, offset: u64, end: u64) -> Result<Range<u64>> {
        file_range(&self.claims, self.file.attributes().length.get(), offset, end)
    }
}

fn file_range(claims: &BlockClaims, file_length: u64, offset: u64, end: u64) -> Result<Range<u64>> {
    let start = claims.start;
    if offset > end || end > claims.length || start + end > file_length {
        return Err(
            ExceptionClass::Io.with(format!("the range {offset}..{end} exceeds the block, or the file was truncated"))
        );
    }
    Ok(start + offset..start + end)
}

fn select(file: &mut FileReader, range: Range<u64>) {
    file.limit(range.end);
    file.seek(range.start);
}

/// Computes the checksum of a range of a file, treating the range as one block.
pub(crate) async fn digest(
    file: &mut FileReader,
    range: Range<u64>,
    kind: BlockChecksumType,
    format: ChecksumFormat,
) -> Result<Vec<u8>> {
    let mut digest = BlockDigest::new(kind, format);
    select(file, range);
    while let Some(chunk) = file.next_chunk().await? {
        digest.update(&chunk);
    }
    Ok(digest.finish())
}

impl DataConnection<'_> {
    async fn open(&mut self, header: BlockHeader) -> Result<OpenBlock> {
        if let Some(block) =
            self.last_read.take().filter(|last| last.header == header && last.opened_at.elapsed() < REUSE_TIME)
        {
            return Ok(block);
        }
        let (claims, relay) = self.authorize(&header).await?;
        if claims.writer.is_some() {
            return Err(ExceptionClass::InvalidToken.with("the block token is not for reading"));
        }
        let file = match &claims.content {
            Some(content) => relay.open_content(content).await?,
            None => {
                let target =
                    claims.path.as_deref().map_or_else(|| Ok(Place::from(InodeId::new(claims.inode))), place)?;
                relay.open_flushed(target, claims.start.saturating_add(claims.length)).await?
            }
        };
        Ok(OpenBlock {
            file: file.with_local_reads_on_demand(),
            header,
            claims,
            client: relay.client().clone(),
            opened_at: Instant::now(),
        })
    }

    /// Returns whether the client has read everything and keeps the connection.
    pub(super) async fn read_block(&mut self, request: ReadBlock) -> Result<bool> {
        let kind = if request.send_checksums.unwrap_or(true) { ChecksumType::Crc32c } else { ChecksumType::None };
        let mut block = self.open(request.header.base).await?;
        let end = block.range(request.offset, request.offset.saturating_add(request.length))?.end - block.claims.start;
        let offset = request.offset - request.offset % CHUNK as u64;
        let available = block.claims.length.min(block.file.attributes().length.get() - block.claims.start);
        let range = block.range(offset, end.next_multiple_of(CHUNK as u64).min(available))?;
        select(&mut block.file, range);
        // Read the first chunk before responding, so that a read error reaches the client.
        let first = block.file.next_chunk().await?;
        let read = ReadInfo { checksum: ChunkChecksum { kind: kind.into(), chunk: CHUNK as u32 }, offset };
        self.respond(Status::Success, BlockResponse { read: Some(read), ..BlockResponse::default() }).await?;
        let mut sender = PacketSender { kind, offset, sequence: 0, partial: BytesMut::new() };
        let mut next = first;
        while let Some(bytes) = next {
            // A client that seeks closes the connection.
            if self.send_packets(&block.claims.user, sender.push(bytes)).await.is_err() {
                return Ok(false);
            }
            next = block.file.next_chunk().await?;
        }
        let is_sent = self.send_packets(&block.claims.user, sender.finish()).await.is_ok();
        self.last_read = Some(block);
        let timeout = self.state.settings().idle_timeout;
        Ok(is_sent && self.reader.expect(frames::message::<ReadStatus>, timeout).await.is_ok())
    }

    async fn send_packets(&mut self, user: &str, packets: Vec<(Vec<u8>, Bytes)>) -> Result<()> {
        for (head, data) in packets {
            self.state.metrics.record_read(user, data.len());
            self.writer.send((&head[..]).chain(data)).await?;
        }
        Ok(())
    }

    pub(super) async fn checksum_block(&mut self, request: ChecksumBlock) -> Result<()> {
        let kind = request.options.unwrap_or_default().kind();
        let length = request.header.block.length();
        let mut block = self.open(request.header).await?;
        let range = block.range(0, length.min(block.claims.length))?;
        let format = checksum_format::load(&block.client, block.file.attributes().inode).await?;
        let checksum = BlockChecksum {
            chunk: format.chunk,
            chunks: (range.end - range.start).div_ceil(format.chunk.into()),
            value: digest(&mut block.file, range, kind, format).await?,
            kind: Some(format.kind.into()),
            options: Some(BlockChecksumOptions { kind: Some(kind.into()) }),
        };
        self.respond(Status::Success, BlockResponse { block_checksum: Some(checksum), ..BlockResponse::default() })
            .await
    }
}

/// Cuts bytes into packets of whole chunks, and copies only a chunk that lies in two pieces. A packet is its head and its data.
struct PacketSender {
    kind: ChecksumType,
    offset: u64,
    sequence: i64,
    partial: BytesMut,
}

impl PacketSender {
    fn push(&mut self, mut bytes: Bytes) -> Vec<(Vec<u8>, Bytes)> {
        let mut pieces = Vec::new();
        if !self.partial.is_empty() {
            self.partial.extend_from_slice(&bytes.split_to(bytes.len().min(CHUNK - self.partial.len())));
            pieces.extend((self.partial.len() == CHUNK).then(|| self.partial.split().freeze()));
        }
        pieces.push(bytes.split_to(bytes.len() - bytes.len() % CHUNK));
        self.partial.extend_from_slice(&bytes);
        pieces.into_iter().filter(|data| !data.is_empty()).map(|data| self.packet(data)).collect()
    }

    /// Returns the last partial chunk, and the empty packet that ends the range.
    fn finish(mut self) -> Vec<(Vec<u8>, Bytes)> {
        let rest = Some(self.partial.split().freeze()).filter(|rest| !rest.is_empty());
        rest.into_iter().chain([Bytes::new()]).map(|data| self.packet(data)).collect()
    }

    fn packet(&mut self, data: Bytes) -> (Vec<u8>, Bytes) {
        let offset = self.offset as i64;
        let length = data.len() as i32;
        let header = PacketHeader { offset, sequence: self.sequence, is_last: data.is_empty(), length, sync: None };
        let checksums: Vec<u8> = checksum::of_chunks(self.kind, CHUNK, &data).flatten().collect();
        (self.offset, self.sequence) = (self.offset + data.len() as u64, self.sequence + 1);
        (frames::packet_head(&header, &checksums), data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unaligned_pieces_become_whole_chunks() {
        let content = Bytes::from_iter((0..20_000_u32).map(|index| index as u8));
        let mut sender = PacketSender { kind: ChecksumType::Crc32c, offset: 0, sequence: 0, partial: BytesMut::new() };
        let mut packets: Vec<_> = [0..10, 10..20, 20..9000, 9000..20_000]
            .into_iter()
            .flat_map(|range| sender.push(content.slice(range)))
            .collect();
        packets.extend(sender.finish());
        assert_eq!(packets.iter().map(|(_, data)| data.len()).collect::<Vec<_>>(), [4096, 4096, 4096, 4096, 3616, 0]);
        assert_eq!(packets.iter().flat_map(|(_, data)| data.to_vec()).collect::<Vec<_>>(), content);
    }

    #[test]
    fn read_stays_within_its_block_and_the_file() {
        let claims = BlockClaims { start: 100, length: 50, ..BlockClaims::default() };
        for (file_length, offset, end, expected) in [
            (150, 10, 50, Some(110..150)),
            (149, 10, 50, None),
            (999, 10, 51, None),
            (999, 11, 10, None),
            (999, 0, u64::MAX, None),
        ] {
            assert_eq!(
                file_range(&claims, file_length, offset, end).ok(),
                expected,
                "{offset}..{end} of {file_length}"
            );
        }
    }
}
