//! Abridges lists of users for messages.

/// The number of users that a message names.
const SHOWN: usize = 5;

/// Returns the first names, separated by commas.
pub(super) fn examples(names: &[String]) -> String {
    let more = if names.len() > SHOWN { ", ..." } else { "" };
    format!("{}{more}", names[..names.len().min(SHOWN)].join(", "))
}
