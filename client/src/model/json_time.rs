//! Serializes times for JSON output.

use std::time::{Duration, UNIX_EPOCH};

use serde::{Serialize, Serializer};
use types::Timestamp;

pub(crate) fn rfc3339<S: Serializer>(time: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
    let text = |time: &Timestamp| humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(time.nanos()));
    time.as_ref().map(|time| text(time).to_string()).serialize(serializer)
}
