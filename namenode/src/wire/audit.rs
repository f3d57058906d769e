//! Describes a client's request for the audit log and the metrics. Each command describes itself in its own file.

use namespace::audit::AuditedOperation;

use super::ClientRequest;

impl ClientRequest {
    pub(crate) fn audit(&self) -> AuditedOperation {
        use AuditedOperation as A;
        match self {
            Self::Command(command, _) => command.audit(),
            Self::OpenSession { .. } => A::internal("OpenSession"),
            Self::CloseSession => A::internal("CloseSession"),
            Self::ReportSuspect(_) => A::internal("ReportBadReplica"),
            Self::WaitForLock { inode, .. } => A::internal("SetLock").on(*inode),
            Self::CancelLocks { inode, .. } => A::internal("CancelLocks").on(*inode),
            Self::Unwatch(inode) => A::internal("Unwatch").on(*inode),
        }
    }
}
