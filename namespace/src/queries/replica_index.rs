//! The blocks and bytes of volumes.

use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, StorageId, StripeId};

use super::blocks::{blocks, protected_data};
use crate::model::stripe::{ProtectedData, Stripe};
use crate::model::system::IndexCoverage;
use crate::model::{BlockRow, Rows, View, ViewError, codec, key};

/// The stripes that a cursor remembers, to avoid loading them for each of their blocks.
const MAX_REMEMBERED: usize = 100_000;

/// Returns whether the replica index contains all blocks.
pub fn is_complete(view: &dyn View) -> Result<bool, ViewError> {
    Ok(view.system()?.and_then(|system| system.replica_index) == Some(IndexCoverage::COMPLETE))
}

/// Returns the bytes of the committed blocks on each volume that has any, or `None` if the index is incomplete.
pub fn volume_bytes(view: &dyn View) -> Result<Option<BTreeMap<StorageId, u64>>, ViewError> {
    if !is_complete(view)? {
        return Ok(None);
    }
    let rows = view.page(&key::all_volume_bytes(), usize::MAX)?;
    rows.iter()
        .map(|(key, value)| Ok((key::storage_of(key)?, codec::decode(key, value)?)))
        .collect::<Result<_, _>>()
        .map(Some)
}

/// A position in all blocks, or in the blocks of some volumes. Each page may be read from another state.
///
/// It returns a block or a stripe once, even if several of the volumes hold it. One whose replicas change meanwhile may be returned twice,
/// or missed if it gains a replica behind the cursor.
#[derive(Debug, Clone, Default)]
pub struct BlockCursor {
    /// The position of each volume in the order of reading. `None`: all blocks are read.
    ranks: Option<BTreeMap<StorageId, usize>>,
    /// The volumes that are not finished, the current one last.
    unread: Vec<StorageId>,
    after: Option<BlockId>,
    loaded_stripes: BTreeSet<StripeId>,
    is_finished: bool,
}

impl BlockCursor {
    /// Returns a cursor over all blocks.
    pub fn all() -> Self {
        Self::default()
    }

    /// Returns a cursor over the blocks of these distinct volumes, in their order. If the index is incomplete, it returns all blocks.
    pub fn on_volumes(view: &dyn View, mut volumes: Vec<StorageId>) -> Result<Self, ViewError> {
        if !is_complete(view)? {
            return Ok(Self::all());
        }
        let ranks = volumes.iter().copied().zip(0..).collect();
        volumes.reverse();
        Ok(Self { ranks: Some(ranks), unread: volumes, ..Self::default() })
    }

    pub const fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Returns the next blocks, for which it reads about `limit` rows.
    pub fn next_blocks(&mut self, view: &dyn View, limit: usize) -> Result<Vec<(BlockId, BlockRow)>, ViewError> {
        if self.ranks.is_none() {
            let page = blocks(view, self.after, limit)?;
            self.after = page.last().map(|(block, _)| *block).or(self.after);
            self.is_finished = page.len() < limit;
            return Ok(page);
        }
        let mut found = Vec::new();
        self.visit_replicas(view, limit, |cursor, storage, block, row| {
            if cursor.first_replica([(block, &row)]) == Some((storage, block)) {
                found.push((block, row));
            }
            Ok(0)
        })?;
        Ok(found)
    }

    /// Returns the next replicated blocks and stripes, for which it reads about `limit` rows.
    pub fn next_data(&mut self, view: &dyn View, limit: usize) -> Result<Vec<ProtectedData>, ViewError> {
        if self.ranks.is_none() {
            let (page, next) = protected_data(view, self.after, limit)?;
            self.after = next;
            self.is_finished = next.is_none();
            return Ok(page);
        }
        if self.loaded_stripes.len() > MAX_REMEMBERED {
            self.loaded_stripes.clear();
        }
        let mut found = Vec::new();
        self.visit_replicas(view, limit, |cursor, storage, block, row| {
            let data = match row.stripe {
                None => Some(ProtectedData::Block(block, row)),
                Some(id) if cursor.loaded_stripes.insert(id) => Stripe::load(view, id)?.map(ProtectedData::Stripe),
                Some(_) => None,
            };
            let further_rows = data.iter().flat_map(ProtectedData::blocks).skip(1).count();
            found.extend(data.filter(|data| cursor.first_replica(data.blocks()) == Some((storage, block))));
            Ok(further_rows)
        })?;
        Ok(found)
    }

    /// Calls `visit` for the next entries of the index. It returns the number of further rows that it has read.
    fn visit_replicas(
        &mut self,
        view: &dyn View,
        mut limit: usize,
        mut visit: impl FnMut(&mut Self, StorageId, BlockId, BlockRow) -> Result<usize, ViewError>,
    ) -> Result<(), ViewError> {
        while let Some(&storage) = self.unread.last().filter(|_| limit > 0) {
            let mut range = key::indexed_replicas(storage);
            if let Some(after) = self.after {
                range = range.after(key::indexed_replica(storage, after));
            }
            for (key, _) in view.page(&range, limit)? {
                let (_, block) = key::indexed_replica_of(&key)?;
                self.after = Some(block);
                let further_rows = view.block(block)?.map_or(Ok(0), |row| visit(self, storage, block, row))?;
                limit = limit.saturating_sub(1 + further_rows);
                if limit == 0 {
                    return Ok(());
                }
            }
            // An empty volume costs a search, too.
            limit -= 1;
            self.unread.pop();
            self.after = None;
        }
        self.is_finished = self.unread.is_empty();
        Ok(())
    }

    /// Returns the replica of these blocks that the cursor reaches first.
    fn first_replica<'a>(
        &self,
        blocks: impl IntoIterator<Item = (BlockId, &'a BlockRow)>,
    ) -> Option<(StorageId, BlockId)> {
        let ranks = self.ranks.as_ref()?;
        let replicas = blocks.into_iter().flat_map(|(block, row)| row.volumes().map(move |storage| (storage, block)));
        replicas.filter_map(|replica| Some((ranks.get(&replica.0)?, replica))).min().map(|(_, replica)| replica)
    }
}
