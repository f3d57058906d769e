//! Fuzz targets for the private parts of this module; see the crate `fuzz`.

use super::key::{from_path, to_path};

/// Checks that an object key survives the round trip through its path. Returns `false` if the input is not UTF-8.
pub fn key(input: &[u8]) -> bool {
    if str::from_utf8(input).is_err() {
        return false;
    }
    assert_eq!(from_path(&to_path(input)), input);
    true
}
