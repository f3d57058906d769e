//! Remembers the revocations of subjects that have left their user. From level 5 on.
//!
//! The row of a user has the revocations of its subjects. Without a row of its own, a subject that is removed from that user could
//! enroll again with the token that it already has.

use types::Timestamp;

use crate::model::sign_on::{LIFECYCLE_SINCE, RevocationRow, Subject};
use crate::model::{Error, Outcome, Rows, UserRow, View, ViewError, key};
use crate::rules::transaction::Transaction;

/// Fails unless a subject that was authenticated at this time may sign in.
pub(crate) fn check(view: &dyn View, subject: &Subject, authenticated: Timestamp) -> Outcome<()> {
    match view.row::<RevocationRow>(&key::revocation(subject))? {
        Some(row) if row.is_distrusted => {
            Err(Error::DistrustedSubject { provider: subject.provider.clone(), id: subject.id.clone() }.into())
        }
        Some(row) if authenticated < row.not_before => Err(Error::SignedOut { name: subject.to_string() }.into()),
        Some(_) | None => Ok(()),
    }
}

/// Keeps a subject out until [`lift`].
pub(crate) fn distrust(txn: &mut Transaction<'_>, subject: &Subject) {
    if txn.level() >= LIFECYCLE_SINCE {
        let row = RevocationRow { not_before: txn.now, is_distrusted: true };
        txn.put(key::revocation(subject), &row);
    }
}

/// Passes the last sign-out of a user that is being removed to its subjects.
pub(crate) fn inherit(txn: &mut Transaction<'_>, user: &UserRow) -> Result<(), ViewError> {
    let Some(not_before) = user.not_before.filter(|_| txn.level() >= LIFECYCLE_SINCE) else { return Ok(()) };
    for subject in user.subjects() {
        // An import can give a distrusted subject a user.
        let is_distrusted =
            txn.rows.row::<RevocationRow>(&key::revocation(subject))?.is_some_and(|row| row.is_distrusted);
        txn.put(key::revocation(subject), &RevocationRow { not_before, is_distrusted });
    }
    Ok(())
}

/// Forgets the revocation of a subject that an operator trusts. Its current token is then valid, so that a workload can change its user.
pub(crate) fn lift(txn: &mut Transaction<'_>, subject: &Subject) -> Result<(), ViewError> {
    if txn.rows.get(&key::revocation(subject))?.is_some() {
        txn.remove(key::revocation(subject));
    }
    Ok(())
}
