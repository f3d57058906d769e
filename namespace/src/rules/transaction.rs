//! The transaction in which a command runs.

use std::collections::{BTreeMap, BTreeSet};

use minicbor::Encode;
use types::{BlockId, ByteSize, ClusterLevel, GenStamp, InodeId, SessionId, StorageId, Timestamp};

use crate::model::codec::{self, EMPTY};
use crate::model::feed::ObjectChange;
use crate::model::limits::FIRST_DATANODE;
use crate::model::precondition::Precondition;
use crate::model::{
    Applied, BlockLocation, BlockRow, DeletedReplica, DirectoryRow, Effect, Error, InodeRow, LeaseGrant, LeaseRow,
    LinkRow, Outcome, Overlay, Principal, RemovalRow, Reply, RowWrite, Rows, SystemRow, UsageChange, View, ViewError,
    key,
};
use crate::rules::access::AccessContext;
use crate::rules::request_cipher::RequestCipher;

/// The state with the pending writes of one command, and the effects that it leaves for the leader.
pub(crate) struct Transaction<'a> {
    /// The state, including the writes of this transaction.
    pub(crate) rows: Overlay<'a>,
    pub(crate) system: SystemRow,
    /// The time of the command, never before the time of an earlier command (invariant 8).
    pub(crate) now: Timestamp,
    /// The requesting session, if a client sent the command.
    pub(crate) session: Option<SessionId>,
    /// The session that has sent the command, if `session` belongs to a named writer.
    pub(crate) gateway: Option<SessionId>,
    /// The caller whose permissions apply.
    pub(crate) caller: AccessContext<'a>,
    /// The cipher of the content that the command stores.
    pub(crate) cipher: RequestCipher,
    /// The number of the next new inode, if a client has chosen it.
    pub(crate) reserved_inode: Option<InodeId>,
    /// Exempts the command from the immutability of versions. Only `SetFileKey` and module `versions` set it.
    pub(crate) changes_versions: bool,
    /// If set, collects the changes of sums above the changed directories, unless a quota needs them at once. See
    /// `accounting::settle`.
    pub(crate) unsettled: Option<Vec<(InodeId, UsageChange)>>,
    /// The changes that module `events` records in addition to those of entries.
    pub(crate) object_changes: Vec<ObjectChange>,
    effects: Vec<Effect>,
    /// Blocks that are dropped at the end unless a snapshot needs them, and the times at which their replicas are deleted.
    released_blocks: BTreeMap<BlockId, Timestamp>,
    /// The directories with a quota whose usage has changed.
    quotas: BTreeSet<InodeId>,
    /// For each directory with a quota, the files and raw bytes that were transferred to it from removed hard links.
    transferred_usage: BTreeMap<InodeId, (i64, i64)>,
}

/// The changes of a nested transaction, which succeeds or fails independently.
pub(crate) struct NestedChanges {
    system: SystemRow,
    writes: Vec<RowWrite>,
    released_blocks: BTreeMap<BlockId, Timestamp>,
    effects: Vec<Effect>,
    object_changes: Vec<ObjectChange>,
}

impl<'a> Transaction<'a> {
    pub(crate) fn begin(
        view: &'a dyn View,
        time: Timestamp,
        session: Option<SessionId>,
        principal: Option<&'a Principal>,
    ) -> Result<Self, ViewError> {
        let system = view.system()?.unwrap_or(SystemRow {
            cluster: None,
            time: Timestamp::EPOCH,
            next_inode: InodeId::ROOT,
            next_session: SessionId::new(1),
            next_node: types::NodeId::new(FIRST_DATANODE),
            blocks: 0,
            sessions: 0,
            supergroup: None,
            policies: None,
            level: ClusterLevel::FIRST,
            first_generation: None,
            delegations: None,
            snapshots: None,
            versioned_buckets: None,
            journals: None,
            replica_index: None,
            encryption_keys: None,
            feeds: None,
            rewinds: None,
            first_inode: None,
            marked_ids: None,
            has_required_keys: None,
            unreported_files: None,
            transfers: None,
        });
        let now = system.time_of_command(time);
        Ok(Self::at(view, system, now, session, principal))
    }

    /// Begins a transaction at exactly `now`. For a deferred change, that may precede the time of earlier commands.
    pub(crate) fn at(
        view: &'a dyn View,
        system: SystemRow,
        now: Timestamp,
        session: Option<SessionId>,
        principal: Option<&'a Principal>,
    ) -> Self {
        Self {
            rows: Overlay::new(view),
            now,
            reserved_inode: None,
            cipher: RequestCipher::default(),
            caller: AccessContext::new(principal, system.supergroup),
            system,
            session,
            gateway: None,
            changes_versions: false,
            unsettled: None,
            object_changes: Vec::new(),
            effects: Vec::new(),
            released_blocks: BTreeMap::new(),
            quotas: BTreeSet::new(),
            transferred_usage: BTreeMap::new(),
        }
    }

