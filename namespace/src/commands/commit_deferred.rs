use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use minicbor::{Decode, Encode};
use types::feed::EventCause;
use types::{ClusterLevel, InodeId, Timestamp};

use crate::commands::link::Link;
use crate::commands::mkdir::Mkdir;
use crate::commands::open_handle::OpenHandle;
use crate::commands::operation::{Operation, level_4_if};
use crate::commands::rename::Rename;
use crate::commands::set_attr::SetAttr;
use crate::commands::soft_delete::SoftDelete;
use crate::commands::symlink::Symlink;
use crate::commands::truncate::Truncate;
use crate::commands::write_extents::WriteExtents;
use crate::model::named_key::{NamedKeyRow, NamedKeyState};
use crate::model::{
    AncestryCache, AuditedOperation, CachingView, ContentTerms, DelegationRow, Error, HolderRow, NewOpenFile, Outcome,
    PathRef, Principal, QueryError, Reply, RequestEncryption, Rows, UsageChange, View, key,
};
use crate::rules::events::LostWriters;
use crate::rules::request_cipher::RequestCipher;
use crate::rules::transaction::Transaction;
use crate::rules::{accounting, delegations, disabled_holders, events, file_keys, key_access, protection, quota};

/// Applies changes that the holder of delegations has already acknowledged, in their order, up to the first one that is refused.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CommitDeferred {
    #[n(0)]
    pub changes: Vec<DeferredChange>,
    /// The delegations to return. They are kept if a change is refused.
    #[n(1)]
    pub returned: Vec<InodeId>,
    /// The holder does not use its reserved inode numbers below this one.
    #[n(2)]
    pub next_inode: InodeId,
}

/// A command, with the values that the holder has chosen for it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DeferredChange {
    /// The delegated directory that covers the change.
    #[n(0)]
    pub directory: InodeId,
    /// The time of the change. It is clamped between the times of the grant and the commit.
    #[n(1)]
    pub time: Timestamp,
    /// The reserved inode number to use, if the change creates an inode.
    #[n(2)]
    pub inode: Option<InodeId>,
    #[n(3)]
    pub principal: Principal,
    #[n(4)]
    pub command: DeferredCommand,
    /// As in a request. From level 4 on.
    #[n(5)]
    pub encryption: Option<RequestEncryption>,
}

