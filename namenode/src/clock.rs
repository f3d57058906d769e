//! The wall clock, for timestamps in commands.

use std::time::{SystemTime, UNIX_EPOCH};

use types::Timestamp;

/// The leader's stamp. Never compared with a clock; `apply` keeps it from running backwards.
pub(crate) fn wall_clock() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::EPOCH.saturating_add(since)
}
