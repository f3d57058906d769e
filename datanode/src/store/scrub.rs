//! The progress of the scrub of a volume: when each bucket was last verified, and which one is next.
//! `docs/formats/replica.md` describes the file that stores it.
//!
//! 1. The least recently verified bucket is next, so the age of the oldest unverified byte is known.
//! 2. The time recorded for a bucket is the start of its check, because the check may miss later writes.
//! 3. An unreadable record is discarded. All buckets then count as unverified since the volume was formatted.

use types::inventory::{BUCKETS, Bucket};
use types::{BlockId, InodeId, StorageId, Timestamp};

const MAGIC: [u8; 8] = *b"AshlarSc";
const VERSION: u32 = 1;
const HEAD: usize = 96;
const LENGTH: usize = HEAD + 8 * BUCKETS + 4;
/// The encoded bucket number when no bucket is in progress.
const NO_BUCKET: u32 = u32::MAX;

/// The persistent state of a volume's scrubber.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScrubRecord {
    storage: StorageId,
    /// The start time of the last completed check of each bucket.
    check_times: Vec<Timestamp>,
    in_progress: Option<ScrubCursor>,
    requested: Option<RequestedPass>,
}

/// The position of the scrubber in its current bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ScrubCursor {
    pub(crate) bucket: Bucket,
    pub(crate) started: Timestamp,
    /// The last block that was read.
    pub(crate) after: Option<BlockId>,
}

/// A full pass that an operator has requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestedPass {
    /// The id that the requester has given to the pass.
    pub(crate) pass: u64,
    started: Timestamp,
    /// The number of damaged replicas found during the pass.
    pub(crate) bad: u64,
}

/// The reason why a scrub record cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ScrubRecordError {
    #[error("it is {found} bytes long, not {LENGTH}")]
    Length { found: usize },
    #[error("it does not begin with the magic bytes")]
    Magic,
    #[error("its checksum does not match")]
    Checksum,
    #[error("it has version {found}; this software reads {VERSION}")]
    Version { found: u32 },
    #[error("it belongs to storage {found}")]
    OtherStorage { found: StorageId },
    #[error("its field {field} is out of range")]
    Range { field: &'static str },
}

impl ScrubRecord {
    /// Returns the record of a volume that has not been scrubbed since it was formatted.
    pub(crate) fn new(storage: StorageId, formatted_at: Timestamp) -> Self {
        Self { storage, check_times: vec![formatted_at; BUCKETS], in_progress: None, requested: None }
    }

    /// Returns the bucket in progress, or starts the least recently verified one (invariant 1).
    pub(crate) fn next(&mut self, now: Timestamp) -> ScrubCursor {
        let oldest = || {
            Bucket::all().min_by_key(|bucket| self.check_times[bucket.index()]).expect("the bucket count is nonzero")
        };
        let started = self.monotonic_now(now);
        let cursor = self.in_progress.unwrap_or_else(|| ScrubCursor { bucket: oldest(), started, after: None });
        self.in_progress = Some(cursor);
        cursor
    }

    /// Records that `bucket` is verified up to and including `block`. Ignored unless the bucket is in progress.
    pub(crate) fn advance(&mut self, bucket: Bucket, block: BlockId) {
        if let Some(cursor) = self.in_progress.as_mut().filter(|cursor| cursor.bucket == bucket) {
            cursor.after = Some(block);
        }
    }

    /// Records that `bucket` is fully verified. Ignored unless the bucket is in progress.
    pub(crate) fn finish_bucket(&mut self, bucket: Bucket) {
        if let Some(cursor) = self.in_progress.take_if(|cursor| cursor.bucket == bucket) {
            self.check_times[bucket.index()] = cursor.started;
        }
    }

    /// Starts a full pass. Returns `false` and changes nothing if `pass` is the current pass.
    pub(crate) fn request_pass(&mut self, pass: u64, now: Timestamp) -> bool {
        if self.requested.is_some_and(|requested| requested.pass == pass) {
            return false;
        }
        self.requested = Some(RequestedPass { pass, started: self.monotonic_now(now), bad: 0 });
        self.in_progress = None;
        true
    }

