//! A minimal client of `hdfs://`. Its messages are declared here, so that a change of the gateway's own does not go unnoticed.

use std::io::{Read, Write as _};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context, Result, ensure};
use integration_tests::DEADLINE;
use prost::Message;
use prost::encoding::{bytes, sfixed32, sfixed64, sint32, string, uint64};

const PROTOCOL: &str = "org.apache.hadoop.hdfs.protocol.ClientProtocol";
/// The magic, version 9, no service class, and no SASL.
const RPC_PREAMBLE: &[u8] = b"hrpc\x09\0\0";
/// Version 28 of the data transfer protocol, and the operation `READ_BLOCK`.
const READ_PREAMBLE: &[u8] = &[0, 28, 81];
/// The same version, and the operation `WRITE_BLOCK`.
const WRITE_PREAMBLE: &[u8] = &[0, 28, 80];
/// The bytes that one checksum covers.
const CHUNK: usize = 512;
/// The number of the call that carries the user of a connection.
const CONTEXT_CALL: i32 = -3;

/// A protobuf message that is built field by field.
#[derive(Debug, Clone, Default)]
pub(crate) struct Fields(Vec<u8>);

impl Fields {
    pub(crate) fn text(mut self, tag: u32, value: &str) -> Self {
        string::encode(tag, &value.to_owned(), &mut self.0);
        self
    }

    pub(crate) fn number(mut self, tag: u32, value: u64) -> Self {
        uint64::encode(tag, &value, &mut self.0);
        self
    }

    pub(crate) fn nested(self, tag: u32, value: &Self) -> Self {
        self.bytes(tag, &value.0)
    }

    fn bytes(mut self, tag: u32, value: &[u8]) -> Self {
        bytes::encode(tag, &value.to_vec(), &mut self.0);
        self
    }

    fn signed(mut self, tag: u32, value: i32) -> Self {
        sint32::encode(tag, &value, &mut self.0);
        self
    }

    fn delimited(&self) -> Vec<u8> {
        let mut encoded = Vec::new();
        prost::encoding::encode_varint(self.0.len() as u64, &mut encoded);
        encoded.extend_from_slice(&self.0);
        encoded
    }
}

#[derive(Message)]
struct ReplyHeader {
    #[prost(string, optional, tag = "4")]
    exception: Option<String>,
    #[prost(string, tag = "5")]
    message: String,
}

/// A reply whose first field is a boolean or a status.
#[derive(Message)]
pub(crate) struct NumberReply {
    #[prost(uint64, required, tag = "1")]
    pub(crate) value: u64,
}

#[derive(Message)]
struct AddBlockReply {
    #[prost(message, required, tag = "1")]
    located: LocatedBlock,
}

#[derive(Message)]
struct PacketAck {
    #[prost(uint64, repeated, tag = "2")]
    statuses: Vec<u64>,
}

#[derive(Message)]
struct LocationsReply {
    #[prost(message, required, tag = "1")]
    locations: LocatedBlocks,
}

#[derive(Clone, PartialEq, Message)]
struct LocatedBlocks {
    #[prost(message, repeated, tag = "2")]
    blocks: Vec<LocatedBlock>,
}

/// A block and its token, both as opaque as they are to Hadoop.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LocatedBlock {
    #[prost(bytes = "vec", tag = "1")]
    block: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    token: Vec<u8>,
}

/// A client of one gateway, as the user root.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HdfsClient(pub(crate) SocketAddr);

impl HdfsClient {
    /// Makes the first call of a new client.
    pub(crate) fn call<R: Message + Default>(self, method: &str, request: &Fields) -> Result<R> {
        let nanos = jiff::Timestamp::now().as_nanosecond();
        self.call_as(nanos.to_be_bytes(), method, request)
    }

    /// Makes the first call of the client with this id, or repeats it.
    pub(crate) fn call_as<R: Message + Default>(self, client: [u8; 16], method: &str, request: &Fields) -> Result<R> {
        let header = |call| Fields::default().signed(3, call).bytes(4, &client);
        let context = Fields::default().nested(2, &Fields::default().text(1, "root"));
        let name = Fields::default().text(1, method).text(2, PROTOCOL);
        let mut stream = self.connect(RPC_PREAMBLE)?;
        for messages in [&[&header(CONTEXT_CALL), &context][..], &[&header(0), &name, request]] {
            let frame: Vec<u8> = messages.iter().flat_map(|message| message.delimited()).collect();
            stream.write_all(&[&u32::try_from(frame.len())?.to_be_bytes()[..], &frame].concat())?;
        }
        stream.read_exact(&mut [0; 4])?;
        let header: ReplyHeader = read_message(&mut stream)?;
        ensure!(header.exception.is_none(), "{method}: {}: {}", header.exception(), header.message);
        read_message(&mut stream)
    }

