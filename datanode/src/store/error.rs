//! The errors of a volume and their classification.

use std::io;

use transfer::{Failed, ReadError};
use types::{ByteSize, Code, GenStamp, StorageId};

use crate::disk_error::DiskErrorKind;
use crate::replica::HeaderError;

/// The error of an operation on a volume.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("the block has generation {current} on this volume")]
    Stale { current: GenStamp },
    #[error("replica not found: {reason}")]
    NoSuchReplica { reason: &'static str },
    #[error("the replica has only {available} bytes, but {required} are needed")]
    Short { available: u64, required: u64 },
    #[error("the volume has {free} free, and {reserve} are reserved")]
    NoSpace { free: ByteSize, reserve: ByteSize },
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("the replica is damaged: {reason}")]
    Damaged { reason: String },
    #[error("the volume has failed: {reason}")]
    Volume { reason: String },
    #[error("{action}: {source}")]
    Io { action: &'static str, source: io::Error },
}

impl StoreError {
    /// Returns the error code to report to a peer.
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Stale { .. } => Code::StaleGeneration,
            Self::NoSuchReplica { .. } | Self::Short { .. } => Code::NoSuchBlock,
            Self::NoSpace { .. } => Code::NoSpace,
            Self::Header(HeaderError::Version { .. }) => Code::Incompatible,
            Self::Header(_) | Self::Damaged { .. } => Code::Corrupt,
            Self::Volume { .. } => Code::Io,
            Self::Io { source, .. } if is_full(source) => Code::NoSpace,
            Self::Io { source, .. } if DiskErrorKind::of(source) == DiskErrorKind::Resources => Code::Busy,
            Self::Io { .. } => Code::Io,
        }
    }

    /// Converts the error of a local read into the error that a reader of another node's replica handles.
    pub(crate) fn into_read_error(self, storage: StorageId) -> ReadError {
        let code = if self.is_damage() { Code::Corrupt } else { self.code() };
        ReadError::Failed(Failed::new(storage, code, self))
    }

    /// Returns whether the replica is damaged or unreadable, as opposed to a fault of the request.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            // A later version of the program wrote it, and can read it.
            Self::Header(HeaderError::Version { .. }) => false,
            Self::Header(_) | Self::Damaged { .. } => true,
            Self::Io { source, .. } => matches!(DiskErrorKind::of(source), DiskErrorKind::Device | DiskErrorKind::File),
            Self::Stale { .. }
            | Self::NoSuchReplica { .. }
            | Self::Short { .. }
            | Self::NoSpace { .. }
            | Self::Volume { .. } => false,
        }
    }

    /// Returns the kind of the error of a system call, or `None` for any other error.
    pub(crate) fn disk_error(&self) -> Option<DiskErrorKind> {
        if let Self::Io { source, .. } = self { Some(DiskErrorKind::of(source)) } else { None }
    }
}

/// Runs a read, and repeats it once if the disk reports an error. A loose cable must not condemn a replica.
pub(super) fn read_with_retry<T>(read: impl Fn() -> Result<T, StoreError>) -> Result<T, StoreError> {
    match read() {
        Err(error @ StoreError::Io { .. }) if error.is_damage() => read(),
        result => result,
    }
}

/// Returns a function for `map_err` that adds the failed action to an IO error.
pub(crate) fn io_context(action: &'static str) -> impl Fn(io::Error) -> StoreError {
    move |source| StoreError::Io { action, source }
}

/// Returns whether the disk is full or its quota is exceeded.
pub(crate) fn is_full(error: &io::Error) -> bool {
    DiskErrorKind::of(error) == DiskErrorKind::Full
}

/// Returns whether the error indicates a broken disk or file system.
pub(crate) fn is_disk_failure(error: &io::Error) -> bool {
    DiskErrorKind::of(error) == DiskErrorKind::Device
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_format_version_is_not_damage() {
        let error = StoreError::from(HeaderError::Version { found: 2 });
        assert_eq!((error.is_damage(), error.code()), (false, Code::Incompatible));
        let error = StoreError::from(HeaderError::Checksum);
        assert_eq!((error.is_damage(), error.code()), (true, Code::Corrupt));
    }

    #[test]
    fn only_errors_of_the_disk_are_damage_and_are_retried_once() {
        let damage = [libc::EIO, libc::EBADMSG, libc::ENODATA, libc::EILSEQ].map(|errno| (errno, true));
        let others = [libc::EMFILE, libc::ENOMEM, libc::ENOSPC, libc::ENOENT].map(|errno| (errno, false));
        for (errno, is_damage) in damage.into_iter().chain(others) {
            let attempts = std::cell::Cell::new(0);
            let result = read_with_retry::<()>(|| {
                attempts.set(attempts.get() + 1);
                Err(io_context("reading")(io::Error::from_raw_os_error(errno)))
            });
            assert_eq!(result.expect_err("every read fails").is_damage(), is_damage, "{errno}");
            assert_eq!(attempts.get(), if is_damage { 2 } else { 1 }, "{errno}");
        }
    }
}
