//! The layout of a stripe, the verification of its bytes, and the state that decoded reads share. See docs/formats/stripe.md.

mod layout;
mod locator;
mod slice;
mod slots;
pub(crate) mod verify;

pub(crate) use layout::{LayoutError, StripeBlock, StripeLayout};
pub(crate) use locator::{LocateError, LocatedStripe, StripeLocator};
pub(crate) use slice::ColumnSlice;
pub(crate) use slots::{DecodeSlot, DecodeSlots};

#[cfg(test)]
mod tests;
