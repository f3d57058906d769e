//! The errors of the client library.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use types::{BlockId, Code, ErrorClass, ErrorKind, InodeId, Reason, RejectedPlace, Rejection};

/// The error of a failed operation, with the operation, its subject and the cause.
///
/// Branch on [`Error::kind`], [`Error::code`] or [`Error::reason`]. The message is meant for humans and may change.
#[derive(Clone)]
pub struct Error(Box<ErrorContext>);

#[derive(Debug, Clone)]
struct ErrorContext {
    operation: &'static str,
    subject: String,
    fault: Fault,
}

impl Error {
    pub(crate) fn new(operation: &'static str, subject: impl fmt::Display, fault: Fault) -> Self {
        Self(Box::new(ErrorContext { operation, subject: subject.to_string(), fault }))
    }

    pub(crate) fn is_unusable_key(&self) -> bool {
        self.0.fault.is_unusable_key()
    }

    pub(crate) fn into_fault(self) -> Fault {
        self.0.fault
    }

    /// Returns the category of the error, which indicates how the caller can react.
    pub fn kind(&self) -> ErrorKind {
        self.code().kind()
    }

    /// Returns the specific error code.
    pub fn code(&self) -> Code {
        self.0.fault.code()
    }

    /// Returns the cause of the error, if its code covers several.
    ///
    /// It is `None` if the code is all that is known, or if a newer cluster reports a reason that this version lacks.
    pub fn reason(&self) -> Option<Reason> {
        self.class().reason()
    }

    /// Returns the code and the reason as one value that can be copied and compared.
    pub fn class(&self) -> ErrorClass {
        self.0.fault.class()
    }

    /// Returns the POSIX error number, such as `EROFS` in safe mode.
    pub fn errno(&self) -> i32 {
        self.class().errno()
    }

    /// Returns whether the operation was refused because the cluster is in safe mode.
    ///
    /// The code of such an error is [`Code::NotPermitted`].
    pub fn is_safe_mode(&self) -> bool {
        self.reason() == Some(Reason::SafeMode)
    }

    /// Returns whether the operation was refused because it would change a snapshot.
    ///
    /// The code of such an error is [`Code::NotPermitted`].
    pub fn is_read_only(&self) -> bool {
        self.reason() == Some(Reason::ReadOnlySnapshot)
    }

    /// Returns whether the operation named a storage class that the cluster does not have.
    ///
    /// The code of such an error is [`Code::InvalidArgument`].
    pub fn is_unknown_class(&self) -> bool {
        self.reason() == Some(Reason::UnknownClass)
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
        match self.0.fault.rejection() {
            Some(rejection) => self.with_subject(rejection.clone()),
            None => format!("{}: {}", self.0.subject, self.0.fault),
        }
    }

    /// Returns [`brief`](Self::brief) without the remedy that the cluster suggests, for applications that offer their own.
    pub fn brief_without_remedy(&self) -> String {
        match self.0.fault.rejection() {
            Some(rejection) => self.with_subject(Rejection { remedy: None, ..rejection.clone() }),
            None => self.brief(),
        }
    }

    fn with_subject(&self, rejection: Rejection) -> String {
        match &rejection.place {
            Some(place) if place.name.starts_with('/') => rejection.to_string(),
            // The caller addressed the file by inode, so show the subject in place of the number.
            Some(RejectedPlace { name, is_subject: false }) if is_inode(name) => {
                rejection.at(&self.0.subject).to_string()
            }
            _ => format!("{}: {rejection}", self.0.subject),
        }
    }

    /// Returns the message for a line that already names the queried namenode.
    pub(crate) fn without_subject(&self) -> String {
        match &self.0.fault {
            Fault::Unreachable { cause, .. } => format!("cannot be reached: {cause}"),
            fault => fault.to_string(),
        }
    }
}

fn is_inode(place: &str) -> bool {
    place.parse::<InodeId>().is_ok_and(|inode| inode.to_string() == place)
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ErrorContext { operation, subject, fault } = &*self.0;
        write!(f, "cannot {operation} {subject}: {fault}")
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Error")
            .field("code", &self.code())
            .field("reason", &self.reason())
            .field("context", &self.0)
            .finish()
    }
}

impl std::error::Error for Error {}

/// The cause of an [`Error`], without the operation and its subject.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Fault {
    #[error("{0}")]
    Refused(Box<Rejection>),
    #[error("{rejection}")]
    Symlink { link: Box<proto::v1::Symlink>, rejection: Box<Rejection> },
    #[error("{address} cannot be reached: {cause}")]
    Unreachable { address: String, cause: String },
    #[error(
        "no answer from the namenodes within {}: {reason}; check their addresses, and that a majority of them is running",
        humantime::format_duration(*.after)
    )]
    NoAnswer { after: Duration, reason: String },
    #[error("{0}; fix the client's configuration")]
    Configuration(String),
    #[error("this client is closed; connect again")]
    Closed,
    #[error(
        "the session has ended, as it does after `session_timeout` without contact, so this writer has lost its lease; write the file again"
    )]
    SessionLost,
    #[error(
        "the session ended before the reply arrived, so the outcome is unknown; check the result and retry if needed"
    )]
    OutcomeUnknown,
    /// A commit that the namenode may have applied before its session ended. The metadata client resolves it with `query`, and
    /// returns `unresolved` if that fails.
    #[error("{unresolved}")]
    CommitInDoubt { query: Box<proto::v1::FindOutcome>, unresolved: Box<Self> },
    #[error("{peer} violated the protocol: {problem}; do all components run the same version?")]
    Protocol { peer: String, problem: String },
    #[error(
        "no replica of {block} could be read at offset {offset} of the file: {tried}; `ashlar admin fsck` shows what is left"
    )]
    NoReplica { block: BlockId, offset: u64, damaged: bool, tried: String },
    #[error(
        "the pipeline of {block} is down to {left} of at least {wanted} replicas: {failed}; check the datanodes with `ashlar admin status`"
    )]
    PipelineLost { block: BlockId, left: usize, wanted: usize, failed: Box<transfer::message::Failed> },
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
    Broken(String),
    #[error("a deferred change was lost: {0}")]
    ChangeLost(Arc<Fault>),
    /// A stream for queries has hit a delegation. The query is retried at the leader.
    #[error("the directory is delegated to another client")]
    Delegated,
}

