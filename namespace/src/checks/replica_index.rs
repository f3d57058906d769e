//! Verifies the replica index with two sequential passes: one adds up the replicas that blocks list, and one subtracts the index.

use std::collections::BTreeMap;

use types::inventory::{Digest, Stored};
use types::{BlockId, ByteSize, GenStamp, InodeId, StorageId};

use crate::checks::fsck::{BrokenInvariant, FindingKind, PathFinding};
use crate::model::{BlockRow, Rows, View, ViewError, codec, key};

/// A verification in progress. All its steps must read one state.
#[derive(Debug)]
pub struct IndexCheck {
    unread: Vec<key::KeyRange>,
    /// The differences in blocks and in bytes, which end at zero for a correct index.
    volumes: BTreeMap<StorageId, (Digest, i128)>,
}

impl Default for IndexCheck {
    fn default() -> Self {
        Self {
            unread: vec![key::all_volume_bytes(), key::all_indexed_replicas(), key::blocks()],
            volumes: BTreeMap::new(),
        }
    }
}

impl IndexCheck {
    /// Reads up to `rows` more rows, and returns whether the check is complete. The last step reports the volumes that differ.
    pub fn step(
        &mut self,
        view: &dyn View,
        rows: usize,
        report: &mut impl FnMut(PathFinding),
    ) -> Result<bool, ViewError> {
        let coverage = view.system()?.and_then(|system| system.replica_index);
        let Some((coverage, range)) = coverage.zip(self.unread.pop()) else {
            for (storage, _) in self.volumes.extract_if(.., |_, difference| *difference != Default::default()) {
                let what = FindingKind::Broken(BrokenInvariant::ReplicaIndex { storage });
                report(PathFinding { path: b"/".to_vec(), inode: InodeId::ROOT, kind: what });
            }
            return Ok(true);
        };
        let page = view.page(&range, rows)?;
        self.unread.extend(page.last().map(|(last, _)| range.after(last.clone())));
        for (key, value) in page {
            match key[0] {
                b'0' => self.volume(key::storage_of(&key)?).1 -= i128::from(codec::decode::<u64>(&key, &value)?),
                b'9' => {
                    let (storage, block) = key::indexed_replica_of(&key)?;
                    self.volume(storage).0.remove(&identity(block));
                }
                _ => {
                    let block = key::block_of(&key)?;
                    let row: BlockRow = codec::decode(&key, &value)?;
                    for storage in row.volumes().filter(|_| coverage.contains(block)) {
                        let (digest, bytes) = self.volume(storage);
                        digest.add(&identity(block));
                        *bytes += i128::from(row.committed_bytes());
                    }
                }
            }
        }
        Ok(false)
    }

    fn volume(&mut self, storage: StorageId) -> &mut (Digest, i128) {
        self.volumes.entry(storage).or_default()
    }
}

/// The index has neither generations nor lengths.
const fn identity(block: BlockId) -> Stored {
    Stored { block, generation: GenStamp::FIRST, length: ByteSize::ZERO }
}
