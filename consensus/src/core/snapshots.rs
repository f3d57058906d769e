//! Drives the fetching and the installation of Raft snapshots.

use raft::eraftpb::Message;
use raft::{ProgressState, Ready, SnapshotStatus};
use tracing::{debug, info, warn};

use super::{Core, CoreOutput};
use crate::manifest::Manifest;

/// The number of ticks without a fetch after which the leader resends a snapshot message.
const PULL_TICKS: u32 = 200;

impl<P, R> Core<P, R> {
    /// Holds back a snapshot message until its files are fetched (invariant 8). A snapshot that Raft will not install
    /// is passed on at once, so that Raft responds to it.
    pub(super) fn handle_snapshot(&mut self, message: Message) {
        let metadata = message.get_snapshot().get_metadata();
        let index = metadata.index;
        let term = metadata.term;
        if self.staged_snapshot.is_some() {
            return;
        }
        let raft = &self.node.raft;
        if message.term < raft.term || index <= raft.raft_log.committed || raft.raft_log.match_term(index, term) {
            if let Err(error) = self.node.step(message) {
                debug!(%error, "snapshot refused");
            }
            return;
        }
        if let Some((pending_snapshot, manifest)) = &mut self.pending_snapshot
            && (pending_snapshot.from, manifest.at()) == (message.from, (index, term))
        {
            *pending_snapshot = message;
            return;
        }
        match Manifest::decode(&message.get_snapshot().data) {
            Ok(manifest) if manifest.at() == (index, term) => {
                info!(from = message.from, index, bytes = manifest.bytes(), "fetching a snapshot");
                self.outputs.push(CoreOutput::Fetch { from: message.from, manifest: manifest.clone() });
                self.pending_snapshot = Some((message, manifest));
            }
            Ok(manifest) => warn!(index, told = ?manifest.at(), "manifest belongs to another snapshot"),
            Err(reason) => warn!(index, reason, "cannot read a snapshot manifest"),
        }
    }

    /// Reports that the fetch of the snapshot at this index and term has ended, and whether it has succeeded.
    pub fn fetched(&mut self, position: (u64, u64), succeeded: bool) {
        let Some((message, manifest)) = self.pending_snapshot.take_if(|(_, manifest)| manifest.at() == position) else {
            return;
        };
        // After a failure, the leader gets no response and resends the message.
        if succeeded {
            self.staged_snapshot = Some(manifest);
            if let Err(error) = self.node.step(message) {
                debug!(%error, "snapshot refused");
            }
        }
    }

    /// Requests the installation of a snapshot, and suspends the ready until then. A member that needs a snapshot
    /// serves nothing anyway.
    pub(super) fn install(&mut self, ready: Ready) {
        let metadata = ready.snapshot().get_metadata();
        let position = (metadata.index, metadata.term);
        let manifest = self
            .staged_snapshot
            .take()
            .filter(|manifest| manifest.at() == position)
            .expect("the snapshot is staged (invariant 8)");
        self.outputs.push(CoreOutput::Install(manifest.clone()));
        self.suspended_ready = Some((ready, manifest));
    }

    /// Reports that the snapshot of [`CoreOutput::Install`] has replaced the state and the log.
    pub fn installed(&mut self) {
        let Some((ready, manifest)) = self.suspended_ready.take() else { return };
        let (index, term) = manifest.at();
        self.node.mut_store().reset(index, term, manifest.group);
        self.finish_ready(ready);
        self.handle_readies();
    }

    /// Makes Raft resend a snapshot, possibly a newer one, to the members that are not fetching theirs.
    pub(super) fn watch_snapshots(&mut self) {
        let idle_time = self.node.store().snapshots().idle();
        if !self.is_leader() || idle_time.is_some_and(|idle_time| idle_time < self.settings.tick * PULL_TICKS) {
            return;
        }
        let in_snapshot_state =
            |(node, progress): (&u64, &raft::Progress)| (progress.state == ProgressState::Snapshot).then_some(*node);
        let stalled_nodes: Vec<u64> = self.node.raft.prs().iter().filter_map(in_snapshot_state).collect();
        for node in stalled_nodes {
            debug!(node, "member is not fetching its snapshot");
            self.node.report_snapshot(node, SnapshotStatus::Failure);
        }
    }
}
