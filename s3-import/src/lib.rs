//! Imports the accounts, buckets and versions of MinIO or another S3 store. It reads S3, and writes through `client`.
//!
//! Invariants:
//! 1. A version appears atomically, with its time and metadata, and the versions of a key are stored oldest first. Both listings are
//!    therefore all the state that a round needs, and it can be killed at any moment.
//! 2. An import removes only what an import has stored, and leaves a finished bucket alone.
//! 3. Whatever is left out is reported as a [`Finding`].
//! 4. No right is widened: an `Allow` that cannot be expressed is dropped, and such a `Deny` denies everything.
//! 5. A lock is set only on a version that has been compared with its original.
//! 6. Memory grows with the versions of one key, and not with the number of keys.
//!
//! The layers, from the bottom: `report`, `source`, `minio`, `objects`, `buckets`.

mod buckets;
#[doc(hidden)]
pub mod fuzzing;
pub mod minio;
mod objects;
mod report;
mod source;

pub use buckets::{ImportMode, ImportOptions, Importer};
pub use report::{Finding, FindingKind, ImportError, ImportObserver, ImportTotals};
pub use source::{S3Source, SourceError, SourceSettings};
