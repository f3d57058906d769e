//! Files that are open for writing.

use types::{InodeId, SessionId};

use crate::model::{Attributes, Error, LeaseGrant, LeaseRow, QueryError, Rows, View, ViewError, Where, codec, key};
use crate::rules::access::Caller;
use crate::rules::{named_writers, quota, resolve};

/// Returns the attributes and the grant of a file in the tree whose lease belongs to the caller's writer of this name.
///
/// With `for_block`, the quotas above the file must also have room for a full block.
pub fn written_file(
    view: &impl View,
    caller: Caller<'_>,
    (writer, inode): (&str, InodeId),
    for_block: bool,
) -> Result<(Attributes, Option<LeaseGrant>), QueryError> {
    let (slot, row) = resolve::find(view, Caller::SYSTEM, &Where { base: inode, path: Vec::new() })?;
    let session = named_writers::session_of(view, caller.uid(), writer)?;
    let lease = view.lease(inode)?.filter(|lease| session.is_some() && lease.writer == session);
    let lease = lease.ok_or(Error::LeaseLost { inode })?;
    if for_block {
        let file = row.need_file()?;
        quota::check_room(view, slot.directory, file.block_size.get() * u64::from(file.replication))?;
    }
    Ok((row.attributes(None), lease.grant))
}

/// Returns whether a session is that of a named writer.
pub fn is_named_writer(view: &impl View, session: SessionId) -> Result<bool, ViewError> {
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
    view: &impl View,
    caller: Caller<'_>,
    after: InodeId,
    limit: usize,
) -> Result<Vec<LeasedFile>, QueryError> {
    caller.check_superuser(|| "the list of open files".to_owned())?;
    let mut files = Vec::new();
    for (key, value) in view.page(&key::leases().after(key::lease(after)), limit)? {
        let (inode, lease): (_, LeaseRow) = (key::owner_of(&key)?, codec::decode(&key, &value)?);
        let holder = view.session(lease.owner())?.map(|row| row.client).unwrap_or_default();
        files.push(LeasedFile { inode, path: resolve::path_to(view, inode)?, holder });
    }
    Ok(files)
}
