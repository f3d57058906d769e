//! Files that are open for writing.

use types::{InodeId, SessionId};

use crate::model::{Attributes, Error, LeaseGrant, LeaseRow, PathRef, QueryError, Rows, View, ViewError, codec, key};
use crate::queries::files;
use crate::rules::access::AccessContext;
use crate::rules::{named_writers, open_for_writing, quota, resolve};

/// A file of a named writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenFile {
    pub attributes: Attributes,
    /// `None` if the lease was granted below level 4.
    pub grant: Option<LeaseGrant>,
    /// Whether a gateway has started a stream under this lease.
    pub has_streamed: bool,
}

/// Returns a file in the tree whose lease belongs to the caller's writer of this name.
///
/// With `for_block`, the quotas above the file must also have room for a full block.
pub fn written_file(
    view: &dyn View,
    caller: AccessContext<'_>,
    (writer, inode): (&str, InodeId),
    for_block: bool,
) -> Result<WrittenFile, QueryError> {
    let (slot, row) = resolve::find(view, AccessContext::SYSTEM, &PathRef { base: inode, path: Vec::new() })?;
    let session = named_writers::session_of(view, caller.uid(), writer)?;
    let lease = view.lease(inode)?.filter(|lease| session.is_some() && lease.writer == session);
    let lease = lease.ok_or(Error::LeaseLost { inode })?;
    if for_block {
        let file = row.require_file()?;
        quota::check_room(view, slot.directory, file.block_size.get() * u64::from(file.replication))?;
    }
    Ok(WrittenFile { attributes: row.attributes(None), grant: lease.grant, has_streamed: lease.is_relayed.is_some() })
}

/// Returns attributes whose field `writing` covers every way in which a file is open for writing, and not only a lease.
pub fn stat_with_writers(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
) -> Result<Attributes, QueryError> {
    let row = files::find(view, caller, place)?;
    let writing = open_for_writing::writing_session(view, &row)?.is_some();
    Ok(Attributes { writing, ..files::attributes(view, &row)? })
}

/// Returns whether a session belongs to a named writer.
pub fn is_named_writer(view: &dyn View, session: SessionId) -> Result<bool, ViewError> {
    Ok(view.session(session)?.is_some_and(|row| row.writer.is_some()))
}

/// A file that is open for writing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeasedFile {
    pub inode: InodeId,
    /// `None` if the file has no name in the tree.
    pub path: Option<Vec<u8>>,
    /// The name of the writer, or the description of its session. Empty while a lost writer's file is recovered.
    pub holder: String,
}

/// Returns at most `limit` files under a lease that follow the inode `after`. Requires the superuser.
pub fn leased_files(
    view: &dyn View,
    caller: AccessContext<'_>,
    after: InodeId,
    limit: usize,
) -> Result<Vec<LeasedFile>, QueryError> {
    caller.check_superuser(|| "the list of open files".to_owned())?;
    let mut files = Vec::new();
    for (key, value) in view.page(&key::leases().after(key::lease(after)), limit)? {
        let inode = key::owner_of(&key)?;
        let lease: LeaseRow = codec::decode(&key, &value)?;
        let holder = view.session(lease.owner())?.map(|row| row.client).unwrap_or_default();
        files.push(LeasedFile { inode, path: resolve::path_to(view, inode)?, holder });
    }
    Ok(files)
}