    pub(crate) fn first_block(self, path: &str) -> Result<LocatedBlock> {
        let request = Fields::default().text(1, path).number(2, 0).number(3, 1);
        let reply: LocationsReply = self.call("getBlockLocations", &request)?;
        reply.locations.blocks.into_iter().next().with_context(|| format!("{path} has no block"))
    }

    /// Reads the first bytes of a block, as many as fit one packet.
    pub(crate) fn read(self, block: &LocatedBlock, length: usize) -> Result<Vec<u8>> {
        let base = Fields::default().bytes(1, &block.block).bytes(2, &block.token);
        let header = Fields::default().nested(1, &base);
        // Field 4 turns the checksums off, so the data follows the header of the packet.
        let request = Fields::default().nested(1, &header).number(2, 0).number(3, length as u64).number(4, 0);
        let mut stream = self.connect(&[READ_PREAMBLE, &request.delimited()].concat())?;
        let status: NumberReply = read_message(&mut stream)?;
        ensure!(status.value == 0, "the read was refused with status {}", status.value);
        let [.., high, low] = read_array::<6>(&mut stream)?;
        let header_length = usize::from(u16::from_be_bytes([high, low]));
        let mut packet = vec![0; header_length + length];
        stream.read_exact(&mut packet)?;
        Ok(packet.split_off(header_length))
    }

    /// Adds a block to an open file that has one, and returns the request of `complete` for it.
    pub(crate) fn write_second_block(self, path: &str, writer: &str, data: &[u8]) -> Result<Fields> {
        let request = Fields::default().text(1, path).text(2, writer).bytes(3, &self.first_block(path)?.block);
        let AddBlockReply { located } = self.call("addBlock", &request)?;
        let base = Fields::default().bytes(1, &located.block).bytes(2, &located.token);
        let header = Fields::default().nested(1, &base).text(2, writer);
        let crc32 = Fields::default().number(1, 1).number(2, CHUNK as u64);
        // Stage 6 creates a pipeline, here of one node.
        let request = Fields::default().nested(1, &header).number(4, 6).number(5, 1).nested(9, &crc32);
        let mut stream = self.connect(&[WRITE_PREAMBLE, &request.delimited()].concat())?;
        let status: NumberReply = read_message(&mut stream)?;
        ensure!(status.value == 0, "the write was refused with status {}", status.value);
        write_packet(&mut stream, 0, 0, data)?;
        write_packet(&mut stream, 1, data.len().try_into()?, &[])?;
        // The appended length replaces the one in the block.
        let last = Fields(located.block).number(4, data.len() as u64);
        Ok(Fields::default().text(1, path).text(2, writer).nested(3, &last))
    }

    fn connect(self, preamble: &[u8]) -> Result<TcpStream> {
        let mut stream = TcpStream::connect(self.0)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.write_all(preamble)?;
        Ok(stream)
    }
}

/// Writes a packet and reads its acknowledgement. A packet without data is the last of its block.
fn write_packet(stream: &mut TcpStream, sequence: i64, offset: i64, data: &[u8]) -> Result<()> {
    let Fields(mut header) = Fields::default().number(3, data.is_empty().into());
    sfixed64::encode(1, &offset, &mut header);
    sfixed64::encode(2, &sequence, &mut header);
    sfixed32::encode(4, &data.len().try_into()?, &mut header);
    let checksums: Vec<u8> = data.chunks(CHUNK).flat_map(|chunk| crc32fast::hash(chunk).to_be_bytes()).collect();
    // This length includes its own four bytes, but not the header.
    let length = u32::try_from(4 + checksums.len() + data.len())?.to_be_bytes();
    stream
        .write_all(&[&length[..], &u16::try_from(header.len())?.to_be_bytes(), &header, &checksums, data].concat())?;
    let ack: PacketAck = read_message(stream)?;
    ensure!(ack.statuses == [0], "packet {sequence}: {ack:?}");
    Ok(())
}

fn read_array<const N: usize>(stream: &mut impl Read) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn read_message<R: Message + Default>(stream: &mut impl Read) -> Result<R> {
    let mut prefix = Vec::new();
    while prefix.last().is_none_or(|byte| byte & 0x80 != 0) {
        prefix.extend(read_array::<1>(stream)?);
    }
    let mut message = vec![0; prost::decode_length_delimiter(&prefix[..])?];
    stream.read_exact(&mut message)?;
    Ok(R::decode(&message[..])?)
}
