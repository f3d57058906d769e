//! Writes the changes of rights that no request has caused to the audit log.

use std::time::SystemTime;

use namespace::audit::{AuditClass, AuditedOperation};
use namespace::command::Principal;

use crate::audit::{AuditRecord, AuditSource};
use crate::rpc::ServiceContext;

/// A change that the leader makes to a user.
#[derive(Debug, Clone, Copy)]
pub(super) enum RightsChange {
    /// The directory lists a new user, or other groups.
    SyncUser,
    /// The directory has stopped listing the user.
    DepartUser,
    /// The setting that has granted groups is gone.
    WithdrawGroups,
    /// The provider of a login is gone.
    EndLogin,
}

impl RightsChange {
    /// Returns the name of the operation, which is a stable interface, and the settings that cause it.
    const fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::SyncUser => ("SyncUser", "namenode.directory"),
            Self::DepartUser => ("DepartUser", "namenode.directory"),
            Self::WithdrawGroups => ("WithdrawGroups", "namenode.oidc"),
            Self::EndLogin => ("EndLogin", "namenode.oidc"),
        }
    }
}

/// Logs a change of these users, each with its new ids if they are known.
pub(super) async fn record(service: &ServiceContext, change: RightsChange, users: Vec<(&String, Option<&Principal>)>) {
    let (operation, by) = change.describe();
    let entry = |(name, principal): (&String, Option<&Principal>)| AuditRecord {
        at: SystemTime::now(),
        operation: with_groups(AuditedOperation::change(operation).on(name.clone()), principal),
        principal: None,
        by: by.to_owned(),
        from: AuditSource { address: "leader".into(), key: None },
        session: None,
        error_code: None,
    };
    let entries: Vec<_> = users.into_iter().map(entry).collect();
    if !entries.is_empty() && service.clients.audit.should_log(AuditClass::Change, None) {
        service.clients.audit.write(entries).await;
    }
}

/// Adds the gids of a user, the primary one first, as the second subject of an operation.
pub(super) fn with_groups(operation: AuditedOperation, principal: Option<&Principal>) -> AuditedOperation {
    let Some(Principal { gid, groups, .. }) = principal else { return operation };
    let gids: Vec<String> = std::iter::once(gid).chain(groups).map(u32::to_string).collect();
    operation.and(format!("groups {}", gids.join(",")))
}
