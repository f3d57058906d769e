//! Tests of replicas that have missed later generations of their block.

use super::*;

const CURRENT: GenStamp = GenStamp::new(3);
/// The first generation after a restore from a backup.
const RESTORED: GenStamp = GenStamp::new(1_000_000_000_001);

#[test]
fn earlier_generation_is_used_unless_a_restore_lies_between() {
    let fixture = VolumeFixture::with_acked_bytes(&content(77));
    let replica = fixture.volume.open_prefix(block(), CURRENT).expect("opens");
    assert_eq!((replica.extent.length, replica.complete), (77, false));
    assert!(matches!(fixture.volume.open_prefix(block(), RESTORED), Err(StoreError::NoSuchReplica { .. })));
    assert!(matches!(fixture.volume.resume_prefix(block(), RESTORED, MAX), Err(StoreError::NoSuchReplica { .. })));
}

#[test]
fn prefix_is_cut_or_completed_and_survives_an_interruption() {
    let bytes = content(3 * CHUNK);
    for (present, length) in
        [(CHUNK + 9, 2 * CHUNK + 1), (CHUNK + 9, CHUNK + 20), (CHUNK, 2 * CHUNK), (2 * CHUNK + 9, 70)]
    {
        let kept = present.min(length);
        let limit = ByteSize::new(length as u64);
        let mut fixture = VolumeFixture::with_acked_bytes(&bytes[..present]);
        for _attempt in 0..2 {
            fixture = fixture.restart();
            assert_eq!(fixture.volume.resume_prefix(block(), CURRENT, limit).expect("resumes"), kept as u64);
            assert_eq!(fixture.read_replica(3).expect("opens"), (bytes[..kept].to_vec(), false));
        }
        assert!(matches!(fixture.append(1, packet(0, &bytes, Flags::NONE)), Err(StoreError::Stale { .. })));
        let start = if kept == length { length } else { kept - kept % CHUNK };
        fixture.append(3, packet(start as u64, &bytes[start..length], Flags::FINISH)).expect("finishes");
        assert_eq!(fixture.read_replica(3).expect("opens"), (bytes[..length].to_vec(), true));
    }
}

#[test]
fn prefix_ends_before_its_first_damaged_chunk() {
    let fixture = VolumeFixture::with_acked_bytes(&content(3 * CHUNK));
    flip_byte(&fixture.writing_path(1), ReplicaLayout::new(MAX).data(CHUNK as u64 + 5));
    assert_eq!(fixture.volume.resume_prefix(block(), CURRENT, MAX).expect("resumes"), CHUNK as u64);
}

#[test]
fn recovery_ignores_the_replica_of_another_history() {
    let fixture = VolumeFixture::with_acked_bytes(&content(CHUNK));
    assert!(fixture.volume.offer(block(), GenStamp::new(2)).is_ok());
    let offer = fixture.volume.offer(block(), GenStamp::new(1_000_000));
    assert!(matches!(offer, Err(StoreError::NoSuchReplica { .. })), "{offer:?}");
}
