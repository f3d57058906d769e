//! The in-memory table of the records in a volume's containers, which also allocates new records.

use std::collections::{BTreeMap, HashMap};

use types::inventory::Bucket;
use types::{BlockId, GenStamp, InodeId};

use crate::replica::container::{IndexEntry, MAX_CONTAINER, RecordLocation};

#[derive(Debug, Default)]
pub(in crate::store) struct RecordTable {
    records: BTreeMap<(Bucket, BlockId, GenStamp), RecordLocation>,
    containers: HashMap<u64, ContainerState>,
    /// The container that is being filled, and the offset of its next record.
    active: Option<(u64, u32)>,
}

#[derive(Debug, Default)]
struct ContainerState {
    records: usize,
    /// The number of reserved records that are still being written.
    writers: usize,
    /// The records for the index, which has not been written yet.
    unindexed: Vec<IndexEntry>,
}

/// The action that is due for a container that accepts no more records.
#[derive(Debug)]
pub(in crate::store) enum Cleanup {
    WriteIndex(Vec<IndexEntry>),
    Remove,
}

impl RecordTable {
    pub(in crate::store) fn get(&self, block: BlockId, generation: GenStamp) -> Option<IndexEntry> {
        let location = *self.records.get(&(Bucket::of(block), block, generation))?;
        Some(IndexEntry { block, generation, location })
    }

    /// Lists the replicas of a bucket in order, starting at the block `from`.
    pub(in crate::store) fn list(
        &self,
        bucket: Bucket,
        from: Option<BlockId>,
    ) -> impl Iterator<Item = (BlockId, GenStamp)> {
        let first = (bucket, from.unwrap_or(BlockId::new(InodeId::NONE, 0)), GenStamp::new(0));
        self.records.range(first..).map_while(move |((record_bucket, block, generation), _)| {
            (*record_bucket == bucket).then_some((*block, *generation))
        })
    }

    pub(in crate::store) fn insert(&mut self, IndexEntry { block, generation, location }: IndexEntry) {
        let old_location = self.records.insert((Bucket::of(block), block, generation), location);
        assert!(old_location.is_none(), "a replica has one record");
        self.containers.entry(location.container).or_default().records += 1;
    }

    /// Removes an entry, unless it has been removed or replaced already.
    pub(in crate::store) fn remove(&mut self, entry: IndexEntry) {
        if self.get(entry.block, entry.generation) == Some(entry) {
            self.records.remove(&(Bucket::of(entry.block), entry.block, entry.generation));
            self.containers.entry(entry.location.container).or_default().records -= 1;
        }
    }

    /// Reserves space in the active container. Returns `None` if there is none or the record does not fit.
    pub(in crate::store) fn reserve(&mut self, length: u32) -> Option<RecordLocation> {
        let (container, offset) = self.active?;
        let location =
            Some(RecordLocation { container, offset, length }).filter(|location| location.end() <= MAX_CONTAINER)?;
        self.active = Some((container, location.end() as u32));
        self.containers.entry(container).or_default().writers += 1;
        Some(location)
    }

    /// Ends a reservation. After a failure the container gets no more records: its file may be gone.
    pub(in crate::store) fn release(&mut self, entry: IndexEntry, is_durable: bool) {
        let container = self.containers.entry(entry.location.container).or_default();
        container.writers -= 1;
        if is_durable {
            container.unindexed.push(entry);
            self.insert(entry);
        } else {
            self.active.take_if(|(active, _)| *active == entry.location.container);
        }
    }

    /// Makes an empty container the active one, and returns the previous one.
    pub(in crate::store) fn activate(&mut self, container: u64) -> Option<u64> {
        self.active.replace((container, 0)).map(|(previous_id, _)| previous_id)
    }

    pub(in crate::store) fn cleanup(&mut self, id: u64) -> Option<Cleanup> {
        let container = self.containers.entry(id).or_default();
        if container.writers > 0 || self.active.is_some_and(|(active, _)| active == id) {
            return None;
        }
        if container.records == 0 {
            self.containers.remove(&id);
            return Some(Cleanup::Remove);
        }
        (!container.unindexed.is_empty()).then(|| Cleanup::WriteIndex(std::mem::take(&mut container.unindexed)))
    }
}
