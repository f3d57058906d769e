//! The HDFS gateway: Hadoop RPC, the data transfer protocol and WebHDFS on one port.
//!
//! Invariants, cited by tests:
//! 1. A gateway keeps nothing about a file beyond an open connection. Leases and the results of calls are in the cluster, so a client
//!    can continue at any other gateway.
//! 2. A packet is acknowledged only when new readers can see its bytes, and with the sync flag only when they are on disk.
//! 3. Every operation runs as the authenticated user, and the namenode checks its permissions.
//! 4. Input is bounded in size and time, and malformed input ends only its own connection.
//! 5. A connection never has less protection than the settings require, whatever its client or the network has altered.

mod data;
mod embedded;
pub mod fuzzing;
mod gateway;
mod identity;
mod metrics;
mod operations;
mod peers;
mod principals;
mod protocol;
mod rpc;
mod self_check;
mod settings;
mod trash;
mod web;

pub use embedded::EmbeddedGateway;
pub use gateway::{HdfsGateway, HdfsStartError};
pub use identity::key::{KeyError, KeyRing, SigningKey};
pub use settings::{HdfsSettings, KerberosSettings, Protection, ProxyRule, SimpleRule};
