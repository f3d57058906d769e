//! Errors as Java exceptions. Clients choose their reaction by the class.

use std::fmt::Display;

use types::{Code, ErrorClass, Reason};

macro_rules! classes {
    ($($name:ident = $java:literal,)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum ExceptionClass {
            $($name,)+
        }

        impl ExceptionClass {
            pub(crate) const fn java_name(self) -> &'static str {
                match self {
                    $(Self::$name => $java,)+
                }
            }
        }
    };
}

classes! {
    AccessControl = "org.apache.hadoop.security.AccessControlException",
    Acl = "org.apache.hadoop.hdfs.protocol.AclException",
    AlreadyBeingCreated = "org.apache.hadoop.hdfs.protocol.AlreadyBeingCreatedException",
    Authorization = "org.apache.hadoop.security.authorize.AuthorizationException",
    FileAlreadyExists = "org.apache.hadoop.fs.FileAlreadyExistsException",
    FileNotFound = "java.io.FileNotFoundException",
    IllegalArgument = "org.apache.hadoop.HadoopIllegalArgumentException",
    InodeQuota = "org.apache.hadoop.hdfs.protocol.NSQuotaExceededException",
    InvalidParameter = "java.lang.IllegalArgumentException",
    InvalidPath = "org.apache.hadoop.fs.InvalidPathException",
    InvalidToken = "org.apache.hadoop.security.token.SecretManager$InvalidToken",
    Io = "java.io.IOException",
    LeaseExpired = "org.apache.hadoop.hdfs.server.namenode.LeaseExpiredException",
    NoSuchMethod = "org.apache.hadoop.ipc.RpcNoSuchMethodException",
    NoSuchProtocol = "org.apache.hadoop.ipc.RpcNoSuchProtocolException",
    NotDirectory = "org.apache.hadoop.fs.PathIsNotDirectoryException",
    NotEmpty = "org.apache.hadoop.fs.PathIsNotEmptyDirectoryException",
    ParentNotDirectory = "org.apache.hadoop.fs.ParentNotDirectoryException",
    Protocol = "org.apache.hadoop.ipc.RpcServerException",
    RecoveryInProgress = "org.apache.hadoop.hdfs.protocol.RecoveryInProgressException",
    Retriable = "org.apache.hadoop.ipc.RetriableException",
    SafeMode = "org.apache.hadoop.hdfs.server.namenode.SafeModeException",
    Sasl = "javax.security.sasl.SaslException",
    Snapshot = "org.apache.hadoop.hdfs.protocol.SnapshotException",
    SnapshotAccess = "org.apache.hadoop.hdfs.protocol.SnapshotAccessControlException",
    SpaceQuota = "org.apache.hadoop.hdfs.protocol.DSQuotaExceededException",
    Standby = "org.apache.hadoop.ipc.StandbyException",
    Unsupported = "java.lang.UnsupportedOperationException",
    VersionMismatch = "org.apache.hadoop.ipc.RPC$VersionMismatch",
    XattrNotFound = "org.apache.hadoop.hdfs.protocol.XAttrNotFoundException",
}

