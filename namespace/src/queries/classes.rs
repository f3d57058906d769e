//! The blocks of one file, from which the progress of its storage class is computed.

use types::ByteSize;

use crate::model::limits::MAX_RECLASSIFIED;
use crate::model::{BlockRow, BlockState, InodeBody, PathRef, QueryError, Rows, View, key};
use crate::rules::access::AccessContext;
use crate::rules::{classes, resolve};

/// One page of the committed extents of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileBlocks {
    /// The length of each extent, and the row of its block.
    pub extents: Vec<(ByteSize, BlockRow)>,
    /// The offset of the next page, if there is one.
    pub next: Option<u64>,
}

/// Returns the blocks of a file from an offset on. It needs the same rights as `stat`.
pub fn file_blocks(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    offset: u64,
) -> Result<FileBlocks, QueryError> {
    let (_, row) = resolve::find_inode(view, caller, place)?;
    if !matches!(row.body, InodeBody::File(_)) {
        return Err(resolve::not_a_file(place, &row)?.into());
    }
    let (found, next) = classes::extents_from(view, row.inode, offset, MAX_RECLASSIFIED)?;
    let mut extents = Vec::new();
    for extent in found {
        let block: BlockRow = view.require(&key::block(extent.block))?;
        if block.state == BlockState::Committed {
            extents.push((extent.length, block));
        }
    }
    Ok(FileBlocks { extents, next })
}
