//! The encoding of a log entry: a format version byte, then a batch of requests (see `docs/formats/log.md`).

use minicbor::{Decode, Encode};

use crate::command::Request;

/// The format version that is written. All older versions must stay readable.
pub const VERSION: u8 = 1;
/// The maximum length of an entry, in bytes. It is far above any entry that a leader writes, so only corrupt input
/// exceeds it.
pub const MAX_ENTRY: usize = 64 << 20;

/// The requests of one log entry, which are applied in order and stored together.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct LogEntryBatch {
    #[n(0)]
    pub requests: Vec<Request>,
}

/// An error decoding a log entry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the entry is empty")]
    Empty,
    #[error("the entry has {length} bytes; the limit is {MAX_ENTRY}")]
    TooLong { length: usize },
    #[error("the entry has format {found}; this version reads up to {VERSION}")]
    Version { found: u8 },
    #[error("the entry requires a later version of the program ({reason}); run that version")]
    Unknown { reason: String },
    #[error("the entry is damaged: {reason}")]
    Malformed { reason: String },
    #[error("{extra} bytes follow the end of the entry")]
    Trailing { extra: usize },
}

impl LogEntryBatch {
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(bytes)
    }
}

impl Request {
    /// Encodes a single request with the same framing as an entry.
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(bytes)
    }
}

fn encode<T: Encode<()>>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.push(VERSION);
    minicbor::encode(value, &mut bytes).expect("writing to memory does not fail");
    bytes
}

fn decode<T: for<'b> Decode<'b, ()>>(bytes: &[u8]) -> Result<T, DecodeError> {
    if bytes.len() > MAX_ENTRY {
        return Err(DecodeError::TooLong { length: bytes.len() });
    }
    let (version, body) = bytes.split_first().ok_or(DecodeError::Empty)?;
    if *version != VERSION {
        return Err(DecodeError::Version { found: *version });
    }
    let mut decoder = minicbor::Decoder::new(body);
    let value = decoder.decode().map_err(|error| {
        let reason = error.to_string();
        if error.is_unknown_variant() { DecodeError::Unknown { reason } } else { DecodeError::Malformed { reason } }
    })?;
    match body.len() - decoder.position() {
        0 => Ok(value),
        extra => Err(DecodeError::Trailing { extra }),
    }
}
