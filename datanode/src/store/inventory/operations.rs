//! Lists, counts and inspects the replicas of a volume.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;

use types::inventory::{Bucket, Digest, ReplicaChange, Stored};
use types::{BlockId, GenStamp};

use crate::identity::Usage;
use crate::replica::{FINAL, Layout, State, directory_path, final_path, parse_name};
use crate::store::StoreError;
use crate::store::error::during;
use crate::store::inventory::{ATTEMPTS, BucketState, Counted, Sum};
use crate::store::volume::Volume;

impl Volume {
    /// What the complete replicas are and take. Until all are counted, this is what was known at the last start and what
    /// changed since.
    pub(crate) fn usage(&self) -> Usage {
        self.inventory.sums().usage()
    }

    /// What each bucket holds; none for those that are not counted yet.
    pub(crate) fn held(&self) -> Vec<Option<Usage>> {
        let sums = self.inventory.sums();
        let held = |known: &BucketState| {
            let Sum { replicas, bytes, .. } = known.sum;
            known.counted.then_some(Usage { replicas: replicas.max(0) as u64, bytes: bytes.max(0) as u64 })
        };
        sums.buckets.iter().map(held).collect()
    }

    /// Returns whether a bucket has been counted since the volume was opened.
    pub(crate) fn is_counted(&self, bucket: Bucket) -> bool {
        self.inventory.sums().buckets[bucket.index()].counted
    }

    /// The digests of all buckets, once every bucket was counted.
    pub(crate) fn digests(&self) -> Option<Vec<Digest>> {
        let sums = self.inventory.sums();
        (sums.uncounted == 0).then(|| sums.buckets.iter().map(|known| known.sum.digest).collect())
    }

    /// The number of the first change that nobody heard of, and at most `limit` changes from there on.
    pub(crate) fn deltas(&self, limit: usize) -> (u64, Vec<ReplicaChange>) {
        let sums = self.inventory.sums();
        (sums.first, sums.log.iter().take(limit).copied().collect())
    }

    /// Everything below this number was heard.
    pub(crate) fn deltas_heard(&self, next: u64) {
        let mut sums = self.inventory.sums();
        while sums.first < next && sums.log.pop_front().is_some() {
            sums.first += 1;
        }
    }

    /// A replica does not hold what it should.
    pub(crate) fn note_bad(&self, block: BlockId, generation: GenStamp) {
        self.inventory.sums().note(ReplicaChange::Bad { block, generation });
    }

    /// Tells of replicas in a bucket that are not complete and that nobody writes. Their writer may be back, or their
    /// deletion be on its way: a leader knows. True: there are some.
    pub(crate) fn note_left(&self, bucket: Bucket) -> bool {
        let left = self.left(bucket);
        let mut sums = self.inventory.sums();
        left.iter()
            .for_each(|(block, generation)| sums.note(ReplicaChange::Left { block: *block, generation: *generation }));
        !left.is_empty()
    }

