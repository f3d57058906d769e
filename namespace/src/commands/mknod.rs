use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{
    AuditedOperation, Error, InodeBody, InodeKind, InodeRow, Outcome, OwnerAndMode, PathRef, Reply, SpecialBody, path,
};
use crate::rules::transaction::Transaction;
use crate::rules::tree;

/// Creates a FIFO, a socket or a device. Only the superuser may create devices, because they expose the hardware of a
/// host.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Mknod {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub kind: InodeKind,
    #[n(2)]
    pub ownership: OwnerAndMode,
    /// The major and minor number of a device in the caller's encoding, or 0 for other types.
    #[n(3)]
    pub device: u64,
}

impl Operation for Mknod {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Mknod").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref place, kind, ownership, device } = *self;
        match kind {
            InodeKind::Fifo | InodeKind::Socket if device == 0 => {}
            InodeKind::CharDevice | InodeKind::BlockDevice => txn.caller.check_superuser(|| path::show(place))?,
            InodeKind::File | InodeKind::Directory | InodeKind::Symlink | InodeKind::Fifo | InodeKind::Socket => {
                return Err(Error::BadKind { kind }.into());
            }
        }
        tree::check_mode(ownership.mode)?;
        let ownership = txn.caller.ownership(ownership);
        let inode = txn.next_inode();
        let now = txn.now;
        let body = InodeBody::Special(SpecialBody { mtime: now, ctime: now, kind, device });
        let mut row = InodeRow::new(inode, ownership, now, body);
        tree::add_non_directory(txn, place, &mut row)?;
        Ok(Reply::Attributes { attributes: row.attributes(None) })
    }
}
