//! Replicas that are built beside a complete one (invariant 5).

use super::*;

const LENGTH: usize = 2 * CHUNK;

/// Returns a volume with a complete replica of `content`, and half of its replacement. The replacement has other bytes, so
/// that a test can distinguish them.
fn with_unfinished_replacement(in_container: bool) -> VolumeFixture {
    let fixture = VolumeFixture::new();
    if in_container {
        fixture.volume.allow_containers();
    }
    fixture.begin(1, None).expect("the write starts");
    fixture.append(1, packet(0, &content(LENGTH), Flags::FINISH)).expect("finishes");
    assert_eq!(fixture.final_path(1).exists(), !in_container);
    let level = DurabilityLevel::Close;
    let begin = BeginWrite { block: block(), generation: GenStamp::FIRST, level, max_length: MAX, resume: None };
    assert!(fixture.volume.begin_replacement(&begin).expect("the replacement starts"));
    fixture.append(1, packet(0, &[9; CHUNK], Flags::NONE)).expect("stores");
    fixture
}

#[test]
fn old_replica_is_read_until_its_replacement_is_finished() {
    for in_container in [false, true] {
        let fixture = with_unfinished_replacement(in_container);
        assert_eq!(fixture.read_replica(1).expect("reads"), (content(LENGTH), true));
        fixture.append(1, packet(CHUNK as u64, &[9; CHUNK], Flags::FINISH)).expect("finishes");
        assert_eq!(fixture.volume.usage().replicas, 1);
        assert_eq!(fixture.volume.containers.entry(block(), GenStamp::FIRST), None);
        assert_eq!(fixture.restart().read_replica(1).expect("reads"), (vec![9; LENGTH], true));
    }
}

#[test]
fn old_replica_survives_a_failed_or_interrupted_replacement() {
    for (in_container, crashes) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut fixture = with_unfinished_replacement(in_container);
        if crashes {
            fixture = fixture.restart();
        } else {
            fixture.volume.discard_unfinished(block(), GenStamp::FIRST).expect("discards");
        }
        assert_eq!(fixture.read_replica(1).expect("reads"), (content(LENGTH), true));
        assert!(!fixture.writing_path(1).exists());
    }
}
