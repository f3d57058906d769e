//! The final phase of a run: faults stop, and the cluster must recover fully within a time limit.

use std::time::Duration;

use namespace::query;

use super::{SimEvent, Simulation};

/// The time for which the existing clients continue after the faults.
const DRAIN_TIME: Duration = Duration::from_millis(500);
/// The virtual time within which the cluster must converge.
const RECOVERY_LIMIT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl Simulation {
    pub(super) fn heal(&mut self) {
        self.trace(|_| "fault injection stopped".to_owned());
        self.injects_faults = false;
        self.plan.heal();
        self.network.heal();
        for member in self.ids() {
            let node = self.member(member);
            (node.paused_until, node.slow_until) = (Duration::ZERO, Duration::ZERO);
            self.schedule_at(self.now, SimEvent::Restart { member });
        }
        let end = self.now + DRAIN_TIME;
        while self.step(end) {}
        self.clients.iter_mut().for_each(|client| client.leaving = true);
        let new_client = self.fresh_client() as usize;
        let deadline = self.now + RECOVERY_LIMIT;
        while !(self.clients[new_client].succeeded >= 2 && self.has_converged(new_client)) {
            assert!(
                self.now < deadline,
                "no convergence {RECOVERY_LIMIT:?} after the last fault: {}",
                self.describe_state(new_client)
            );
            if self.clients[new_client].succeeded >= 2 {
                self.clients[new_client].leaving = true;
            }
            let next_check = self.now + CHECK_INTERVAL;
            while self.step(next_check) {}
        }
        self.oracle.check_consistency();
    }

    /// Returns whether all members agree on one leader and have applied everything, and no request, garbage or
    /// membership change is pending.
    fn has_converged(&self, new_client: usize) -> bool {
        let group = self.oracle.group();
        let members = || self.members.iter().filter(|member| group.member(member.id).is_some());
        let mut leaders =
            members().map(|member| member.running.as_ref().map_or(0, |process| process.core.leadership().leader));
        let leader = leaders.next().expect("the group is not empty");
        let has_one_leader = leader != 0 && leaders.all(|other| other == leader);
        let serving_members =
            members().filter(|member| member.running.as_ref().is_some_and(|process| process.core.leadership().serving));
        let commit_index = self.oracle.committed();
        let expected_hash = self.oracle.state().hash();
        let state = self.oracle.state();
        has_one_leader
            && serving_members.count() == 1
            && self.operator.is_idle()
            && group.outgoing.is_empty()
            && group.learners.is_empty()
            && members().all(|member| member.store.applied().index == commit_index)
            && members().all(|member| member.store.state().hash() == expected_hash)
            && self.clients[..new_client].iter().all(|client| client.idle())
            && !query::garbage_pending(state).expect("the state is readable")
    }

    fn describe_state(&self, new_client: usize) -> String {
        let members: Vec<String> = self
            .members
            .iter()
            .map(|member| {
                let leadership = member.running.as_ref().map(|process| process.core.leadership());
                format!("member {} at {} sees {leadership:?}", member.id, member.store.applied().index)
            })
            .collect();
        let waiting_clients = self.clients[..new_client].iter().filter(|client| !client.idle()).count();
        let successes = self.clients[new_client].succeeded;
        let commit_index = self.oracle.committed();
        let garbage = query::garbage_pending(self.oracle.state());
        let group = self.oracle.group();
        let operator = self.operator.describe_pending();
        format!(
            "{members:?}, {commit_index} committed, {waiting_clients} clients wait, {successes} fresh, garbage {garbage:?}, {group:?}, {operator}"
        )
    }
}
