//! Tests of small replicas in containers, including crashes and disk damage.

use std::os::unix::fs::MetadataExt as _;

use types::inventory::Bucket;

use super::*;
use crate::replica::container::{MAX_CONTAINER, MAX_REPLICA, SEAL};

/// The length of a test replica. With its header it occupies three pages.
const LENGTH: usize = 5000;
const RECORD: usize = 3 * CHUNK;
const FIRST: GenStamp = GenStamp::FIRST;

/// Returns a test block. Number 0 equals `block()`.
fn test_block(number: u32) -> BlockId {
    BlockId::new(block().inode(), block().number() + number)
}

impl VolumeFixture {
    fn with_records(count: u32) -> Self {
        let fixture = Self::new();
        fixture.volume.allow_containers();
        (0..count).for_each(|number| fixture.store(number, LENGTH));
        fixture
    }

    fn store(&self, number: u32, length: usize) {
        let block = test_block(number);
        let data = vec![7; length];
        let mut checksums = Vec::new();
        append_words(block, 0, &data, &mut checksums);
        let only_packet = Packet { words: checksums.into(), ..packet(0, &data, Flags::FINISH) };
        self.volume
            .begin(&BeginWrite {
                block,
                generation: FIRST,
                level: DurabilityLevel::Close,
                max_length: MAX,
                resume: None,
            })
            .expect("the write starts");
        self.volume.append(block, FIRST, &[only_packet]).expect("stores");
    }

    /// Returns the paths of the containers and indexes, each index after its container.
    fn shared_files(&self) -> Vec<PathBuf> {
        let entries = self.directory.path().join("containers").read_dir().expect("listed");
        let mut paths: Vec<_> = entries.map(|entry| entry.expect("listed").path()).collect();
        paths.sort();
        paths
    }

    fn overwrite(&self, file: usize, offset: usize, bytes: &[u8]) {
        let file = File::options().write(true).open(&self.shared_files()[file]).expect("opens");
        file.write_all_at(bytes, offset as u64).expect("written");
    }

    /// Returns the numbers of the existing replicas. Panics if one does not verify.
    fn existing_replicas(&self) -> Vec<u32> {
        let exists = |number: &u32| match self.volume.inspect(test_block(*number), FIRST).expect("the header is valid")
        {
            Some((stored, _)) => {
                self.volume.verify(stored.block, FIRST, stored.length).map(|()| true).expect("verifies")
            }
            None => false,
        };
        (0..300).filter(exists).collect()
    }
}

#[test]
fn first_container_raises_volume_format() {
    let fixture = VolumeFixture::new();
    let format = || fs::read_to_string(fixture.directory.path().join("volume.toml")).expect("read");
    fixture.store(0, LENGTH);
    fixture.volume.allow_containers();
    fixture.store(1, MAX_REPLICA as usize + 1);
    assert!(format().contains("format = 1") && fixture.shared_files().is_empty());
    fixture.store(2, MAX_REPLICA as usize);
    assert!(format().contains("format = 2") && fixture.shared_files().len() == 1);
    assert_eq!(fixture.restart().existing_replicas(), [0, 1, 2]);
}

#[test]
fn torn_record_does_not_affect_others() {
    for lost_pages in 1..8 {
        let fixture = VolumeFixture::with_records(3);
        for page in (0..3).filter(|page| lost_pages & (1 << page) != 0) {
            fixture.overwrite(0, RECORD + page * CHUNK, &[0; CHUNK]);
        }
        let fixture = fixture.restart();
        if lost_pages & 1 == 0 {
            let offer = fixture.volume.offer(test_block(1), GenStamp::new(2)).expect("the header is intact");
            assert!(!offer.intact && offer.length.get() < LENGTH as u64, "a torn record must not be offered in full");
            fixture.volume.delete(test_block(1), FIRST).expect("deleted");
        }
        assert_eq!(fixture.existing_replicas(), [0, 2], "pages {lost_pages:03b}");
    }
    let fixture = VolumeFixture::with_records(3);
    File::options()
        .write(true)
        .open(&fixture.shared_files()[0])
        .and_then(|file| file.set_len(2 * RECORD as u64 + 600))
        .expect("truncates");
    assert_eq!(fixture.restart().existing_replicas(), [0, 1]);
}

#[test]
fn deletion_frees_space_and_survives_damaged_index() {
    let mut fixture = VolumeFixture::with_records(3).restart();
    fixture.volume.delete(test_block(1), FIRST).expect("deleted");
    assert_eq!(fixture.shared_files()[0].metadata().expect("the container exists").blocks() * 512, 2 * RECORD as u64);
    fixture = fixture.restart();
    assert_eq!(fixture.volume.containers.entry(test_block(1), FIRST), None);
    // Simulate a copy of the volume that has replaced holes with zeros.
    fixture.overwrite(0, RECORD, &[0; RECORD]);
    fixture = fixture.restart();
    assert_eq!(fixture.existing_replicas(), [0, 2]);
    fixture.overwrite(1, 30, b"rubbish");
    fixture = fixture.restart();
    assert_eq!(fixture.existing_replicas(), [0, 2]);
    [0, 2].into_iter().for_each(|number| fixture.volume.delete(test_block(number), FIRST).expect("deleted"));
    assert!(fixture.shared_files().is_empty());
}

