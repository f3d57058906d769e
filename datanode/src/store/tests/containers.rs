//! Small replicas in containers, with what a crash or a bad disk leaves of them.

use std::os::unix::fs::MetadataExt as _;

use types::inventory::Bucket;

use super::*;
use crate::replica::container::{MAX_CONTAINER, MAX_REPLICA, SEAL};

/// With its header it takes three pages.
const LENGTH: usize = 5000;
const RECORD: usize = 3 * CHUNK;
const FIRST: GenStamp = GenStamp::FIRST;

/// Number 0 is the block of the other tests.
fn numbered(number: u32) -> BlockId {
    BlockId::new(block().inode(), block().number() + number)
}

impl Bench {
    fn with_records(count: u32) -> Self {
        let bench = Self::new();
        bench.volume.allow_containers();
        (0..count).for_each(|number| bench.store(number, LENGTH));
        bench
    }

    fn store(&self, number: u32, length: usize) {
        let block = numbered(number);
        let data = vec![7; length];
        let mut words = Vec::new();
        append_words(block, 0, &data, &mut words);
        let whole = Packet { words: words.into(), ..packet(0, &data, Flags::FINISH) };
        self.volume
            .begin(&Begin { block, generation: FIRST, level: Level::Close, max_length: MAX, resume: None })
            .expect("begins");
        self.volume.append(block, FIRST, &[whole]).expect("stores");
    }

    /// Containers and indexes, each index behind its container.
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

    /// The numbers of the replicas that are there, each of which must verify.
    fn present(&self) -> Vec<u32> {
        let is_there = |number: &u32| match self.volume.look(numbered(*number), FIRST).expect("its header is good") {
            Some((stored, _)) => self.volume.verify(stored.block, FIRST, stored.length).map(|()| true).expect("whole"),
            None => false,
        };
        (0..300).filter(is_there).collect()
    }
}

#[test]
fn a_volume_keeps_its_format_until_it_has_a_container() {
    let bench = Bench::new();
    let format = || fs::read_to_string(bench.directory.path().join("volume.toml")).expect("read");
    bench.store(0, LENGTH);
    bench.volume.allow_containers();
    bench.store(1, MAX_REPLICA as usize + 1);
    assert!(format().contains("format = 1") && bench.shared_files().is_empty());
    bench.store(2, MAX_REPLICA as usize);
    assert!(format().contains("format = 2") && bench.shared_files().len() == 1);
    assert_eq!(bench.restart().present(), [0, 1, 2]);
}

#[test]
fn a_torn_record_takes_no_other_with_it() {
    for lost_pages in 1..8 {
        let bench = Bench::with_records(3);
        for page in (0..3).filter(|page| lost_pages & (1 << page) != 0) {
            bench.overwrite(0, RECORD + page * CHUNK, &[0; CHUNK]);
        }
        let bench = bench.restart();
        if lost_pages & 1 == 0 {
            let offered = bench.volume.offer(numbered(1), GenStamp::new(2)).expect("its header is there");
            assert!(!offered.intact && offered.length.get() < LENGTH as u64, "a recovery does not rely on it");
            bench.volume.delete(numbered(1), FIRST).expect("deleted");
        }
        assert_eq!(bench.present(), [0, 2], "pages {lost_pages:03b}");
    }
    let bench = Bench::with_records(3);
    File::options()
        .write(true)
        .open(&bench.shared_files()[0])
        .and_then(|file| file.set_len(2 * RECORD as u64 + 600))
        .expect("cut");
    assert_eq!(bench.restart().present(), [0, 1]);
}

#[test]
fn a_deletion_frees_space_and_outlasts_a_damaged_index() {
    let mut bench = Bench::with_records(3).restart();
    bench.volume.delete(numbered(1), FIRST).expect("deleted");
    assert_eq!(bench.shared_files()[0].metadata().expect("there").blocks() * 512, 2 * RECORD as u64);
    bench = bench.restart();
    assert_eq!(bench.volume.containers.entry(numbered(1), FIRST), None);
    // As a copy of the volume that keeps no holes.
    bench.overwrite(0, RECORD, &[0; RECORD]);
    bench = bench.restart();
    assert_eq!(bench.present(), [0, 2]);
    bench.overwrite(1, 30, b"rubbish");
    bench = bench.restart();
    assert_eq!(bench.present(), [0, 2]);
    [0, 2].into_iter().for_each(|number| bench.volume.delete(numbered(number), FIRST).expect("deleted"));
    assert!(bench.shared_files().is_empty());
}

