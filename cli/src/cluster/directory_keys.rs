//! Finds the directories that a key of their ancestor does not reach.

use client::Client;
use types::Path;

use crate::base::output::count;

/// The number of directories that are named.
const MAX_NAMED: usize = 20;

/// Returns a line for each directory below `top` that sets another encryption key than `key`.
///
/// It returns none if they cannot be listed, which needs the superuser.
pub(crate) async fn describe_other_keys(client: &Client, top: &Path, key: Option<&str>) -> Vec<String> {
    let Ok(mut directories) = client.encrypted_directories().await else { return Vec::new() };
    let is_below = |path: &Path| path != top && path.names().starts_with(top.names());
    directories.retain(|directory| is_below(&directory.path) && Some(directory.key.as_str()) != key);
    let named = directories.iter().take(MAX_NAMED);
    let mut lines: Vec<_> =
        named.map(|directory| format!("{} sets a key of its own, {}", directory.path, directory.key)).collect();
    if directories.len() > MAX_NAMED {
        let others = count((directories.len() - MAX_NAMED) as u64, "more directory sets", "more directories set");
        lines.push(format!("{others} another key"));
    }
    lines
}
