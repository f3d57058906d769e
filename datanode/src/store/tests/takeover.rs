//! Tests of finalizing a replica whose writer is lost.

use super::*;

const RECOVERY: GenStamp = GenStamp::new(5);

impl VolumeFixture {
    fn offer(&self) -> Result<(u64, bool), StoreError> {
        let TakeoverOffer { length, intact, .. } = self.volume.offer(block(), RECOVERY)?;
        Ok((length.get(), intact))
    }

    fn end(&self, length: usize) -> Result<(), StoreError> {
        self.volume.end(block(), RECOVERY, ByteSize::new(length as u64))
    }
}

/// Checks invariant 1.
#[test]
fn offer_fences_writers_and_does_not_affect_readers() {
    let bytes = content(CHUNK + 9);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    assert_eq!(fixture.offer().expect("the offer succeeds"), (bytes.len() as u64, true));
    assert_eq!(fixture.read_replica(1).expect("opens"), (bytes.clone(), false));
    let is_stale = |result| matches!(result, Err(StoreError::Stale { current }) if current == RECOVERY);
    let late_packet = packet(CHUNK as u64, &content(CHUNK), Flags::NONE);
    assert!(is_stale(fixture.append(1, late_packet)), "the fenced writer must not append");
    assert!(is_stale(fixture.begin(2, Some((1, 0))).map(|_| ())), "the fenced writer must not resume");
    assert!(is_stale(fixture.begin(4, None).map(|_| ())));
    assert!(
        is_stale(fixture.volume.offer(block(), GenStamp::new(4)).map(|_| ())),
        "an older recovery must be rejected"
    );
    assert!(is_stale(fixture.volume.end(block(), GenStamp::new(4), ByteSize::new(1))));
    assert_eq!(fixture.read_replica(1).expect("opens"), (bytes, false));
    assert_eq!(fixture.offer().expect("the offer is idempotent"), (CHUNK as u64 + 9, true));
}

#[test]
fn replica_ends_at_agreed_length_and_survives_restart() {
    for (written_length, length) in [(2 * CHUNK + 9, CHUNK + 5), (2 * CHUNK, CHUNK), (CHUNK + 9, CHUNK + 9), (77, 70)] {
        let bytes = content(written_length);
        let fixture = VolumeFixture::with_acked_bytes(&bytes);
        fixture.offer().expect("the offer succeeds");
        fixture.end(length).expect("the replica is finalized");
        assert_eq!(fixture.read_replica(5).expect("opens"), (bytes[..length].to_vec(), true));
        fixture.volume.verify(block(), RECOVERY, ByteSize::new(length as u64)).expect("verifies");
        assert!(
            matches!(fixture.read_replica(1), Err(StoreError::Stale { current: generation }) if generation == RECOVERY)
        );
        fixture.end(length).expect("finalization is idempotent");
        assert!(
            matches!(fixture.end(length - 1), Err(StoreError::Short { .. })),
            "a repeated order must have the same length"
        );
        let fixture = fixture.restart();
        assert!(
            !fixture.writing_path(1).exists() && !fixture.writing_path(5).exists() && !fixture.final_path(1).exists()
        );
        assert_eq!(fixture.read_replica(5).expect("opens"), (bytes[..length].to_vec(), true));
        fixture.end(length).expect("finalization is idempotent after a restart");
    }
}

#[test]
fn torn_tail_is_not_offered() {
    let bytes = content(2 * CHUNK + 100);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    let path = fixture.writing_path(1);
    let fixture = fixture.restart();
    // The checksum of the last chunk reached the disk, but not all of its data.
    File::options()
        .write(true)
        .open(&path)
        .expect("opens")
        .set_len(ReplicaLayout::new(MAX).data(2 * CHUNK as u64 + 60))
        .expect("truncates");
    assert_eq!(fixture.offer().expect("the offer succeeds"), (2 * CHUNK as u64, false));
    assert!(matches!(fixture.end(2 * CHUNK + 1), Err(StoreError::Short { .. })));
    fixture.end(CHUNK + 3).expect("the replica is finalized");
    assert_eq!(fixture.read_replica(5).expect("opens"), (bytes[..CHUNK + 3].to_vec(), true));
}

