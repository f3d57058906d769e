//! Removes setuid, setgid and capabilities from a file whose content or owner changes, as Linux does.

use types::ClusterLevel;

use crate::model::InodeRow;
use crate::rules::transaction::Transaction;
use crate::rules::{access, xattr};

/// The level from which an append under a lease removes privileges too, and a caller outside the group of a file always
/// clears its setgid bit.
const STRICT_LEVEL: ClusterLevel = ClusterLevel::new(4);

/// Removes all privileges. Call it before the owner or the group changes.
pub(crate) fn drop_all(txn: &mut Transaction<'_>, row: &mut InodeRow) {
    row.mode = access::without_privileges(row.mode);
    if txn.level() >= STRICT_LEVEL {
        row.mode = txn.caller.permitted_mode(row.mode, row.gid);
    }
    xattr::drop_capabilities(txn, row);
}

/// Removes the privileges that a write ends. A superuser keeps the mode, unless `clear_suid` is set.
pub(crate) fn drop_for_write(txn: &mut Transaction<'_>, row: &mut InodeRow, clear_suid: bool) {
    if clear_suid || !txn.caller.is_superuser() {
        drop_all(txn, row);
    } else {
        xattr::drop_capabilities(txn, row);
    }
}

/// Removes the privileges of an existing file when the caller takes its lease.
pub(crate) fn drop_for_append(txn: &mut Transaction<'_>, row: &mut InodeRow) {
    if txn.level() >= STRICT_LEVEL {
        drop_for_write(txn, row, false);
    }
}
