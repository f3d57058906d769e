//! The outcomes of writes whose writer has lost its session or its journal, and may not have received a reply.
//!
//! The writer must repeat exactly the appends that were not applied. The content of the file cannot show which those are, because
//! another client may have appended equal bytes. The rows share the prefix of the results of calls, and expire in the same way.

use std::time::Duration;

use types::{BlockId, ClusterLevel, Sequence, SessionId, Timestamp};

use crate::model::relay::call_period;
use crate::model::{CommandOrigin, Reply, ResultRow, Rows, View, ViewError, codec, key, rewind};
use crate::rules::results;
use crate::rules::transaction::Transaction;

const SINCE: ClusterLevel = ClusterLevel::new(5);
/// The time for which an outcome is kept. It covers a machine that sleeps overnight.
const RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The sequence number of the row that marks the outcomes of a session as complete. It sorts first, so it expires first.
const MARKER: Sequence = Sequence::new(0);

fn expiry_period(now: Timestamp) -> u32 {
    call_period(now.saturating_add(RETENTION))
}

/// Keeps the successful changes of content among the result rows of a session that has expired.
pub(crate) fn keep_commits(
    txn: &mut Transaction<'_>,
    session: SessionId,
    results: &[(Vec<u8>, Vec<u8>)],
) -> Result<(), ViewError> {
    if txn.level() < SINCE {
        return Ok(());
    }
    let period = expiry_period(txn.now);
    txn.put(key::commit_outcome(period, CommandOrigin { session, sequence: MARKER }), &Reply::Done);
    for (key, value) in results {
        if let ResultRow { sequence, result: Ok(reply @ Reply::Written { .. }) } = codec::decode(key, value)? {
            txn.put(key::commit_outcome(period, CommandOrigin { session, sequence }), &reply);
        }
    }
    Ok(())
}

/// Keeps the outcome of the replay of a journal, for [`of_replay`].
pub(crate) fn keep_replay(txn: &mut Transaction<'_>, journal: BlockId, outcome: &Reply) {
    if txn.level() >= SINCE {
        txn.put(key::replay_outcome(expiry_period(txn.now), journal), outcome);
    }
}

/// Returns [`Reply::Written`] if a commit was applied, [`Reply::Done`] if it was not and never will be, and `None` if that is unknown.
pub fn of_commit(view: &dyn View, origin: CommandOrigin) -> Result<Option<Reply>, ViewError> {
    let result = match view.session(origin.session)? {
        // Only a fenced session proves that a command without a result is not still on its way.
        Some(row) if !row.ending => return Ok(None),
        Some(_) => results::known_result(view, origin)?.and_then(Result::ok),
        None => {
            let marker = CommandOrigin { sequence: MARKER, ..origin };
            let Some((period, _)) = find(view, |period| key::commit_outcome(period, marker))? else { return Ok(None) };
            view.row(&key::commit_outcome(period, origin))?
        }
    };
    Ok(Some(result.filter(|reply| matches!(reply, Reply::Written { .. })).unwrap_or(Reply::Done)))
}

/// Returns [`Reply::Written`] with the file as the replay of a journal left it. Its offset is the position in the journal up to which
/// the records are part of the file. Returns `None` if that is unknown.
pub fn of_replay(view: &dyn View, journal: BlockId) -> Result<Option<Reply>, ViewError> {
    Ok(find(view, |period| key::replay_outcome(period, journal))?.map(|(_, reply)| reply))
}

/// Looks a row up in each of the 145 periods that may hold it, newest first.
fn find(view: &dyn View, key: impl Fn(u32) -> Vec<u8>) -> Result<Option<(u32, Reply)>, ViewError> {
    let now = view.system()?.map_or(Timestamp::EPOCH, |system| system.time);
    let times = rewind::with_former_times(view, now)?;
    for period in times.into_iter().flat_map(|time| (call_period(time)..=expiry_period(time)).rev()) {
        if let Some(reply) = view.row(&key(period))? {
            return Ok(Some((period, reply)));
        }
    }
    Ok(None)
}
