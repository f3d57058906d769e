//! The range of a block that a read returns.

use transfer::{Read, ReadReply};
use types::checksum::CHUNK;
use types::{BlockOffset, ByteSize};

/// Returns the reply that covers the requested chunks of a block of `total` bytes.
pub(crate) fn reply_to(request: &Read, total: u64, complete: bool) -> ReadReply {
    let chunk = CHUNK as u64;
    let requested_end = request.offset.get().saturating_add(request.length.get());
    let start = request.offset.get() - request.offset.get() % chunk;
    let end = requested_end.checked_next_multiple_of(chunk).unwrap_or(u64::MAX).min(total).max(start);
    ReadReply {
        offset: BlockOffset::new(start),
        length: ByteSize::new(end - start),
        total: ByteSize::new(total),
        complete,
    }
}