impl ExceptionClass {
    /// Returns the name without its package.
    pub(crate) fn simple_name(self) -> &'static str {
        self.java_name().rsplit(['.', '$']).next().unwrap_or_default()
    }

    pub(crate) fn with(self, message: impl Display) -> Exception {
        Exception { class: self, message: message.to_string() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Exception {
    pub(crate) class: ExceptionClass,
    pub(crate) message: String,
}

pub(crate) type Result<T, E = Exception> = std::result::Result<T, E>;

impl From<client::Error> for Exception {
    fn from(error: client::Error) -> Self {
        Self::from_cluster(error.class(), error.subject(), error.brief())
    }
}

impl Exception {
    /// Converts an error of the cluster about `subject`, which is usually a path.
    fn from_cluster(error: ErrorClass, subject: &str, message: String) -> Self {
        match error.reason() {
            Some(Reason::SafeMode) => return ExceptionClass::SafeMode.with(message),
            Some(Reason::ReadOnlySnapshot) => return ExceptionClass::SnapshotAccess.with(message),
            Some(Reason::InodeQuota) => return ExceptionClass::InodeQuota.with(message),
            // Programs that fall back to a copy catch only `IOException`.
            Some(Reason::KeyMismatch | Reason::UnknownKey) => return ExceptionClass::Io.with(message),
            _ => {}
        }
        let class = match error.code() {
            // Programs match the wording of HDFS.
            Code::NotFound => {
                return ExceptionClass::FileNotFound.with(format!("File does not exist: {subject}"));
            }
            Code::Denied => return ExceptionClass::AccessControl.with(format!("Permission denied: {message}")),
            Code::IsDirectory => {
                return ExceptionClass::FileNotFound.with(format!("Path is not a file: {subject}"));
            }
            // For HDFS, a file in place of a parent is a directory that cannot be searched.
            Code::NotPermitted | Code::NotDirectory => ExceptionClass::AccessControl,
            Code::Exists => ExceptionClass::FileAlreadyExists,
            Code::NotEmpty => ExceptionClass::NotEmpty,
            Code::LeaseHeld => ExceptionClass::AlreadyBeingCreated,
            Code::LeaseLost => ExceptionClass::LeaseExpired,
            Code::QuotaExceeded => ExceptionClass::SpaceQuota,
            Code::InvalidArgument => ExceptionClass::IllegalArgument,
            Code::NameTooLong => ExceptionClass::InvalidPath,
            Code::NotSupported => ExceptionClass::Unsupported,
            Code::TimedOut | Code::Unknown | Code::Busy | Code::SessionExpired => ExceptionClass::Retriable,
            _ => ExceptionClass::Io,
        };
        class.with(message)
    }
}

impl From<prost::DecodeError> for Exception {
    fn from(error: prost::DecodeError) -> Self {
        ExceptionClass::Protocol.with(format!("malformed message: {error}"))
    }
}

impl From<std::io::Error> for Exception {
    fn from(error: std::io::Error) -> Self {
        ExceptionClass::Io.with(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(error: impl Into<ErrorClass>) -> Exception {
        Exception::from_cluster(error.into(), "/a", "cause".to_owned())
    }

    #[test]
    fn errors_become_the_exceptions_of_hdfs() {
        for (exception, expected) in [
            (convert(Code::NotFound), "FileNotFoundException"),
            (convert(Code::IsDirectory), "FileNotFoundException"),
            (convert(Code::Denied), "AccessControlException"),
            (convert(Code::NotDirectory), "AccessControlException"),
            (convert(Code::Exists), "FileAlreadyExistsException"),
            (convert(Code::NotEmpty), "PathIsNotEmptyDirectoryException"),
            (convert(Code::LeaseHeld), "AlreadyBeingCreatedException"),
            (convert(Code::LeaseLost), "LeaseExpiredException"),
            (convert(Code::InvalidArgument), "HadoopIllegalArgumentException"),
            (convert(Code::NotSupported), "UnsupportedOperationException"),
            (convert(Code::Corrupt), "IOException"),
            (convert(Reason::NotOwner), "AccessControlException"),
            (convert(Reason::SafeMode), "SafeModeException"),
            (convert(Reason::ReadOnlySnapshot), "SnapshotAccessControlException"),
            (convert(Reason::SpaceQuota), "DSQuotaExceededException"),
            (convert(Reason::InodeQuota), "NSQuotaExceededException"),
            (convert(Reason::KeyMismatch), "IOException"),
            (convert(Reason::UnknownKey), "IOException"),
            (convert(Reason::KeyUnavailable), "IOException"),
            (convert(Reason::KeyDisabled), "AccessControlException"),
            (convert(Reason::CustomerKeyRequired), "AccessControlException"),
        ] {
            assert_eq!(exception.class.simple_name(), expected);
        }
    }

    #[test]
    fn only_outages_are_retriable() {
        let retriable = Code::ALL.iter().copied().filter(|code| convert(*code).class == ExceptionClass::Retriable);
        assert_eq!(retriable.collect::<Vec<_>>(), [Code::SessionExpired, Code::Busy, Code::Unknown, Code::TimedOut]);
    }

    #[test]
    fn messages_keep_the_wording_that_programs_match() {
        assert_eq!(convert(Code::NotFound).message, "File does not exist: /a");
        assert_eq!(convert(Code::IsDirectory).message, "Path is not a file: /a");
        assert_eq!(convert(Code::Denied).message, "Permission denied: cause");
    }
}
