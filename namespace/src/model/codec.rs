//! The encoding of row values: a format version byte, then a CBOR array by field number (`docs/formats/state.md`).

use minicbor::{Decode, Encode};

use crate::model::key;
use crate::model::view::ViewError;

/// The format version that is written. All older versions must stay readable.
pub(crate) const VERSION: u8 = 1;

/// The value of a row whose key holds all its information.
pub(crate) const EMPTY: [u8; 1] = [VERSION];

pub(crate) fn encode<T: Encode<()>>(row: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(96);
    bytes.push(VERSION);
    minicbor::encode(row, &mut bytes).expect("writing to memory does not fail");
    bytes
}

pub(crate) fn decode<T: for<'b> Decode<'b, ()>>(key: &[u8], bytes: &[u8]) -> Result<T, ViewError> {
    let corruption_error = |reason: String| ViewError::Row { key: key::show(key), reason };
    let (version, body) = bytes.split_first().ok_or_else(|| corruption_error("the value is empty".to_owned()))?;
    if *version != VERSION {
        return Err(corruption_error(format!("it has format {version}; this version reads up to {VERSION}")));
    }
    let mut decoder = minicbor::Decoder::new(body);
    let row = decoder.decode().map_err(|error| corruption_error(error.to_string()))?;
    match body.len() - decoder.position() {
        0 => Ok(row),
        extra => Err(corruption_error(format!("{extra} trailing bytes"))),
    }
}
