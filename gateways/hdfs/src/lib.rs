//! The HDFS gateway: Hadoop RPC, the data transfer protocol and WebHDFS on one port.
//!
//! Invariants, cited by tests:
//! 1. A gateway keeps nothing about a file beyond an open connection. Leases and the results of calls are in the cluster, so a client
//!    can continue at any other gateway.
//! 2. A packet is acknowledged only when new readers can see its bytes, and with the sync flag only when they are on disk.
//! 3. Every operation runs as the authenticated user, and the namenode checks its permissions.
//! 4. Input is bounded in size and time, and malformed input ends only its own connection.

mod data;
mod embedded;
pub mod fuzzing;
mod gateway;
mod identity;
mod metrics;
mod operations;
mod peers;
mod protocol;
mod rpc;
mod settings;
mod web;

pub use embedded::EmbeddedGateway;
pub use gateway::{HdfsGateway, HdfsStartError};
pub use identity::key::{KeyError, SigningKey};
pub use settings::{HdfsSettings, KerberosSettings, SimpleRule};
