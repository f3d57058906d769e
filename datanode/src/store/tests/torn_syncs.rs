//! A power cut keeps any subset of the writes since the last sync. No subset may cost a synced byte.

use std::ops::Range;

use super::*;

/// The bytes of the first sync: one chunk and a short one.
const SYNCED: usize = CHUNK + 100;
/// Later lengths: within the short chunk, at its end, and in the next one.
const EXTENDED: [usize; 3] = [CHUNK + 200, 2 * CHUNK, 2 * CHUNK + 300];

/// Returns the packet that extends a replica from `from` to `to` bytes. It repeats the short chunk.
fn extension(from: usize, to: usize, flags: Flags) -> Packet {
    let start = from - from % CHUNK;
    packet(start as u64, &content(to)[start..], flags)
}

fn synced_replica() -> Bench {
    let bench = Bench::new();
    bench.begin(1, None).expect("begins");
    bench.append(1, extension(0, SYNCED, Flags::SYNC)).expect("syncs");
    bench
}

/// Returns every file that a power cut can leave on the way from `old` to `new`.
fn crash_states(old: &[u8], new: &[u8]) -> Vec<Vec<u8>> {
    let layout = Layout::new(MAX);
    let (table, data) = (layout.word(0) as usize, layout.data(CHUNK as u64) as usize);
    let units: [Range<usize>; 5] =
        [0..512, 512..1024, table..table + 512, data..data + CHUNK, data + CHUNK..data + 2 * CHUNK];
    let padded = |file: &[u8]| [file, &vec![0; data + 2 * CHUNK - file.len()]].concat();
    let (before, after) = (padded(old), padded(new));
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
fn assert_keeps_synced_bytes(old: &[u8], new: &[u8]) {
    let mut bench = Bench::new();
    let mut generation = 1;
    for state in crash_states(old, new) {
        for ends_at_offer in [false, true] {
            if bench.complete(generation).exists() {
                fs::remove_file(bench.complete(generation)).expect("removes");
            }
            fs::write(bench.writing(1), &state).expect("writes");
            bench = bench.restart();
            generation += 2;
            let recovery = GenStamp::new(generation);
            let offered = bench.volume.offer(block(), recovery).expect("offers").length.get() as usize;
            assert!(offered >= SYNCED, "{offered} of {SYNCED} synced bytes are left");
            let length = if ends_at_offer { offered } else { SYNCED };
            bench.volume.end(block(), recovery, ByteSize::new(length as u64)).expect("ends");
            assert_eq!(bench.readable(generation).expect("opens"), (content(length), true));
        }
    }
}

#[test]
fn synced_bytes_survive_a_power_cut_during_the_next_write() {
    for flags in [Flags::NONE, Flags::SYNC, Flags::FINISH] {
        for length in EXTENDED {
            let bench = synced_replica();
            let old = fs::read(bench.writing(1)).expect("reads");
            bench.append(1, extension(SYNCED, length, flags)).expect("stores");
            let path = if flags == Flags::FINISH { bench.complete(1) } else { bench.writing(1) };
            assert_keeps_synced_bytes(&old, &fs::read(path).expect("reads"));
        }
    }
}

#[test]
fn synced_bytes_survive_a_power_cut_after_pipeline_recovery() {
    let bench = synced_replica();
    // Two syncs that the client never saw acknowledged displace the mark of the first.
    bench.append(1, extension(SYNCED, SYNCED + 10, Flags::SYNC)).expect("syncs");
    bench.append(1, extension(SYNCED + 10, SYNCED + 20, Flags::SYNC)).expect("syncs");
    bench.begin(2, Some((1, SYNCED as u64))).expect("resumes");
    let old = fs::read(bench.writing(2)).expect("reads");
    bench.append(2, extension(SYNCED, 2 * CHUNK + 300, Flags::SYNC)).expect("syncs");
    assert_keeps_synced_bytes(&old, &fs::read(bench.writing(2)).expect("reads"));
}

#[test]
fn sync_mark_does_not_hide_damage() {
    let bench = synced_replica();
    flip(&bench.writing(1), Layout::new(MAX).data(SYNCED as u64 - 1));
    let offered = bench.restart().volume.offer(block(), GenStamp::new(2)).expect("offers");
    assert_eq!(offered.length.get(), CHUNK as u64);
}
