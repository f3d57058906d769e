//! The messages of the NBD protocol with fixed newstyle negotiation. This module does no IO. All numbers are big-endian.

pub(crate) mod allocation;
pub(crate) mod failure;
pub(crate) mod option;
pub(crate) mod reply;
pub(crate) mod request;

/// The maximum number of bytes that one request reads or writes.
pub(crate) const MAX_PAYLOAD: u32 = 32 << 20;
/// The maximum length of a name or message in bytes.
const MAX_STRING: usize = 4096;

/// Returns as much of `message` as the protocol allows.
fn truncate_message(message: &str) -> &[u8] {
    &message.as_bytes()[..message.floor_char_boundary(MAX_STRING)]
}

/// Returns the length field for data that this server has built.
fn length_of(data: &[u8]) -> u32 {
    u32::try_from(data.len()).expect("a reply is shorter than 4 GiB")
}
