//! One command at work: the state with what the command has written so far, and what it leaves for the leader.

use std::collections::{BTreeMap, BTreeSet};

use minicbor::Encode;
use types::{BlockId, ByteSize, ClusterLevel, GenStamp, InodeId, SessionId, StorageId, Timestamp};

use crate::model::codec::{self, EMPTY};
use crate::model::limits::FIRST_DATANODE;
use crate::model::{
    Applied, BlockLocation, BlockRow, DeletedReplica, DirectoryRow, Effect, Error, InodeRow, LeaseGrant, LeaseRow,
    LinkRow, Outcome, Overlay, Principal, RemovalRow, Reply, Rows, SystemRow, UsageChange, View, ViewError, Write, key,
};
use crate::rules::access::Caller;

pub(crate) struct Transaction<'a, V> {
    /// Reads see what was written before.
    pub(crate) rows: Overlay<'a, V>,
    pub(crate) system: SystemRow,
    /// The time of the command, never before that of an earlier one (invariant 8).
    pub(crate) now: Timestamp,
    /// Who asks, if a client does.
    pub(crate) session: Option<SessionId>,
    /// The session that has sent the command, if `session` is that of a named writer.
    pub(crate) gateway: Option<SessionId>,
    /// On whose behalf.
    pub(crate) caller: Caller<'a>,
    /// The number of the next new inode, if a client has chosen it.
    pub(crate) reserved_inode: Option<InodeId>,
    /// Exempts the command from the immutability of versions. Only module `versions` sets it, after its own checks.
    pub(crate) changes_versions: bool,
    /// If set, collects the changes of sums above the changed directories, unless a quota needs them at once. See
    /// `accounting::settle`.
    pub(crate) unsettled: Option<Vec<(InodeId, UsageChange)>>,
    effects: Vec<Effect>,
    /// Blocks that are dropped at the end unless a snapshot needs them, and the times at which their replicas are deleted.
    released: BTreeMap<BlockId, Timestamp>,
    /// Directories with a quota whose sums were written.
    quotas: BTreeSet<InodeId>,
    /// Of directories with a quota: files and raw bytes that count there now since another name went.
    handed_over: BTreeMap<InodeId, (i64, i64)>,
}

/// The result of a part of a command, which succeeds or fails by itself.
pub(crate) struct Step {
    system: SystemRow,
    writes: Vec<Write>,
    released: BTreeMap<BlockId, Timestamp>,
    effects: Vec<Effect>,
}

