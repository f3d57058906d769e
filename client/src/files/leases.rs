//! The leases of other writers.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::InodeId;

use crate::client::Client;
use crate::files::writer;
use crate::metadata::{Metadata, Scope};
use crate::model::error::Error;
use crate::model::place::Place;

/// A file that is open for writing.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeasedFile {
    /// The inode of the file.
    pub inode: InodeId,
    /// One of its paths, if it has a name in the tree.
    pub path: Option<Vec<u8>>,
    /// The name of the writer, or its description of itself. It is empty while the file of a lost writer is recovered.
    pub holder: String,
}

impl Client {
    /// Takes the lease of a file from its writer without waiting, and returns whether the file is closed.
    ///
    /// It requires write permission. If the writer is not a [`NamedWriter`](crate::NamedWriter), it also requires ownership.
    pub async fn start_lease_recovery(&self, place: impl Into<Place>) -> Result<bool, Error> {
        let place = &place.into();
        writer::start_recovery(self, place, true).await.map_err(|fault| Error::new("recover", place, fault))
    }

    /// Returns one page of the files that are open for writing, starting after the inode `after`. The page is empty at
    /// the end. Requires the superuser.
    pub async fn leased_files(&self, after: InodeId) -> Result<Vec<LeasedFile>, Error> {
        let list = Op::ListLeases(v1::ListLeases { after: after.get() });
        let file =
            |wire: v1::LeasedFile| LeasedFile { inode: InodeId::new(wire.inode), path: wire.path, holder: wire.holder };
        let listed = self.0.metadata.call(list, Scope::Read).await.and_then(|(reply, _)| match reply {
            Reply::Leases(leases) => Ok(leases.files.into_iter().map(file).collect()),
            other => Err(Metadata::unexpected(&other)),
        });
        listed.map_err(|fault| Error::new("list", "the open files", fault))
    }
}
