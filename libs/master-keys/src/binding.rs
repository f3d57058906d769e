//! The identity to which a wrapped secret is bound.

use encryption::KeyId;
use types::ClusterId;

/// One version of a named key of one cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyBinding {
    pub cluster: ClusterId,
    pub key: KeyId,
    pub version: u32,
}

impl KeyBinding {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let Self { cluster, key, version } = self;
        [b"ashlar named key 1".as_slice(), cluster.as_bytes(), &key.get().to_be_bytes(), &version.to_be_bytes()]
            .concat()
    }
}
