//! Encodes and decodes frames. See `docs/formats/transfer.md`.
//!
//! A frame is a header of [`HEADER`] bytes and a body: a control message, a packet (of a write) or a piece (of a read).
//! Numbers are little-endian.

use bytes::{Bytes, BytesMut};
use types::checksum::{self, CHUNK, chunks_in};
use types::{BlockOffset, Code};

use crate::Control;

/// The size of a frame header in bytes: magic (2), version (1), kind (1), body length (4), CRC-32 of the body's head
/// (4), and CRC-32 of the preceding header bytes (4).
pub const HEADER: usize = 16;
/// The maximum number of data bytes in a packet or a piece.
pub const MAX_DATA: usize = 1 << 20;
/// The maximum size of a control message in bytes.
pub const MAX_CONTROL: usize = 64 << 10;
/// The maximum size of any frame body in bytes.
pub const MAX_BODY: usize = PACKET_HEAD + 4 * (MAX_DATA / CHUNK) + MAX_DATA;

const MAGIC: [u8; 2] = *b"As";
const VERSION: u8 = 2;
/// The number of header bytes that the header checksum covers.
const HEADER_CRC_OFFSET: usize = 12;
/// The size of a packet's head: sequence (8), offset (8), data length (4), flags (1), zeros (3).
const PACKET_HEAD: usize = 24;
/// The size of a piece's head: offset (8), data length (4), zeros (4).
const PIECE_HEAD: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameKind {
    Control,
    Packet,
    Piece,
}

impl FrameKind {
    const fn number(self) -> u8 {
        match self {
            Self::Control => 1,
            Self::Packet => 2,
            Self::Piece => 3,
        }
    }

    /// Returns the number of body bytes that the header's checksum covers: all but the data and its checksums, which
    /// verify each other.
    const fn head(self, body: usize) -> usize {
        match self {
            Self::Control => body,
            Self::Packet => PACKET_HEAD,
            Self::Piece => PIECE_HEAD,
        }
    }

    const fn body_limits(self) -> (usize, usize) {
        match self {
            Self::Control => (1, MAX_CONTROL),
            Self::Packet => (PACKET_HEAD, MAX_BODY),
            Self::Piece => (PIECE_HEAD, PIECE_HEAD + 4 * (MAX_DATA / CHUNK) + MAX_DATA),
        }
    }
}

/// The reason why bytes are not a valid frame. The connection is unusable afterwards.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("not a transfer frame: it begins with {found:02x?}")]
    Magic { found: [u8; 2] },
    #[error("unknown frame version {found}; this side supports {VERSION}")]
    Version { found: u8 },
    #[error("unknown frame kind {found}")]
    Kind { found: u8 },
    #[error("a frame header was damaged in transit")]
    DamagedHeader,
    #[error("a {kind:?} frame was damaged in transit")]
    DamagedHead { kind: FrameKind },
    #[error("a {kind:?} frame has a body of {length} bytes")]
    Length { kind: FrameKind, length: usize },
    #[error("cannot decode a control message: {reason}")]
    Control { reason: String },
    #[error("a {kind:?} frame announces {data} bytes of data in a body of {body} bytes")]
    Data { kind: FrameKind, data: usize, body: usize },
    #[error("a {kind:?} frame with data starts at {offset}, which is not the start of a chunk")]
    Unaligned { kind: FrameKind, offset: u64 },
    #[error("a {kind:?} frame ends beyond the maximum offset")]
    Overflow { kind: FrameKind },
    #[error("a packet has unknown flags {found:#04x}")]
    Flags { found: u8 },
    #[error("reserved bytes of a {kind:?} frame are not zero")]
    Reserved { kind: FrameKind },
}

impl FrameError {
    /// Returns the error code, which distinguishes another protocol, damage in transit, and an invalid frame.
    pub fn code(&self) -> Code {
        match self {
            Self::Magic { .. } | Self::Version { .. } => Code::Incompatible,
            Self::DamagedHeader | Self::DamagedHead { .. } => Code::Corrupt,
            // The checksums match, so the peer has sent the frame like this.
            Self::Kind { .. }
            | Self::Length { .. }
            | Self::Control { .. }
            | Self::Data { .. }
            | Self::Unaligned { .. }
            | Self::Overflow { .. }
            | Self::Flags { .. }
            | Self::Reserved { .. } => Code::InvalidArgument,
        }
    }
}

/// The fixed-size header of a frame, which gives the length of its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    pub kind: FrameKind,
    /// The length of the body in bytes, within the limits of its kind.
    pub length: usize,
    /// The CRC-32 of the head of the body.
    head: u32,
}

