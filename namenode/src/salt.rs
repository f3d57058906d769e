//! Draws the salts of key streams.

use encryption::Salt;

pub(crate) fn random_salt() -> Salt {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the random source has worked since the start");
    Salt::from_bytes(bytes)
}
