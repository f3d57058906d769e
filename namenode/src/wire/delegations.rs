//! Converts delegations and deferred changes to and from their wire form.

use std::sync::Arc;

use namespace::audit::AuditedOperation;
use namespace::command::{
    Command, CommitDeferred, DeferredChange, DeferredCommand, Delegate, PathRef, Principal, SoftDelete,
};
use namespace::delegation::{DelegationGrant, InodeRange, Reservation};
use proto::{WireError, v1};
use types::deferred::BATCH_CHANGES;
use types::{InodeId, Timestamp};

use super::{ClientRequest, ReplyResult, RequestRefusal, chosen_key, classes, inode, invalid_field, layout, request};
use crate::settings::NamenodeSettings;
use crate::wire::attributes;
use crate::wire::catalog::NameCatalog;

/// The operation and the principal of a deferred change, for the audit log.
pub(crate) type AuditedChange = (AuditedOperation, Arc<Principal>);

pub(super) fn delegate(wire: v1::Delegate, settings: &NamenodeSettings) -> Result<Command, WireError> {
    let directory = inode(wire.directory, "Delegate.directory")?;
    Ok(Delegate { directory, layout: layout(None, settings)?, inline_max: settings.effective_inline_max() }.into())
}

/// Decodes a batch of deferred changes. `authorize` resolves the principal that a change claims, or the default one.
pub(crate) fn commit_deferred(
    wire: v1::CommitDeferred,
    settings: &NamenodeSettings,
    authorize: impl Fn(Option<v1::Principal>) -> Result<Arc<Principal>, RequestRefusal>,
) -> Result<(Command, Vec<AuditedChange>), RequestRefusal> {
    if wire.changes.len().max(wire.returned.len()) > BATCH_CHANGES {
        return Err(invalid_field("CommitDeferred", "has more than 512 changes or returned delegations").into());
    }
    // The state machine enforces the inline limit of the grant, so the configured one must not apply.
    let mut settings = settings.clone();
    settings.files.inline_max = namespace::MAX_INLINE;
    let mut changes = Vec::new();
    let mut audited_changes = Vec::new();
    for change in wire.changes {
        let op = change.op.ok_or(invalid_field("DeferredChange.op", "is missing"))?;
        // A deferred file gets the layout of the grant.
        if op.kind.as_ref().is_some_and(|kind| classes::requested(kind).or(chosen_key(kind)).is_some()) {
            return Err(invalid_field("DeferredChange.op", "cannot name a storage class or a key").into());
        }
        let request = request(op.kind, &settings)?;
        let principal = authorize(op.principal)?;
        audited_changes.push((request.audit(), principal.clone()));
        changes.push(DeferredChange {
            directory: inode(change.directory, "DeferredChange.directory")?,
            time: Timestamp::from_signed_nanos(change.time),
            inode: change.inode.map(InodeId::new),
            principal: Principal::clone(&principal),
            command: to_deferred_command(request).ok_or(invalid_field("DeferredChange.op", "cannot be deferred"))?,
            encryption: None,
        });
    }
    let returned = wire.returned.into_iter().map(InodeId::new).collect();
    Ok((CommitDeferred { changes, returned, next_inode: InodeId::new(wire.next_inode) }.into(), audited_changes))
}

fn to_deferred_command(request: ClientRequest) -> Option<DeferredCommand> {
    let ClientRequest::Command(command, None) = request else { return None };
    // Only commands with little work can be deferred, which bounds the work of a batch.
    Some(match command {
        Command::Mkdir(command) if !command.parents => DeferredCommand::Mkdir(command),
        Command::Rename(command) => DeferredCommand::Rename(command),
        Command::SetAttr(command) if command.change.replication.is_none() => DeferredCommand::SetAttr(command),
        Command::Link(command) => DeferredCommand::Link(command),
        Command::Symlink(command) => DeferredCommand::Symlink(command),
        Command::WriteExtents(command) => DeferredCommand::WriteExtents(command),
        Command::Truncate(command) => DeferredCommand::Truncate(command),
        Command::OpenHandle(command) => DeferredCommand::OpenHandle(command),
        // The holder of the delegation has checked the kind, and no other client can change it.
        Command::SoftDelete(command) if !command.recursive => {
            DeferredCommand::SoftDelete(SoftDelete { is_directory: None, ..command })
        }
        _ => return None,
    })
}

