//! Removed objects that are not freed yet, and replicas that are not deleted yet.

use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel, InodeId};

use crate::model::inode::Kind;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct GarbageRow {
    #[n(0)]
    pub(crate) kind: Kind,
    /// A file that never had a name: nobody can want it back, so its replicas have no grace. They may be all that
    /// fills a disk.
    #[n(1)]
    #[cbor(default)]
    pub(crate) never_named: bool,
    /// Of a directory: the last name that was freed. The next step goes on from there, and does not pass again over all
    /// that its predecessors removed, which the store keeps for a while as marks of deletion.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) freed: Option<Vec<u8>>,
    /// Set if the key has the id of a deleted snapshot of this directory. `freed` is then the last key that was released.
    #[n(3)]
    pub(crate) snapshot_of: Option<InodeId>,
}

impl GarbageRow {
    pub(crate) const DIRECTORY: Self =
        Self { kind: Kind::Directory, never_named: false, freed: None, snapshot_of: None };

    pub(crate) const fn file(never_named: bool) -> Self {
        Self { kind: Kind::File, never_named, freed: None, snapshot_of: None }
    }
}

/// What is known of a replica that is to be deleted. Below its level, and of one that was only found on a disk, the row is
/// empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct RemovalRow {
    #[n(0)]
    pub(crate) length: ByteSize,
}

impl RemovalRow {
    pub(crate) const SINCE: ClusterLevel = ClusterLevel::new(2);
}
