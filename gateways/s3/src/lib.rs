//! The S3 gateway of Ashlar: buckets and objects over HTTP, on the same inodes as files.
//!
//! A gateway is stateless: any number of them can serve one cluster, and each may crash at any time.
//!
//! Invariants, cited by tests:
//! 1. No operation runs before the request's signature is verified. The namenode checks permissions for the user of the
//!    access key, or for the bucket's owner if a policy allows the request (`auth::access`).
//! 2. An object becomes visible atomically. An incomplete upload leaves nothing behind.
//! 3. A precondition is evaluated atomically with the change that it guards.
//! 4. A body that does not match its declared checksum, digest or length is not stored.
//! 5. An unsupported feature fails with `NotImplemented` and is never silently ignored.
//! 6. A temporary access key works only with its session token. A key or a session with a policy works only for actions that it allows.
//! 7. A customer key is never stored or logged. Under SSE-KMS and SSE-C, no digest of the content is stored in plaintext.
//!
//! The layers, from the bottom: `protocol` and `sharing`, `auth`, `operations`, `http` and `delivery`, `service`, `gateway`.

mod auth;
mod delivery;
pub mod documents;
#[doc(hidden)]
pub mod fuzzing;
mod gateway;
mod http;
mod new_bucket;
mod operations;
mod protocol;
mod self_check;
mod service;
mod settings;
mod sharing;

pub use auth::presign::{MAX_LIFETIME, Presign, PresignError};
pub use gateway::{Error, S3Gateway};
pub use http_listener::TlsSettings;
pub use new_bucket::BucketPlace;
pub use protocol::compatibility::Compatibility;
pub use settings::S3Settings;
pub use sharing::limits::{S3Limit, S3Limits};

/// The default directory of new buckets.
pub const DEFAULT_ROOT: &str = "/s3";
