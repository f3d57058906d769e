use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel};

use crate::commands::operation::{Operation, level_3_if, level_4_if};
use crate::model::{
    AuditedOperation, Error, FileData, FileDestination, HandleRights, InodeBody, NewOpenFile, Outcome, PathRef,
    QueryError, Reply, Right, path,
};
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFileSpec};
use crate::rules::{handles, key_access, protection, resolve};

/// Opens a file without a lease. The file exists until it is closed, even if it loses its names. The creator of a file
/// gets a handle regardless of its mode.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct OpenHandle {
    #[n(0)]
    pub place: PathRef,
    /// The permissions that the caller must have.
    #[n(1)]
    pub rights: HandleRights,
    /// If set, an empty file is created when the path does not exist.
    #[n(2)]
    pub create: Option<NewOpenFile>,
    /// Set, and never `false`, if the file counts as open for writing while this handle exists. From level 4 on.
    #[n(3)]
    pub is_writer: Option<bool>,
}

impl OpenHandle {
    /// Returns whether the handle is for reading or writing, and does not merely keep the file alive.
    pub(crate) const fn accesses_content(&self) -> bool {
        self.rights.read || self.rights.write || self.is_writer.is_some()
    }
}

impl Operation for OpenHandle {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(self.create.is_some_and(|create| create.layout.class.is_some()))
            .max(level_4_if(self.is_writer.is_some()))
    }

    fn audit(&self) -> AuditedOperation {
        let is_change = self.rights.write || self.is_writer.is_some() || self.create.is_some();
        let new_operation = if is_change { AuditedOperation::change } else { AuditedOperation::read };
        new_operation("OpenHandle").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let place = &self.place;
        let session = txn.require_session()?;
        let is_writer = self.is_writer.is_some();
        let existing_row = match resolve::find_inode(&txn.rows, txn.caller, place) {
            Err(QueryError::Refused(Error::NotFound { .. })) if self.create.is_some() => None,
            result => Some(result?.1),
        };
        let row = match (existing_row, self.create) {
            (Some(_), Some(NewOpenFile { exclusive: true, .. })) => {
                return Err(Error::Exists { place: path::show(place) }.into());
            }
            (Some(row), _) => {
                let display_path = || path::show(place);
                let file = match &row.body {
                    InodeBody::File(file) => file,
                    InodeBody::Directory | InodeBody::Symlink(_) | InodeBody::Special(_) => {
                        return Err(resolve::not_a_file(place, &row)?.into());
                    }
                };
                // A file that has not been named yet is private to its writer.
                if row.links() == 0 && file.writing {
                    return Err(Error::NotFound { place: display_path() }.into());
                }
                let bit_if = |is_set: bool, right: Right| if is_set { right.bit() } else { 0 };
                // An owner may write through a handle whatever the mode is.
                let needs_write = self.rights.write || (is_writer && !txn.caller.owns(&row));
                let mask = bit_if(self.rights.read, Right::Read) | bit_if(needs_write, Right::Write);
                txn.caller.check_all(&row, mask, display_path)?;
                if self.accesses_content() {
                    key_access::check_customer_key(&txn.rows, txn.caller, &row, display_path)?;
                }
                if self.rights.write || is_writer {
                    protection::check_writable(&row, place)?;
                }
                row
            }
            (None, Some(NewOpenFile { ownership, layout, .. })) => {
                let data = FileData::Inline { content: Vec::new(), next_block: None, segments: None };
                let spec =
                    NewFileSpec { ownership, layout, mtime: txn.now, writing: false, length: ByteSize::ZERO, data };
                let mut row = tree::new_file(txn, spec)?;
                let destination = FileDestination { place: place.clone(), overwrite: false, parents: false };
                tree::place_file(txn, &destination, &mut row)?;
                row
            }
            (None, None) => return Err(Error::NotFound { place: path::show(place) }.into()),
        };
        handles::open(txn, session, row.inode, is_writer)?;
        Ok(Reply::Attributes { attributes: row.attributes(None) })
    }
}