impl Header {
    /// Encodes the header for a body of `length` bytes that begins with `head`.
    fn encode(kind: FrameKind, length: usize, head: &[u8]) -> [u8; HEADER] {
        let (min, max) = kind.body_limits();
        assert!((min..=max).contains(&length), "invalid length {length} for a {kind:?} body");
        let mut bytes = [0; HEADER];
        bytes[..2].copy_from_slice(&MAGIC);
        bytes[2] = VERSION;
        bytes[3] = kind.number();
        bytes[4..8].copy_from_slice(&(length as u32).to_le_bytes());
        bytes[8..HEADER_CRC_OFFSET].copy_from_slice(&crc32fast::hash(head).to_le_bytes());
        let header_crc = crc32fast::hash(&bytes[..HEADER_CRC_OFFSET]);
        bytes[HEADER_CRC_OFFSET..].copy_from_slice(&header_crc.to_le_bytes());
        bytes
    }

    /// Returns the offset of the data in the body of a well-formed frame. A control frame has no data.
    pub fn data_offset(self) -> usize {
        let head = self.kind.head(self.length);
        head + 4 * (self.length - head).div_ceil(CHUNK + 4)
    }

    pub fn decode(bytes: &[u8; HEADER]) -> Result<Self, FrameError> {
        let [m0, m1, version, kind, ..] = *bytes;
        // Check these before the checksum, so that another protocol or version is not reported as damage.
        if [m0, m1] != MAGIC {
            return Err(FrameError::Magic { found: [m0, m1] });
        }
        if version != VERSION {
            return Err(FrameError::Version { found: version });
        }
        if u32_at(bytes, HEADER_CRC_OFFSET) != crc32fast::hash(&bytes[..HEADER_CRC_OFFSET]) {
            return Err(FrameError::DamagedHeader);
        }
        let kind = match kind {
            1 => FrameKind::Control,
            2 => FrameKind::Packet,
            3 => FrameKind::Piece,
            found => return Err(FrameError::Kind { found }),
        };
        let length = u32_at(bytes, 4) as usize;
        let (min, max) = kind.body_limits();
        if !(min..=max).contains(&length) {
            return Err(FrameError::Length { kind, length });
        }
        Ok(Self { kind, length, head: u32_at(bytes, 8) })
    }
}

/// The actions that a packet requests in addition to storing its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flags(u8);

impl Flags {
    pub const NONE: Self = Self(0);
    /// Once the packet is acknowledged, all bytes up to its end are visible to new readers.
    pub const FLUSH: Self = Self(1);
    /// Once the packet is acknowledged, all bytes up to its end are durable on every hop.
    pub const SYNC: Self = Self(2);
    /// The packet is the last one of the block.
    pub const FINISH: Self = Self(4);
    const ALL: u8 = 7;

    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// Consecutive chunks of a block that a writer sends through a pipeline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packet {
    /// The number of the packet, consecutive from 0 in each pipeline.
    pub sequence: u64,
    /// The offset of the data, which is a chunk boundary. For an empty packet, the length of the block.
    pub offset: BlockOffset,
    pub flags: Flags,
    /// The checksums, four bytes per chunk.
    pub words: Bytes,
    pub data: Bytes,
}

/// Consecutive chunks of a block that a datanode sends to a reader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadPiece {
    /// The offset of the data, which is a chunk boundary.
    pub offset: BlockOffset,
    /// The checksums, four bytes per chunk.
    pub words: Bytes,
    pub data: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    Control(Control),
    Packet(Packet),
    Piece(ReadPiece),
}

impl Packet {
    /// Returns the length of the block including this packet.
    pub fn end(&self) -> u64 {
        self.offset.get() + self.data.len() as u64
    }

    /// Encodes the frame header and the packet head, which precede the checksums and the data.
    pub fn head(&self) -> [u8; HEADER + PACKET_HEAD] {
        let mut bytes = [0; HEADER + PACKET_HEAD];
        let (header, head) = bytes.split_at_mut(HEADER);
        head[..8].copy_from_slice(&self.sequence.to_le_bytes());
        head[8..16].copy_from_slice(&self.offset.get().to_le_bytes());
        head[16..20].copy_from_slice(&(self.data.len() as u32).to_le_bytes());
        head[20] = self.flags.0;
        let body = PACKET_HEAD + self.words.len() + self.data.len();
        header.copy_from_slice(&Header::encode(FrameKind::Packet, body, head));
        bytes
    }

    /// Verifies the data against its checksums. The packet must have one per chunk, as every decoded packet does.
    pub fn verify(&self, block: types::BlockId) -> Result<(), checksum::Mismatch> {
        checksum::verify(block, self.offset.get() / CHUNK as u64, &self.data, &self.words)
    }
}

impl ReadPiece {
    pub fn end(&self) -> u64 {
        self.offset.get() + self.data.len() as u64
    }

