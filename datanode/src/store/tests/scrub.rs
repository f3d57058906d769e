//! Tests of incremental verification and of the persistent scrub progress.

use types::Code;
use types::inventory::Bucket;

use super::*;
use crate::identity::SCRUB_FILE;

const LENGTH: usize = (1 << 20) + 5;

/// Returns a volume with a complete replica of generation 1 that is longer than one piece.
fn with_complete_replica() -> VolumeFixture {
    let fixture = VolumeFixture::new();
    let max_length = ByteSize::mib(2);
    let block = block();
    let generation = GenStamp::FIRST;
    fixture
        .volume
        .begin(&BeginWrite { block, generation, level: DurabilityLevel::Close, max_length, resume: None })
        .expect("the write starts");
    let bytes = content(LENGTH);
    fixture.append(1, packet(0, &bytes[..1 << 20], Flags::NONE)).expect("stores");
    fixture.append(1, packet(1 << 20, &bytes[1 << 20..], Flags::FINISH)).expect("finishes");
    fixture
}

impl VolumeFixture {
    fn layout_of_open_replica(&self) -> ReplicaLayout {
        self.volume.open_replica(block(), GenStamp::FIRST).expect("opens").layout()
    }
}

/// Returns the offset of the first damaged piece, if a second read confirms the damage.
fn find_damage(volume: &Volume) -> Option<u64> {
    let mut position = 0;
    let generation = GenStamp::FIRST;
    match volume.begin_verify(block(), generation) {
        Ok(None) => return None,
        Ok(Some(mut verifier)) => loop {
            match verifier.next_piece() {
                Ok(0) => return None,
                Ok(_) => position = verifier.position(),
                Err(_) => break,
            }
        },
        Err(_) => {}
    }
    volume.is_damaged(block(), generation, position).expect("the replica is readable").then_some(position)
}

#[test]
fn flipped_bit_is_detected_in_data_checksums_and_header() {
    let layout = ReplicaLayout::new(ByteSize::mib(2));
    for (position, expected) in [
        (layout.data(7), Some(0)),
        (layout.data(LENGTH as u64 - 1), Some(1 << 20)),
        (layout.checksum_offset(8192), Some(0)),
        (layout.checksum_offset(LENGTH as u64 - 1), Some(1 << 20)),
        (50, Some(0)),
        (4000, None),
    ] {
        let fixture = with_complete_replica();
        assert_eq!(find_damage(&fixture.volume), None);
        flip_byte(&fixture.final_path(1), position);
        assert_eq!(find_damage(&fixture.volume), expected, "byte {position}");
    }
}

#[test]
fn concurrent_truncation_or_deletion_is_not_damage() {
    let fixture = with_complete_replica();
    let mut verifier =
        fixture.volume.begin_verify(block(), GenStamp::FIRST).expect("opens").expect("the replica exists");
    fixture.begin(2, Some((1, 5000))).expect("resumes");
    fixture.append(2, packet(4096, &[7; 4096], Flags::NONE)).expect("stores");
    verifier.next_piece().expect_err("the replica was truncated");
    assert!(!fixture.volume.is_damaged(block(), GenStamp::FIRST, 0).expect("no IO error"));
    assert!(fixture.volume.begin_verify(block(), GenStamp::FIRST).expect("no IO error").is_none());
    fixture.volume.delete(block(), GenStamp::new(2)).expect("deletes");
    assert!(!fixture.volume.is_damaged(block(), GenStamp::new(2), 0).expect("no IO error"));
}

#[test]
fn open_replica_is_scrubbed_while_it_has_a_writer() {
    let fixture = VolumeFixture::with_acked_bytes(&content(5000));
    let listed = |volume: &Volume| volume.replicas_to_scrub(Bucket::of(block())).expect("lists");
    assert_eq!((listed(&fixture.volume), find_damage(&fixture.volume)), (vec![(block(), GenStamp::FIRST)], None));
    flip_byte(&fixture.writing_path(1), fixture.layout_of_open_replica().data(7));
    assert_eq!(find_damage(&fixture.volume), Some(0));
    let fixture = fixture.restart();
    assert_eq!((listed(&fixture.volume), find_damage(&fixture.volume)), (Vec::new(), None));
}

#[test]
fn check_of_an_open_replica_covers_the_visible_chunks() {
    let fixture = VolumeFixture::with_acked_bytes(&content(9000));
    let check = |length| {
        fixture.volume.verify_visible(block(), GenStamp::FIRST, ByteSize::new(length)).err().map(|error| error.code())
    };
    assert_eq!([1, 9000, 9001].map(check), [None, None, Some(Code::NoSuchBlock)]);
    flip_byte(&fixture.writing_path(1), fixture.layout_of_open_replica().data(8500));
    assert_eq!([8192, 8193].map(check), [None, Some(Code::Corrupt)]);
}

#[test]
fn scrub_progress_survives_restart() {
    let fixture = with_complete_replica();
    let cursor = fixture.volume.scrub_cursor();
    fixture.volume.advance_scrub(cursor.bucket, block());
    fixture.volume.save_scrub_record().expect("writes");
    let fixture = fixture.restart();
    assert_eq!(
        (fixture.volume.scrub_cursor().bucket, fixture.volume.scrub_cursor().after),
        (cursor.bucket, Some(block()))
    );
    fixture.volume.scrub_now(5);
    fixture.volume.save_scrub_record().expect("writes");
    let fixture = fixture.restart();
    let progress = fixture.volume.scrub_progress().requested.expect("a pass was requested");
    assert_eq!((progress.pass, progress.ended), (5, false));
    fs::write(fixture.directory.path().join(SCRUB_FILE), b"rubbish").expect("writes");
    let fixture = fixture.restart();
    assert_eq!(fixture.volume.scrub_progress().requested, None);
    assert_eq!(fixture.volume.scrub_cursor().after, None, "the scrub must restart from the beginning");
}

#[test]
fn empty_volume_has_no_unverified_age() {
    let fixture = with_complete_replica();
    Bucket::all().for_each(|bucket| drop(fixture.volume.count(bucket).expect("counts")));
    assert!(!fixture.volume.scrub_progress().oldest_unverified.is_zero());
    fixture.volume.delete(block(), GenStamp::FIRST).expect("deletes");
    assert!(fixture.volume.scrub_progress().oldest_unverified.is_zero());
}

#[test]
fn suspect_is_queued_once() {
    let fixture = with_complete_replica();
    fixture.volume.suspect(block(), GenStamp::FIRST);
    fixture.volume.suspect(block(), GenStamp::FIRST);
    assert_eq!(fixture.volume.next_suspect(), Some((block(), GenStamp::FIRST)));
    assert_eq!(fixture.volume.next_suspect(), None);
}
