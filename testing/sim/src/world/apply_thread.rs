//! The apply thread and the flush thread of a member.

use consensus::{Committed, ProposalReplies, execute};
use namespace::overlay::Overlay;

use super::{ProcessStep, Simulation};
use crate::network::{SimCall, SimReply};

impl Simulation {
    pub(super) fn submit_to_apply(&mut self, member: u64, entries: Vec<Committed<SimCall>>) {
        for Committed { entry, group, .. } in &entries {
            let has_entry = |node: u64| self.members[node as usize - 1].device.holds(entry.index, entry.term);
            self.oracle.commit(entry, group.as_ref(), has_entry);
        }
        self.member(member).running().apply_queue.extend(entries);
        self.begin_applying(member);
    }

    fn begin_applying(&mut self, member: u64) {
        let process = self.member(member).running();
        if process.applying || process.apply_queue.is_empty() {
            return;
        }
        process.applying = true;
        let delay = self.rng.micros(20, 900);
        self.schedule_step(member, delay, ProcessStep::Applied);
    }

    /// Applies a random number of the queued entries as one batch.
    pub(super) fn apply_batch(&mut self, member: u64) {
        let queue_length = self.member(member).running().apply_queue.len() as u64;
        let count = self.rng.between(1, queue_length + 1) as usize;
        let node = &mut self.members[member as usize - 1];
        let process = node.running.as_mut().expect("the member is running");
        let entries: Vec<Committed<SimCall>> = process.apply_queue.drain(..count).collect();
        let mut applied_state = node.store.applied().clone();
        let mut overlay = Overlay::new(node.store.state());
        let results = execute(&mut overlay, &mut applied_state, entries).expect("committed entries can be executed");
        let writes = overlay.into_writes();
        node.store.commit(writes, applied_state.clone());
        process.progress.applied = applied_state.index;
        process.progress.formatted |= results.formatted;
        process.applying = false;
        self.oracle.check_state(applied_state.index, node.store.state().hash());
        for ProposalReplies { ticket, mut outcomes } in results.replies {
            // A membership change has no outcome.
            let Some(outcome) = outcomes.pop() else { continue };
            self.oracle.check_reply(ticket.origin, applied_state.index, &outcome);
            self.send_reply(member, ticket, SimReply::Done { outcome });
        }
        if self.member(member).running().core.awaits_apply() {
            self.wake(member);
        }
        self.begin_applying(member);
        self.begin_installation(member);
    }

    pub(super) fn flush_begins(&mut self, member: u64) {
        let batches = self.member(member).store.unflushed();
        let generation = self.member(member).running().store_generation;
        let delay = self.disk_time(member);
        self.schedule_step(member, delay, ProcessStep::FlushEnds { batches, generation });
    }

    pub(super) fn flush_ends(&mut self, member: u64, batches: usize, generation: u64) {
        if self.maybe_crash(member) {
            return;
        }
        let node = self.member(member);
        // A checkpoint may have flushed meanwhile.
        let batches = batches.min(node.store.unflushed());
        if node.running().store_generation == generation {
            node.store.flushed(batches);
            node.running.as_mut().expect("the member is running").progress.persisted = node.store.persisted();
        }
        if !self.maybe_crash(member) {
            self.wake(member);
            let delay = self.plan.flush_interval;
            self.schedule_step(member, delay, ProcessStep::FlushBegins);
        }
    }
}
