use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel};

use crate::commands::operation::{Operation, level_3_if, level_4_if};
use crate::model::{
    AuditedOperation, Body, Data, Destination, Error, HandleRights, NewOpenFile, Outcome, QueryError, Reply, Right,
    View, Where, path,
};
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFile};
use crate::rules::{handles, protection, resolve};

/// Opens a file without a lease: it lives until it is closed, whatever happens to its names. Who creates a file has it
/// open whatever its mode says.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct OpenHandle {
    #[n(0)]
    pub place: Where,
    /// Refused unless the caller has these.
    #[n(1)]
    pub rights: HandleRights,
    /// Creates an empty file if nothing is there.
    #[n(2)]
    pub create: Option<NewOpenFile>,
    /// Set, and never `false`, if the file counts as open for writing while this handle exists. From level 4 on.
    #[n(3)]
    pub is_writer: Option<bool>,
}

impl Operation for OpenHandle {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(self.create.is_some_and(|create| create.layout.class.is_some()))
            .max(level_4_if(self.is_writer.is_some()))
    }

    fn audit(&self) -> AuditedOperation {
        let changes = self.rights.write || self.is_writer.is_some() || self.create.is_some();
        let audited = if changes { AuditedOperation::change } else { AuditedOperation::read };
        audited("OpenHandle").on(&self.place)
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let place = &self.place;
        let session = txn.need_session()?;
        let is_writer = self.is_writer.is_some();
        let found = match resolve::find_inode(&txn.rows, txn.caller, place) {
            Err(QueryError::Refused(Error::NotFound { .. })) if self.create.is_some() => None,
            found => Some(found?.1),
        };
        let row = match (found, self.create) {
            (Some(_), Some(NewOpenFile { exclusive: true, .. })) => {
                return Err(Error::Exists { place: path::show(place) }.into());
            }
            (Some(row), _) => {
                let shown = || path::show(place);
                let file = match &row.body {
                    Body::File(file) => file,
                    Body::Directory | Body::Symlink(_) | Body::Special(_) => {
                        return Err(resolve::not_a_file(place, &row)?.into());
                    }
                };
                // One that never had a name is its writer's alone.
                if row.links() == 0 && file.writing {
                    return Err(Error::NotFound { place: shown() }.into());
                }
                let asked = |asked: bool, right: Right| if asked { right.bit() } else { 0 };
                // An owner may write through a handle whatever the mode is.
                let needs_write = self.rights.write || (is_writer && !txn.caller.owns(&row));
                let mask = asked(self.rights.read, Right::Read) | asked(needs_write, Right::Write);
                txn.caller.check_all(&row, mask, shown)?;
                if self.rights.write || is_writer {
                    protection::check_writable(&row, place)?;
                }
                row
            }
            (None, Some(NewOpenFile { ownership, layout, .. })) => {
                let data = Data::Inline { content: Vec::new(), next_block: None };
                let new = NewFile { ownership, layout, mtime: txn.now, writing: false, length: ByteSize::ZERO, data };
                let mut row = tree::new_file(txn, new)?;
                let destination = Destination { place: place.clone(), overwrite: false, parents: false };
                tree::place_file(txn, &destination, &mut row)?;
                row
            }
            (None, None) => return Err(Error::NotFound { place: path::show(place) }.into()),
        };
        handles::open(txn, session, row.inode, is_writer)?;
        Ok(Reply::Attributes { attributes: row.attributes(None) })
    }
}
