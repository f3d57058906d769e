//! Serves files as block devices over the NBD protocol.
//!
//! A [`NbdServer`] accepts connections, negotiates an export with each client, and applies its requests to the file through the write-back
//! engine. A lock in the cluster admits one writing server for each file.

mod crash_record;
mod disk;
mod error;
mod execution;
mod exports;
pub mod fuzzing;
mod lease;
mod listener;
mod negotiation;
mod ordering;
mod peer;
mod protocol;
mod served_disk;
mod server;
mod transmission;

pub use error::{ExportError, ServerError};
pub use http_listener::TlsSettings;
pub use listener::{ListenAddress, ParseAddressError};
pub use server::{NbdServer, ServerSettings};
