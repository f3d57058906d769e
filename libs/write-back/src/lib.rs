//! The write-back engine: buffers random writes and appends in memory, serves reads from that buffer, and commits it in order.
//!
//! An interface creates one [`WriteBack`], and one [`File`] for each inode that it has open. The engine has no knowledge of FUSE: it
//! reaches the caches of the interface through [`AttributeCache`].

mod actor;
mod append;
mod cache;
mod dirty;
mod error;
mod file;
mod losses;
mod outage;
mod store;
mod write_back;

pub use actor::Actor;
pub use append::MAX_WRITE;
pub use cache::{AttributeCache, Ticket};
pub use error::{Cause, Error};
pub use file::{File, Writer};
pub use losses::Losses;
pub use outage::Outage;
pub use write_back::{FOREVER, WriteBack};
