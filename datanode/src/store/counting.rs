//! Lists, counts and inspects the replicas of a volume.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;

use types::inventory::{Bucket, Digest, ReplicaChange, Stored};
use types::{BlockId, GenStamp};

use crate::identity::VolumeUsage;
use crate::replica::{FINAL, ReplicaFileState, ReplicaLayout, directory_path, final_path, parse_name};
use crate::store::StoreError;
use crate::store::error::{io_context, read_with_retry};
use crate::store::inventory::{ATTEMPTS, BucketCount, BucketState, InventoryBucket};
use crate::store::volume::Volume;

impl Volume {
    /// Returns the number and size of the complete replicas. Until all buckets are counted, this is the saved usage
    /// plus the changes since startup.
    pub(crate) fn usage(&self) -> VolumeUsage {
        self.inventory.inventory_state().usage()
    }

    /// Returns the usage of each bucket, with `None` for those that have not been counted yet.
    pub(crate) fn bucket_usages(&self) -> Vec<Option<VolumeUsage>> {
        let inventory_state = self.inventory.inventory_state();
        let usage_of = |state: &BucketState| {
            let InventoryBucket { replicas, bytes, .. } = state.sum;
            state.counted.then_some(VolumeUsage { replicas: replicas.max(0) as u64, bytes: bytes.max(0) as u64 })
        };
        inventory_state.buckets.iter().map(usage_of).collect()
    }

    /// Returns whether a bucket has been counted since the volume was opened.
    pub(crate) fn is_counted(&self, bucket: Bucket) -> bool {
        self.inventory.inventory_state().buckets[bucket.index()].counted
    }

    /// Returns the digests of all buckets, or `None` until every bucket has been counted.
    pub(crate) fn digests(&self) -> Option<Vec<Digest>> {
        let inventory_state = self.inventory.inventory_state();
        (inventory_state.uncounted == 0).then(|| inventory_state.buckets.iter().map(|state| state.sum.digest).collect())
    }

    /// Returns the number of the first unacknowledged change, and up to `limit` changes starting with it.
    pub(crate) fn deltas(&self, limit: usize) -> (u64, Vec<ReplicaChange>) {
        let inventory_state = self.inventory.inventory_state();
        (inventory_state.first, inventory_state.log.iter().take(limit).copied().collect())
    }

    /// Drops the changes with numbers below `next`, which a leader has acknowledged.
    pub(crate) fn acknowledge_deltas(&self, next: u64) {
        let mut inventory_state = self.inventory.inventory_state();
        while inventory_state.first < next && inventory_state.log.pop_front().is_some() {
            inventory_state.first += 1;
        }
    }

    /// Queues a damaged replica for the next heartbeat.
    pub(crate) fn report_bad(&self, block: BlockId, generation: GenStamp) {
        self.inventory.inventory_state().push_unique(ReplicaChange::Bad { block, generation });
    }

    /// Queues the incomplete replicas of a bucket that have no writer, and returns whether there are any. Only the
    /// leader knows whether the writer will return or a deletion is pending.
    pub(crate) fn report_abandoned(&self, bucket: Bucket) -> bool {
        let replicas = self.abandoned_replicas(bucket);
        let mut inventory_state = self.inventory.inventory_state();
        replicas.iter().for_each(|(block, generation)| {
            inventory_state.push_unique(ReplicaChange::Left { block: *block, generation: *generation })
        });
        !replicas.is_empty()
    }

