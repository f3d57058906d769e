//! Files that have exceeded the TTL of their directory.

use minicbor::{Decode, Encode};
use types::InodeId;

/// The entry of a file that has exceeded the TTL of its directory.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ExpiredFile {
    #[n(0)]
    pub directory: InodeId,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub name: Vec<u8>,
    #[n(2)]
    pub inode: InodeId,
}
