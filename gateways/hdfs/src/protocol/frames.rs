//! Parsers and encoders of frames, without IO. A parser consumes one frame, or nothing while that is incomplete.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use prost::Message;

use super::exception::{ExceptionClass, Result};
use super::messages::{
    CallHeader, ChecksumBlock, PacketHeader, ReadBlock, ReplyHeader, ReplyStatus, SaslMessage, SaslState,
    TransferBlock, WriteBlock,
};

pub(crate) const RPC_VERSION: u8 = 9;
/// The number of the calls that carry SASL.
pub(crate) const SASL_CALL: i32 = -33;
const DATA_VERSION: u16 = 28;
/// Begins a data connection that negotiates SASL first.
const DATA_SASL: [u8; 4] = [0xde, 0xad, 0xbe, 0xef];
const MAX_CALL: usize = 1 << 20;
const MAX_MESSAGE: usize = 64 << 10;
/// The limit of Hadoop.
const MAX_PACKET: usize = 16 << 20;
/// The most bytes that SASL adds to a message.
const WRAP_OVERHEAD: usize = 1024;

/// Parses the header of an RPC connection, and returns whether SASL follows.
pub(crate) fn rpc_preamble(input: &mut BytesMut) -> Result<Option<bool>> {
    let Some(&[b'h', b'r', b'p', b'c', version, _, authentication]) = input.first_chunk() else {
        return if input.len() < 7 { Ok(None) } else { Err(ExceptionClass::Protocol.with("this is not Hadoop RPC")) };
    };
    if version != RPC_VERSION {
        let message = format!("Server IPC version {RPC_VERSION} cannot communicate with client version {version}");
        return Err(ExceptionClass::VersionMismatch.with(message));
    }
    input.advance(7);
    match authentication {
        0 => Ok(Some(false)),
        0xdf => Ok(Some(true)),
        other => Err(ExceptionClass::Protocol.with(format!("unknown authentication protocol {other}"))),
    }
}

/// Parses a call into its header and the messages behind that.
pub(crate) fn rpc_call(input: &mut BytesMut) -> Result<Option<(CallHeader, Bytes)>> {
    call_within(input, MAX_CALL)
}

fn call_within(input: &mut BytesMut, limit: usize) -> Result<Option<(CallHeader, Bytes)>> {
    let Some(mut frame) = sized(input, "call", limit)? else { return Ok(None) };
    Ok(Some((CallHeader::decode_length_delimited(&mut frame)?, frame)))
}

/// Parses bytes that are preceded by a length of 32 bits.
fn sized(input: &mut BytesMut, kind: &str, limit: usize) -> Result<Option<Bytes>> {
    let Some(length) = input.first_chunk().map(|length| u32::from_be_bytes(*length) as usize) else { return Ok(None) };
    check_length(kind, length, limit)?;
    Ok((input.len() >= 4 + length).then(|| input.split_to(4 + length).split_off(4).freeze()))
}

/// Parses a call of a protected connection, and returns its SASL token.
pub(crate) fn wrapped_call(input: &mut BytesMut) -> Result<Option<Bytes>> {
    let Some((header, rest)) = call_within(input, MAX_CALL + WRAP_OVERHEAD)? else { return Ok(None) };
    let message = (header.call == SASL_CALL).then(|| SaslMessage::decode_length_delimited(rest)).transpose()?;
    match message.filter(|message| message.state() == SaslState::Wrap).and_then(|message| message.token) {
        Some(token) => Ok(Some(token.into())),
        None => Err(ExceptionClass::Sasl.with("a call without protection has arrived on a protected connection")),
    }
}

/// Parses a SASL token of a data connection with integrity.
pub(crate) fn wrapped_data(input: &mut BytesMut) -> Result<Option<Bytes>> {
    sized(input, "protected message", MAX_PACKET + WRAP_OVERHEAD)
}

/// Encodes a reply of SASL.
pub(crate) fn sasl_reply(message: &SaslMessage) -> Vec<u8> {
    let status = ReplyStatus::Success.into();
    let version = Some(RPC_VERSION.into());
    let header =
        ReplyHeader { call: SASL_CALL as u32, status, version, client: Some(Vec::new()), ..ReplyHeader::default() };
    rpc_reply(&header, &message.encode_length_delimited_to_vec())
}

