//! What goes wrong, seen from an application.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use types::{BlockId, Code, ErrorKind};

/// The error of a failed operation, with the operation, its subject and the cause.
///
/// Branch on [`Error::code`] or [`Error::kind`]. The message is meant for humans and may change.
#[derive(Clone)]
pub struct Error(Box<Context>);

#[derive(Debug, Clone)]
struct Context {
    operation: &'static str,
    subject: String,
    fault: Fault,
}

impl Error {
    pub(crate) fn new(operation: &'static str, subject: impl fmt::Display, fault: Fault) -> Self {
        Self(Box::new(Context { operation, subject: subject.to_string(), fault }))
    }

    /// Returns the category of the error, which indicates how the caller can react.
    pub fn kind(&self) -> ErrorKind {
        self.code().kind()
    }

    /// Returns the specific error code.
    pub fn code(&self) -> Code {
        self.0.fault.code()
    }

    /// Returns whether the operation was refused because the cluster is in safe mode.
    ///
    /// The code of such an error is [`Code::NotPermitted`].
    pub fn is_safe_mode(&self) -> bool {
        matches!(&self.0.fault, Fault::Refused { code: Code::NotPermitted, message } if message == proto::SAFE_MODE)
    }

    /// Returns whether the operation was refused because it would change a snapshot.
    ///
    /// The code of such an error is [`Code::NotPermitted`].
    pub fn is_read_only(&self) -> bool {
        matches!(self.0.fault, Fault::ReadOnly)
    }

    /// Returns whether the operation named a storage class that the cluster does not have.
    ///
    /// The code of such an error is [`Code::InvalidArgument`].
    pub fn is_unknown_class(&self) -> bool {
        matches!(self.0.fault, Fault::UnknownClass(_))
    }

    /// Returns the subject of the operation, usually a path.
    pub fn subject(&self) -> &str {
        &self.0.subject
    }

    /// Replaces the subject, for applications that know it by another name.
    pub fn about(mut self, subject: impl fmt::Display) -> Self {
        self.0.subject = subject.to_string();
        self
    }

    /// Returns a short message in the form `subject: reason`.
    ///
    /// A reason that starts with a path is returned alone, because that path is more precise than the subject: it names
    /// the missing parent, for example, or the name that already exists.
    pub fn brief(&self) -> String {
        let reason = self.0.fault.to_string();
        let reason = without_inode(&reason);
        match reason.starts_with('/') {
            true => reason.to_owned(),
            false => format!("{}: {reason}", self.0.subject),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Context { operation, subject, fault } = &*self.0;
        write!(f, "cannot {operation} {subject}: {fault}")
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Error").field("code", &self.code()).field("context", &self.0).finish()
    }
}

impl std::error::Error for Error {}

/// A namenode calls what it was given by its inode `ino_42`: the subject says better what that is.
fn without_inode(reason: &str) -> &str {
    let rest = reason
        .strip_prefix("ino_")
        .and_then(|rest| rest.trim_start_matches(|at: char| at.is_ascii_digit()).strip_prefix(": "));
    rest.unwrap_or(reason)
}

/// The reason alone, before it is known what the caller was about.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Fault {
    /// The namenode's answer.
    #[error("{message}")]
    Refused { code: Code, message: String },
    #[error("{message}")]
    Symlink { link: Box<proto::v1::Symlink>, message: String },
    #[error(
        "no answer from the namenodes within {}: {reason}; check their addresses, and that a majority of them is running",
        humantime::format_duration(*.after)
    )]
    NoAnswer { after: Duration, reason: String },
    #[error("{0}; fix the client's configuration")]
    Configuration(String),
    #[error("this client is closed; connect again")]
    Closed,
    #[error("the session has ended, so this writer has lost its lease; write the file again")]
    SessionLost,
    #[error(
        "the session ended before the reply arrived, so the outcome is unknown; check the result and retry if needed"
    )]
    OutcomeUnknown,
    #[error("{peer} violated the protocol: {problem}; do all components run the same version?")]
    Protocol { peer: String, problem: String },
    #[error(
        "no replica of {block} could be read at offset {offset} of the file: {tried}; `ashlar admin fsck` shows what is left"
    )]
    NoReplica { block: BlockId, offset: u64, damaged: bool, tried: String },
    #[error(
        "the pipeline of {block} is down to {left} of at least {wanted} replicas: {reason}; check the datanodes with `ashlar admin status`"
    )]
    PipelineLost { block: BlockId, left: usize, wanted: usize, reason: String },
    #[error(
        "its last block is still being recovered after {}: a datanode with flushed data is unavailable; `ashlar admin status` shows which",
        humantime::format_duration(*.after)
    )]
    StillRecovering { after: Duration },
    #[error("its content was changed while it was read; open it again")]
    Changed,
    #[error("snapshots are read-only; copy the file out of the snapshot to change it")]
    ReadOnly,
    #[error("{0}")]
    UnknownClass(String),
    #[error("{0}")]
    Broken(String),
    #[error("a deferred change was lost: {0}")]
    ChangeLost(Arc<Fault>),
    /// Of a stream for reads. The query is repeated at the leader.
    #[error("the directory is delegated to another client")]
    Delegated,
}

