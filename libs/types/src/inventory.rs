//! Digests with which two nodes compare the inventory of a volume without listing it. Blocks are divided into
//! [`BUCKETS`] buckets, each with a digest of its finalized replicas.
//!
//! A digest is independent of the order of insertion and supports removal. It detects accidental differences, but is
//! not cryptographically secure.

use crate::{BlockId, ByteSize, GenStamp};

/// The number of buckets into which the blocks of a volume are divided.
pub const BUCKETS: usize = 1024;

/// A finalized replica that is, or is expected to be, on a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stored {
    pub block: BlockId,
    pub generation: GenStamp,
    pub length: ByteSize,
}

/// A change of a volume's replicas, which its datanode reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaChange {
    Stored(Stored),
    Deleted {
        block: BlockId,
        generation: GenStamp,
    },
    Bad {
        block: BlockId,
        generation: GenStamp,
    },
    /// The content of the bucket on disk has changed unexpectedly.
    BucketMismatch(Bucket),
    /// The replica is incomplete and has no writer.
    Left {
        block: BlockId,
        generation: GenStamp,
    },
}

/// A group of blocks that share one digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bucket(u16);

impl Bucket {
    /// Returns the bucket of a block. Blocks allocated together share a bucket, and each bucket has its own
    /// directories, so it can be scanned separately.
    pub const fn of(block: BlockId) -> Self {
        Self((Self::directory_of(block) % BUCKETS as u64) as u16)
    }

    /// Returns which of the 65,536 directories of a volume holds a block.
    pub const fn directory_of(block: BlockId) -> u64 {
        (block.inode().get().wrapping_add(block.number() as u64) >> 8) & 0xffff
    }

    /// Returns the numbers of the directories that belong to this bucket.
    pub fn directories(self) -> impl Iterator<Item = u64> {
        (u64::from(self.0)..0x1_0000).step_by(BUCKETS)
    }

    /// Returns the bucket with this number, or `None` if it is out of range.
    pub const fn new(number: u32) -> Option<Self> {
        if number < BUCKETS as u32 { Some(Self(number as u16)) } else { None }
    }

    pub const fn number(self) -> u32 {
        self.0 as u32
    }

    pub const fn index(self) -> usize {
        self.0 as usize
    }

    pub fn all() -> impl Iterator<Item = Self> {
        (0..BUCKETS as u16).map(Self)
    }
}

/// The sum of the fingerprints of a set of replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Digest(u64);

impl Digest {
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    pub const fn get(self) -> u64 {
        self.0
    }

    pub fn add(&mut self, replica: &Stored) {
        self.0 = self.0.wrapping_add(fingerprint(replica));
    }

    pub fn remove(&mut self, replica: &Stored) {
        self.0 = self.0.wrapping_sub(fingerprint(replica));
    }
}

/// Hashes a replica. Each field passes through the SplitMix64 finalizer, so that similar replicas do not cancel out in
/// a sum.
fn fingerprint(replica: &Stored) -> u64 {
    let Stored { block, generation, length } = replica;
    let parts = [block.inode().get(), u64::from(block.number()), generation.get(), length.get()];
    parts.iter().fold(0, |hash: u64, part| mix(hash.wrapping_add(*part).wrapping_add(0x9e37_79b9_7f4a_7c15)))
}

const fn mix(mut value: u64) -> u64 {
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InodeId;

    fn replica(inode: u64, number: u32, generation: u64, length: u64) -> Stored {
        let block = BlockId::new(InodeId::new(inode), number);
        Stored { block, generation: GenStamp::new(generation), length: ByteSize::new(length) }
    }

    fn digest(replicas: &[Stored]) -> Digest {
        let mut digest = Digest::default();
        replicas.iter().for_each(|replica| digest.add(replica));
        digest
    }

    /// Golden: nodes of different versions compare these.
    #[test]
    fn digests_are_stable() {
        assert_eq!(digest(&[replica(42, 1, 2, 300)]).get(), GOLDEN);
        assert_eq!(Bucket::of(BlockId::new(InodeId::new(0x12_3456), 0x10)).number(), 0x234);
        assert_eq!(Bucket::directory_of(BlockId::new(InodeId::new(0x12_3456), 0x10)), 0x1234);
    }

    const GOLDEN: u64 = 11_949_212_829_921_734_004;

    #[test]
    fn digest_is_order_independent_and_supports_removal() {
        let replicas = [replica(1, 0, 1, 5), replica(1, 1, 1, 5), replica(2, 0, 3, 0)];
        let mut reversed_replicas = replicas;
        reversed_replicas.reverse();
        assert_eq!(digest(&replicas), digest(&reversed_replicas));
        let mut reduced_digest = digest(&replicas);
        reduced_digest.remove(&replicas[1]);
        assert_eq!(reduced_digest, digest(&[replicas[0], replicas[2]]));
    }

    #[test]
    fn every_field_affects_the_digest() {
        let base = replica(7, 1, 2, 300);
        for other in [replica(8, 1, 2, 300), replica(7, 2, 2, 300), replica(7, 1, 3, 300), replica(7, 1, 2, 301)] {
            assert_ne!(digest(&[base]), digest(&[other]), "{other:?}");
        }
        // Swapping a field between two replicas changes the digest.
        assert_ne!(
            digest(&[replica(1, 0, 1, 2), replica(2, 0, 1, 1)]),
            digest(&[replica(1, 0, 1, 1), replica(2, 0, 1, 2)])
        );
    }

    #[test]
    fn bucket_directories_cover_its_blocks() {
        for inode in [1, 255, 256, 70_000, 0x12_3456, u64::MAX] {
            let block = BlockId::new(InodeId::new(inode), 3);
            assert!(Bucket::of(block).directories().any(|directory| directory == Bucket::directory_of(block)));
        }
        let mut directories: Vec<u64> = Bucket::all().flat_map(Bucket::directories).collect();
        directories.sort_unstable();
        assert_eq!(directories, (0..0x1_0000).collect::<Vec<_>>());
        assert_eq!((Bucket::new(1023).map(Bucket::number), Bucket::new(1024)), (Some(1023), None));
    }
}
