use consensus::{AppliedState, Manifest};

/// Returns whether the input is a valid applied state, and checks that it round-trips.
pub(crate) fn applied_state(input: &[u8]) -> bool {
    let Ok(state) = AppliedState::decode(input) else { return false };
    assert_eq!(AppliedState::decode(&state.encode()), Ok(state));
    true
}

/// Returns whether the input is a valid Raft snapshot manifest, and checks that it round-trips. The checksum is
/// appended here, because any mutation would invalidate it.
pub(crate) fn manifest(input: &[u8]) -> bool {
    let bytes = [input, &crc32fast::hash(input).to_be_bytes()].concat();
    let Ok(manifest) = Manifest::decode(&bytes) else { return false };
    assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
    true
}
