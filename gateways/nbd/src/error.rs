//! Errors of the server.

use std::io;
use std::net::SocketAddr;

use types::text::io_reason;
use types::{Path, SessionId};

use crate::listener::ListenAddress;

/// The reason for which a file cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error(transparent)]
    Cluster(#[from] client::Error),
    #[error("no export is named {0:?}")]
    Unknown(String),
    #[error("{0} is not a regular file")]
    NotFile(Path),
    #[error("{0} was replaced while a client is connected to it; disconnect that client first")]
    Replaced(Path),
    #[error(
        "{0} was replaced, and writes to the previous file are not stored yet; `ashlar admin doctor` names the cause"
    )]
    ReplacedWithKeptWrites(Path),
    #[error(
        "{path} is in use: process {pid} of session {id} has locked it; stop that process, or, if it is dead, run \
         `ashlar admin session end {id}`",
        id = .session.get()
    )]
    InUse { path: Path, session: SessionId, pid: u32 },
}

impl ExportError {
    pub(crate) fn unknown(name: &[u8]) -> Self {
        Self::Unknown(String::from_utf8_lossy(name).into_owned())
    }
}

/// The reason for which a server did not start, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    #[error(transparent)]
    Export(#[from] ExportError),
    #[error("cannot listen on {address}: {}", io_reason(.source))]
    Listen { address: ListenAddress, source: io::Error },
    #[error("{0} is not a loopback address, and clients are not authenticated")]
    Unauthenticated(SocketAddr),
    #[error("the session has ended, so another server may own the disk; writes since the last flush may be lost")]
    Fenced,
    #[error("some writes after the last flush were not stored; see the log")]
    WritesLost,
}
