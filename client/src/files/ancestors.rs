//! Locates an inode that is known only by its number.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::{Code, InodeId};

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault};
use crate::model::snapshot::is_in_snapshot;
use crate::model::wire;

/// The cluster level from which every namenode knows the query.
const ALWAYS_KNOWN_LEVEL: u32 = 4;

/// The directories above one name of an inode, as returned by [`Client::ancestors`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ancestors {
    /// The directory that contains the name.
    pub parent: InodeId,
    /// The nearest 256 directories that have a quota, nearest first. It excludes the top directory.
    pub with_quota: Vec<InodeId>,
}

impl Client {
    /// Returns the directories between an inode and the directory `top`. One hard link below `top` is sufficient.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the inode has no name below `top`.
    /// - [`Code::Denied`] if the user cannot reach the inode.
    /// - [`Code::NotSupported`] in a snapshot, and with a namenode before version 0.4.0.
    pub async fn ancestors(&self, inode: InodeId, top: InodeId) -> Result<Ancestors, Error> {
        self.find_ancestors(inode, top).await.map_err(|fault| Error::new("find the ancestors of", inode, fault))
    }

    async fn find_ancestors(&self, inode: InodeId, top: InodeId) -> Result<Ancestors, Fault> {
        if is_in_snapshot(inode) {
            return Err(Fault::refused(Code::NotSupported, "it is in a snapshot"));
        }
        let op = Op::FindAncestors(v1::FindAncestors { place: Some(wire::inode(inode)), top: top.get() });
        let reply = self.0.metadata.call(op, Scope::Read).await.map_err(|fault| match fault.code() {
            // Older namenodes report an unknown operation with this code. The query stores nothing, so it needs no cluster level.
            Code::InvalidArgument if self.0.metadata.classes().level() < ALWAYS_KNOWN_LEVEL => {
                Fault::refused(Code::NotSupported, "the namenode is older than version 0.4.0")
            }
            _ => fault,
        });
        match reply?.0 {
            v1::reply::Result::Ancestors(found) => Ok(Ancestors {
                parent: InodeId::new(found.parent),
                with_quota: found.with_quota.into_iter().map(InodeId::new).collect(),
            }),
            other => Err(Metadata::unexpected(&other)),
        }
    }
}
