//! Injects faults.

use std::time::Duration;

use namespace::command::{Command, ExpireSession};

use super::{SimEvent, Simulation};
use crate::member::RaftThreadInput;

/// The number of leases that one command expires.
const EXPIRE_STEP: u32 = 2;

impl Simulation {
    /// Crashes the member with the probability for an IO step, and returns whether it did.
    pub(super) fn maybe_crash(&mut self, member: u64) -> bool {
        let crashes = self.rng.happens(self.plan.crash_at_io);
        if crashes {
            self.crash(member);
        }
        crashes
    }

    /// Crashes a member and schedules its restart. Unsynced writes may be lost.
    fn crash(&mut self, member: u64) {
        let node = &mut self.members[member as usize - 1];
        if node.running.take().is_none() {
            return;
        }
        node.device.crash(&mut self.rng);
        node.store.crash();
        node.paused_until = Duration::ZERO;
        self.stats.crashes += 1;
        self.trace(|_| format!("member {member} crashes"));
        let max_micros = self.rng.one_of(&[100_000, 1_000_000, 6_000_000, 6_000_000]);
        let delay = self.rng.micros(20_000, max_micros);
        self.schedule_after(delay, SimEvent::Restart { member });
    }

    pub(super) fn restart(&mut self, member: u64) {
        if self.member(member).running.is_none() && !self.member(member).retired {
            self.start(member);
        }
    }

    /// Returns the ids of all members, including retired ones.
    pub(super) fn ids(&self) -> std::ops::RangeInclusive<u64> {
        1..=self.members.len() as u64
    }

    pub(super) fn any_member(&mut self) -> u64 {
        let active_ids: Vec<u64> =
            self.members.iter().filter(|member| !member.retired).map(|member| member.id).collect();
        self.rng.one_of(&active_ids)
    }

    pub(super) fn current_leader(&self) -> Option<u64> {
        let is_leader = |member: &crate::member::SimMember| {
            let leadership = member.running.as_ref().map(|process| process.core.leadership());
            leadership.is_some_and(|leadership| leadership.leader == member.id)
        };
        self.members.iter().find(|member| is_leader(member)).map(|member| member.id)
    }

    pub(super) fn fault(&mut self) {
        if !self.injects_faults {
            return;
        }
        let max_micros = self.plan.fault_interval.as_micros() as u64;
        let delay = self.rng.micros(max_micros / 10 + 1, max_micros + 2);
        self.schedule_after(delay, SimEvent::Fault);
        // Prefer the leader, whose faults have the most effect.
        let random_member = self.any_member();
        let member =
            if self.rng.happens(400_000) { self.current_leader().unwrap_or(random_member) } else { random_member };
        match self.rng.below(14) {
            0 | 1 => self.crash(member),
            2 => {
                self.trace(|_| "the power fails".to_owned());
                self.ids().for_each(|member| self.crash(member));
            }
            3 | 4 => self.pause(member),
            5 => self.isolate(member, true, true),
            6 => {
                let inward = self.rng.happens(500_000);
                self.isolate(member, inward, !inward);
            }
            7 => self.partition_network(),
            8 | 9 => {
                self.trace(|_| "the network heals".to_owned());
                self.network.heal();
            }
            10 => {
                let hour_nanos = 3_600_000_000_000;
                let offset = self.rng.below(4 * hour_nanos) as i64 - 2 * hour_nanos as i64;
                self.trace(|_| format!("the wall clock of member {member} jumps to {offset}"));
                self.member(member).wall_offset = offset;
            }
            11 => {
                let slow_until = self.now + self.rng.micros(100_000, 2_000_000);
                self.trace(|_| format!("the disk of member {member} is slow"));
                self.member(member).slow_until = slow_until;
            }
            12 => self.expire_random_session(),
            _ => {
                if self.member(member).running.is_some() {
                    self.trace(|_| format!("member {member} starts a leadership transfer"));
                    self.input(member, RaftThreadInput::Transfer);
                }
            }
        }
    }

    /// Pauses a member for a random time, like SIGSTOP and SIGCONT.
    fn pause(&mut self, member: u64) {
        let resume_time = self.now + self.rng.micros(50_000, 2_500_000);
        self.trace(|_| format!("member {member} is stopped until {:.3}", resume_time.as_secs_f64()));
        self.member(member).paused_until = resume_time;
    }

    /// Blocks the incoming or outgoing messages of a member, or both.
    fn isolate(&mut self, member: u64, inward: bool, outward: bool) {
        self.trace(|_| format!("member {member} is cut off, inward {inward}, outward {outward}"));
        for other in self.ids().filter(|other| *other != member) {
            if inward {
                self.network.block(other, member);
            }
            if outward {
                self.network.block(member, other);
            }
        }
    }

    fn partition_network(&mut self) {
        let sides = self.rng.number();
        self.trace(|_| format!("the network splits, {sides:b}"));
        for sender in self.ids() {
            for receiver in self.ids() {
                if (sides >> sender ^ sides >> receiver) & 1 == 1 {
                    self.network.block(sender, receiver);
                }
            }
        }
    }

    /// Expires the session of a random client, as a leader does after a timeout.
    pub(super) fn expire_random_session(&mut self) {
        let client = self.rng.below(self.clients.len() as u64) as usize;
        let Some((session, leader)) = self.clients[client].session.zip(self.current_leader()) else { return };
        let node = self.member(leader);
        if node.running().installation.is_some() {
            return;
        }
        self.trace(|_| format!("{session} expires"));
        for _ in 0..4 {
            self.propose(leader, Command::ExpireSession(ExpireSession { session, limit: EXPIRE_STEP }));
        }
        self.wake(leader);
    }
}
