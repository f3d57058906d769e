use std::io;

use transfer::{Failed, ReadError};
use types::{ByteSize, Code, GenStamp, StorageId};

use crate::replica::HeaderError;

/// Why an operation on a volume failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("this volume has {have} of the block")]
    Stale { have: GenStamp },
    #[error("replica not found: {reason}")]
    NoSuchReplica { reason: &'static str },
    #[error("the replica has only {available} bytes, but {wanted} are needed")]
    Short { available: u64, wanted: u64 },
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
    /// What a peer is told.
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Stale { .. } => Code::StaleGeneration,
            Self::NoSuchReplica { .. } | Self::Short { .. } => Code::NoSuchBlock,
            Self::NoSpace { .. } => Code::NoSpace,
            Self::Header(HeaderError::Version { .. }) => Code::Incompatible,
            Self::Header(_) | Self::Damaged { .. } => Code::Corrupt,
            Self::Volume { .. } => Code::Io,
            Self::Io { source, .. } if is_full(source) => Code::NoSpace,
            Self::Io { .. } => Code::Io,
        }
    }

    /// Converts the error of a local read into the one that a reader of another node's replica handles.
    pub(crate) fn into_read_error(self, storage: StorageId) -> ReadError {
        let code = if self.is_damage() { Code::Corrupt } else { self.code() };
        ReadError::Failed(Failed::new(storage, code, self))
    }

    /// Whether the replica's own bytes are at fault, rather than the request.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            // A later version of the program wrote it, and can read it.
            Self::Header(HeaderError::Version { .. }) => false,
            Self::Header(_) | Self::Damaged { .. } => true,
            Self::Io { source, .. } => is_failing(source),
            Self::Stale { .. }
            | Self::NoSuchReplica { .. }
            | Self::Short { .. }
            | Self::NoSpace { .. }
            | Self::Volume { .. } => false,
        }
    }
}

/// For `map_err`: what was being done when the system refused.
pub(crate) fn during(action: &'static str) -> impl Fn(io::Error) -> StoreError {
    move |source| StoreError::Io { action, source }
}

/// The disk has no room.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The disk does not work any more.
pub(crate) fn is_failing(error: &io::Error) -> bool {
    let errno = error.raw_os_error();
    [libc::EIO, libc::EROFS, libc::ENXIO, libc::ENODEV, libc::EUCLEAN].map(Some).contains(&errno)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_of_a_later_version_is_not_damaged() {
        let error = StoreError::from(HeaderError::Version { found: 2 });
        assert_eq!((error.is_damage(), error.code()), (false, Code::Incompatible));
        let error = StoreError::from(HeaderError::Checksum);
        assert_eq!((error.is_damage(), error.code()), (true, Code::Corrupt));
    }
}