impl Fault {
    /// Creates a refusal that originates in the client.
    pub(crate) fn refused(class: impl Into<ErrorClass>, problem: impl fmt::Display) -> Self {
        Rejection::new(class, problem).into()
    }

    pub(crate) fn code(&self) -> Code {
        self.class().code()
    }

    pub(crate) fn reason(&self) -> Option<Reason> {
        self.class().reason()
    }

    /// Returns whether the cause is an encryption key that cannot be used.
    pub(crate) fn is_unusable_key(&self) -> bool {
        use Reason::{KeyDestroyed, KeyDisabled, KeyUnavailable, UnknownKey};
        matches!(self.reason(), Some(KeyUnavailable | KeyDisabled | KeyDestroyed | UnknownKey))
    }

    fn class(&self) -> ErrorClass {
        let code = match self {
            Self::Refused(rejection) => return rejection.class,
            Self::ReadOnly => return Reason::ReadOnlySnapshot.into(),
            Self::ChangeLost(cause) if cause.code() == Code::QuotaExceeded => return cause.class(),
            Self::ChangeLost(_) => Code::LeaseLost,
            Self::Symlink { .. } => Code::SymbolicLink,
            Self::NoAnswer { .. } | Self::StillRecovering { .. } => Code::TimedOut,
            Self::Configuration(_) => Code::InvalidArgument,
            Self::Closed | Self::Unreachable { .. } => Code::Io,
            Self::SessionLost => Code::SessionExpired,
            Self::OutcomeUnknown | Self::CommitInDoubt { .. } => Code::Unknown,
            Self::Protocol { .. } => Code::Incompatible,
            Self::NoReplica { damaged: true, .. } => Code::Corrupt,
            Self::NoReplica { damaged: false, .. } | Self::Broken(_) => Code::Io,
            Self::PipelineLost { .. } => Code::NoDatanodes,
            Self::Delegated => Code::Busy,
            Self::Changed => Code::SourceChanged,
        };
        code.into()
    }

    fn rejection(&self) -> Option<&Rejection> {
        match self {
            Self::Refused(rejection) | Self::Symlink { rejection, .. } => Some(rejection),
            _ => None,
        }
    }
}

impl From<Rejection> for Fault {
    fn from(rejection: Rejection) -> Self {
        Self::Refused(Box::new(rejection))
    }
}

impl From<&proto::v1::Error> for Fault {
    fn from(error: &proto::v1::Error) -> Self {
        let rejection = Box::new(error.rejection());
        match &error.symlink {
            Some(link) => Self::Symlink { link: link.clone(), rejection },
            None => Self::Refused(rejection),
        }
    }
}

impl From<proto::WireError> for Fault {
    fn from(error: proto::WireError) -> Self {
        Self::Protocol { peer: "the namenode".to_owned(), problem: error.to_string() }
    }
}

/// Returns the fault for a namenode reply that violates the protocol.
pub(crate) fn protocol_fault(problem: impl Into<String>) -> Fault {
    Fault::Protocol { peer: "the namenode".to_owned(), problem: problem.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(subject: &str, rejection: Rejection) -> Error {
        Error::new("look at", subject, rejection.into())
    }

    #[test]
    fn brief_names_the_place_once() {
        let gone = || Rejection::new(Code::NotFound, "gone");
        assert_eq!(error("/a/b", gone()).brief(), "/a/b: gone");
        assert_eq!(error("/a/b", gone().at("/a")).brief(), "/a: gone");
        assert_eq!(error("/a to /b", gone().of("/b")).brief(), "/b gone");
        assert_eq!(error("/a", gone().at("ino_42")).brief(), "/a: gone");
        assert_eq!(error("/a", gone().of("ino_42")).brief(), "/a: ino_42 gone");
        assert_eq!(error("/a", gone().at("ino_42:/b")).brief(), "/a: ino_42:/b: gone");
        assert_eq!(error("/a", gone().at("123")).brief(), "/a: 123: gone");
    }

    #[test]
    fn remedy_removal_keeps_semicolon_in_path() {
        let error = error("/a; b", Rejection::new(Code::Exists, "exists").of("/a; b").remedy("remove it"));
        assert_eq!(error.brief(), "/a; b exists; remove it");
        assert_eq!(error.brief_without_remedy(), "/a; b exists");
    }

    #[test]
    fn lost_change_keeps_only_quota_reason() {
        let lost = |reason: Reason| Fault::ChangeLost(Arc::new(Fault::refused(reason, "no"))).class();
        assert_eq!(lost(Reason::InodeQuota), Reason::InodeQuota.into());
        assert_eq!(lost(Reason::SafeMode), Code::LeaseLost.into());
    }

    #[test]
    fn unreachable_address_is_not_repeated() {
        let fault = Fault::Unreachable { address: "a:1".to_owned(), cause: "connection refused".to_owned() };
        assert_eq!(Error::new("ask", "a:1", fault).without_subject(), "cannot be reached: connection refused");
    }
}
