//! The key of a stripe. The table in the parent module lists it.

use types::StripeId;

use super::tagged;

pub(crate) fn stripe(stripe: StripeId) -> Vec<u8> {
    tagged(b'1', &[&stripe.get().to_be_bytes()])
}
