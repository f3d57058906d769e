//! Converts locks, open files and watch notifications to and from their wire form.

use namespace::changes::{ChangeKind, InodeChange};
use namespace::command::{
    CloseHandles, ClosedHandles, Command, DelegateLocks, HandleRights, NewOpenFile, NoteReads, NotedRead, OpenHandle,
    ReleaseLocks, ReturnLocks, SetLock,
};
use namespace::lock::LockRequest;
use proto::{WireError, v1};
use types::lock_delegation::MAX_DELEGATED_LOCKS;
use types::{InodeId, Timestamp};

use super::{ClientRequest, RequestRefusal, inode, invalid_field, layout, ownership, place};
use crate::clients::watches::WatchEvent;
use crate::settings::NamenodeSettings;

/// The maximum number of files that one message closes.
const MAX_CLOSED_FILES: usize = 1000;
const MAX_NOTED_READS: usize = 1000;

pub(super) fn set_lock(set: v1::SetLock) -> Result<ClientRequest, RequestRefusal> {
    let inode = inode(set.inode, "SetLock.inode")?;
    let lock = lock_request(set.wish)?;
    Ok(match lock.kind {
        Some(kind) if set.wait => ClientRequest::WaitForLock { inode, lock, kind },
        _ => ClientRequest::Command(Command::SetLock(SetLock { inode, request: lock, wait: false }), None),
    })
}

/// Decodes a request to lock or unlock.
pub(crate) fn lock_request(wire: Option<v1::LockWish>) -> Result<LockRequest, WireError> {
    let wire = wire.ok_or(invalid_field("SetLock.wish", "is missing"))?;
    wire.try_into()
}

pub(super) fn delegate_locks(wire: &v1::DelegateLocks) -> Result<Command, WireError> {
    Ok(DelegateLocks { inode: inode(wire.inode, "DelegateLocks.inode")?, is_contended: false }.into())
}

pub(super) fn return_locks(wire: v1::ReturnLocks) -> Result<Command, WireError> {
    if wire.locks.len() > MAX_DELEGATED_LOCKS {
        return Err(invalid_field("ReturnLocks.locks", "has more than 256 locks"));
    }
    let locks = wire.locks.into_iter().map(LockRequest::try_from).collect::<Result<_, _>>()?;
    Ok(ReturnLocks { inode: inode(wire.inode, "ReturnLocks.inode")?, locks }.into())
}

pub(super) fn release(release: &v1::ReleaseLocks) -> Result<Command, WireError> {
    Ok(Command::ReleaseLocks(ReleaseLocks { inode: inode(release.inode, "ReleaseLocks.inode")?, owner: release.owner }))
}

pub(super) fn cancel(cancel: &v1::CancelLocks) -> Result<ClientRequest, RequestRefusal> {
    Ok(ClientRequest::CancelLocks { inode: inode(cancel.inode, "CancelLocks.inode")?, owner: cancel.owner })
}

pub(super) fn open(open: v1::OpenHandle, settings: &NamenodeSettings) -> Result<Command, WireError> {
    let v1::OpenHandle { place: path, read, write, create, is_writer } = open;
    let create = match create {
        Some(new_file) => Some(NewOpenFile {
            ownership: ownership(new_file.ownership)?,
            layout: layout(new_file.layout, settings)?,
            exclusive: new_file.exclusive,
        }),
        None => None,
    };
    Ok(Command::OpenHandle(OpenHandle {
        place: place(path, "OpenHandle.place")?,
        rights: HandleRights { read, write },
        create,
        is_writer: is_writer.then_some(true),
    }))
}

pub(super) fn close(close: v1::CloseHandles) -> Result<Command, WireError> {
    if close.closed.len() > MAX_CLOSED_FILES {
        return Err(invalid_field("CloseHandles.closed", "has more than 1000 files"));
    }
    let decode_handles = |wire: v1::ClosedHandles| {
        let inode = inode(wire.inode, "ClosedHandles.inode")?;
        Ok(ClosedHandles { inode, count: wire.count, writers: (wire.writers > 0).then_some(wire.writers) })
    };
    Ok(Command::CloseHandles(CloseHandles {
        closed: close.closed.into_iter().map(decode_handles).collect::<Result<_, WireError>>()?,
    }))
}

pub(super) fn note_reads(note: v1::NoteReads) -> Result<Command, WireError> {
    if note.reads.len() > MAX_NOTED_READS {
        return Err(invalid_field("NoteReads.reads", "has more than 1000 reads"));
    }
    let read = |wire: v1::NotedRead| {
        let inode = inode(wire.inode, "NotedRead.inode")?;
        Ok(NotedRead { inode, at: Timestamp::from_signed_nanos(wire.at) })
    };
    Ok(Command::NoteReads(NoteReads { reads: note.reads.into_iter().map(read).collect::<Result<_, WireError>>()? }))
}

/// Encodes a watch notification.
pub(crate) fn changes(event: WatchEvent) -> v1::Changes {
    let change = |InodeChange { inode, kind }: InodeChange| v1::Change {
        inode: inode.get(),
        what: Some(match kind {
            ChangeKind::Name(name) => v1::change::What::Name(name),
            ChangeKind::Attributes => v1::change::What::Attributes(true),
            ChangeKind::Content => v1::change::What::Content(true),
            ChangeKind::Child { inode, content } => {
                v1::change::What::Child(v1::ChangedChild { inode: inode.get(), content })
            }
        }),
    };
    match event {
        WatchEvent::Everything => v1::Changes { everything: true, ..Default::default() },
        WatchEvent::Requests { recalled, unwatch_requests } => {
            let [recalled, wanted] =
                [recalled, unwatch_requests].map(|inodes| inodes.into_iter().map(InodeId::get).collect());
            v1::Changes { recalled, wanted, ..Default::default() }
        }
        WatchEvent::Changes(changes) => {
            v1::Changes { changes: changes.into_iter().map(change).collect(), ..Default::default() }
        }
    }
}
