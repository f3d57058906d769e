//! The apply thread and the flush thread of a member.

use consensus::{Committed, ProposalReplies, execute};
use namespace::overlay::Overlay;

use super::{ProcessStep, Simulation};
use crate::network::{SimCall, SimReply};

impl Simulation {
    pub(super) fn submit_to_apply(&mut self, member: u64, entries: Vec<Committed<SimCall>>) {
        for Committed { entry, group, .. } in &entries {
            let holds = |node: u64| self.members[node as usize - 1].device.holds(entry.index, entry.term);
            self.oracle.commit(entry, group.as_ref(), holds);
        }
        self.member(member).running().apply_queue.extend(entries);
        self.begin_applying(member);
    }

    fn begin_applying(&mut self, member: u64) {
        let running = self.member(member).running();
        if running.applying || running.apply_queue.is_empty() {
            return;
        }
        running.applying = true;
        let delay = self.rng.micros(20, 900);
        self.schedule_step(member, delay, ProcessStep::Applied);
    }

    /// Applies a random number of the queued entries as one batch.
    pub(super) fn applied(&mut self, member: u64) {
        let waiting = self.member(member).running().apply_queue.len() as u64;
        let count = self.rng.between(1, waiting + 1) as usize;
        let node = &mut self.members[member as usize - 1];
        let running = node.running.as_mut().expect("the member is running");
        let entries: Vec<Committed<SimCall>> = running.apply_queue.drain(..count).collect();
        let mut applied = node.store.applied().clone();
        let mut overlay = Overlay::new(node.store.state());
        let executed = execute(&mut overlay, &mut applied, entries).expect("committed entries can be executed");
        let writes = overlay.into_writes();
        node.store.commit(writes, applied.clone());
        running.progress.applied = applied.index;
        running.progress.formatted |= executed.formatted;
        running.applying = false;
        self.oracle.check_state(applied.index, node.store.state().hash());
        for ProposalReplies { ticket, mut outcomes } in executed.replies {
            // A membership change has no outcome.
            let Some(outcome) = outcomes.pop() else { continue };
            self.oracle.check_reply(ticket.origin, applied.index, &outcome);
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
