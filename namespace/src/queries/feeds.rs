//! Lists change feeds.

use types::{InodeId, MAX_PATH, Timestamp};

use crate::model::feed::FeedRow;
use crate::model::{PathRef, QueryError, View, ViewError};
use crate::rules::access::AccessContext;
use crate::rules::{feeds, resolve};

/// A change feed and its directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedSummary {
    pub directory: InodeId,
    /// `None` if the directory was removed, or its path is too long.
    pub path: Option<Vec<u8>>,
    pub row: FeedRow,
    /// The time of the oldest event.
    pub oldest: Option<Timestamp>,
}

/// Returns at most `limit` feeds in the order of their directories: all for the superuser, and otherwise those of the caller's own.
pub fn summaries(
    view: &dyn View,
    caller: AccessContext<'_>,
    after: InodeId,
    limit: usize,
) -> Result<Vec<FeedSummary>, ViewError> {
    let mut summaries = Vec::new();
    for (directory, row) in
        feeds::all(view)?.into_iter().filter(|(directory, row)| *directory > after && row.is_private.is_none())
    {
        if summaries.len() == limit {
            break;
        }
        if caller.is_superuser() || is_own(view, caller, directory)? {
            let path = resolve::path_to(view, directory)?.filter(|path| path.len() <= MAX_PATH);
            let oldest = feeds::oldest_event(view, &row)?.map(|event| event.time);
            summaries.push(FeedSummary { directory, path, row, oldest });
        }
    }
    Ok(summaries)
}

fn is_own(view: &dyn View, caller: AccessContext<'_>, directory: InodeId) -> Result<bool, ViewError> {
    match resolve::find(view, caller, &PathRef { base: directory, path: Vec::new() }) {
        Ok((_, row)) => Ok(caller.owns(&row)),
        Err(QueryError::Refused(_)) => Ok(false),
        Err(QueryError::View(error)) => Err(error),
    }
}
