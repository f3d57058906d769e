//! Reads the small text files and secrets that commands are given.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::exit::reason;

/// The maximum size of a file, in bytes. A declaration of 50,000 accounts fits.
const MAX_FILE: u64 = 16 << 20;
/// The maximum length of the secret of an access key, in bytes.
const MAX_SECRET: usize = 512;

/// Reads a file, or the standard input for `-`, as an editor has saved it. The error names the file.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let failure = |error: std::io::Error| format!("{name}: {}", reason(&error));
    let input: Box<dyn Read> =
        if is_stdin { Box::new(std::io::stdin()) } else { Box::new(File::open(path).map_err(failure)?) };
    let mut bytes = Vec::new();
    if input.take(MAX_FILE + 1).read_to_end(&mut bytes).map_err(failure)? as u64 > MAX_FILE {
        return Err(format!("{name}: larger than 16 MiB"));
    }
    types::text::decode(&bytes).map_err(|error| format!("{name}: {error}"))
}

/// Reads and validates the policy of a key, a user or a group.
pub(crate) fn read_policy(path: &Path) -> Result<String, String> {
    let document = read(path)?;
    s3_gateway::documents::check_policy(&document).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(document)
}

/// Returns the secret of an access key without its line end, or `None` if its length is invalid.
pub(crate) fn secret(text: &str) -> Option<String> {
    Some(text.trim_end_matches(['\n', '\r']))
        .filter(|secret| (1..=MAX_SECRET).contains(&secret.len()))
        .map(str::to_owned)
}