    /// Ends a transaction that runs on the rows of another, for [`Self::absorb`].
    pub(crate) fn into_step(self) -> NestedChanges {
        NestedChanges {
            system: self.system,
            writes: self.rows.into_writes(),
            released_blocks: self.released_blocks,
            effects: self.effects,
            object_changes: self.object_changes,
        }
    }

    pub(crate) fn absorb(&mut self, changes: NestedChanges) {
        self.system = changes.system;
        self.rows.absorb(changes.writes);
        self.object_changes.extend(changes.object_changes);
        changes.released_blocks.into_iter().for_each(|(block, due)| self.release_later(block, due));
        changes.effects.into_iter().for_each(|effect| self.effect(effect));
    }

    /// Records a block that has lost its last reference, while snapshots may still preserve one.
    pub(crate) fn release_later(&mut self, block: BlockId, due: Timestamp) {
        let latest = self.released_blocks.entry(block).or_insert(due);
        *latest = due.max(*latest);
    }

    pub(crate) fn take_released(&mut self) -> BTreeMap<BlockId, Timestamp> {
        std::mem::take(&mut self.released_blocks)
    }

    /// Registers a directory whose quota is checked at the end of the command.
    pub(crate) fn watch_quota(&mut self, directory: InodeId) {
        self.quotas.insert(directory);
    }

    /// Lets the changes so far exceed quotas, because their bytes were already acknowledged.
    pub(crate) fn waive_quotas(&mut self) {
        self.quotas.clear();
    }

    /// Exempts from the quota of a directory the usage that was transferred from a removed hard link.
    pub(crate) fn record_transferred_usage(&mut self, directory: InodeId, files: i64, raw_bytes: i64) {
        let (all_files, all_bytes) = self.transferred_usage.entry(directory).or_default();
        *all_files += files;
        *all_bytes += raw_bytes;
    }

