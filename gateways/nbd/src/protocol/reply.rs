//! Replies to requests.

use bytes::{BufMut as _, Bytes};

use super::allocation::{self, AllocationExtent};
use super::failure::RequestError;
use super::request::RequestHeader;
use super::{length_of, truncate_message};

const SIMPLE_MAGIC: u32 = 0x6744_6698;
const STRUCTURED_MAGIC: u32 = 0x668e_33ef;
const FLAG_LAST_CHUNK: u16 = 1;

const CHUNK_NONE: u16 = 0;
const CHUNK_DATA: u16 = 1;
const CHUNK_BLOCK_STATUS: u16 = 5;
const CHUNK_ERROR: u16 = 1 << 15 | 1;

/// The result of a successful request.
#[derive(Debug)]
pub(crate) enum DiskResponse {
    Done,
    Data(Bytes),
    Extents(Vec<AllocationExtent>),
}

/// An encoded reply. The data of a read is kept apart, so that it is not copied.
#[derive(Debug)]
pub(crate) struct EncodedReply {
    pub(crate) head: Vec<u8>,
    pub(crate) data: Bytes,
}

impl EncodedReply {
    pub(crate) fn new(
        request: &RequestHeader,
        result: Result<DiskResponse, RequestError>,
        is_structured: bool,
    ) -> Self {
        if is_structured { Self::structured(request, result) } else { Self::simple(request, result) }
    }

    fn simple(request: &RequestHeader, result: Result<DiskResponse, RequestError>) -> Self {
        let mut head = Vec::with_capacity(16);
        head.put_u32(SIMPLE_MAGIC);
        head.put_u32(result.as_ref().map_or_else(|error| error.code as u32, |_| 0));
        head.put_u64(request.cookie);
        Self { head, data: if let Ok(DiskResponse::Data(data)) = result { data } else { Bytes::new() } }
    }

    fn structured(request: &RequestHeader, result: Result<DiskResponse, RequestError>) -> Self {
        let mut fields = Vec::new();
        let (kind, data) = match result {
            Ok(DiskResponse::Data(data)) if !data.is_empty() => {
                fields.put_u64(request.offset);
                (CHUNK_DATA, data)
            }
            Ok(DiskResponse::Done | DiskResponse::Data(_)) => (CHUNK_NONE, Bytes::new()),
            Ok(DiskResponse::Extents(extents)) => {
                fields.put_u32(allocation::CONTEXT_ID);
                for extent in extents {
                    fields.put_u32(extent.length);
                    fields.put_u32(extent.flags());
                }
                (CHUNK_BLOCK_STATUS, Bytes::new())
            }
            Err(error) => {
                let message = truncate_message(&error.message);
                fields.put_u32(error.code as u32);
                fields.put_u16(u16::try_from(message.len()).expect("the message is truncated to MAX_STRING"));
                fields.put_slice(message);
                (CHUNK_ERROR, Bytes::new())
            }
        };
        let mut head = Vec::with_capacity(20 + fields.len());
        head.put_u32(STRUCTURED_MAGIC);
        head.put_u16(FLAG_LAST_CHUNK);
        head.put_u16(kind);
        head.put_u64(request.cookie);
        head.put_u32(length_of(&fields) + length_of(&data));
        head.put_slice(&fields);
        Self { head, data }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::failure::ErrorCode;

    fn encode(result: Result<DiskResponse, RequestError>, is_structured: bool) -> Vec<u8> {
        let request = RequestHeader::parse(b"\x25\x60\x95\x13\0\0\0\0<cookie><offset>\0\0\0\x02").expect("valid");
        let EncodedReply { head, data } = EncodedReply::new(&request, result, is_structured);
        [head, data.to_vec()].concat()
    }

    #[test]
    fn simple_reply_has_data_or_an_errno() {
        assert_eq!(encode(Ok(DiskResponse::Data("ok".into())), false), b"\x67\x44\x66\x98\0\0\0\0<cookie>ok");
        let full = RequestError::new(ErrorCode::NoSpace, "full");
        assert_eq!(encode(Err(full), false), b"\x67\x44\x66\x98\0\0\0\x1c<cookie>");
    }

    #[test]
    fn structured_reply_is_one_final_chunk() {
        let hole = allocation::describe(0..512, &[], true);
        for (result, kind, payload) in [
            (Ok(DiskResponse::Done), [0, 0], &b""[..]),
            (Ok(DiskResponse::Data(Bytes::new())), [0, 0], b""),
            (Ok(DiskResponse::Data("ok".into())), [0, 1], b"<offset>ok"),
            (Ok(DiskResponse::Extents(hole)), [0, 5], &[0, 0, 0, 1, 0, 0, 2, 0, 0, 0, 0, 3]),
            (Err(RequestError::new(ErrorCode::Io, "no")), [0x80, 1], b"\0\0\0\x05\0\x02no"),
        ] {
            let length = length_of(payload).to_be_bytes();
            let expected = [&b"\x66\x8e\x33\xef\0\x01"[..], &kind, b"<cookie>", &length, payload].concat();
            assert_eq!(encode(result, true), expected);
        }
    }

    #[test]
    fn long_message_is_truncated_at_char_boundary() {
        let reply = encode(Err(RequestError::new(ErrorCode::Io, "€".repeat(30_000))), true);
        assert_eq!(reply[24..26], 4095_u16.to_be_bytes());
        assert_eq!(&reply[26..], "€".repeat(1365).as_bytes());
    }
}