    /// Encodes the frame header and the head for a piece with `data` bytes of data.
    pub fn head(offset: BlockOffset, data: usize) -> [u8; HEADER + PIECE_HEAD] {
        let mut bytes = [0; HEADER + PIECE_HEAD];
        let (header, head) = bytes.split_at_mut(HEADER);
        head[..8].copy_from_slice(&offset.get().to_le_bytes());
        head[8..12].copy_from_slice(&(data as u32).to_le_bytes());
        let body = PIECE_HEAD + 4 * chunks_in(data as u64) as usize + data;
        header.copy_from_slice(&Header::encode(FrameKind::Piece, body, head));
        bytes
    }

    /// Verifies the data against its checksums.
    pub fn verify(&self, block: types::BlockId) -> Result<(), checksum::Mismatch> {
        checksum::verify(block, self.offset.get() / CHUNK as u64, &self.data, &self.words)
    }
}

impl Control {
    /// Encodes the message as a complete frame.
    ///
    /// # Panics
    /// If the message exceeds [`MAX_CONTROL`]. The limits on pipelines and failure messages keep it far below that.
    pub fn to_frame(&self) -> Bytes {
        let body = minicbor::to_vec(self).expect("writing to memory does not fail");
        let mut frame = BytesMut::with_capacity(HEADER + body.len());
        frame.extend_from_slice(&Header::encode(FrameKind::Control, body.len(), &body));
        frame.extend_from_slice(&body);
        frame.freeze()
    }
}

/// Decodes the body of a frame without copying its data.
///
/// # Panics
/// If the length of `body` differs from that in the header.
pub fn decode_body(header: Header, body: Bytes) -> Result<Frame, FrameError> {
    let Header { kind, length, head } = header;
    assert_eq!(length, body.len(), "the caller has read the whole body");
    if crc32fast::hash(&body[..kind.head(length)]) != head {
        return Err(FrameError::DamagedHead { kind });
    }
    match kind {
        FrameKind::Control => decode_control(&body).map(Frame::Control),
        FrameKind::Packet => {
            let flags = body[20];
            if flags & !Flags::ALL != 0 {
                return Err(FrameError::Flags { found: flags });
            }
            if body[21..PACKET_HEAD] != [0; 3] {
                return Err(FrameError::Reserved { kind: FrameKind::Packet });
            }
            let (offset, checksums, data) = split_data_frame(FrameKind::Packet, &body, 8, PACKET_HEAD)?;
            Ok(Frame::Packet(Packet {
                sequence: u64_at(&body, 0),
                offset,
                flags: Flags(flags),
                words: checksums,
                data,
            }))
        }
        FrameKind::Piece => {
            if body[12..PIECE_HEAD] != [0; 4] {
                return Err(FrameError::Reserved { kind: FrameKind::Piece });
            }
            let (offset, checksums, data) = split_data_frame(FrameKind::Piece, &body, 0, PIECE_HEAD)?;
            Ok(Frame::Piece(ReadPiece { offset, words: checksums, data }))
        }
    }
}

/// Removes the first frame from `buffer`. Returns `None` and consumes nothing if the frame is incomplete.
pub fn decode(buffer: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
    let Some(header) = buffer.first_chunk::<HEADER>() else {
        return Ok(None);
    };
    let header = Header::decode(header)?;
    if buffer.len() < HEADER + header.length {
        return Ok(None);
    }
    let body = buffer.split_to(HEADER + header.length).freeze().slice(HEADER..);
    decode_body(header, body).map(Some)
}

fn decode_control(body: &[u8]) -> Result<Control, FrameError> {
    let mut decoder = minicbor::Decoder::new(body);
    let control = decoder.decode().map_err(|error| FrameError::Control { reason: error.to_string() })?;
    if decoder.position() != body.len() {
        return Err(FrameError::Control { reason: "trailing bytes after the message".to_owned() });
    }
    Ok(control)
}

/// Validates a data frame. Returns the offset that is stored at `position`, and the checksums and the data after `head`
/// bytes.
fn split_data_frame(
    kind: FrameKind,
    body: &Bytes,
    position: usize,
    head: usize,
) -> Result<(BlockOffset, Bytes, Bytes), FrameError> {
    let offset = u64_at(body, position);
    let length = u32_at(body, position + 8) as usize;
    let checksum_bytes = 4 * length.div_ceil(CHUNK);
    if length > MAX_DATA || head + checksum_bytes + length != body.len() {
        return Err(FrameError::Data { kind, data: length, body: body.len() });
    }
    if length > 0 && !offset.is_multiple_of(CHUNK as u64) {
        return Err(FrameError::Unaligned { kind, offset });
    }
    if offset > i64::MAX as u64 - MAX_DATA as u64 {
        return Err(FrameError::Overflow { kind });
    }
    Ok((BlockOffset::new(offset), body.slice(head..head + checksum_bytes), body.slice(head + checksum_bytes..)))
}

fn u32_at(bytes: &[u8], position: usize) -> u32 {
    u32::from_le_bytes(bytes[position..position + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], position: usize) -> u64 {
    u64::from_le_bytes(bytes[position..position + 8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests;
