//! Removed objects that are not freed yet, and replicas that are not deleted yet.

use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel, InodeId};

use crate::model::inode::InodeKind;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct GarbageRow {
    #[n(0)]
    pub(crate) kind: InodeKind,
    /// Whether the file never had a name. It cannot be restored and may be filling a disk, so its replicas get no
    /// grace period.
    #[n(1)]
    #[cbor(default)]
    pub(crate) never_named: bool,
    /// The last name that was freed in a directory. The next step resumes there, so that it does not scan the
    /// tombstones that earlier steps left in the store.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) freed: Option<Vec<u8>>,
    /// Set if the key has the id of a deleted snapshot of this directory. `freed` is then the last key that was released.
    #[n(3)]
    pub(crate) snapshot_of: Option<InodeId>,
}

impl GarbageRow {
    pub(crate) const DIRECTORY: Self =
        Self { kind: InodeKind::Directory, never_named: false, freed: None, snapshot_of: None };

    pub(crate) const fn file(never_named: bool) -> Self {
        Self { kind: InodeKind::File, never_named, freed: None, snapshot_of: None }
    }
}

/// The length of a replica that is scheduled for deletion. The row is empty below [`Self::SINCE`], and for orphan
/// replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct RemovalRow {
    #[n(0)]
    pub(crate) length: ByteSize,
}

impl RemovalRow {
    pub(crate) const SINCE: ClusterLevel = ClusterLevel::new(2);
}
