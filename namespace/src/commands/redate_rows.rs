use std::time::Duration;

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::commands::operation::Operation;
use crate::commands::sign_out::SignOut;
use crate::model::account_history::Revocation;
use crate::model::backup::RETAINED;
use crate::model::key::KeyRange;
use crate::model::limits::{MAX_EXPIRED_LOGINS, MAX_LOGIN_LIFETIME};
use crate::model::notification::SubscriptionRow;
use crate::model::rewind::RedatingRow;
use crate::model::s3_rights::{NamedPolicyRow, S3Rights};
use crate::model::sign_on::{GroupRow, LoginRow, RevocationRow};
use crate::model::{
    AuditedOperation, BlockRow, DelegationRow, DeletedReplica, Outcome, Reply, Rows, SnapshotSettings, TrashRow,
    UserRow, codec, key,
};
use crate::rules::transaction::Transaction;

/// Runs one step of the sweep after a [`RewindTime`](super::RewindTime). An event in the future is dated now, and a deadline
/// moves with its event. The times of files and versions stay. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RedateRows {
    #[n(0)]
    pub limit: u32,
    /// The grace period of removed data.
    #[n(1)]
    pub grace_nanos: u64,
}

/// The kinds of rows, in the order of the sweep. [`RedatingRow::phase`] is an index into this list. Logins precede users, because
/// a login with a future epoch would seem to belong to a redated namesake.
const PHASES: [RowKind; 13] = [
    RowKind::Login,
    RowKind::User,
    RowKind::Delegation,
    RowKind::Subscription,
    RowKind::Schedules,
    RowKind::Trash,
    RowKind::Block,
    RowKind::Removal,
    RowKind::Revocation,
    RowKind::Group,
    RowKind::RemovedGroup,
    RowKind::GroupRights,
    RowKind::NamedPolicy,
];

#[derive(Debug, Clone, Copy)]
enum RowKind {
    Login,
    User,
    Delegation,
    Subscription,
    Schedules,
    Trash,
    Block,
    Removal,
    Revocation,
    Group,
    RemovedGroup,
    GroupRights,
    NamedPolicy,
}

impl RowKind {
    fn range(self) -> KeyRange {
        match self {
            Self::Login => key::logins(),
            Self::User => key::users(),
            Self::Delegation => key::delegations(),
            Self::Subscription => key::subscriptions(),
            Self::Schedules => key::all_snapshot_settings(),
            Self::Trash => key::all_trash(),
            Self::Block => key::blocks(),
            Self::Removal => key::all_removals(),
            Self::Revocation => key::revocations(),
            Self::Group => key::groups(),
            Self::RemovedGroup => key::removed_groups(),
            Self::GroupRights => key::all_group_rights(),
            Self::NamedPolicy => key::named_policies(),
        }
    }
}

impl Operation for RedateRows {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RedateRows")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Some(RedatingRow { phase, after }) = txn.rows.row(key::REDATING)? else {
            return Ok(Reply::Step { more: false });
        };
        let Some(&kind) = PHASES.get(phase as usize) else {
            txn.remove(key::REDATING.to_vec());
            return Ok(Reply::Step { more: false });
        };
        let limit = self.limit.clamp(1, MAX_EXPIRED_LOGINS) as usize;
        let page = txn.rows.page(&kind.range().after(after), limit)?;
        for (row_key, value) in &page {
            self.redate(txn, kind, (row_key, value))?;
        }
        let progress = match page.last() {
            Some((last, _)) if page.len() == limit => RedatingRow { phase, after: last.clone() },
            _ => RedatingRow { phase: phase + 1, after: Vec::new() },
        };
        txn.put(key::REDATING.to_vec(), &progress);
        Ok(Reply::Step { more: true })
    }
}

/// The key and the value of a row.
type StoredRow<'a> = (&'a [u8], &'a [u8]);

