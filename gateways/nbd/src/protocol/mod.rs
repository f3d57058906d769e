//! The messages of the NBD protocol with fixed newstyle negotiation. This module does no IO. All numbers are big-endian.

pub(crate) mod allocation;
pub(crate) mod failure;
pub(crate) mod option;
pub(crate) mod reply;
pub(crate) mod request;

/// The most bytes that one request reads or writes.
pub(crate) const MAX_PAYLOAD: u32 = 32 << 20;
/// The longest name or message.
const MAX_STRING: usize = 4096;

/// Returns as much of `message` as the protocol allows.
fn limited(message: &str) -> &[u8] {
    &message.as_bytes()[..message.floor_char_boundary(MAX_STRING)]
}

/// Returns the length field for data that this server has built.
fn length_of(data: &[u8]) -> u32 {
    u32::try_from(data.len()).expect("replies are limited")
}
