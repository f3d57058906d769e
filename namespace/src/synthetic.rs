//! Generates the rows of many large files for simulations, without the cost of commands for each block.

use std::collections::BTreeMap;

use types::{BlockId, BlockOffset, ByteSize, StorageId, Timestamp};

use crate::model::view::Row;
use crate::model::{
    BlockLocation, BlockRow, BlockState, ExtentRow, FileData, FileDestination, FileLayout, MemoryView, OwnerAndMode,
    PathRef, Reply, codec, key,
};
use crate::rules::classes;
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFileSpec};

/// A state that grows by whole files. It begins at the highest level and without blocks.
///
/// The rows of blocks and extents are returned at once, and all others by [`Self::into_rows`]. Those with one tag come in key order.
#[derive(Debug)]
pub struct SyntheticState {
    names: MemoryView,
    block_size: ByteSize,
    volumes: BTreeMap<StorageId, Vec<BlockId>>,
}

impl SyntheticState {
    pub const fn new(names: MemoryView, block_size: ByteSize) -> Self {
        Self { names, block_size, volumes: BTreeMap::new() }
    }

    /// Adds a file with a full block on each list of volumes. Returns the blocks with their rows, or `None` if the path is refused.
    pub fn add_file(&mut self, path: &str, replicas: &[[BlockLocation; 3]]) -> Option<Vec<(BlockId, [Row; 2])>> {
        let length = self.block_size;
        let count = replicas.len() as u64;
        let mut txn = Transaction::begin(&self.names, Timestamp::EPOCH, None, None).ok()?;
        let new = NewFileSpec {
            ownership: OwnerAndMode { uid: 0, gid: 0, mode: 0o644, umask: None },
            layout: FileLayout { replication: 3, block_size: length, spread: None, class: None },
            mtime: txn.now,
            writing: false,
            length: ByteSize::new(count * length.get()),
            data: FileData::Blocks { next_block: count.try_into().ok()?, extents: count },
        };
        let mut file = tree::new_file(&mut txn, new).ok()?;
        let place = PathRef { base: types::InodeId::ROOT, path: path.into() };
        tree::place_file(&mut txn, &FileDestination { place, overwrite: false, parents: true }, &mut file).ok()?;
        txn.system.blocks += count;
        let mut blocks = Vec::new();
        for (number, locations) in (0..).zip(replicas) {
            let block = BlockId::new(file.inode, number);
            let pending = BlockRow::new(txn.first_generation(), BlockState::Pending, 3, locations.to_vec());
            let mut row = BlockRow { length, live: length, ..pending };
            classes::mark_committed(&txn, &mut row);
            row.volumes().for_each(|storage| self.volumes.entry(storage).or_default().push(block));
            let extent = ExtentRow { block, length, block_offset: BlockOffset::ZERO };
            let extent = (key::extent(file.inode, u64::from(number) * length.get()), codec::encode(&extent));
            blocks.push((block, [(key::block(block), codec::encode(&row)), extent]));
        }
        let writes = txn.finish(Reply::Done).writes;
        self.names.store(writes);
        Some(blocks)
    }

    /// Returns the replica index, and the rest of the state.
    pub fn into_rows(self) -> impl Iterator<Item = Row> {
        let index = self.volumes.into_iter().flat_map(move |(storage, blocks)| {
            let bytes = (key::volume_bytes(storage), codec::encode(&(blocks.len() as u64 * self.block_size.get())));
            blocks
                .into_iter()
                .map(move |block| (key::indexed_replica(storage, block), codec::EMPTY.to_vec()))
                .chain([bytes])
        });
        index.chain(self.names.rows().clone())
    }
}

#[cfg(test)]
mod tests {
    use types::ClusterLevel;

    use super::*;
    use crate::command::SetLevel;
    use crate::model::RowWrite;
    use crate::tests::{TestNamespace, location};
    use crate::{invariants, query};

    #[test]
    fn generated_state_keeps_the_invariants() {
        let mut cluster = TestNamespace::formatted();
        cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
        let mut generator = SyntheticState::new(cluster.state, ByteSize::mib(1));
        let replicas = [[1, 2, 3], [2, 3, 4]].map(|volumes| volumes.map(location));
        let blocks = ["/a/1", "/a/2", "/b"].map(|path| generator.add_file(path, &replicas).expect("a new name"));
        assert_eq!(generator.add_file("/b", &replicas), None);
        let rows = blocks.into_iter().flatten().flat_map(|(_, rows)| rows).chain(generator.into_rows());
        let mut state = MemoryView::new();
        state.store(rows.map(|(key, value)| RowWrite { key, value: Some(value) }).collect());
        invariants::check(&state);
        assert_eq!(query::totals(&state).map(|totals| totals.blocks), Ok(6));
    }
}