impl RedateRows {
    fn redate(&self, txn: &mut Transaction<'_>, kind: RowKind, row: StoredRow<'_>) -> Outcome<()> {
        let now = txn.now;
        let grace_end = now.saturating_add(Duration::from_nanos(self.grace_nanos));
        // The latest due time of a replica that was removed by now.
        let clamp_due = |due: Timestamp| {
            let is_retained = due > now.saturating_add(RETAINED / 2);
            due.min(if is_retained { now.saturating_add(RETAINED) } else { grace_end })
        };
        match kind {
            RowKind::Login => end_future_login(txn, row),
            // The epoch changes, so the credentials of all earlier epochs stay invalid.
            RowKind::User => edit(txn, row, |user: &mut UserRow| {
                user.created = user.created.min(now);
                user.not_before = user.not_before.min(Some(now));
                user.departed = user.departed.min(Some(now));
                if let Some(statement) = &mut user.statement {
                    statement.issued = statement.issued.min(now);
                    statement.confirmed = statement.confirmed.min(Some(now));
                }
                if let Some(rights) = &mut user.rights {
                    rights.changed = rights.changed.min(now);
                }
                if let Some(times) = &mut user.times {
                    [&mut times.profile, &mut times.disabled, &mut times.groups]
                        .into_iter()
                        .for_each(|time| *time = now.min(*time));
                    times.signed_out = times.signed_out.min(Some(now));
                }
            }),
            RowKind::Revocation => edit(txn, row, |row: &mut RevocationRow| {
                (row.not_before, row.changed) = (row.not_before.min(now), row.changed.min(now));
            }),
            RowKind::Group => edit(txn, row, |row: &mut GroupRow| row.named = row.named.min(Some(now))),
            RowKind::RemovedGroup => edit(txn, row, |row: &mut Revocation| {
                if let Revocation::Group { removed, .. } = row {
                    *removed = now.min(*removed);
                }
            }),
            RowKind::GroupRights => edit(txn, row, |row: &mut S3Rights| row.changed = row.changed.min(now)),
            RowKind::NamedPolicy => edit(txn, row, |row: &mut NamedPolicyRow| row.changed = row.changed.min(now)),
            RowKind::Delegation => edit(txn, row, |row: &mut DelegationRow| row.granted = row.granted.min(now)),
            RowKind::Subscription => edit(txn, row, |row: &mut SubscriptionRow| {
                row.claim = row.claim.map(|(session, renewed)| (session, renewed.min(now)));
            }),
            RowKind::Schedules => edit(txn, row, |settings: &mut SnapshotSettings| {
                for schedule in &mut settings.schedules {
                    schedule.next = schedule.next.min(now.saturating_add(schedule.every()));
                }
            }),
            RowKind::Trash => redate_trash(txn, row),
            RowKind::Block => edit(txn, row, |block: &mut BlockRow| {
                block.committed_at = block.committed_at.min(Some(now));
                block.dead_at = block.dead_at.min(Some(now));
                block.delete_at = block.delete_at.map(clamp_due);
                if let Some(preserved) = &mut block.preserved {
                    preserved.until = preserved.until.map(clamp_due);
                }
            }),
            RowKind::Removal => {
                let (row_key, value) = row;
                let removal = key::removal_of(row_key)?;
                let due = clamp_due(removal.due);
                if due != removal.due {
                    // The new key sorts before the old one, so the sweep does not meet it again.
                    let new_key = key::removal(key::storage_of_removal(row_key)?, &DeletedReplica { due, ..removal });
                    txn.remove(row_key.to_vec());
                    txn.rows.put(new_key, value.to_vec());
                }
                Ok(())
            }
        }
    }
}

/// Stores a row again if `change` alters it.
fn edit<T>(txn: &mut Transaction<'_>, (row_key, value): StoredRow<'_>, change: impl FnOnce(&mut T)) -> Outcome<()>
where
    T: Clone + PartialEq + Encode<()> + for<'b> Decode<'b, ()>,
{
    let old: T = codec::decode(row_key, value)?;
    let mut new = old.clone();
    change(&mut new);
    if new != old {
        txn.put(row_key.to_vec(), &new);
    }
    Ok(())
}

fn end_future_login(txn: &mut Transaction<'_>, (row_key, value): StoredRow<'_>) -> Outcome<()> {
    let login: LoginRow = codec::decode(row_key, value)?;
    if login.started.max(login.epoch) > txn.now || login.expires.since(txn.now) > MAX_LOGIN_LIFETIME {
        SignOut { key: key::login_of(row_key)? }.apply(txn)?;
    }
    Ok(())
}

fn redate_trash(txn: &mut Transaction<'_>, (row_key, value): StoredRow<'_>) -> Outcome<()> {
    let row: TrashRow = codec::decode(row_key, value)?;
    if row.removed > txn.now {
        let (uid, item) = key::trash_of_key(row_key)?;
        let due = txn.now.saturating_add(row.due.since(row.removed));
        txn.remove(key::trash_due(row.due, uid, item));
        txn.mark(key::trash_due(due, uid, item));
        txn.put(row_key.to_vec(), &TrashRow { removed: txn.now, due, ..row });
    }
    Ok(())
}