    /// Cancels a requested pass; its finished buckets stay verified. Returns `false` if `pass` is not the current pass.
    pub(crate) fn cancel(&mut self, pass: u64) -> bool {
        self.requested.take_if(|requested| requested.pass == pass).is_some()
    }

    /// Returns `now`, or a time just after the latest check if that is later. A clock that was set back must not make
    /// old checks look newer than new ones.
    fn monotonic_now(&self, now: Timestamp) -> Timestamp {
        let latest = self.check_times.iter().max().copied().unwrap_or(Timestamp::EPOCH);
        now.max(Timestamp::from_nanos(latest.nanos().saturating_add(1)))
    }

    pub(crate) fn record_damage(&mut self) {
        if let Some(requested) = &mut self.requested {
            requested.bad += 1;
        }
    }

    pub(crate) fn requested(&self) -> Option<RequestedPass> {
        self.requested
    }

    /// Returns whether the requested pass has verified the bucket, or `true` if there is no such pass.
    pub(crate) fn is_verified_in_pass(&self, bucket: Bucket) -> bool {
        self.requested.is_none_or(|requested| self.check_times[bucket.index()] >= requested.started)
    }

    /// Returns the start of the oldest check among the selected buckets, or `None` if none is selected.
    pub(crate) fn oldest(&self, is_selected: impl Fn(Bucket) -> bool) -> Option<Timestamp> {
        Bucket::all().filter(|bucket| is_selected(*bucket)).map(|bucket| self.check_times[bucket.index()]).min()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0; LENGTH];
        let mut put = |offset: usize, value: &[u8]| bytes[offset..offset + value.len()].copy_from_slice(value);
        put(0, &MAGIC);
        put(8, &VERSION.to_le_bytes());
        put(12, &(BUCKETS as u32).to_le_bytes());
        put(16, self.storage.as_bytes());
        put(32, &self.in_progress.map_or(NO_BUCKET, |cursor| cursor.bucket.number()).to_le_bytes());
        if let Some(ScrubCursor { started, after, .. }) = self.in_progress {
            put(40, &started.nanos().to_le_bytes());
            if let Some(after) = after {
                put(36, &1_u32.to_le_bytes());
                put(48, &after.inode().get().to_le_bytes());
                put(56, &after.number().to_le_bytes());
            }
        }
        if let Some(RequestedPass { pass, started, bad }) = self.requested {
            put(60, &1_u32.to_le_bytes());
            put(64, &pass.to_le_bytes());
            put(72, &started.nanos().to_le_bytes());
            put(80, &bad.to_le_bytes());
        }
        for (index, check_time) in self.check_times.iter().enumerate() {
            put(HEAD + 8 * index, &check_time.nanos().to_le_bytes());
        }
        let crc = crc32fast::hash(&bytes[..LENGTH - 4]);
        bytes[LENGTH - 4..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes a record and checks that it belongs to `storage`.
    pub(crate) fn decode(bytes: &[u8], storage: StorageId) -> Result<Self, ScrubRecordError> {
        if bytes.len() != LENGTH {
            return Err(ScrubRecordError::Length { found: bytes.len() });
        }
        let u32_at = |offset: usize| u32::from_le_bytes(bytes[offset..offset + 4].try_into().expect("four bytes"));
        let u64_at = |offset: usize| u64::from_le_bytes(bytes[offset..offset + 8].try_into().expect("eight bytes"));
        let time_at = |offset: usize| Timestamp::from_nanos(u64_at(offset));
        if bytes[..8] != MAGIC {
            return Err(ScrubRecordError::Magic);
        }
        if u32_at(LENGTH - 4) != crc32fast::hash(&bytes[..LENGTH - 4]) {
            return Err(ScrubRecordError::Checksum);
        }
        if u32_at(8) != VERSION {
            return Err(ScrubRecordError::Version { found: u32_at(8) });
        }
        if u32_at(12) as usize != BUCKETS {
            return Err(ScrubRecordError::Range { field: "buckets" });
        }
        let actual_storage = StorageId::from_bytes(bytes[16..32].try_into().expect("16 bytes"));
        if actual_storage != storage {
            return Err(ScrubRecordError::OtherStorage { found: actual_storage });
        }
        let in_progress = match u32_at(32) {
            NO_BUCKET => None,
            number => {
                let bucket = Bucket::new(number).ok_or(ScrubRecordError::Range { field: "bucket" })?;
                let after = match u32_at(36) {
                    0 => None,
                    1 => Some(BlockId::new(InodeId::new(u64_at(48)), u32_at(56))),
                    _ => return Err(ScrubRecordError::Range { field: "after" }),
                };
                Some(ScrubCursor { bucket, started: time_at(40), after })
            }
        };
        let requested = match u32_at(60) {
            0 => None,
            1 => Some(RequestedPass { pass: u64_at(64), started: time_at(72), bad: u64_at(80) }),
            _ => return Err(ScrubRecordError::Range { field: "asked" }),
        };
        let check_times = (0..BUCKETS).map(|index| time_at(HEAD + 8 * index)).collect();
        Ok(Self { storage, check_times, in_progress, requested })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORAGE: StorageId = StorageId::from_bytes([3; 16]);

    fn timestamp(seconds: u64) -> Timestamp {
        Timestamp::from_nanos(seconds * 1_000_000_000)
    }

    fn bucket(number: u32) -> Bucket {
        Bucket::new(number).expect("the bucket number is in range")
    }

    fn block(inode: u64) -> BlockId {
        BlockId::new(InodeId::new(inode), 5)
    }

    /// Starts and finishes the next bucket, and returns its number.
    fn scrub_next_bucket(record: &mut ScrubRecord, now: u64) -> u32 {
        let cursor = record.next(timestamp(now));
        record.finish_bucket(cursor.bucket);
        cursor.bucket.number()
    }

    /// Checks invariants 1 and 2.
    #[test]
    fn oldest_bucket_is_next_and_records_its_start_time() {
        let mut record = ScrubRecord::new(STORAGE, timestamp(100));
        assert_eq!(record.oldest(|_| true), Some(timestamp(100)));
        for number in 0..BUCKETS as u32 {
            assert_eq!(scrub_next_bucket(&mut record, 200 + u64::from(number)), number);
        }
        assert_eq!(record.oldest(|_| true), Some(timestamp(200)));
        assert_eq!(
            record.oldest(|bucket| bucket.number() >= 7),
            Some(timestamp(207)),
            "unselected buckets must be ignored"
        );
        assert_eq!(record.oldest(|_| false), None);
        assert_eq!(scrub_next_bucket(&mut record, 5000), 0, "the second round starts at bucket 0");
        let cursor = record.next(timestamp(5001));
        assert_eq!((cursor.bucket.number(), cursor.after), (1, None));
        record.advance(cursor.bucket, block(9));
        assert_eq!(record.next(timestamp(9000)).after, Some(block(9)), "the bucket is resumed");
        record.finish_bucket(cursor.bucket);
        assert_eq!(record.oldest(|bucket| bucket.number() == 1), Some(timestamp(5001)));
    }

    #[test]
    fn cancelled_pass_keeps_its_progress() {
        let mut record = ScrubRecord::new(STORAGE, timestamp(100));
        assert!(record.request_pass(7, timestamp(200)) && !record.is_verified_in_pass(bucket(0)));
        assert_eq!(scrub_next_bucket(&mut record, 200), 0);
        assert!(!record.cancel(6), "cancelling another pass must have no effect");
        assert!(record.cancel(7) && !record.cancel(7));
        assert_eq!((record.requested(), record.is_verified_in_pass(bucket(1))), (None, true));
        assert_eq!(scrub_next_bucket(&mut record, 300), 1, "the round must continue");
    }

    #[test]
    fn rounds_continue_after_clock_is_set_back() {
        let mut record = ScrubRecord::new(STORAGE, timestamp(9000));
        for round in 0..2 {
            for number in 0..BUCKETS as u32 {
                assert_eq!(scrub_next_bucket(&mut record, 100), number, "round {round}");
            }
        }
    }

    #[test]
    fn requested_pass_rereads_every_bucket() {
        let mut record = ScrubRecord::new(STORAGE, timestamp(100));
        (0..10).for_each(|_| assert!(scrub_next_bucket(&mut record, 200) < 10));
        let partial_bucket = record.next(timestamp(300)).bucket;
        assert!(record.is_verified_in_pass(partial_bucket), "no pass was requested");
        assert!(
            record.request_pass(7, timestamp(400)) && !record.request_pass(7, timestamp(500)),
            "a repeated request must be ignored"
        );
        record.finish_bucket(partial_bucket);
        assert!(
            Bucket::all().all(|bucket| !record.is_verified_in_pass(bucket)),
            "the bucket was started before the pass"
        );
        let mut verified_buckets: Vec<u32> = (0..BUCKETS).map(|_| scrub_next_bucket(&mut record, 600)).collect();
        verified_buckets.sort_unstable();
        assert_eq!(verified_buckets, (0..BUCKETS as u32).collect::<Vec<_>>());
        assert!(Bucket::all().all(|bucket| record.is_verified_in_pass(bucket)));
        record.record_damage();
        assert_eq!(record.requested().map(|requested| (requested.pass, requested.bad)), Some((7, 1)));
        assert!(record.request_pass(8, timestamp(50)), "the clock was set back");
        assert!(Bucket::all().all(|bucket| !record.is_verified_in_pass(bucket)));
    }

    fn sample_record() -> ScrubRecord {
        let mut record = ScrubRecord::new(STORAGE, timestamp(100));
        record.request_pass(7, timestamp(400));
        record.record_damage();
        (0..3).for_each(|number| assert_eq!(scrub_next_bucket(&mut record, 500), number));
        record.next(timestamp(501));
        record.advance(bucket(3), block(0x0102));
        record
    }

    /// Later versions must be able to read these golden bytes.
    #[test]
    fn records_are_stable() {
        let bytes = sample_record().encode();
        let hex: String = bytes[..HEAD + 8].iter().map(|byte| format!("{byte:02x}")).collect();
        let head = "4173686c617253630100000000040000030303030303030303030303030303030300000001000000\
                    0052eda57400000002010000000000000500000001000000070000000000000000a0db215d000000\
                    0100000000000000000000000000000000";
        assert!(hex.starts_with(head), "{hex}");
        assert_eq!(&bytes[HEAD + 8 * 4..HEAD + 8 * 5], 100_000_000_000_u64.to_le_bytes());
        assert_eq!((bytes.len(), crc32fast::hash(&bytes[..LENGTH - 4])), (8292, GOLDEN_CRC));
        for record in [sample_record(), ScrubRecord::new(STORAGE, timestamp(1))] {
            assert_eq!(ScrubRecord::decode(&record.encode(), STORAGE), Ok(record));
        }
    }

    const GOLDEN_CRC: u32 = 2_589_254_396;

    /// Checks invariant 3.
    #[test]
    fn invalid_record_is_rejected_with_its_cause() {
        let valid_bytes = sample_record().encode();
        for bit in (0..8 * valid_bytes.len()).step_by(61).chain(0..8 * HEAD) {
            let mut corrupt_bytes = valid_bytes.clone();
            corrupt_bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(ScrubRecord::decode(&corrupt_bytes, STORAGE).is_err(), "bit {bit}");
        }
        let decode_with = |offset: usize, value: u32| {
            let mut bytes = valid_bytes.clone();
            bytes[offset..offset + 4].copy_from_slice(&value.to_le_bytes());
            let crc = crc32fast::hash(&bytes[..LENGTH - 4]);
            bytes[LENGTH - 4..].copy_from_slice(&crc.to_le_bytes());
            ScrubRecord::decode(&bytes, STORAGE)
        };
        assert_eq!(decode_with(8, 2), Err(ScrubRecordError::Version { found: 2 }));
        assert_eq!(decode_with(12, 7), Err(ScrubRecordError::Range { field: "buckets" }));
        assert_eq!(decode_with(32, 1024), Err(ScrubRecordError::Range { field: "bucket" }));
        assert_eq!(decode_with(36, 2), Err(ScrubRecordError::Range { field: "after" }));
        assert_eq!(decode_with(60, 2), Err(ScrubRecordError::Range { field: "asked" }));
        assert_eq!(ScrubRecord::decode(&valid_bytes[1..], STORAGE), Err(ScrubRecordError::Length { found: 8291 }));
        let other = StorageId::from_bytes([4; 16]);
        assert_eq!(ScrubRecord::decode(&valid_bytes, other), Err(ScrubRecordError::OtherStorage { found: STORAGE }));
    }
}