#[test]
fn a_full_container_gets_an_index_with_the_records_of_all_writers() {
    let bench = Bench::with_records(0);
    let count = (MAX_CONTAINER / MAX_REPLICA) as u32 + 8;
    std::thread::scope(|scope| {
        for first in 0..8 {
            let bench = &bench;
            scope.spawn(move || (first..count).step_by(8).for_each(|number| bench.store(number, MAX_REPLICA as usize)));
        }
    });
    assert_eq!((bench.shared_files().len(), bench.volume.usage().replicas), (3, count.into()));
    assert_eq!(bench.restart().present(), Vec::from_iter(0..count));
}

#[test]
fn a_reader_has_its_replica_alone_and_keeps_it() {
    let bench = Bench::with_records(2);
    let replica = bench.volume.open_replica(block(), FIRST).expect("opens");
    bench.volume.delete(block(), FIRST).expect("deleted");
    let mut bytes = vec![0; 2 * RECORD];
    assert_eq!(replica.file.read_at(&mut bytes, 0).expect("read"), RECORD);
    assert_eq!((&bytes[SEAL], &bytes[replica.data(0) as usize..][..LENGTH]), (&[0; 16][..], &[7; LENGTH][..]));
}

#[test]
fn damage_and_loss_are_found_as_in_files() {
    for offset in [40, SEAL.start, 1024, CHUNK + 4500] {
        let bench = Bench::with_records(2).restart();
        bench.overwrite(0, offset, b"rot");
        let bench = bench.restart();
        assert!(bench.volume.is_damaged(block(), FIRST, 0).expect("read"), "at {offset}");
        bench.volume.delete(block(), FIRST).expect("deleted");
        assert_eq!(bench.present(), [1]);
    }
    let bench = Bench::with_records(1);
    assert!(!bench.volume.count(Bucket::of(block())).expect("counted").strayed);
    fs::remove_file(&bench.shared_files()[0]).expect("removed");
    assert!(bench.volume.count(Bucket::of(block())).expect("counted").strayed);
}

#[test]
fn a_record_is_recovered_wherever_a_crash_interrupts_its_reopening() {
    let recovery = GenStamp::new(2);
    let length = ByteSize::new(4500);
    for steps in 0..4 {
        let bench = Bench::with_records(2);
        if steps > 0 {
            bench.volume.unpack_record(bench.volume.containers.entry(block(), FIRST).expect("there")).expect("written");
        }
        match steps {
            1 => fs::write(bench.writing(1), [0; 2 * CHUNK]).expect("it has no header yet"),
            3 => bench.volume.containers.remove(block(), FIRST).expect("erased"),
            _ => {}
        }
        let bench = bench.restart();
        assert_eq!(bench.volume.offer(block(), recovery).expect("offered").length.get(), LENGTH as u64);
        bench.volume.end(block(), recovery, length).expect("ended");
        bench.volume.verify(block(), recovery, length).expect("whole");
        assert_eq!(bench.present(), [1], "after {steps} steps");
    }
}

#[test]
fn a_writer_is_fenced_before_its_first_packet() {
    let bench = Bench::with_records(0);
    bench.begin(1, None).expect("begins");
    assert_eq!(bench.volume.offer(block(), GenStamp::new(2)).expect("offered").length, ByteSize::ZERO);
    assert!(matches!(bench.append(1, packet(0, b"late", Flags::FINISH)), Err(StoreError::Stale { .. })));
}

#[test]
fn a_record_that_returns_beside_its_successor_counts_once() {
    let bench = Bench::with_records(1);
    let old = fs::read(&bench.shared_files()[0]).expect("read");
    bench.volume.delete(block(), FIRST).expect("deleted");
    bench.volume.forget_deleted(block());
    bench.store(0, LENGTH);
    bench.overwrite(0, 0, &old);
    let bench = bench.restart();
    assert_eq!(bench.present(), [0]);
    bench.volume.delete(block(), FIRST).expect("deleted");
    assert!(bench.restart().present().is_empty());
}
