//! Decodes the requests of the kernel and sends the replies.

mod credentials;
pub(crate) mod filesystem;
pub(crate) mod intake;
pub(crate) mod mounted;
pub(crate) mod reply;
