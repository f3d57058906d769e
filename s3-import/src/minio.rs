//! Reads the exports of MinIO, and translates its accounts and policies. This module has no IO.

mod accounts;
mod actions;
mod archive;
pub(crate) mod policy;

pub use accounts::AccountFiles;
pub use archive::{MAX_ARCHIVE, read_quotas};
