//! Tests that preallocated zeros are never returned as data, and are removed when the replica is finalized.

use super::torn_syncs::{extension, sync_in_steps};
use super::*;
use crate::replica::SyncMarks;

const LENGTH: usize = CHUNK + 100;

fn data_size(path: &std::path::Path) -> u64 {
    ReplicaLayout::new(MAX).length(fs::metadata(path).expect("exists").len())
}

fn padded_replica() -> VolumeFixture {
    let fixture = VolumeFixture::with_zeros_ahead();
    fixture.begin(1, None).expect("begins");
    sync_in_steps(&fixture.volume, LENGTH);
    assert_eq!(data_size(&fixture.writing_path(1)), MAX.get());
    fixture
}

fn offered_after_restart(fixture: VolumeFixture) -> u64 {
    fixture.restart().volume.offer(block(), GenStamp::new(9)).expect("offers").length.get()
}

#[test]
fn zeros_follow_a_durable_digest() {
    let fixture = VolumeFixture::with_zeros_ahead();
    fixture.begin(1, None).expect("begins");
    for sync in 1..=9 {
        fixture.append(1, extension(sync - 1, sync, Flags::SYNC)).expect("syncs");
        let file = fs::read(fixture.writing_path(1)).expect("reads");
        let marks = file[SyncMarks::OFFSET as usize..].first_chunk().and_then(SyncMarks::decode).expect("marks");
        assert_eq!((marks.digest.is_some(), data_size(&fixture.writing_path(1)) > sync as u64), (sync >= 8, sync >= 9));
    }
}

#[test]
fn no_zeros_below_their_cluster_level() {
    let fixture = VolumeFixture::new();
    fixture.begin(1, None).expect("begins");
    sync_in_steps(&fixture.volume, LENGTH);
    assert_eq!(data_size(&fixture.writing_path(1)), LENGTH as u64);
}

#[test]
fn no_zeros_for_large_syncs() {
    let fixture = VolumeFixture::with_zeros_ahead();
    fixture.begin(1, None).expect("begins");
    let step = 17 * CHUNK;
    for sync in 0..12 {
        fixture.append(1, extension(sync * step, (sync + 1) * step, Flags::SYNC)).expect("syncs");
    }
    assert_eq!(data_size(&fixture.writing_path(1)), 12 * step as u64);
}

#[test]
fn file_grows_once_for_each_mebibyte() {
    let fixture = VolumeFixture::with_zeros_ahead();
    let generation = GenStamp::FIRST;
    let max_length = ByteSize::mib(8);
    let begin = BeginWrite { block: block(), generation, level: DurabilityLevel::Close, max_length, resume: None };
    fixture.volume.begin(&begin).expect("begins");
    let step = 60_000;
    let bytes = content(48 * 60_000);
    let mut sizes = Vec::new();
    for end in (step..=bytes.len()).step_by(step) {
        let start = (end - step) / CHUNK * CHUNK;
        fixture.append(1, packet(start as u64, &bytes[start..end], Flags::SYNC)).expect("syncs");
        sizes.push(fs::metadata(fixture.writing_path(1)).expect("exists").len());
    }
    sizes.dedup();
    assert_eq!(sizes.len(), 8 + 3);
    assert_eq!(fixture.restart().read_replica(1).expect("opens"), (bytes, false));
}

#[test]
fn complete_replica_has_no_zeros() {
    for is_recovered in [false, true] {
        let mut fixture = padded_replica();
        if is_recovered {
            fixture = fixture.restart();
            fixture.volume.end(block(), GenStamp::new(2), ByteSize::new(LENGTH as u64)).expect("ends");
        } else {
            fixture.append(1, packet(LENGTH as u64, b"", Flags::FINISH)).expect("finishes");
        }
        let generation = 1 + u64::from(is_recovered);
        assert_eq!(fixture.read_replica(generation).expect("opens"), (content(LENGTH), true));
        assert_eq!(data_size(&fixture.final_path(generation)), LENGTH as u64);
        assert!((1..MAX.get() / 4).contains(&fixture.volume.probe().used));
    }
}