/// The commands that may be deferred, under their numbers in the log.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum DeferredCommand {
    #[n(4)]
    Mkdir(#[n(0)] Mkdir),
    #[n(13)]
    Rename(#[n(0)] Rename),
    #[n(16)]
    SetAttr(#[n(0)] SetAttr),
    #[n(30)]
    Link(#[n(0)] Link),
    #[n(31)]
    Symlink(#[n(0)] Symlink),
    #[n(42)]
    WriteExtents(#[n(0)] WriteExtents),
    #[n(43)]
    Truncate(#[n(0)] Truncate),
    #[n(52)]
    OpenHandle(#[n(0)] OpenHandle),
    #[n(160)]
    SoftDelete(#[n(0)] SoftDelete),
}

/// A delegation, and the inodes that were found to lie in it. Deferred changes move nothing out of it.
struct DelegationCoverage {
    row: DelegationRow,
    covered_inodes: BTreeSet<InodeId>,
    /// Whether a disabled user has made one of the changes.
    has_disabled_user: bool,
}

/// The work that the changes of one command share, so that a change does not cost time in proportion to its depth.
#[derive(Default)]
struct SharedWalks {
    ancestry: AncestryCache,
    /// Usage changes that have not yet been applied to these directories and their ancestors.
    unsettled: Vec<(InodeId, UsageChange)>,
}

impl Operation for CommitDeferred {
    fn since_fields(&self) -> ClusterLevel {
        let opens_writer = |change: &DeferredChange| matches!(&change.command, DeferredCommand::OpenHandle(open) if open.is_writer.is_some());
        level_4_if(self.changes.iter().any(|change| opens_writer(change) || change.encryption.is_some()))
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("CommitDeferred")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let session = txn.require_session()?;
        // The refusal of a single change would lose it, so the whole command is repeated.
        let ciphers = self.changes.iter().filter_map(|change| RequestCipher::new(change.encryption).get());
        let versions: BTreeMap<_, _> = ciphers.map(|cipher| ((cipher.key, cipher.version), cipher)).collect();
        versions.into_values().try_for_each(|cipher| key_access::check_open_version(&txn.rows, cipher))?;
        let mut holder = delegations::of_session(&txn.rows, session)?;
        holder.skip_to(self.next_inode);
        let mut coverage_by_directory = BTreeMap::new();
        let mut applied = 0;
        let mut refusal = None;
        let mut walks = SharedWalks::default();
        for change in &self.changes {
            match change.apply(txn, &mut holder, &mut coverage_by_directory, &mut walks) {
                Ok(()) => applied += 1,
                Err(QueryError::Refused(error)) => {
                    refusal = Some(error);
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        accounting::settle(txn, walks.unsettled)?;
        for directory in self.returned.iter().filter(|_| refusal.is_none()) {
            delegations::remove(txn, &mut holder, *directory)?;
        }
        let mut recalled = Vec::new();
        for (directory, coverage) in
            coverage_by_directory.into_iter().filter(|(directory, _)| holder.directories.contains(directory))
        {
            let key =
                file_keys::of_directory(txn, directory)?.map(|key| NamedKeyRow::load(&txn.rows, key)).transpose()?;
            if key.is_some_and(|key| key.state != NamedKeyState::Enabled)
                || delegations::is_quota_tight(&txn.rows, directory)?
                || coverage.has_disabled_user
                || disabled_holders::has_lost_owner(txn, directory, coverage.row.granted)?
            {
                recalled.push(directory);
            }
        }
        Ok(Reply::Committed { applied, refusal, recalled, reservation: delegations::save(txn, session, holder) })
    }
}

impl DeferredChange {
    fn apply(
        &self,
        txn: &mut Transaction<'_>,
        holder: &mut HolderRow,
        coverage_by_directory: &mut BTreeMap<InodeId, DelegationCoverage>,
        walks: &mut SharedWalks,
    ) -> Outcome<()> {
        let directory = self.directory;
        if !holder.directories.contains(&directory) || self.encryption == Some(RequestEncryption::Withheld) {
            return Err(Error::DelegationLost { directory }.into());
        }
        let coverage = match coverage_by_directory.entry(directory) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(DelegationCoverage {
                row: txn.rows.require(&key::delegation(directory))?,
                covered_inodes: [directory].into(),
                has_disabled_user: false,
            }),
        };
        for place in self.command.places() {
            if !coverage.contains(&txn.rows, place.base)? {
                return Err(Error::OutsideDelegation { directory, inode: place.base }.into());
            }
        }
        if let Some(inode) = self.inode {
            if !holder.has_reserved(inode) {
                return Err(Error::OutsideDelegation { directory, inode }.into());
            }
            holder.skip_to(inode.next());
        }
        let time = self.time.max(coverage.row.granted).min(txn.now);
        coverage.has_disabled_user |= disabled_holders::check_change(txn, self.principal.uid, time)?;
        let moves_tree = self.command.may_move_tree();
        if moves_tree {
            accounting::settle(txn, walks.unsettled.drain(..))?;
        }
        let view = CachingView { view: &txn.rows, ancestry: &walks.ancestry };
        let mut step = Transaction::at(&view, txn.system.clone(), time, txn.session, Some(&self.principal));
        step.cipher = RequestCipher::new(self.encryption);
        step.reserved_inode = self.inode;
        step.unsettled = (!moves_tree).then(Vec::new);
        self.command.apply(&mut step, &coverage.row)?;
        protection::check_writes(&step)?;
        quota::check_all(&step)?;
        events::record(&mut step, EventCause::Request, LostWriters::None)?;
        walks.unsettled.extend(step.unsettled.take().unwrap_or_default());
        if moves_tree {
            walks.ancestry.clear();
        } else if matches!(self.command, DeferredCommand::SetAttr(_)) {
            walks.ancestry.forget_rights();
        }
        for (removed_key, _) in step.rows.writes_of(b'd').filter(|(_, value)| value.is_none()) {
            walks.ancestry.forget_directory(key::owner_of(removed_key)?);
        }
        let step = step.into_step();
        txn.absorb(step);
        Ok(())
    }
}

impl DelegationCoverage {
    fn contains(&mut self, view: &dyn View, inode: InodeId) -> Outcome<bool> {
        let mut visited = Vec::new();
        let mut current = inode;
        while !self.covered_inodes.contains(&current) {
            visited.push(current);
            let parent = match view.link(current)? {
                Some(link) => Some(link.parent),
                None => view.directory(current)?.map(|row| row.parent),
            };
            let Some(parent) = parent else { return Ok(false) };
            current = parent;
        }
        self.covered_inodes.extend(visited);
        Ok(true)
    }
}

impl DeferredCommand {
    fn places(&self) -> [&PathRef; 2] {
        match self {
            Self::Rename(Rename { from, to, .. }) | Self::Link(Link { from, to }) => [from, to],
            Self::Mkdir(Mkdir { place, .. })
            | Self::SetAttr(SetAttr { place, .. })
            | Self::Symlink(Symlink { place, .. })
            | Self::WriteExtents(WriteExtents { place, .. })
            | Self::Truncate(Truncate { place, .. })
            | Self::OpenHandle(OpenHandle { place, .. })
            | Self::SoftDelete(SoftDelete { place, .. }) => [place, place],
        }
    }

    /// Returns whether the command may move or remove a directory that has entries, for which it needs exact sums.
    const fn may_move_tree(&self) -> bool {
        matches!(self, Self::Rename(_) | Self::SoftDelete(SoftDelete { recursive: true, .. }))
    }

    /// Applies the command with the settings of the grant.
    fn apply(&self, txn: &mut Transaction<'_>, grant: &DelegationRow) -> Outcome<Reply> {
        let terms = |terms: ContentTerms| ContentTerms { inline_max: grant.inline_max, ..terms };
        match self {
            Self::Mkdir(command) => command.apply(txn),
            Self::Rename(command) => command.apply(txn),
            Self::SetAttr(command) => command.apply(txn),
            Self::Link(command) => command.apply(txn),
            Self::Symlink(command) => command.apply(txn),
            Self::SoftDelete(command) => command.apply(txn),
            Self::WriteExtents(command) => WriteExtents { terms: terms(command.terms), ..command.clone() }.apply(txn),
            Self::Truncate(command) => Truncate { terms: terms(command.terms), ..command.clone() }.apply(txn),
            Self::OpenHandle(command) => {
                let create = command.create.map(|create| NewOpenFile { layout: grant.layout, ..create });
                OpenHandle { create, ..command.clone() }.apply(txn)
            }
        }
    }
}
