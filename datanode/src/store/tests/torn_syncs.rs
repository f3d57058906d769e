//! Tests that synced bytes survive a power cut, which may persist any subset of the writes since the last sync.

use std::ops::Range;

use super::*;
use crate::replica::SyncMarks;
use crate::store::zeros_ahead::SYNCS_BEFORE_DIGEST;

/// The synced bytes: one chunk and a short one.
const SYNCED: usize = CHUNK + 100;
/// Later lengths: within the short chunk, at its end, and in the next one.
const EXTENDED: [usize; 3] = [CHUNK + 200, 2 * CHUNK, 2 * CHUNK + 300];

/// Returns the packet that extends a replica from `from` to `to` bytes. It repeats the short chunk.
pub(super) fn extension(from: usize, to: usize, flags: Flags) -> Packet {
    let start = from - from % CHUNK;
    packet(start as u64, &content(to)[start..], flags)
}

/// Sync counts that cover each state of the next sync: no digest, first digest, first preallocation, and already
/// preallocated.
const HISTORIES: [u32; 4] = [1, SYNCS_BEFORE_DIGEST, SYNCS_BEFORE_DIGEST + 1, SYNCS_BEFORE_DIGEST + 2];

/// Writes `length` bytes with enough syncs to trigger the preallocation of zeros, if it is enabled.
pub(super) fn sync_in_steps(volume: &Volume, length: usize) {
    sync_times(volume, length, SYNCS_BEFORE_DIGEST + 2);
}

fn sync_times(volume: &Volume, length: usize, syncs: u32) {
    let end = |sync: u32| length * sync as usize / syncs as usize;
    for sync in 0..syncs {
        volume.append(block(), GenStamp::FIRST, &[extension(end(sync), end(sync + 1), Flags::SYNC)]).expect("syncs");
    }
}

fn synced_replica(length: usize, syncs: u32) -> VolumeFixture {
    let fixture = VolumeFixture::with_zeros_ahead();
    fixture.begin(1, None).expect("begins");
    sync_times(&fixture.volume, length, syncs);
    fixture
}

/// Returns every file that a power cut can leave on the way from `old` to `new`.
fn crash_states(old: &[u8], new: &[u8]) -> Vec<Vec<u8>> {
    let layout = ReplicaLayout::new(MAX);
    let table = layout.checksum_offset(0) as usize;
    let data = layout.data(CHUNK as u64) as usize;
    let units: [Range<usize>; 5] =
        [0..512, 512..1024, table..table + 512, data..data + CHUNK, data + CHUNK..data + 2 * CHUNK];
    // More zeros change nothing, and would only slow the test down.
    let old = &old[..old.len().min(data + 4 * CHUNK)];
    let new = &new[..new.len().min(data + 4 * CHUNK)];
    let padded = |file: &[u8]| [file, &vec![0; data + 4 * CHUNK - file.len()]].concat();
    let before = padded(old);
    let after = padded(new);
    let mut states = Vec::new();
    for written in 0..1_u32 << units.len() {
        let mut state = before.clone();
        for (_, unit) in units.iter().enumerate().filter(|(bit, _)| written >> bit & 1 == 1) {
            state[unit.clone()].copy_from_slice(&after[unit.clone()]);
        }
        states.extend([old.len(), new.len()].map(|size| state[..size].to_vec()));
    }
    states.sort();
    states.dedup();
    states
}

/// Checks that each crash state can be recovered to the synced length, and to the length that it offers.
fn assert_keeps_synced_bytes(old: &[u8], new: &[u8], synced: usize) {
    // The states are made by hand, so real syncs would only cost time.
    let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a directory");
    let mut fixture = VolumeFixture::in_directory(directory);
    let mut generation = 1;
    for state in crash_states(old, new) {
        for ends_at_offer in [false, true] {
            if fixture.final_path(generation).exists() {
                fs::remove_file(fixture.final_path(generation)).expect("removes");
            }
            fs::write(fixture.writing_path(1), &state).expect("writes");
            fixture = fixture.restart();
            generation += 2;
            let recovery = GenStamp::new(generation);
            let offered = fixture.volume.offer(block(), recovery).expect("offers").length.get() as usize;
            assert!(offered >= synced, "{offered} of {synced} synced bytes are left");
            if has_digest(&state) {
                let header_generation =
                    ReplicaHeader::decode(state.first_chunk().expect("a header")).expect("a header").generation;
                assert_eq!(
                    fixture.read_replica(header_generation.get()).expect("opens").0,
                    content(offered),
                    "preallocated zeros must not be readable"
                );
            }
            let length = if ends_at_offer { offered } else { synced };
            fixture.volume.end(block(), recovery, ByteSize::new(length as u64)).expect("ends");
            assert_eq!(fixture.read_replica(generation).expect("opens"), (content(length), true));
        }
    }
}

