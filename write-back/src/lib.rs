//! The write-back engine: buffers random writes and appends in memory, serves reads from that buffer, and commits it in order.
//!
//! An interface creates one [`WriteBack`], and one [`BufferedFile`] for each inode that it has open. The engine does not depend on FUSE:
//! it reaches the caches of the interface through [`AttributeCache`].

mod actor;
mod append_buffer;
mod cache;
mod dirty;
mod error;
mod file;
mod ledger;
mod losses;
mod memory;
mod outage;
mod plan;
mod range_set;
mod registry;
mod renewal;
mod reports;
mod state;
mod store;
mod sync_rate;
mod uploader;
mod verdict;
mod write_back;

// Rust compiles the future of an `async fn` again in every crate that awaits it, unless it is boxed; see decision 0099.
use async_recursion::async_recursion as boxed;

pub use actor::{Actor, WriteOrigin};
pub use append_buffer::MAX_WRITE;
pub use cache::{AttributeCache, CacheTicket};
pub use error::{Cause, Error};
pub use file::{BufferedFile, DataMap};
pub use losses::Losses;
pub use outage::Outage;
pub use registry::WriterRegistry;
pub use renewal::{Confirmation, SessionRenewal};
pub use uploader::FOREVER;
pub use verdict::is_temporary;
pub use write_back::WriteBack;