impl<'a, V: View> Transaction<'a, V> {
    pub(crate) fn begin(
        view: &'a V,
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
        });
        let now = system.time.max(time);
        Ok(Self::at(view, system, now, session, principal))
    }

    /// Begins at exactly this time, which for a deferred change is before that of earlier commands.
    pub(crate) fn at(
        view: &'a V,
        system: SystemRow,
        now: Timestamp,
        session: Option<SessionId>,
        principal: Option<&'a Principal>,
    ) -> Self {
        Self {
            rows: Overlay::new(view),
            now,
            reserved_inode: None,
            caller: Caller::new(principal, system.supergroup),
            system,
            session,
            gateway: None,
            changes_versions: false,
            unsettled: None,
            effects: Vec::new(),
            released: BTreeMap::new(),
            quotas: BTreeSet::new(),
            handed_over: BTreeMap::new(),
        }
    }

    /// Ends a transaction that runs on the rows of another, for [`Self::absorb`].
    pub(crate) fn into_step(self) -> Step {
        Step { system: self.system, writes: self.rows.into_writes(), released: self.released, effects: self.effects }
    }

    pub(crate) fn absorb(&mut self, step: Step) {
        self.system = step.system;
        self.rows.absorb(step.writes);
        step.released.into_iter().for_each(|(block, due)| self.release_later(block, due));
        step.effects.into_iter().for_each(|effect| self.effect(effect));
    }

    /// Records a block that has lost its last reference, while snapshots may still preserve one.
    pub(crate) fn release_later(&mut self, block: BlockId, due: Timestamp) {
        let latest = self.released.entry(block).or_insert(due);
        *latest = due.max(*latest);
    }

    pub(crate) fn take_released(&mut self) -> BTreeMap<BlockId, Timestamp> {
        std::mem::take(&mut self.released)
    }

    /// Has the quota of a directory checked at the end.
    pub(crate) fn watch_quota(&mut self, directory: InodeId) {
        self.quotas.insert(directory);
    }

    /// Lets the changes so far exceed quotas, because their bytes were already acknowledged.
    pub(crate) fn waive_quotas(&mut self) {
        self.quotas.clear();
    }

    /// What counts in another directory since a name went is no growth there.
    pub(crate) fn note_handed_over(&mut self, directory: InodeId, files: i64, raw_bytes: i64) {
        let (all_files, all_bytes) = self.handed_over.entry(directory).or_default();
        *all_files += files;
        *all_bytes += raw_bytes;
    }

    /// Directories with a quota whose sums were written, and what was handed over to each.
    pub(crate) fn watched_quotas(&self) -> impl Iterator<Item = (InodeId, (i64, i64))> + '_ {
        let handed_over = |directory| self.handed_over.get(directory).copied().unwrap_or_default();
        self.quotas.iter().map(move |directory| (*directory, handed_over(directory)))
    }

    /// Closes the books: a command that wrote something has moved the clock and maybe the counters.
    pub(crate) fn finish(mut self, reply: Reply) -> Applied {
        if !self.rows.is_empty() {
            self.system.time = self.now;
            self.rows.put(key::SYSTEM.to_vec(), codec::encode(&self.system));
        }
        Applied { reply: Ok(reply), writes: self.rows.into_writes(), effects: self.effects }
    }

    /// Names the group whose members may do everything, or none.
    pub(crate) fn set_supergroup(&mut self, gid: Option<u32>) {
        self.system.supergroup = gid;
        // Only a command that writes something writes the row that this stands in.
        self.rows.put(key::SYSTEM.to_vec(), codec::encode(&self.system));
    }

    /// The level of the cluster. What a command does may depend on it.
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

    pub(crate) fn effect(&mut self, effect: Effect) {
        if self.effects.last() != Some(&effect) {
            self.effects.push(effect);
        }
    }

    /// The session that asks.
    pub(crate) fn need_session(&self) -> Outcome<SessionId> {
        Ok(self.session.ok_or(Error::SessionNeeded)?)
    }

    /// Returns a new lease of the session that asks, for a file of this length.
    pub(crate) fn new_lease(&mut self, start: ByteSize) -> Outcome<LeaseRow> {
        let session = self.need_session()?;
        let writer = self.gateway.map(|_| session);
        let is_numbered = writer.is_some() && self.level() >= LeaseGrant::SINCE;
        let grant = is_numbered.then(|| LeaseGrant { number: self.next_inode().get(), start });
        Ok(LeaseRow { writer, grant, ..LeaseRow::new(session) })
    }

    /// The generation that a new block starts with.
    pub(crate) fn first_generation(&self) -> GenStamp {
        self.system.first_generation.unwrap_or(GenStamp::FIRST)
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

    /// The row of an inode with several names or none, which has their number.
    pub(crate) fn put_shared(&mut self, row: &InodeRow) {
        debug_assert!(row.names.is_some(), "a row under `h` counts its names");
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

    /// Ends a lease, whoever held it.
    pub(crate) fn remove_lease(&mut self, inode: InodeId, holder: SessionId) {
        self.remove(key::lease(inode));
        self.remove(key::open_file(holder, inode));
    }

    /// Has a replica deleted from its disk at `replica.due`. Its length is for those who ask what it takes.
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

    /// Gives up replicas of a block that lives on: they leave the disks now, and their storages get no copy until they
    /// have (invariant 7). `generation` is the one that those replicas have.
    pub(crate) fn give_up(
        &mut self,
        block: BlockId,
        row: &mut BlockRow,
        generation: GenStamp,
        replicas: impl IntoIterator<Item = BlockLocation>,
    ) {
        let removed = DeletedReplica { due: self.now, block, generation };
        for location in replicas {
            self.schedule_removal(location, &removed, Some(row.length));
            row.leaving.push(location);
        }
    }

    /// The replicas of `row` on these storages, and the others.
    pub(crate) fn split(
        row: &BlockRow,
        block: BlockId,
        storages: &[StorageId],
    ) -> Outcome<(Vec<BlockLocation>, Vec<BlockLocation>)> {
        let known = |storage: &StorageId| row.replicas.iter().any(|location| location.storage == *storage);
        match storages.iter().find(|storage| !known(storage)) {
            Some(storage) => Err(Error::UnknownReplica { block, storage: *storage }.into()),
            None => Ok(row.replicas.iter().partition(|location| storages.contains(&location.storage))),
        }
    }
}
