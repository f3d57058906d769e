use minicbor::{Decode, Encode};
use types::ByteSize;

use crate::commands::operation::Operation;
use crate::model::limits::{MAX_CONCATENATED, MAX_EXTENTS};
use crate::model::{
    AuditedOperation, BlockRequirements, BlockRow, ContentTerms, Error, ExtentRow, FileData, InodeBody, InodeRow,
    Outcome, PathRef, Reply, Rows, codec, key, path, rows,
};
use crate::rules::content::ContentEditor;
use crate::rules::extents::{self, Splice};
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;
use crate::rules::{key_access, tree, xattr};

/// Atomically moves the content of several files, in order, to the end of another, and removes them.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Concat {
    #[n(0)]
    pub to: PathRef,
    #[n(1)]
    pub from: Vec<PathRef>,
    #[n(2)]
    pub terms: ContentTerms,
}

impl Operation for Concat {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Concat").on(&self.to)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut target = ContentEditor::load_for_change(txn, &self.to)?;
        let inode = target.row.inode;
        let old_length = target.file()?.length.get();
        if self.from.is_empty() || self.from.len() > MAX_CONCATENATED {
            return Err(Error::BadSources { inode, limit: MAX_CONCATENATED as u32 }.into());
        }
        let mut budget = MAX_EXTENTS as usize;
        for place in &self.from {
            let source = ContentEditor::load_for_change(txn, place)?;
            if source.row.inode == inode {
                return Err(Error::BadSources { inode, limit: MAX_CONCATENATED as u32 }.into());
            }
            key_access::check_same(&txn.rows, target.file()?.key, source.file()?.key, || path::show(&self.to))?;
            append_content(txn, &mut target, &source, &self.terms, &mut budget)?;
            remove_source(txn, place, &source)?;
        }
        target.save(txn, &self.terms, (old_length, None))
    }
}

/// Appends the content of `source` to `target`. `budget` is the number of extents that may still be moved.
fn append_content(
    txn: &mut Transaction<'_>,
    target: &mut ContentEditor,
    source: &ContentEditor,
    terms: &ContentTerms,
    budget: &mut usize,
) -> Outcome<()> {
    let start = target.file()?.length.get();
    let end = target.end(start, source.file()?.length.get())?;
    if let Some(content) = source.file()?.data.inline_content() {
        if content.bytes.is_empty() {
            return Ok(());
        }
        // Inline bytes can only be appended to a target that stays inline.
        if target.inline()?.is_none() || end > terms.inline_max().get() {
            let length = ByteSize::new(content.bytes.len() as u64);
            return Err(Error::InlineInTheWay { inode: source.row.inode, length }.into());
        }
        let mut bytes = target.resized_inline(end, terms)?;
        bytes.overwrite(start as usize, &content);
        return target.store_inline(bytes);
    }
    if start == end {
        return Ok(());
    }
    target.check_can_hold_extents(0)?;
    let page = txn.rows.page(&key::extents(source.row.inode), *budget + 1)?;
    if page.len() > *budget {
        return Err(target.too_many_extents().into());
    }
    *budget -= page.len();
    let mut splice = target.splice(txn, terms)?;
    let requirements = target.file()?.requirements();
    for (key, value) in page {
        let offset = start + key::offset_of(&key)?;
        let extent: ExtentRow = codec::decode(&key, &value)?;
        txn.remove(key);
        insert_extent(txn, &mut splice, offset, extent, requirements)?;
    }
    target.store_extents(&splice, end)
}

fn insert_extent(
    txn: &mut Transaction<'_>,
    splice: &mut Splice,
    offset: u64,
    extent: ExtentRow,
    requirements: BlockRequirements,
) -> Outcome<()> {
    let mut row: BlockRow = txn.rows.require(&key::block(extent.block))?;
    if !row.requirements().covers(requirements) {
        extents::raise_requirements(txn, extent.block, &mut row, requirements);
        txn.put_block(extent.block, &row);
    }
    splice.insert(txn, offset, extent);
    Ok(())
}

/// Removes the source without freeing its extents, which now belong to the target.
fn remove_source(txn: &mut Transaction<'_>, place: &PathRef, source: &ContentEditor) -> Outcome<()> {
    let inode = source.row.inode;
    if rows::is_open(&txn.rows, inode)? {
        return Err(Error::SourceShared { inode }.into());
    }
    let slot = match &source.home {
        InodeLocation::Entry(slot) => slot,
        // An unnamed file that this session writes is invisible to other clients.
        InodeLocation::Shared if source.row.links() == 0 && txn.rows.lease(inode)?.is_some() => {
            txn.remove(key::shared(inode));
            xattr::drop_all(txn, &source.row);
            txn.remove_lease(inode, txn.require_session()?);
            return Ok(());
        }
        InodeLocation::Shared => return Err(Error::SourceShared { inode }.into()),
    };
    let mut empty_row: InodeRow = source.row.clone();
    if let InodeBody::File(file) = &mut empty_row.body
        && let FileData::Blocks { extents, .. } = &mut file.data
    {
        *extents = 0;
    }
    tree::check_remove(txn, place, slot, &source.row)?;
    tree::detach(txn, place, slot, &empty_row, false)
}