/// Encodes a reply. `body` is a message with its length, or empty for an error.
pub(crate) fn rpc_reply(header: &ReplyHeader, body: &[u8]) -> Vec<u8> {
    let header = header.encode_length_delimited_to_vec();
    let length = u32::try_from(header.len() + body.len()).expect("replies are bounded");
    [&length.to_be_bytes()[..], &header, body].concat()
}

fn check_length(kind: &str, length: usize, limit: usize) -> Result<()> {
    match length <= limit {
        true => Ok(()),
        false => Err(ExceptionClass::Protocol.with(format!("a {kind} of {length} bytes exceeds the limit of {limit}"))),
    }
}

/// Parses a message that is preceded by its length.
pub(crate) fn message<M: Message + Default>(input: &mut BytesMut) -> Result<Option<M>> {
    message_at(input, 0)
}

fn message_at<M: Message + Default>(input: &mut BytesMut, start: usize) -> Result<Option<M>> {
    let mut rest = &input[start..];
    if rest.len() < 10 && rest.iter().all(|byte| byte & 0x80 != 0) {
        return Ok(None);
    }
    let length = prost::decode_length_delimiter(&mut rest)?;
    check_length("message", length, MAX_MESSAGE)?;
    let Some(message) = rest.get(..length).map(M::decode).transpose()? else { return Ok(None) };
    input.advance(input.len() - rest.len() + length);
    Ok(Some(message))
}

/// A request on a data connection.
#[derive(Debug)]
pub(crate) enum DataRequest {
    Sasl,
    Write(WriteBlock),
    Read(ReadBlock),
    Checksum(ChecksumBlock),
    Transfer(TransferBlock),
    Unsupported(u8),
}

pub(crate) fn data_request(input: &mut BytesMut) -> Result<Option<DataRequest>> {
    let Some(&head @ [high, low, operation, _]) = input.first_chunk() else { return Ok(None) };
    if head == DATA_SASL {
        input.advance(head.len());
        return Ok(Some(DataRequest::Sasl));
    }
    let version = u16::from_be_bytes([high, low]);
    if version != DATA_VERSION {
        let message = format!("data transfer version {version} is not supported; the gateway has {DATA_VERSION}");
        return Err(ExceptionClass::Protocol.with(message));
    }
    Ok(match operation {
        80 => message_at(input, 3)?.map(DataRequest::Write),
        81 => message_at(input, 3)?.map(DataRequest::Read),
        85 => message_at(input, 3)?.map(DataRequest::Checksum),
        86 => message_at(input, 3)?.map(DataRequest::Transfer),
        other => message_at(input, 3)?.map(|()| DataRequest::Unsupported(other)),
    })
}

/// A piece of a block.
#[derive(Debug)]
pub(crate) struct DataPacket {
    pub(crate) header: PacketHeader,
    pub(crate) checksums: Bytes,
    pub(crate) data: Bytes,
}

pub(crate) fn packet(input: &mut BytesMut) -> Result<Option<DataPacket>> {
    let Some(mut lengths) = input.get(..6) else { return Ok(None) };
    let payload = lengths.get_u32() as usize;
    let header = usize::from(lengths.get_u16());
    check_length("packet", payload, MAX_PACKET)?;
    let inconsistent = || ExceptionClass::Protocol.with("the lengths of a packet are inconsistent");
    // The first length includes itself.
    let payload = payload.checked_sub(4).ok_or_else(inconsistent)?;
    if input.len() < 6 + header + payload {
        return Ok(None);
    }
    let mut checksums = input.split_to(6 + header + payload).split_off(6).freeze();
    let header = PacketHeader::decode(checksums.split_to(header))?;
    let start = usize::try_from(header.length).ok().and_then(|length| payload.checked_sub(length));
    let data = checksums.split_off(start.ok_or_else(inconsistent)?);
    Ok(Some(DataPacket { header, checksums, data }))
}

