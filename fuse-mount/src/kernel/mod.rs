//! Decodes the requests of the kernel and sends the replies.

mod credentials;
pub(crate) mod filesystem;
pub(crate) mod intake;
mod listing;
pub(crate) mod mounted;
mod opening;
pub(crate) mod reply;
mod write_order;
