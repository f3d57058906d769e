//! Creates, fetches and installs snapshots.

use std::time::Duration;

use consensus::Manifest;

use super::{ProcessStep, Simulation};
use crate::member::{RaftThreadInput, SnapshotFetch};
use crate::network::{NetworkMessage, SimAddress};
use crate::state::SimSnapshot;

const RETRY_INTERVAL: Duration = Duration::from_millis(60);
/// The number of consecutive failed requests after which a fetch is abandoned.
const MAX_ATTEMPTS: u64 = 6;

impl Simulation {
    pub(super) fn checkpoint(&mut self, member: u64) {
        if self.maybe_crash(member) {
            return;
        }
        let node = self.member(member);
        let snapshot = node.store.checkpoint();
        let persisted_index = node.store.persisted();
        let process = node.running();
        process.exports.publish(snapshot);
        process.progress.persisted = process.progress.persisted.max(persisted_index);
        self.wake(member);
    }

    pub(super) fn pull(&mut self, member: u64, from: u64, manifest: &Manifest) {
        let position = manifest.at();
        self.trace(|_| format!("member {member} pulls the snapshot {position:?} of member {from}"));
        let node = self.member(member);
        node.staging = Some(SimSnapshot::begin(manifest, node.staging.as_ref()));
        node.running().pull = Some(SnapshotFetch { from, position, attempts: 0 });
        self.continue_fetch(member);
    }

    fn continue_fetch(&mut self, member: u64) {
        let node = self.member(member);
        let Some(pull) = &mut node.running.as_mut().expect("the member is running").pull else { return };
        let missing_file = node.staging.as_ref().expect("a snapshot is being staged").missing();
        let Some(file) = missing_file.filter(|_| pull.attempts < MAX_ATTEMPTS) else {
            let position = pull.position;
            let succeeded = missing_file.is_none();
            node.running().pull = None;
            self.input(member, RaftThreadInput::Fetched { position, succeeded });
            return;
        };
        pull.attempts += 1;
        let SnapshotFetch { from, position, attempts } = *pull;
        self.send(SimAddress::Member(member), SimAddress::Member(from), NetworkMessage::Pull { position, file });
        self.schedule_step(member, RETRY_INTERVAL, ProcessStep::RetryFetch { position, attempts });
    }

    pub(super) fn retry_fetch(&mut self, member: u64, position: (u64, u64), attempts: u64) {
        let pull = self.member(member).running().pull;
        if pull.is_some_and(|pull| (pull.position, pull.attempts) == (position, attempts)) {
            self.continue_fetch(member);
        }
    }

    pub(super) fn serve_file(&mut self, member: u64, from: SimAddress, position: (u64, u64), file: usize) {
        let export = self.member(member).running().exports.get(position);
        let bytes = export.and_then(|snapshot| snapshot.files[file].clone());
        self.send(SimAddress::Member(member), from, NetworkMessage::File { position, file, bytes });
    }

    /// Handles the response to a file request. The file may be corrupted, or missing if the snapshot has expired.
    pub(super) fn receive_file(&mut self, member: u64, position: (u64, u64), file: usize, bytes: Option<Vec<u8>>) {
        if self.member(member).running().pull.is_none_or(|pull| pull.position != position) || self.maybe_crash(member) {
            return;
        }
        let Some(mut bytes) = bytes else {
            self.member(member).running().pull = None;
            self.input(member, RaftThreadInput::Fetched { position, succeeded: false });
            return;
        };
        if !bytes.is_empty() && self.rng.happens(self.plan.corruption) {
            let offset = self.rng.below(bytes.len() as u64) as usize;
            bytes[offset] ^= 0x10;
        }
        let node = self.member(member);
        if node.staging.as_mut().expect("a snapshot is being staged").store_file(file, bytes) {
            node.running().pull.as_mut().expect("a fetch is in progress").attempts = 0;
        }
        self.continue_fetch(member);
    }

    /// Starts a pending installation once the log thread and the apply thread are idle.
    pub(super) fn begin_installation(&mut self, member: u64) {
        let process = self.member(member).running();
        let is_apply_idle = process.apply_queue.is_empty() && !process.applying;
        if let Some(installation) = &mut process.installation
            && installation.log_idle
            && is_apply_idle
            && !installation.started
        {
            installation.started = true;
            let delay = self.disk_time(member);
            self.schedule_step(member, delay, ProcessStep::InstallStep(0));
        }
    }

    pub(super) fn install_step(&mut self, member: u64, step: u8) {
        if self.maybe_crash(member) {
            return;
        }
        self.member(member).install_step(step);
        if step == 1 {
            self.member(member).running().store_generation += 1;
        }
        if self.maybe_crash(member) {
            return;
        }
        if step < 4 {
            let delay = self.disk_time(member);
            self.schedule_step(member, delay, ProcessStep::InstallStep(step + 1));
            return;
        }
        let node = self.member(member);
        let applied_state = node.store.applied().clone();
        let hash = node.store.state().hash();
        let formatted = node.formatted();
        let process = node.running();
        let installation = process.installation.take().expect("an installation is in progress");
        assert_eq!(applied_state, installation.manifest.applied(), "the installed state differs from the manifest");
        (process.progress.applied, process.progress.persisted) = (applied_state.index, applied_state.index);
        process.progress.formatted = formatted;
        process.core.installed();
        self.stats.snapshots += 1;
        self.trace(|_| format!("member {member} has installed the snapshot at {}", applied_state.index));
        self.oracle.check_state(applied_state.index, hash);
        self.perform_outputs(member);
        self.wake(member);
    }
}
