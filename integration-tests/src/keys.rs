//! Random master keys and markers.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::Result;
use base64::Engine as _;
use ring::rand::{SecureRandom as _, SystemRandom};

/// Returns a random text of 32 characters, which compression in the state store leaves intact.
pub fn random_marker() -> String {
    base64::engine::general_purpose::URL_SAFE.encode(random_bytes::<24>())
}

fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has random numbers");
    bytes
}

/// Creates a file with a random master key.
pub fn create_master_key(path: &Path) -> Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    Ok(random_bytes::<32>().iter().try_for_each(|byte| write!(file, "{byte:02x}"))?)
}