pub(super) fn grant(grant: DelegationGrant, catalog: &NameCatalog) -> ReplyResult {
    let DelegationGrant { attributes, path, layout, inline_max, gid, reservation: reserved, key } = grant;
    ReplyResult::Grant(Box::new(v1::Grant {
        attributes: Some(attributes::attributes(&attributes, catalog)),
        path: path.into_iter().map(|PathRef { base, path }| v1::Where { base: base.get(), path }).collect(),
        layout: Some(v1::Layout {
            replication: layout.replication.into(),
            block_size: layout.block_size.get(),
            ..Default::default()
        }),
        storage_class: catalog.class(layout.class),
        encryption_key: catalog.key(key),
        spread: attributes::spread_of(layout.spread).into(),
        inline_max: inline_max.get(),
        gid,
        reservation: Some(reservation(&reserved)),
    }))
}

pub(super) fn reservation(reservation: &Reservation) -> v1::Reservation {
    let range = |range: &InodeRange| v1::InodeRange { start: range.start.get(), end: range.end.get() };
    v1::Reservation { time: reservation.time.signed_nanos(), inodes: reservation.inodes.iter().map(range).collect() }
}

#[cfg(test)]
mod tests {
    use types::Code;
    use v1::op::Kind;

    use super::*;

    fn decode_batch(kind: Option<Kind>, uid: u32, count: usize) -> Result<usize, Code> {
        let op = v1::Op { kind, principal: Some(v1::Principal { uid, ..Default::default() }), ..Default::default() };
        let changes = vec![v1::DeferredChange { directory: 5, op: Some(op), ..Default::default() }; count];
        let authorize = |claimed: Option<v1::Principal>| match claimed {
            Some(claimed) if claimed.uid != 0 => Ok(Arc::new(crate::wire::principal(claimed)?)),
            _ => Err(RequestRefusal { class: Code::NotPermitted.into(), message: String::new() }),
        };
        let result = commit_deferred(
            v1::CommitDeferred { changes, ..Default::default() },
            &NamenodeSettings::default(),
            authorize,
        );
        result.map(|(_, audited_changes)| audited_changes.len()).map_err(|refusal| refusal.class.code())
    }

    #[test]
    fn deferred_batch_is_validated() {
        let delete = |recursive| {
            Some(Kind::Delete(v1::Delete { place: Some(v1::Where::default()), recursive, is_directory: None }))
        };
        assert_eq!(decode_batch(delete(false), 7, BATCH_CHANGES), Ok(BATCH_CHANGES));
        assert_eq!(decode_batch(delete(false), 7, BATCH_CHANGES + 1), Err(Code::InvalidArgument));
        assert_eq!(decode_batch(delete(false), 0, 1), Err(Code::NotPermitted));
        let create = |class: &str| {
            let layout = Some(v1::Layout { storage_class: class.to_owned(), ..Default::default() });
            let create = Some(v1::NewOpenFile { ownership: Some(Default::default()), layout, exclusive: true });
            Kind::OpenHandle(v1::OpenHandle { place: Some(v1::Where::default()), create, ..Default::default() })
        };
        assert_eq!(decode_batch(Some(create("")), 7, 1), Ok(1));
        let others =
            [Kind::CommitDeferred(Default::default()), Kind::SetSupergroup(Default::default()), create("STANDARD")];
        for kind in others.map(Some).into_iter().chain([delete(true), None]) {
            assert_eq!(decode_batch(kind, 7, 1), Err(Code::InvalidArgument));
        }
    }
}
