//! Advances the MD5 of several bodies at once. MD5 is one serial chain of instructions, so vector instructions help only across bodies.

use bytes::{Buf as _, Bytes};
use md5_many::{Md5Many, Md5State};

/// The number of bodies in one step. A step takes about as long as one and a half bodies alone.
pub(super) const LANES: usize = 8;
/// The number of bodies from which a step is clearly faster than hashing each alone.
pub(super) const MIN_BODIES: usize = 3;

/// The state of one body, and the chunks to add to it.
pub(super) struct Md5Input {
    pub(super) state: Md5State,
    pub(super) chunks: Vec<Bytes>,
}

/// Adds all chunks to their states, for at most [`LANES`] bodies.
pub(super) fn hash_together(bodies: &mut [Md5Input]) {
    let engine = Md5Many::new();
    loop {
        let mut active = Vec::from_iter(bodies.iter_mut().filter(|body| !body.chunks.is_empty()));
        if active.len() < MIN_BODIES {
            for Md5Input { state, chunks } in active {
                chunks.drain(..).for_each(|chunk| state.update(&chunk));
            }
            return;
        }
        let length = active.iter().map(|body| body.chunks[0].len()).min().expect("some bodies are active");
        // Unused lanes repeat a body, because the library is ten times slower with six lanes than with eight.
        let lane = |index: usize| &active[index % active.len()];
        let mut states: [Md5State; LANES] = std::array::from_fn(|index| lane(index).state);
        let inputs: [&[u8]; LANES] = std::array::from_fn(|index| &lane(index).chunks[0][..length]);
        engine.update_many(&mut states, &inputs);
        for (body, state) in active.iter_mut().zip(states) {
            body.state = state;
            body.chunks[0].advance(length);
            if body.chunks[0].is_empty() {
                body.chunks.remove(0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use md5::{Digest as _, Md5};
    use proptest::prelude::*;

    use super::*;

    fn chunk() -> impl Strategy<Value = Bytes> {
        let length = prop_oneof![0..130_usize, (0..9_usize).prop_map(|blocks| 64 * blocks), 0..3000_usize];
        length.prop_flat_map(|length| prop::collection::vec(any::<u8>(), length)).prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn digests_match_another_implementation(
            bodies in prop::collection::vec((chunk(), prop::collection::vec(chunk(), 0..4)), 1..=LANES),
        ) {
            let input = |(earlier, chunks): &(Bytes, Vec<Bytes>)| {
                let mut state = Md5State::new();
                state.update(earlier);
                Md5Input { state, chunks: chunks.clone() }
            };
            let mut inputs = Vec::from_iter(bodies.iter().map(input));
            hash_together(&mut inputs);
            for (input, (earlier, chunks)) in inputs.iter().zip(&bodies) {
                let expected: [u8; 16] = Md5::new().chain_update(earlier).chain_update(chunks.concat()).finalize().into();
                prop_assert_eq!(input.state.finalize(), expected);
            }
        }
    }
}
