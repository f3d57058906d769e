//! Encrypts and decrypts the content of blocks.
//!
//! 1. A new block has one [`BlockEncryptor`], which cannot be cloned and only advances.
//! 2. Pipelines accept only [`StoredBytes`], so all replicas and all repeated packets get the same ciphertext.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use encryption::{DataKey, Encryptor};
use proto::v1;
use transfer::{Buffer, Buffers};

use crate::model::error::{Fault, protocol_fault};
use crate::model::wire::{self, NewBlock};

/// The number of bytes that are copied and transformed at a time, so that they stay in the CPU cache in between.
const TILE_BYTES: usize = 32 << 10;

/// A newly allocated block and its only encryptor.
#[derive(Debug)]
pub(crate) struct WritableBlock {
    pub(crate) new: NewBlock,
    pub(crate) encryptor: BlockEncryptor,
}

impl WritableBlock {
    /// Decodes a new block. Fails if `needs_key` is set and the block would be plaintext.
    pub(crate) fn from_wire(wire: v1::NewBlock, needs_key: bool) -> Result<Self, Fault> {
        let key = proto::block_key(wire.key.as_ref())?;
        if needs_key && key.is_none() {
            return Err(protocol_fault("a new block of an encrypted file has no key"));
        }
        Ok(Self { new: wire::new_block(wire)?, encryptor: BlockEncryptor(key.map(DataKey::into_encryptor)) })
    }
}

/// Bytes of a block in the form in which its replicas store them.
#[derive(Debug, Clone)]
pub(crate) struct StoredBytes(Bytes);

impl StoredBytes {
    pub(crate) fn into_bytes(self) -> Bytes {
        self.0
    }
}

/// Encrypts the consecutive bytes of one block. It passes those of a plaintext block through without a copy.
#[derive(Debug)]
pub(crate) struct BlockEncryptor(Option<Encryptor>);

impl BlockEncryptor {
    /// Encrypts into a new buffer, because the caller may still need the plaintext.
    pub(crate) fn encrypt(&mut self, data: Bytes, buffers: &Buffers) -> StoredBytes {
        match &mut self.0 {
            Some(encryptor) => StoredBytes(transformed_copy(&data, buffers, |_, tile| encryptor.encrypt(tile))),
            None => StoredBytes(data),
        }
    }

    pub(crate) fn encrypt_in_place(&mut self, mut buffer: Buffer) -> StoredBytes {
        if let Some(encryptor) = &mut self.0 {
            encryptor.encrypt(buffer.as_mut());
        }
        StoredBytes(buffer.freeze())
    }

    /// Encrypts sorted, disjoint ranges of `buffer`, and leaves its other bytes in plaintext.
    pub(crate) fn encrypt_ranges(
        &mut self,
        mut buffer: BytesMut,
        ranges: impl IntoIterator<Item = Range<usize>>,
    ) -> StoredBytes {
        if let Some(encryptor) = &mut self.0 {
            let mut position = 0;
            for range in ranges {
                encryptor.skip(range.start.checked_sub(position).expect("the ranges are sorted") as u64);
                position = range.end;
                encryptor.encrypt(&mut buffer[range]);
            }
            encryptor.skip((buffer.len() - position) as u64);
        }
        StoredBytes(buffer.freeze())
    }
}

/// Returns the plaintext of verified bytes that start at `offset` of their block.
pub(crate) fn decrypt(key: &DataKey, offset: u64, data: &[u8], buffers: &Buffers) -> Bytes {
    transformed_copy(data, buffers, |start, tile| key.decrypt(offset + start as u64, tile))
}

/// Copies `data`, and calls `transform` with each tile of the copy and its offset.
fn transformed_copy(data: &[u8], buffers: &Buffers, mut transform: impl FnMut(usize, &mut [u8])) -> Bytes {
    let mut buffer = buffers.take_for(data.len());
    for tile in data.chunks(TILE_BYTES) {
        let start = buffer.len();
        buffer.bytes_mut().extend_from_slice(tile);
        transform(start, &mut buffer.as_mut()[start..]);
    }
    buffer.freeze()
}
