//! Forwards the notifications of the apply thread to the other parts of the namenode.

use std::collections::BTreeSet;
use std::sync::Arc;

use namespace::candidates::WorkCandidates;
use namespace::changes::InodeChange;
use namespace::class::ClassTable;
use namespace::named_key::NamedKeyTable;
use namespace::query::KeyedNode;
use namespace::row::NodeRow;
use namespace::token_key::TokenKey;
use namespace::view::{RowWrite, ViewError};
use types::{BlockId, InodeId, SessionId, StorageId};

use super::{LeaderEvent, LeaderStatus};
use crate::clients::feed_signals::FeedSignals;
use crate::clients::locks::LockQueue;
use crate::clients::watches::Watches;
use crate::datanodes::DatanodeRegistry;
use crate::member::quarantine::Quarantine;
use crate::member::roster::Roster;
use crate::metrics::NamenodeMetrics;
use crate::queue::Sender;
use crate::quota_directories::QuotaDirectories;
use crate::state::raft::{Group, StateObserver};

#[derive(Debug)]
pub(crate) struct ApplyObserver {
    pub(crate) datanodes: Arc<DatanodeRegistry>,
    pub(crate) events: Sender<LeaderEvent>,
    pub(crate) status: Arc<LeaderStatus>,
    pub(crate) locks: Arc<LockQueue>,
    pub(crate) roster: Arc<Roster>,
    pub(crate) quarantine: Quarantine,
    pub(crate) watches: Arc<Watches>,
    pub(crate) feed_signals: Arc<FeedSignals>,
    pub(crate) metrics: Arc<NamenodeMetrics>,
    pub(crate) quotas: Arc<QuotaDirectories>,
}

impl ApplyObserver {
    /// Queues an event, or drops it if the queue is full: the tasks also find their work in the state.
    fn try_send_event(&self, event: LeaderEvent) {
        if self.events.try_send(event).is_err() {
            self.metrics.losses.events.inc();
        }
    }
}

impl StateObserver for ApplyObserver {
    fn nodes_changed(
        &mut self,
        nodes: Vec<NodeRow>,
        keyed_nodes: Vec<KeyedNode>,
        draining_volumes: BTreeSet<StorageId>,
    ) {
        self.datanodes.load(nodes);
        self.datanodes.load_keys(keyed_nodes);
        self.datanodes.load_drains(draining_volumes);
    }

    fn keys_changed(&mut self, keys: Vec<TokenKey>) {
        self.datanodes.tokens.load(keys);
    }

    fn classes_changed(&mut self, classes: ClassTable) {
        self.datanodes.load_classes(classes);
    }

    fn snapshot_installed(&mut self, keys: NamedKeyTable) {
        self.datanodes.keyring.load(keys);
        self.quotas.restart_search();
    }

    fn storing(&mut self, writes: &[RowWrite]) -> Result<(), ViewError> {
        self.quotas.update(writes)?;
        self.datanodes.keyring.update(writes)
    }

    fn stored(&mut self, writes: &[RowWrite]) -> Result<(), ViewError> {
        namespace::feed::advanced_by(writes)?.into_iter().for_each(|feed| self.feed_signals.notify(feed));
        if self.status.candidates.is_open() {
            self.status.candidates.add(WorkCandidates::written_by(writes, &self.datanodes.classes())?);
        }
        Ok(())
    }

    fn is_watched(&self) -> bool {
        self.watches.has_watches()
    }

    fn watches(&self, inode: InodeId) -> bool {
        self.watches.is_watched(inode)
    }

    fn changed(&mut self, origin: Option<SessionId>, changes: Vec<InodeChange>) {
        self.watches.changed(origin, changes);
    }

    fn locks_released(&mut self, inode: InodeId) {
        self.locks.notify_released(inode);
    }

    fn garbage_added(&mut self) {
        self.try_send_event(LeaderEvent::Garbage);
    }

    fn membership_changed(&mut self, group: &Group) {
        self.roster.set_group(group.clone());
        let local_node = self.roster.local().node;
        if group.removed.contains(&local_node) {
            self.quarantine.enter(&format!("node {local_node} was removed from the cluster"));
        }
    }

    fn under_replicated(&mut self, block: BlockId) {
        self.try_send_event(LeaderEvent::UnderReplicated(block));
    }
}