impl Fault {
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Refused { code, .. } => *code,
            Self::Symlink { .. } => Code::SymbolicLink,
            Self::NoAnswer { .. } | Self::StillRecovering { .. } => Code::TimedOut,
            Self::Configuration(_) | Self::UnknownClass(_) => Code::InvalidArgument,
            Self::Closed => Code::Io,
            Self::SessionLost => Code::SessionExpired,
            Self::OutcomeUnknown => Code::Unknown,
            Self::Protocol { .. } => Code::Incompatible,
            Self::NoReplica { damaged: true, .. } => Code::Corrupt,
            Self::NoReplica { damaged: false, .. } | Self::Broken(_) => Code::Io,
            Self::PipelineLost { .. } => Code::NoDatanodes,
            Self::ChangeLost(cause) if cause.code() == Code::QuotaExceeded => Code::QuotaExceeded,
            Self::ChangeLost(_) => Code::LeaseLost,
            Self::Delegated => Code::Busy,
            Self::ReadOnly => Code::NotPermitted,
            Self::Changed => Code::SourceChanged,
        }
    }

    pub(crate) fn refused(error: &proto::v1::Error) -> Self {
        let code = error.typed_code();
        let message = if error.message.is_empty() { code.to_string() } else { error.message.clone() };
        match &error.symlink {
            Some(link) => Self::Symlink { link: Box::new(link.clone()), message },
            None if !error.known_classes.is_empty() => Self::UnknownClass(message),
            None => Self::Refused { code, message },
        }
    }
}

impl From<proto::WireError> for Fault {
    fn from(error: proto::WireError) -> Self {
        Self::Protocol { peer: "the namenode".to_owned(), problem: error.to_string() }
    }
}

pub(crate) fn broken(problem: impl Into<String>) -> Fault {
    Fault::Protocol { peer: "the namenode".to_owned(), problem: problem.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_thing_is_named_once() {
        let brief = |subject: &str, reason: &str| {
            let fault = Fault::Refused { code: Code::NotFound, message: reason.to_owned() };
            Error::new("look at", subject, fault).brief()
        };
        assert_eq!(brief("/a/b", "no such file or directory"), "/a/b: no such file or directory");
        assert_eq!(brief("/a/b", "/a: no such file or directory"), "/a: no such file or directory");
        assert_eq!(brief("/a to /b", "/b exists already"), "/b exists already");
        assert_eq!(brief("[127.0.0.1:1]", "no answer"), "[127.0.0.1:1]: no answer");
        assert_eq!(brief("/a", "ino_42: permission denied"), "/a: permission denied");
        assert_eq!(brief("/a", "ino_42 is open"), "/a: ino_42 is open");
    }
}
