//! Replies to requests.

use bytes::{BufMut as _, Bytes};

use super::allocation::{self, AllocationExtent};
use super::failure::RequestError;
use super::request::RequestHeader;
use super::{length_of, limited};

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
                let message = limited(&error.message);
                fields.put_u32(error.code as u32);
                fields.put_u16(u16::try_from(message.len()).expect("messages are limited"));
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
