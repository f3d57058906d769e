//! The parts that imports from a directory and from another cluster share.

use crate::model::limits::MAX_IMPORTED;
use crate::model::sign_on::AccountConflict;
use crate::model::{Error, Outcome, QueryError, Reply, ViewError};

/// Fails if one of the lists of a command is too long.
pub(crate) fn check_lengths(lengths: &[usize]) -> Result<(), Error> {
    match lengths.iter().all(|length| *length <= MAX_IMPORTED) {
        true => Ok(()),
        false => Err(Error::TooManyImported { limit: MAX_IMPORTED as u32 }),
    }
}

/// Collects the accounts that are refused, so that one conflict does not stop an import.
#[derive(Debug, Default)]
pub(crate) struct ConflictList(Vec<AccountConflict>);

impl ConflictList {
    /// Records the outcome for a user. A refused step must leave the rows consistent, because its writes stay.
    pub(crate) fn record_user(&mut self, name: &str, outcome: Outcome<()>) -> Result<(), ViewError> {
        self.record(name, false, outcome)
    }

    pub(crate) fn record_group(&mut self, name: &str, outcome: Outcome<()>) -> Result<(), ViewError> {
        self.record(name, true, outcome)
    }

    fn record(&mut self, name: &str, is_group: bool, outcome: Outcome<()>) -> Result<(), ViewError> {
        let reason = match outcome {
            Ok(()) => return Ok(()),
            Err(QueryError::View(error)) => return Err(error),
            Err(QueryError::Refused(Error::BadUser { reason, .. } | Error::BadGroup { reason, .. })) => reason,
            Err(QueryError::Refused(error)) => error.to_string(),
        };
        self.0.push(AccountConflict { name: name.chars().take(types::names::MAX_LABEL).collect(), is_group, reason });
        Ok(())
    }

    pub(crate) fn into_reply(self) -> Reply {
        Reply::Conflicts { conflicts: self.0 }
    }
}
