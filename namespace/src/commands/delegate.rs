use minicbor::{Decode, Encode};
use types::acl::Permissions;
use types::{ByteSize, InodeId};

use crate::commands::operation::Operation;
use crate::model::limits::{MAX_DELEGATION_DEPTH, MAX_DELEGATIONS};
use crate::model::{
    AuditedOperation, DelegationGrant, DelegationRow, DirectoryRow, Error, FileLayout, InodeBody, InodeRow, Outcome,
    PathRef, QueryError, Reply, Rows, SnapshotSettings, View, key,
};
use crate::rules::transaction::Transaction;
use crate::rules::{delegations, directory_policy, file_keys, protection, resolve};

/// Delegates a directory to the session. Other sessions cannot access its subtree until the delegation ends.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Delegate {
    #[n(0)]
    pub directory: InodeId,
    /// The layout of new files. Directory policies override it.
    #[n(1)]
    pub layout: FileLayout,
    #[n(2)]
    pub inline_max: ByteSize,
}

impl Operation for Delegate {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("Delegate").on(self.directory)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { directory, layout, inline_max } = *self;
        let session = txn.require_session()?;
        let (_, row) = resolve::find(&txn.rows, txn.caller, &PathRef { base: directory, path: Vec::new() })?;
        self.check_delegable(txn, &row)?;
        let mut holder = delegations::of_session(&txn.rows, session)?;
        delegations::remove(txn, &mut holder, directory)?;
        if holder.directories.len() >= MAX_DELEGATIONS {
            return Err(self.not_delegable("the session has too many delegations"));
        }
        let path = self.path_to_root(&txn.rows)?;
        let policy = directory_policy::nearest(&txn.rows, directory)?.policy();
        let layout = FileLayout {
            replication: policy.replication.unwrap_or(layout.replication),
            spread: policy.spread,
            class: policy.class,
            ..layout
        };
        let ancestors = path.iter().map(|entry| entry.base).collect();
        let delegation = DelegationRow { session, granted: txn.now, ancestors, layout, inline_max };
        delegations::add(txn, &mut holder, directory, &delegation);
        let reservation = delegations::save(txn, session, holder);
        let attributes = row.attributes(txn.rows.directory(directory)?.as_ref());
        let (_, gid) = txn.caller.ids();
        let key = file_keys::of_directory(txn, directory)?;
        Ok(Reply::Granted {
            grant: Box::new(DelegationGrant { attributes, path, layout, inline_max, gid, reservation, key }),
        })
    }
}

impl Delegate {
    fn check_delegable(&self, txn: &Transaction<'_>, row: &InodeRow) -> Outcome<()> {
        let reason = if row.body != InodeBody::Directory {
            "it is not a directory"
        } else if row.inode == InodeId::ROOT {
            "all clients need the root"
        } else if !txn.caller.owns(row) || txn.caller.check_all(row, Permissions::ALL.bits(), String::new).is_err() {
            // A holder can block other clients, so only the owner qualifies: the owner could lock them out anyway.
            "only its owner gets it, with all rights"
        } else if row.default_acl.is_some() {
            "it has a default access control list"
        } else if delegations::is_quota_tight(&txn.rows, row.inode)? {
            "a quota is nearly full"
        } else if has_protected_entries(txn, row.inode)? {
            "snapshots or versions could refuse a change in it"
        } else {
            return Ok(());
        };
        Err(self.not_delegable(reason))
    }

    fn path_to_root(&self, view: &dyn View) -> Outcome<Vec<PathRef>> {
        let mut path = Vec::new();
        let mut current = self.directory;
        while current != InodeId::ROOT {
            if path.len() == MAX_DELEGATION_DEPTH {
                return Err(self.not_delegable("it lies too deep"));
            }
            let DirectoryRow { parent, name, .. } = view.require(&key::directory(current))?;
            path.push(PathRef { base: parent, path: name });
            current = parent;
        }
        Ok(path)
    }

    pub(crate) fn not_delegable(&self, reason: &str) -> QueryError {
        Error::NotDelegable { directory: self.directory, reason: reason.to_owned() }.into()
    }
}

/// Returns whether the directory is in a bucket with versioning, or has one or a directory with snapshots below it.
fn has_protected_entries(txn: &Transaction<'_>, directory: InodeId) -> Outcome<bool> {
    if txn.system.versioned_buckets.is_some() && protection::versioned_directory(&txn.rows, directory)?.is_some() {
        return Ok(true);
    }
    let protected_count = txn.rows.directory(directory)?.map_or(0, |row| row.protection().guarded);
    let snapshot_settings: Option<SnapshotSettings> =
        if protected_count > 0 { txn.rows.row(&key::snapshot_settings(directory))? } else { None };
    Ok(protected_count > u64::from(snapshot_settings.is_some_and(|snapshot_settings| snapshot_settings.count > 0)))
}
