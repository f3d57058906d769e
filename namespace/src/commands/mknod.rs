use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{
    AuditedOperation, Body, Error, InodeRow, Kind, Outcome, Ownership, Reply, SpecialBody, View, Where, path,
};
use crate::rules::transaction::Transaction;
use crate::rules::tree;

/// Creates a fifo, a socket or a device. Only the superuser may create devices: they open what the kernel of a host
/// has.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Mknod {
    #[n(0)]
    pub place: Where,
    #[n(1)]
    pub kind: Kind,
    #[n(2)]
    pub ownership: Ownership,
    /// Major and minor number of a device, as the caller encodes them; else 0.
    #[n(3)]
    pub device: u64,
}

impl Operation for Mknod {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Mknod").on(&self.place)
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let Self { ref place, kind, ownership, device } = *self;
        match kind {
            Kind::Fifo | Kind::Socket if device == 0 => {}
            Kind::CharDevice | Kind::BlockDevice => txn.caller.check_superuser(|| path::show(place))?,
            Kind::File | Kind::Directory | Kind::Symlink | Kind::Fifo | Kind::Socket => {
                return Err(Error::BadKind { kind }.into());
            }
        }
        tree::check_mode(ownership.mode)?;
        let ownership = txn.caller.ownership(ownership);
        let inode = txn.next_inode();
        let now = txn.now;
        let body = Body::Special(SpecialBody { mtime: now, ctime: now, kind, device });
        let mut row = InodeRow::new(inode, ownership, now, body);
        tree::add_one(txn, place, &mut row)?;
        Ok(Reply::Attributes { attributes: row.attributes(None) })
    }
}