/// Encodes all of a packet but its data.
pub(crate) fn packet_head(header: &PacketHeader, checksums: &[u8]) -> Vec<u8> {
    let mut head = Vec::with_capacity(6 + header.encoded_len() + checksums.len());
    head.put_i32(4 + checksums.len() as i32 + header.length);
    head.put_u16(header.encoded_len() as u16);
    header.encode(&mut head).expect("encoding into a Vec cannot fail");
    head.extend_from_slice(checksums);
    head
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packet_is_parsed_only_when_complete() {
        let header = PacketHeader { offset: 512, sequence: 3, is_last: false, length: 5, sync: None };
        let bytes = [packet_head(&header, b"crc!"), b"hello".to_vec()].concat();
        for cut in 0..bytes.len() {
            let mut input = BytesMut::from(&bytes[..cut]);
            assert!(packet(&mut input).expect("valid so far").is_none() && input.len() == cut);
        }
        let parsed = packet(&mut BytesMut::from(&bytes[..])).expect("valid").expect("complete");
        assert_eq!((parsed.header, &parsed.checksums[..], &parsed.data[..]), (header, &b"crc!"[..], &b"hello"[..]));
    }

    #[test]
    fn oversized_frames_are_refused_by_their_length() {
        let input = |bytes: &[u8]| BytesMut::from(bytes);
        assert!(rpc_call(&mut input(&[0x7f, 0, 0, 0])).is_err());
        assert!(packet(&mut input(&[0x7f, 0, 0, 0, 0, 0])).is_err());
        assert!(data_request(&mut input(&[0, 28, 81, 0xff, 0xff, 0x7f])).is_err());
    }

    #[test]
    fn preamble_selects_the_authentication() {
        for (bytes, expected) in [
            (&b"hrpc\x09\0\0"[..], Ok(Some(false))),
            (b"hrpc\x09\0\xdf", Ok(Some(true))),
            (b"hrpc\x09\0", Ok(None)),
            (b"hrpc\x08\0\0", Err(ExceptionClass::VersionMismatch)),
            (b"hrpc\x09\0\x01", Err(ExceptionClass::Protocol)),
            (b"hello, world", Err(ExceptionClass::Protocol)),
        ] {
            assert_eq!(rpc_preamble(&mut bytes.into()).map_err(|error| error.class), expected, "{bytes:?}");
        }
    }

    #[test]
    fn frame_limits_are_inclusive() {
        for excess in [0, 1] {
            assert_eq!(rpc_call(&mut BytesMut::from(&[0, 0x10, 0, excess][..])).is_ok(), excess == 0);
            assert_eq!(packet(&mut BytesMut::from(&[1, 0, 0, excess, 0, 0][..])).is_ok(), excess == 0);
            assert_eq!(message::<()>(&mut BytesMut::from(&[0x80 + excess, 0x80, 4][..])).is_ok(), excess == 0);
        }
    }

    #[test]
    fn data_request_is_selected_by_version_and_opcode() {
        let parse = |bytes: [u8; 4]| data_request(&mut bytes[..].into());
        assert!(matches!(parse([0xde, 0xad, 0xbe, 0xef]), Ok(Some(DataRequest::Sasl))));
        assert!(matches!(parse([0, 28, 80, 0]), Ok(Some(DataRequest::Write(_)))));
        assert!(matches!(parse([0, 28, 81, 0]), Ok(Some(DataRequest::Read(_)))));
        assert!(matches!(parse([0, 28, 87, 0]), Ok(Some(DataRequest::Unsupported(87)))));
        assert!(matches!(parse([0, 28, 81, 1]), Ok(None)));
        assert!(parse([0, 27, 81, 0]).is_err());
    }

    #[test]
    fn packet_with_inconsistent_lengths_is_refused() {
        for (payload, length) in [(3_u32, 0), (4, 1), (4, -1)] {
            let mut bytes = packet_head(&PacketHeader { length, ..PacketHeader::default() }, &[]);
            bytes[..4].copy_from_slice(&payload.to_be_bytes());
            assert!(packet(&mut bytes[..].into()).is_err(), "{payload}, {length}");
        }
    }
}