    /// Returns the sorted blocks and generations of the complete replicas in a bucket, without opening them.
    pub(crate) fn names(&self, bucket: Bucket) -> Result<Vec<(BlockId, GenStamp)>, StoreError> {
        self.check_alive()?;
        let mut names = self.containers.names(bucket);
        // Most of the 65,536 directories do not exist, and trying to open each takes longer than the rest of a start.
        let upper_directories = self.upper_directories()?;
        for directory in bucket.directories().filter(|directory| upper_directories.contains(&(directory >> 8))) {
            let entries = match fs::read_dir(directory_path(&self.root, directory)) {
                Ok(entries) => entries,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(self.write_failed("listing a directory", error)),
            };
            for entry in entries {
                let entry = entry.map_err(|error| self.write_failed("listing a directory", error))?;
                let name = entry.file_name().to_str().and_then(parse_name);
                // Skip files in the wrong directory, which no lookup would find.
                names.extend(name.filter(|(block, _)| Bucket::directory_of(*block) == directory));
            }
        }
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Returns the numbers of the directories directly below `final/`.
    fn upper_directories(&self) -> Result<BTreeSet<u64>, StoreError> {
        let list_error = |error| self.write_failed("listing a directory", error);
        let entries = match fs::read_dir(self.root.join(FINAL)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
            entries => entries.map_err(list_error)?,
        };
        let mut numbers = BTreeSet::new();
        for entry in entries {
            let name = entry.map_err(list_error)?.file_name();
            numbers.extend(name.to_str().and_then(|name| u64::from_str_radix(name, 16).ok()));
        }
        Ok(numbers)
    }

    /// Checks the header and the size of a complete replica. Returns its description and the bytes that it occupies on
    /// disk, or `None` if it does not exist.
    pub(crate) fn inspect(&self, block: BlockId, generation: GenStamp) -> Result<Option<(Stored, u64)>, StoreError> {
        let file = match File::open(final_path(&self.root, block, generation)) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(self
                    .containers
                    .inspect(block, generation)?
                    .map(|entry| (entry.stored(), entry.location.size())));
            }
            Err(error) => return Err(io_context("opening a replica")(error)),
        };
        let header = self.read_header(&file, block)?;
        let damaged = |reason: String| StoreError::Damaged { reason };
        let ReplicaFileState::Final { length } = header.state else {
            return Err(damaged("the header marks it as being written".to_owned()));
        };
        if header.generation != generation {
            return Err(damaged(format!("the header belongs to {}", header.generation)));
        }
        let metadata = file.metadata().map_err(io_context("reading the file size"))?;
        let available = ReplicaLayout::new(header.max_length).length(metadata.len());
        if available < length.get() {
            return Err(damaged(format!("the file ends after {available} of {length} bytes")));
        }
        Ok(Some((Stored { block, generation, length }, metadata.blocks() * 512)))
    }

    /// Recounts a bucket. Also deletes older generations that an interrupted finalization has left beside a newer one.
    pub(crate) fn count(&self, bucket: Bucket) -> Result<BucketCount, StoreError> {
        for _ in 0..ATTEMPTS {
            let Some(changes_at_start) = self.inventory.begin_count(bucket) else {
                std::thread::yield_now();
                continue;
            };
            let (summary, damaged_replicas, superseding_replicas) = self.summarize_bucket(bucket)?;
            if !superseding_replicas.is_empty() {
                for (block, newest) in superseding_replicas {
                    self.with_block(block, |_| self.remove_final_replicas(block, |generation| generation < newest))?;
                }
                continue;
            }
            if let Some((mismatched, lost)) = self.inventory.end_count(bucket, changes_at_start, summary) {
                return Ok(BucketCount {
                    mismatched,
                    lost: lost.saturating_sub(damaged_replicas.len() as u64),
                    unsettled: false,
                    bad: damaged_replicas,
                });
            }
        }
        Ok(BucketCount { unsettled: true, ..BucketCount::default() })
    }

    /// Returns the summary of a bucket, its damaged replicas, and the replicas that supersede an older generation.
    #[allow(clippy::type_complexity)]
    fn summarize_bucket(
        &self,
        bucket: Bucket,
    ) -> Result<(InventoryBucket, Vec<(BlockId, GenStamp, String)>, Vec<(BlockId, GenStamp)>), StoreError> {
        let mut summary = InventoryBucket::default();
        let mut damaged_replicas = Vec::new();
        let mut superseding_replicas = Vec::new();
        let mut previous_replica: Option<(BlockId, GenStamp)> = None;
        for (block, generation) in self.names(bucket)? {
            let (digest, bytes) = match read_with_retry(|| self.inspect(block, generation)) {
                Ok(None) => continue,
                Ok(Some((stored, bytes))) => {
                    if previous_replica.is_some_and(|(previous_block, _)| previous_block == block) {
                        superseding_replicas.push((block, generation));
                    }
                    (Some(stored), bytes)
                }
                Err(error) if error.is_damage() => {
                    damaged_replicas.push((block, generation, error.to_string()));
                    (None, self.size_of(block, generation))
                }
                Err(error) => return Err(error),
            };
            previous_replica = Some((block, generation));
            summary.replicas += 1;
            summary.bytes += bytes as i64;
            digest.iter().for_each(|stored| summary.digest.add(stored));
        }
        Ok((summary, damaged_replicas, superseding_replicas))
    }

    /// Returns the bytes that a complete replica occupies on disk, even if it is damaged, or 0 if it is missing.
    pub(in crate::store) fn size_of(&self, block: BlockId, generation: GenStamp) -> u64 {
        let record_size = |_| self.containers.entry(block, generation).map_or(0, |entry| entry.location.size());
        fs::metadata(final_path(&self.root, block, generation))
            .map_or_else(record_size, |metadata| metadata.blocks() * 512)
    }
}
