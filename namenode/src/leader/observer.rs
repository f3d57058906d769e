//! Passes on what the thread sees that applies the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use namespace::candidates::WorkCandidates;
use namespace::changes::InodeChange;
use namespace::class::ClassTable;
use namespace::query::KeyedNode;
use namespace::row::NodeRow;
use namespace::token_key::TokenKey;
use namespace::view::{ViewError, Write};
use types::{BlockId, InodeId, SessionId, StorageId};

use super::{Event, LeaderStatus};
use crate::clients::locks::LockQueue;
use crate::clients::watches::Watches;
use crate::datanodes::Datanodes;
use crate::member::quarantine::Quarantine;
use crate::member::roster::Roster;
use crate::metrics::Metrics;
use crate::queue::Sender;
use crate::state::raft::{Group, Observer};

#[derive(Debug)]
pub(crate) struct ApplyObserver {
    pub(crate) datanodes: Arc<Datanodes>,
    pub(crate) events: Sender<Event>,
    pub(crate) status: Arc<LeaderStatus>,
    pub(crate) locks: Arc<LockQueue>,
    pub(crate) roster: Arc<Roster>,
    pub(crate) quarantine: Quarantine,
    pub(crate) watches: Arc<Watches>,
    pub(crate) metrics: Arc<Metrics>,
}

impl ApplyObserver {
    /// A hint: the tasks find what is lost.
    fn hint(&self, event: Event) {
        if self.events.try_send(event).is_err() {
            self.metrics.losses.events.inc();
        }
    }
}

impl Observer for ApplyObserver {
    fn nodes_changed(&mut self, nodes: Vec<NodeRow>, keyed: Vec<KeyedNode>, draining: BTreeSet<StorageId>) {
        self.datanodes.load(nodes);
        self.datanodes.load_keys(keyed);
        self.datanodes.load_drains(draining);
    }

    fn keys_changed(&mut self, keys: Vec<TokenKey>) {
        self.datanodes.tokens.load(keys);
    }

    fn classes_changed(&mut self, classes: ClassTable) {
        self.datanodes.load_classes(classes);
    }

    fn stored(&mut self, writes: &[Write]) -> Result<(), ViewError> {
        if self.status.candidates.is_open() {
            self.status.candidates.add(WorkCandidates::written_by(writes, &self.datanodes.classes())?);
        }
        Ok(())
    }

    fn is_watched(&self) -> bool {
        self.watches.any()
    }

    fn watches(&self, inode: InodeId) -> bool {
        self.watches.has(inode)
    }

    fn changed(&mut self, by: Option<SessionId>, changes: Vec<InodeChange>) {
        self.watches.changed(by, changes);
    }

    fn locks_released(&mut self, inode: InodeId) {
        self.locks.released(inode);
    }

    fn garbage_added(&mut self) {
        self.hint(Event::Garbage);
    }

    fn regrouped(&mut self, group: &Group) {
        self.roster.changed(group.clone());
        let own = self.roster.own().node;
        if group.removed.contains(&own) {
            self.quarantine.enter(&format!("node {own} was removed from the cluster"));
        }
    }

    fn replication_short(&mut self, block: BlockId) {
        self.hint(Event::Short(block));
    }
}
