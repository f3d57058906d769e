//! The records of times at which an operator has set the time of the state back.

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::model::key;
use crate::model::rows::Rows;
use crate::model::view::{View, ViewError};

/// The progress of the sweep that follows a rewind. The row exists only until the sweep ends.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct RedatingRow {
    /// The number of kinds of rows that are finished.
    #[n(0)]
    pub(crate) phase: u32,
    /// The last key of the current kind that is finished, or empty.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) after: Vec<u8>,
}

/// Returns the sum of all rewinds in nanoseconds, which changes with each of them.
pub fn total_nanos(view: &dyn View) -> Result<u64, ViewError> {
    Ok(view.system()?.and_then(|system| system.rewinds).map_or(0, |rewinds| rewinds.total_nanos))
}

/// Returns whether rows may still have times from before a rewind.
pub fn is_redating(view: &dyn View) -> Result<bool, ViewError> {
    Ok(view.get(key::REDATING)?.is_some())
}

/// Returns an upper bound of the times that the state has had since the true time `since`.
pub(crate) fn highest_time_since(view: &dyn View, since: Timestamp) -> Result<Timestamp, ViewError> {
    let Some(system) = view.system()? else { return Ok(Timestamp::EPOCH) };
    let rewinds = system.rewinds.filter(|rewinds| since <= rewinds.latest_target);
    Ok(rewinds.map_or(system.time, |rewinds| rewinds.highest_time.max(system.time)))
}

/// Returns `time`, and then the times at which the state stood before its rewinds. Rows that have a time in their key may be under any of them.
pub(crate) fn with_former_times(view: &dyn View, time: Timestamp) -> Result<Vec<Timestamp>, ViewError> {
    let former_times = view.system()?.and_then(|system| system.rewinds).unwrap_or_default().former_times;
    Ok([time].into_iter().chain(former_times).collect())
}
