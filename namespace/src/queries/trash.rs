//! Queries about the trash.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use types::{Timestamp, TrashId};

use crate::model::stripe::StripeRow;
use crate::model::{
    Attributes, DirectoryRow, ExtentRow, InodeBody, QueryError, Rows, SOFT_DELETED_UID, TrashRow, Usage, View,
    ViewError, codec, key,
};
use crate::queries::files::{self, MAX_PAGE};
use crate::rules::access::AccessContext;
use crate::rules::trash;

/// A restorable item in the trash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrashItem {
    pub uid: u32,
    pub item: TrashId,
    pub row: TrashRow,
    pub attributes: Attributes,
}

/// Returns at most `limit` trash items that follow `after`, and whether there are more. A `uid` of `None` selects all
/// users. Only the superuser can list the items of other users.
pub fn trash(
    view: &dyn View,
    caller: AccessContext<'_>,
    uid: Option<u32>,
    after: Option<(u32, TrashId)>,
    limit: usize,
) -> Result<(Vec<TrashItem>, bool), QueryError> {
    if uid != Some(caller.uid()) || uid == Some(SOFT_DELETED_UID) {
        caller.check_superuser(|| "the trash of others".to_owned())?;
    }
    let mut range = uid.map_or_else(key::all_trash, key::trash_of);
    if let Some((uid, item)) = after {
        // The marker must not widen the range to the items of other users.
        range.from = range.from.max(key::successor(&key::trash_item(uid, item)));
    }
    let limit = limit.clamp(1, MAX_PAGE);
    let mut page = if range.from < range.to { view.page(&range, limit + 1)? } else { Vec::new() };
    let more = page.len() > limit;
    page.truncate(limit);
    let decode_item = |(key, value): (Vec<u8>, Vec<u8>)| {
        let (uid, item) = key::trash_of_key(&key)?;
        let (_, entry) = trash::entry_of(view, item)?;
        Ok(TrashItem { uid, item, row: codec::decode(&key, &value)?, attributes: files::attributes(view, &entry)? })
    };
    Ok((page.into_iter().map(decode_item).collect::<Result<_, ViewError>>()?, more))
}

/// Returns whether any trash item has expired at `now`.
pub fn trash_is_due(view: &dyn View, now: Timestamp) -> Result<bool, ViewError> {
    Ok(!view.page(&key::trash_due_by(now), 1)?.is_empty())
}

/// Returns the total usage of the trash.
pub fn trash_usage(view: &dyn View) -> Result<Usage, ViewError> {
    Ok(match trash::root(view)? {
        Some(trash_root) => view.require::<DirectoryRow>(&key::directory(trash_root))?.usage,
        None => Usage::default(),
    })
}

/// Returns the correction to add to [`trash_usage`], which counts a coded file with its replicas, to count it with its
/// share of the parity. It reads at most `limit` entries and extents.
pub fn coded_trash_correction(view: &dyn View, mut limit: usize) -> Result<i64, ViewError> {
    let mut correction = 0;
    let mut directories = Vec::from_iter(trash::root(view)?);
    let mut codes = BTreeMap::new();
    while let Some(directory) = directories.pop().filter(|_| limit > 0) {
        let entries = view.page(&key::entries(directory), limit.div_ceil(2))?;
        limit -= entries.len();
        for (key, value) in entries {
            let row = view.entry_of(&key, &value)?;
            let file = match &row.body {
                InodeBody::File(file) if row.links() == 1 => file,
                InodeBody::Directory => {
                    directories.push(row.inode);
                    continue;
                }
                _ => continue,
            };
            for (key, value) in view.page(&key::extents(row.inode), limit)? {
                limit -= 1;
                let extent: ExtentRow = codec::decode(&key, &value)?;
                let Some(stripe) = view.block(extent.block)?.and_then(|block| block.stripe) else { continue };
                let code = match codes.entry(stripe) {
                    Entry::Occupied(entry) => *entry.get(),
                    Entry::Vacant(entry) => *entry.insert(view.require::<StripeRow>(&key::stripe(stripe))?.code()),
                };
                let length = extent.length.get();
                let coded_bytes = code.map_or(length, |code| length * code.width() as u64 / code.data() as u64);
                correction += coded_bytes as i64 - (length * u64::from(file.replication)) as i64;
            }
        }
    }
    Ok(correction)
}
