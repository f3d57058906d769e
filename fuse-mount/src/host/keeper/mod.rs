//! Keeps the connection of a mount to the kernel open while the process that serves it is replaced.
//!
//! The kernel ends a mount when the last descriptor of its connection is closed. A keeper is another process that holds one. Requests then
//! wait in the kernel until a successor claims that descriptor. Only those that the old process had read fail. A mount deposits its
//! descriptor again with a keeper that has restarted, so either of the two can be replaced while the other runs.
//!
//! docs/formats/csi.md describes the messages.

mod link;
mod message;
mod server;

pub(crate) use link::{Deposit, KeeperLink, claim};
pub use server::Keeper;