fn has_digest(file: &[u8]) -> bool {
    let marks = file[SyncMarks::OFFSET as usize..].first_chunk().and_then(SyncMarks::decode);
    marks.is_some_and(|marks| marks.digest.is_some())
}

fn assert_next_write_keeps_synced_bytes(flags: Flags) {
    for (syncs, synced) in HISTORIES.into_iter().flat_map(|syncs| [(syncs, CHUNK), (syncs, SYNCED)]) {
        for length in EXTENDED {
            let fixture = synced_replica(synced, syncs);
            let old = fs::read(fixture.writing_path(1)).expect("reads");
            fixture.append(1, extension(synced, length, flags)).expect("stores");
            let path = if flags == Flags::FINISH { fixture.final_path(1) } else { fixture.writing_path(1) };
            assert_keeps_synced_bytes(&old, &fs::read(path).expect("reads"), synced);
        }
    }
}

#[test]
fn synced_bytes_survive_a_power_cut_during_the_next_write() {
    assert_next_write_keeps_synced_bytes(Flags::NONE);
}

#[test]
fn synced_bytes_survive_a_power_cut_during_the_next_sync() {
    assert_next_write_keeps_synced_bytes(Flags::SYNC);
}

#[test]
fn synced_bytes_survive_a_power_cut_during_the_finish() {
    assert_next_write_keeps_synced_bytes(Flags::FINISH);
}

#[test]
fn synced_bytes_survive_a_power_cut_after_pipeline_recovery() {
    for syncs in HISTORIES {
        let fixture = synced_replica(SYNCED, syncs);
        // Two syncs that the client never saw acknowledged displace the mark of the first.
        fixture.append(1, extension(SYNCED, SYNCED + 10, Flags::SYNC)).expect("syncs");
        fixture.append(1, extension(SYNCED + 10, SYNCED + 20, Flags::SYNC)).expect("syncs");
        fixture.begin(2, Some((1, SYNCED as u64))).expect("resumes");
        let old = fs::read(fixture.writing_path(2)).expect("reads");
        fixture.append(2, extension(SYNCED, 2 * CHUNK + 300, Flags::SYNC)).expect("syncs");
        assert_keeps_synced_bytes(&old, &fs::read(fixture.writing_path(2)).expect("reads"), SYNCED);
    }
}

#[test]
fn restarted_replica_offers_all_syncs_unless_the_last_is_damaged() {
    for (syncs, is_damaged) in HISTORIES.into_iter().flat_map(|syncs| [(syncs, false), (syncs, true)]) {
        let fixture = synced_replica(SYNCED, syncs);
        if is_damaged {
            flip_byte(&fixture.writing_path(1), ReplicaLayout::new(MAX).data(SYNCED as u64 - 1));
        }
        let offered = fixture.restart().volume.offer(block(), GenStamp::new(2)).expect("offers");
        let has_all_syncs = offered.length.get() >= SYNCED as u64;
        assert_eq!((offered.intact, has_all_syncs), (false, !is_damaged), "after {syncs} syncs");
    }
}

#[test]
fn damage_behind_outdated_marks_shortens_the_offer() {
    let fixture = synced_replica(100, 1);
    for (from, to) in [(100, CHUNK), (CHUNK, 2 * CHUNK)] {
        fixture.append(1, extension(from, to, Flags::SYNC)).expect("syncs");
    }
    flip_byte(&fixture.writing_path(1), ReplicaLayout::new(MAX).data(2 * CHUNK as u64 - 1));
    let offered = fixture.restart().volume.offer(block(), GenStamp::new(2)).expect("offers");
    assert_eq!((offered.length.get(), offered.intact), (CHUNK as u64, false));
}

#[test]
fn sync_mark_does_not_hide_damage() {
    for syncs in HISTORIES {
        let fixture = synced_replica(SYNCED, syncs);
        fixture.append(1, packet(SYNCED as u64, b"", Flags::SYNC)).expect("syncs");
        flip_byte(&fixture.writing_path(1), ReplicaLayout::new(MAX).data(SYNCED as u64 - 1));
        let offered = fixture.restart().volume.offer(block(), GenStamp::new(2)).expect("offers");
        assert_eq!(offered.length.get(), CHUNK as u64);
    }
}