#[test]
fn full_container_indexes_records_of_all_writers() {
    let fixture = VolumeFixture::with_records(0);
    let count = (MAX_CONTAINER / MAX_REPLICA) as u32 + 8;
    std::thread::scope(|scope| {
        for first in 0..8 {
            let fixture = &fixture;
            scope.spawn(move || {
                (first..count).step_by(8).for_each(|number| fixture.store(number, MAX_REPLICA as usize))
            });
        }
    });
    assert_eq!((fixture.shared_files().len(), fixture.volume.usage().replicas), (3, count.into()));
    assert_eq!(fixture.restart().existing_replicas(), Vec::from_iter(0..count));
}

#[test]
fn reader_gets_private_copy_that_survives_deletion() {
    let fixture = VolumeFixture::with_records(2);
    let replica = fixture.volume.open_replica(block(), FIRST).expect("opens");
    fixture.volume.delete(block(), FIRST).expect("deleted");
    let mut bytes = vec![0; 2 * RECORD];
    assert_eq!(replica.file.read_at(&mut bytes, 0).expect("read"), RECORD);
    assert_eq!((&bytes[SEAL], &bytes[replica.data(0) as usize..][..LENGTH]), (&[0; 16][..], &[7; LENGTH][..]));
}

#[test]
fn damaged_and_missing_records_are_detected() {
    for offset in [40, SEAL.start, 1024, CHUNK + 4500] {
        let fixture = VolumeFixture::with_records(2).restart();
        fixture.overwrite(0, offset, b"rot");
        let fixture = fixture.restart();
        assert!(fixture.volume.is_damaged(block(), FIRST, 0).expect("read"), "at {offset}");
        fixture.volume.delete(block(), FIRST).expect("deleted");
        assert_eq!(fixture.existing_replicas(), [1]);
    }
    let fixture = VolumeFixture::with_records(1);
    assert!(!fixture.volume.count(Bucket::of(block())).expect("the bucket is counted").mismatched);
    fs::remove_file(&fixture.shared_files()[0]).expect("removed");
    assert!(fixture.volume.count(Bucket::of(block())).expect("the bucket is counted").mismatched);
}

#[test]
fn record_survives_crash_at_each_step_of_reopening() {
    let recovery = GenStamp::new(2);
    let length = ByteSize::new(4500);
    for steps in 0..4 {
        let fixture = VolumeFixture::with_records(2);
        if steps > 0 {
            fixture
                .volume
                .unpack_record(fixture.volume.containers.entry(block(), FIRST).expect("the record exists"))
                .expect("written");
        }
        match steps {
            1 => fs::write(fixture.writing_path(1), [0; 2 * CHUNK]).expect("writes a file without a header"),
            3 => fixture.volume.containers.remove(block(), FIRST).expect("erased"),
            _ => {}
        }
        let fixture = fixture.restart();
        assert_eq!(fixture.volume.offer(block(), recovery).expect("the offer succeeds").length.get(), LENGTH as u64);
        fixture.volume.end(block(), recovery, length).expect("the replica is finalized");
        fixture.volume.verify(block(), recovery, length).expect("verifies");
        assert_eq!(fixture.existing_replicas(), [1], "after {steps} steps");
    }
}

#[test]
fn writer_is_fenced_before_its_first_packet() {
    let fixture = VolumeFixture::with_records(0);
    fixture.begin(1, None).expect("the write starts");
    assert_eq!(fixture.volume.offer(block(), GenStamp::new(2)).expect("the offer succeeds").length, ByteSize::ZERO);
    assert!(matches!(fixture.append(1, packet(0, b"late", Flags::FINISH)), Err(StoreError::Stale { .. })));
}

#[test]
fn resurrected_duplicate_record_counts_once() {
    let fixture = VolumeFixture::with_records(1);
    let old_bytes = fs::read(&fixture.shared_files()[0]).expect("read");
    fixture.volume.delete(block(), FIRST).expect("deleted");
    fixture.volume.forget_deleted(block());
    fixture.store(0, LENGTH);
    fixture.overwrite(0, 0, &old_bytes);
    let fixture = fixture.restart();
    assert_eq!(fixture.existing_replicas(), [0]);
    fixture.volume.delete(block(), FIRST).expect("deleted");
    assert!(fixture.restart().existing_replicas().is_empty());
}
