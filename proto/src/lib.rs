//! The RPC messages of Ashlar ([`v1`], generated from `proto/ashlar/v1/*.proto`), and their conversions to and from the
//! domain types.
//!
//! Invariants, cited by tests:
//! 1. Conversions validate their input. A missing field, an id of the wrong length or an unknown code is a typed error,
//!    never a panic or a default with another meaning.

mod classes;
mod convert;
mod errors;
mod feeds;
mod legacy;
mod local;
mod locks;
mod notifications;
mod secret;
mod versions;

pub use classes::{class_name, medium};
pub use convert::{WireError, block_id, cluster_id, location_key, location_storage, storage_id};
pub use errors::error;
pub use local::{LocalNamenode, MessageStream};
pub use secret::{block_key, token, token_key};

/// The generated messages and services, which are exempt from lints.
#[allow(missing_debug_implementations, unreachable_pub, unused_qualifications, clippy::all, missing_docs)]
pub mod v1 {
    tonic::include_proto!("ashlar.v1");
}

/// All messages and services, as an encoded `google.protobuf.FileDescriptorSet`.
pub const DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("ashlar");

/// The version of the RPC protocol, which is sent in [`v1::Hello`].
pub const PROTOCOL: u32 = 1;
/// The message of an operation that is refused in safe mode. Clients of version 0.3.0 recognize the refusal by it, so it must not change.
pub const SAFE_MODE: &str =
    "the cluster is in safe mode, in which nothing is changed; an operator ends it with ashlar admin safemode leave";
/// The operator's name under which the leader enters safe mode after a rollback. Clients recognize the cause by it.
pub const ROLLBACK_CHECK: &str = "the rollback check";
/// The maximum size of an RPC message in bytes.
pub const MAX_MESSAGE: usize = 4 << 20;
/// The gRPC metadata in which the sign-on service of a follower names the leader.
pub const LEADER_METADATA: &str = "ashlar-leader";
