//! Reads from the page cache serve only the replicas that a disk thread would serve.

use super::*;

#[test]
fn only_a_sound_and_idle_complete_replica_is_opened_from_the_cache() {
    let bytes = content(CHUNK + 9);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    let volume = &fixture.volume;
    let open = |generation| volume.open_cached(block(), GenStamp::new(generation));
    assert!(open(1).is_none(), "it is being written");
    fixture.append(1, packet(bytes.len() as u64, b"", Flags::FINISH)).expect("finishes");
    // This loads the file into the cache.
    let stored = fs::read(fixture.final_path(1)).expect("reads");
    assert_eq!(open(1).is_some(), volume.supports_cached_reads);
    if let Some(replica) = open(1) {
        let mut checksums = Vec::new();
        let mut data = vec![0; bytes.len()];
        replica.read_into(ReadMode::CachedOnly, 0, &mut checksums, &mut data).expect("it is cached");
        assert!(replica.complete && data == bytes && checksums == packet(0, &bytes, Flags::NONE).words);
    }
    assert!(open(2).is_none(), "it has another generation");
    assert!(volume.with_block(block(), |_| Ok(open(1))).expect("locks").is_none(), "another job uses it");

    fs::write(fixture.final_path(1), &stored[..stored.len() - 1]).expect("writes");
    assert!(open(1).is_none(), "it is truncated");
    fs::write(fixture.final_path(1), &stored).expect("writes");
    flip_byte(&fixture.final_path(1), 20);
    assert!(open(1).is_none(), "its header is damaged");
    flip_byte(&fixture.final_path(1), 20);
    volume.fail("a test");
    assert!(open(1).is_none(), "its volume has failed");
}