    /// Returns the directories whose quotas need a check, each with its transferred files and raw bytes.
    pub(crate) fn watched_quotas(&self) -> impl Iterator<Item = (InodeId, (i64, i64))> + '_ {
        let transferred_usage = |directory| self.transferred_usage.get(directory).copied().unwrap_or_default();
        self.quotas.iter().map(move |directory| (*directory, transferred_usage(directory)))
    }

    /// Ends the transaction. If it wrote anything, also stores the system row with the new time and counters.
    pub(crate) fn finish(mut self, reply: Reply) -> Applied {
        if !self.rows.is_empty() {
            self.system.time = self.now;
            self.rows.put(key::SYSTEM.to_vec(), codec::encode(&self.system));
        }
        Applied { reply: Ok(reply), writes: self.rows.into_writes(), effects: self.effects }
    }

    /// Sets or clears the supergroup.
    pub(crate) fn set_supergroup(&mut self, gid: Option<u32>) {
        self.system.supergroup = gid;
        // `finish` stores the system row only if there is already a write.
        self.rows.put(key::SYSTEM.to_vec(), codec::encode(&self.system));
    }

    /// Returns the cluster level, on which the behaviour of a command may depend.
    pub(crate) const fn level(&self) -> ClusterLevel {
        self.system.level
    }

    /// Raises the level of the cluster, which never falls.
    pub(crate) fn raise_level(&mut self, level: ClusterLevel) {
        if level > self.system.level {
            self.system.level = level;
            self.rows.put(key::SYSTEM.to_vec(), codec::encode(&self.system));
        }
    }

    pub(crate) fn record_object_change(&mut self, change: impl FnOnce() -> ObjectChange) {
        if self.system.feeds.is_some() {
            self.object_changes.push(change());
        }
    }

    pub(crate) fn effect(&mut self, effect: Effect) {
        if self.effects.last() != Some(&effect) {
            self.effects.push(effect);
        }
    }

    /// Returns the requesting session. Fails if the command has none.
    pub(crate) fn require_session(&self) -> Outcome<SessionId> {
        Ok(self.session.ok_or(Error::SessionNeeded)?)
    }

    /// Returns a new lease of the requesting session, for a file of length `start`.
    pub(crate) fn new_lease(&mut self, start: ByteSize) -> Outcome<LeaseRow> {
        let session = self.require_session()?;
        let writer = self.gateway.map(|_| session);
        let is_numbered = writer.is_some() && self.level() >= LeaseGrant::SINCE;
        let grant = is_numbered.then(|| LeaseGrant { number: self.next_inode().get(), start });
        Ok(LeaseRow { writer, grant, ..LeaseRow::new(session) })
    }

    /// Returns the time of the command as a number that keeps rising when the time is set back.
    pub(crate) fn stamp(&self) -> u64 {
        self.system.stamp_at(self.now)
    }

    /// Returns the `changed_at` of a file whose content this command changes.
    pub(crate) fn content_time(&self) -> Option<Timestamp> {
        (self.level() >= Precondition::SINCE).then_some(self.now)
    }

    /// Returns the lowest generation of the blocks that were allocated since the last restore.
    pub(crate) fn first_generation(&self) -> GenStamp {
        self.system.first_generation.unwrap_or(GenStamp::FIRST)
    }

    /// Returns the initial generation of a new block. A state that was rolled back reuses ids, and the time distinguishes
    /// its blocks from those of the lost history.
    pub(crate) fn new_generation(&self) -> GenStamp {
        self.first_generation().max(self.system.generation_at(self.now))
    }

    pub(crate) fn next_inode(&mut self) -> InodeId {
        if let Some(inode) = self.reserved_inode.take() {
            return inode;
        }
        let inode = self.system.next_inode;
        self.system.next_inode = inode.next();
        inode
    }

    pub(crate) fn put<T: Encode<()>>(&mut self, key: Vec<u8>, value: &T) {
        self.rows.put(key, codec::encode(value));
    }

    pub(crate) fn mark(&mut self, key: Vec<u8>) {
        self.rows.put(key, EMPTY.to_vec());
    }

    pub(crate) fn remove(&mut self, key: Vec<u8>) {
        self.rows.remove(key);
    }

    pub(crate) fn put_entry(&mut self, directory: InodeId, name: &[u8], row: &InodeRow) {
        self.put(key::entry(directory, name), row);
    }

    /// Stores the shared row of an inode with several names or none. Its link count must be set.
    pub(crate) fn put_shared(&mut self, row: &InodeRow) {
        debug_assert!(row.names.is_some(), "a shared row must have a link count");
        self.put(key::shared(row.inode), row);
    }

    pub(crate) fn put_link(&mut self, inode: InodeId, parent: InodeId, name: &[u8]) {
        self.put(key::link(inode), &LinkRow { parent, name: name.to_vec() });
    }

    pub(crate) fn put_directory(&mut self, inode: InodeId, row: &DirectoryRow) {
        self.put(key::directory(inode), row);
    }

    pub(crate) fn put_block(&mut self, block: BlockId, row: &BlockRow) {
        self.put(key::block(block), row);
    }

    pub(crate) fn put_lease(&mut self, inode: InodeId, row: &LeaseRow) {
        self.put(key::lease(inode), row);
    }

    /// Removes a lease and its entry in the index of `holder`.
    pub(crate) fn remove_lease(&mut self, inode: InodeId, holder: SessionId) {
        self.remove(key::lease(inode));
        self.remove(key::open_file(holder, inode));
    }

    /// Schedules the deletion of a replica at `replica.due`. The length is stored for space reports.
    pub(crate) fn schedule_removal(
        &mut self,
        location: BlockLocation,
        replica: &DeletedReplica,
        length: Option<ByteSize>,
    ) {
        let key = key::removal(location.storage, replica);
        match length.filter(|_| self.system.level >= RemovalRow::SINCE) {
            Some(length) => self.put(key, &RemovalRow { length }),
            None => self.mark(key),
        }
        self.effect(Effect::ReplicasToDelete(location.storage));
    }

    /// Schedules the immediate deletion of some replicas of a live block. Their storages receive no new copy until the
    /// deletion is confirmed (invariant 7). `generation` is the generation of those replicas.
    pub(crate) fn discard_replicas(
        &mut self,
        block: BlockId,
        row: &mut BlockRow,
        generation: GenStamp,
        replicas: impl IntoIterator<Item = BlockLocation>,
    ) {
        let removal = DeletedReplica { due: self.now, block, generation };
        for location in replicas {
            self.schedule_removal(location, &removal, Some(row.length));
            row.leaving.push(location);
        }
    }

    /// Partitions the replicas of `row` into those on `storages` and the rest. Fails if one of the storages has no
    /// replica.
    pub(crate) fn split(
        row: &BlockRow,
        block: BlockId,
        storages: &[StorageId],
    ) -> Outcome<(Vec<BlockLocation>, Vec<BlockLocation>)> {
        let has_replica = |storage: &StorageId| row.replicas.iter().any(|location| location.storage == *storage);
        match storages.iter().find(|storage| !has_replica(storage)) {
            Some(storage) => Err(Error::UnknownReplica { block, storage: *storage }.into()),
            None => Ok(row.replicas.iter().partition(|location| storages.contains(&location.storage))),
        }
    }
}
