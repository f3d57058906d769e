//! The results of relayed calls, by which a call that is repeated at another gateway is applied once.
//!
//! Only successes are stored. A refused call has changed nothing, so it may run again.

use std::ops::Range;

use types::Timestamp;

use crate::model::limits::MAX_STEP;
use crate::model::relay::call_period;
use crate::model::{CallId, Reply, Rows, View, ViewError, key, rewind};
use crate::rules::transaction::Transaction;

/// Returns the result that was stored for `time`, or in the period before it.
pub fn result_of(view: &dyn View, uid: u32, call: CallId, time: Timestamp) -> Result<Option<Reply>, ViewError> {
    let periods = rewind::with_former_times(view, time)?.into_iter().map(call_period);
    let mut periods = periods.flat_map(|period| [period, period.saturating_sub(1)]);
    periods.find_map(|period| view.row(&key::call(period, uid, call)).transpose()).transpose()
}

/// Returns whether a result that was stored within `period`, and until its end, would certainly still be found. That is not so if the
/// state has been ahead beyond the end, even after its time was set back.
pub fn is_remembered(view: &dyn View, period: Range<Timestamp>) -> Result<bool, ViewError> {
    Ok(call_period(rewind::highest_time_since(view, period.start)?) <= call_period(period.end).saturating_add(1))
}

/// Stores the result of the caller's call at least until `time`.
pub(crate) fn record(txn: &mut Transaction<'_>, call: CallId, time: Timestamp, reply: &Reply) {
    txn.put(key::call(call_period(time.max(txn.now)), txn.caller.uid(), call), reply);
}

/// Returns the keys of at most `limit` expired results that follow the key `after`.
pub fn expired(view: &dyn View, now: Timestamp, after: &[u8], limit: u32) -> Result<Vec<Vec<u8>>, ViewError> {
    let range = key::calls_before(call_period(now).saturating_sub(1)).after(after.to_vec());
    if range.from >= range.to {
        return Ok(Vec::new());
    }
    Ok(view.page(&range, limit.clamp(1, MAX_STEP) as usize)?.into_iter().map(|(key, _)| key).collect())
}