    /// The complete replicas in a bucket by their names, in order.
    pub(crate) fn names(&self, bucket: Bucket) -> Result<Vec<(BlockId, GenStamp)>, StoreError> {
        self.check_alive()?;
        let mut names = self.containers.names(bucket);
        // Most of the 65,536 directories do not exist, and trying to open each takes longer than the rest of a start.
        let upper = self.upper_directories()?;
        for directory in bucket.directories().filter(|directory| upper.contains(&(directory >> 8))) {
            let entries = match fs::read_dir(directory_path(&self.root, directory)) {
                Ok(entries) => entries,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(self.write_failed("listing a directory", error)),
            };
            for entry in entries {
                let entry = entry.map_err(|error| self.write_failed("listing a directory", error))?;
                let name = entry.file_name().to_str().and_then(parse_name);
                // A file in another directory than its own is found by nobody.
                names.extend(name.filter(|(block, _)| Bucket::directory_of(*block) == directory));
            }
        }
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Returns the numbers of the directories directly below `final/`.
    fn upper_directories(&self) -> Result<BTreeSet<u64>, StoreError> {
        let failed = |error| self.write_failed("listing a directory", error);
        let entries = match fs::read_dir(self.root.join(FINAL)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
            entries => entries.map_err(failed)?,
        };
        let mut numbers = BTreeSet::new();
        for entry in entries {
            let name = entry.map_err(failed)?.file_name();
            numbers.extend(name.to_str().and_then(|name| u64::from_str_radix(name, 16).ok()));
        }
        Ok(numbers)
    }

    /// Looks at the header and the size of a complete replica. None: it is not there.
    pub(crate) fn look(&self, block: BlockId, generation: GenStamp) -> Result<Option<(Stored, u64)>, StoreError> {
        let file = match File::open(final_path(&self.root, block, generation)) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(self.containers.look(block, generation)?.map(|entry| (entry.stored(), entry.place.size())));
            }
            Err(error) => return Err(during("opening a replica")(error)),
        };
        let header = self.read_header(&file, block)?;
        let damaged = |reason: String| StoreError::Damaged { reason };
        let State::Final { length } = header.state else {
            return Err(damaged("the header marks it as being written".to_owned()));
        };
        if header.generation != generation {
            return Err(damaged(format!("the header belongs to {}", header.generation)));
        }
        let metadata = file.metadata().map_err(during("reading the file size"))?;
        let there = Layout::new(header.max_length).length(metadata.len());
        if there < length.get() {
            return Err(damaged(format!("the file ends after {there} of {length} bytes")));
        }
        Ok(Some((Stored { block, generation, length }, metadata.blocks() * 512)))
    }

    /// Counts a bucket anew. An older generation beside a newer one is what an interrupted finish left: it goes.
    pub(crate) fn count(&self, bucket: Bucket) -> Result<Counted, StoreError> {
        for _ in 0..ATTEMPTS {
            let Some(begun) = self.inventory.begin_count(bucket) else {
                std::thread::yield_now();
                continue;
            };
            let (sum, bad, outdated) = self.sum_up(bucket)?;
            if !outdated.is_empty() {
                for (block, newest) in outdated {
                    self.with_block(block, |_| self.remove_finals(block, |found| found < newest))?;
                }
                continue;
            }
            if let Some((strayed, lost)) = self.inventory.end_count(bucket, begun, sum) {
                return Ok(Counted { strayed, lost: lost.saturating_sub(bad.len() as u64), unsettled: false, bad });
            }
        }
        Ok(Counted { unsettled: true, ..Counted::default() })
    }

    #[allow(clippy::type_complexity)]
    fn sum_up(
        &self,
        bucket: Bucket,
    ) -> Result<(Sum, Vec<(BlockId, GenStamp, String)>, Vec<(BlockId, GenStamp)>), StoreError> {
        let mut sum = Sum::default();
        let mut bad = Vec::new();
        let mut outdated = Vec::new();
        let mut last: Option<(BlockId, GenStamp)> = None;
        for (block, generation) in self.names(bucket)? {
            let (digest, bytes) = match self.look(block, generation) {
                Ok(None) => continue,
                Ok(Some((stored, bytes))) => {
                    if last.is_some_and(|(before, _)| before == block) {
                        outdated.push((block, generation));
                    }
                    (Some(stored), bytes)
                }
                Err(error) if error.is_damage() => {
                    bad.push((block, generation, error.to_string()));
                    (None, self.size_of(block, generation))
                }
                Err(error) => return Err(error),
            };
            last = Some((block, generation));
            sum.replicas += 1;
            sum.bytes += bytes as i64;
            digest.iter().for_each(|stored| sum.digest.add(stored));
        }
        Ok((sum, bad, outdated))
    }

    /// What a complete replica takes of the disk, whatever is in it.
    pub(in crate::store) fn size_of(&self, block: BlockId, generation: GenStamp) -> u64 {
        let of_record = |_| self.containers.entry(block, generation).map_or(0, |entry| entry.place.size());
        fs::metadata(final_path(&self.root, block, generation))
            .map_or_else(of_record, |metadata| metadata.blocks() * 512)
    }
}
