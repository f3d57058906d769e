//! The keys of stripes, and of the volumes that were searched for them after a restore. The table in the parent module lists them.

use types::{StorageId, StripeId};

use super::{KeyRange, tagged};

pub(crate) fn stripe(stripe: StripeId) -> Vec<u8> {
    tagged(b'1', &[&stripe.get().to_be_bytes()])
}

pub(crate) fn reconciled_volume(storage: StorageId) -> Vec<u8> {
    tagged(b'3', &[storage.as_bytes()])
}

pub(crate) fn reconciled_volumes() -> KeyRange {
    KeyRange::with_prefix(vec![b'3'])
}