#[test]
fn offer_stops_at_first_damaged_chunk() {
    let bytes = content(3 * CHUNK);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    flip_byte(&fixture.writing_path(1), ReplicaLayout::new(MAX).data(CHUNK as u64 + 7));
    assert_eq!(fixture.offer().expect("the offer succeeds"), (CHUNK as u64, false));
    assert!(matches!(fixture.end(2 * CHUNK), Err(StoreError::Short { available, .. }) if available == CHUNK as u64));
    fixture.end(CHUNK).expect("finalizes before the damaged chunk");
    assert_eq!(fixture.read_replica(5).expect("opens"), (bytes[..CHUNK].to_vec(), true));

    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    flip_byte(&fixture.writing_path(1), ReplicaLayout::new(MAX).checksum_offset(0));
    assert_eq!(fixture.offer().expect("the offer succeeds"), (0, false), "a corrupt checksum must count as damage");
}

#[test]
fn damage_between_offer_and_end_is_detected() {
    let fixture = VolumeFixture::with_acked_bytes(&content(2 * CHUNK));
    assert_eq!(fixture.offer().expect("the offer succeeds"), (2 * CHUNK as u64, true));
    flip_byte(&fixture.writing_path(1), ReplicaLayout::new(MAX).data(3));
    assert!(matches!(fixture.end(2 * CHUNK), Err(StoreError::Short { available: 0, .. })));
    assert!(!fixture.final_path(5).exists());
}

/// The writer finalized the replica, and was lost before it reported that.
#[test]
fn complete_replica_is_offered_in_full() {
    let bytes = content(CHUNK + 9);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    fixture.append(1, packet(bytes.len() as u64, b"", Flags::FINISH)).expect("finishes");
    let fixture = fixture.restart();
    assert_eq!(fixture.offer().expect("the offer succeeds"), (bytes.len() as u64, true));
    assert_eq!(fixture.read_replica(1).expect("opens"), (bytes.clone(), true));
    assert!(
        matches!(fixture.begin(2, Some((1, 0))), Err(StoreError::Stale { .. })),
        "the fenced writer must not reopen the replica"
    );
    fixture.end(CHUNK + 2).expect("the replica is finalized");
    assert_eq!(fixture.read_replica(5).expect("opens"), (bytes[..CHUNK + 2].to_vec(), true));
    assert!(!fixture.final_path(1).exists());
}

#[test]
fn end_can_be_repeated_after_crash() {
    let bytes = content(2 * CHUNK);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    fixture.offer().expect("the offer succeeds");
    // This is the state after truncation: header and name have the new generation, but the replica is not final.
    fixture.begin(5, Some((1, CHUNK as u64 + 1))).expect("truncates");
    let fixture = fixture.restart();
    assert_eq!(fixture.offer().expect("the offer succeeds"), (CHUNK as u64 + 1, false));
    fixture.end(CHUNK + 1).expect("the replica is finalized");
    assert_eq!(fixture.read_replica(5).expect("opens"), (bytes[..CHUNK + 1].to_vec(), true));
}

#[test]
fn missing_replica_is_refused_and_deletion_lifts_fence() {
    let fixture = VolumeFixture::new();
    assert!(matches!(fixture.offer(), Err(StoreError::NoSuchReplica { .. })));
    assert!(matches!(fixture.end(0), Err(StoreError::NoSuchReplica { .. })));
    let fixture = VolumeFixture::with_acked_bytes(&content(10));
    fixture.offer().expect("the offer succeeds");
    fixture.volume.delete(block(), RECOVERY).expect("deletes");
    assert!(!fixture.writing_path(1).exists());
    fixture.volume.forget_deleted(block());
    fixture.begin(2, None).expect("the fence was removed");
}