#[test]
fn unsynced_bytes_survive_the_end_of_the_process() {
    for length in [LENGTH + 1, 2 * CHUNK, 5 * CHUNK + 7] {
        let fixture = padded_replica();
        fixture.append(1, extension(LENGTH, length, Flags::FLUSH)).expect("stores");
        assert_eq!(fixture.restart().read_replica(1).expect("opens"), (content(length), false));
    }
}

#[test]
fn truncated_replica_does_not_return_to_its_old_length() {
    for offset in [0, 50, CHUNK, CHUNK + 50] {
        let fixture = padded_replica();
        fixture.begin(2, Some((1, offset as u64))).expect("resumes");
        fixture.append(2, extension(offset, offset + 1, Flags::SYNC)).expect("syncs");
        assert_eq!(data_size(&fixture.writing_path(2)), MAX.get());
        assert_eq!(offered_after_restart(fixture), offset as u64 + 1);
    }
}

#[test]
fn damaged_complete_replica_can_be_ended_before_the_damage() {
    let fixture = padded_replica();
    fixture.append(1, extension(LENGTH, 5 * CHUNK, Flags::FINISH)).expect("finishes");
    flip_byte(&fixture.final_path(1), ReplicaLayout::new(MAX).data(4 * CHUNK as u64));
    let offered = fixture.volume.offer(block(), GenStamp::new(2)).expect("offers");
    fixture.volume.end(block(), GenStamp::new(2), offered.length).expect("ends");
    assert_eq!(fixture.read_replica(2).expect("opens"), (content(4 * CHUNK), true));
}

/// Four bytes of ones have the same CRC-32 with any number of zeros behind them.
#[test]
fn zeros_that_match_the_checksum_count_only_if_they_were_written() {
    let ones = |length: usize, rest: u8| [vec![0xff; 4], vec![rest; length - 4]].concat();
    let started = || {
        let fixture = VolumeFixture::with_zeros_ahead();
        fixture.begin(1, None).expect("begins");
        for _ in 0..9 {
            fixture.append(1, packet(0, &ones(4, 0), Flags::SYNC)).expect("syncs");
        }
        fixture
    };
    assert_eq!(offered_after_restart(started()), 4);

    let fixture = started();
    fixture.append(1, packet(0, &ones(CHUNK, 0), Flags::SYNC)).expect("syncs");
    assert_eq!(offered_after_restart(fixture), CHUNK as u64);

    // Of the next sync, only the header reaches the disk.
    let fixture = started();
    let mut torn = fs::read(fixture.writing_path(1)).expect("reads");
    fixture.append(1, packet(0, &ones(CHUNK, 7), Flags::SYNC)).expect("syncs");
    torn[..CHUNK].copy_from_slice(&fs::read(fixture.writing_path(1)).expect("reads")[..CHUNK]);
    fs::write(fixture.writing_path(1), torn).expect("writes");
    assert_eq!(offered_after_restart(fixture), 4);
}

/// Damaged marks leave the replica as an older version without support for marks would read it.
#[test]
fn zeros_are_not_offered_when_the_marks_are_damaged() {
    let fixture = padded_replica();
    flip_byte(&fixture.writing_path(1), SyncMarks::OFFSET);
    assert_eq!(offered_after_restart(fixture), CHUNK as u64);
}

#[test]
fn syncs_succeed_without_space_for_zeros() {
    let Some(disk) = SmallDisk::mount("512k") else { return };
    crate::format(disk.0.path(), CLUSTER).expect("formats");
    let volume = open(disk.0.path(), ByteSize::ZERO);
    volume.allow_zeros_ahead();
    let block = block();
    let generation = GenStamp::FIRST;
    volume
        .begin(&BeginWrite { block, generation, level: DurabilityLevel::Close, max_length: MAX, resume: None })
        .expect("begins");
    sync_in_steps(&volume, LENGTH);
    assert_eq!(data_size(&writing_path(disk.0.path(), block, generation)), LENGTH as u64);
    assert!(!volume.has_failed());
}
