//! The Raft thread of a member. It handles inputs, advances the core, and dispatches its outputs.

use std::time::Duration;

use consensus::{CoreOutput, Proposal};
use namespace::command::{Command, ExpireTrash, Format, GcStep, ReplicasDeleted, Request};
use namespace::query;
use raft::eraftpb::Message;
use types::{ClusterId, StorageId};

use super::{ProcessStep, SimEvent, Simulation};
use crate::feed;
use crate::member::{Installation, MemberOutput, RaftThreadInput, SimLogTask, SimRead};
use crate::network::{NetworkMessage, SimAddress, SimCall, SimReply};

const CLUSTER: ClusterId = ClusterId::from_bytes(*b"simulated system");
/// The interval of the leader's background tasks.
const BACKGROUND_INTERVAL: Duration = Duration::from_millis(100);
/// The number of entries and blocks that one command frees.
const GC_STEP: u32 = 20;
pub(super) const STORAGES: u8 = 4;

pub(super) fn storage(number: u8) -> StorageId {
    StorageId::from_bytes([number + 1; 16])
}

impl Simulation {
    pub(super) fn start(&mut self, member: u64) {
        let now = self.now;
        let plan = self.plan.clone();
        let seed = self.seed;
        self.member(member).start(now, &plan, seed);
        let applied_index = self.member(member).store.applied().index;
        let hash = self.member(member).store.state().hash();
        self.oracle.check_state(applied_index, hash);
        self.trace(|_| format!("member {member} starts at {applied_index}"));
        self.schedule_turn(member, now);
        let flush_interval = self.plan.flush_interval;
        self.schedule_step(member, flush_interval, ProcessStep::FlushBegins);
        self.schedule_step(member, BACKGROUND_INTERVAL, ProcessStep::BackgroundTasks);
    }

    pub(super) fn arrive(&mut self, from: SimAddress, to: SimAddress, payload: NetworkMessage) {
        match (to, payload) {
            (SimAddress::Client(client), NetworkMessage::Reply { token, reply }) => {
                self.handle_reply(client, token, *reply)
            }
            (SimAddress::Client(_), _) => unreachable!("clients receive only replies"),
            (SimAddress::Member(member), payload) => {
                let node = self.member(member);
                if node.running.is_none() {
                    return;
                }
                let resume_time = node.paused_until;
                if resume_time > self.now {
                    self.schedule_at(resume_time, SimEvent::Arrival { from, to, payload: Box::new(payload) });
                    return;
                }
                if let (SimAddress::Member(from), NetworkMessage::Raft { .. } | NetworkMessage::Pull { .. }) =
                    (from, &payload)
                    && self.is_refused(member, from)
                {
                    return;
                }
                match payload {
                    NetworkMessage::Pull { position, file } => self.serve_file(member, from, position, file),
                    NetworkMessage::File { position, file, bytes } => self.receive_file(member, position, file, bytes),
                    NetworkMessage::Read { call } => self.receive_read(member, from, call),
                    payload => self.input(member, RaftThreadInput::NetworkMessage(from, Box::new(payload))),
                }
            }
        }
    }

    /// Serves a read on its arrival if the permit allows it, and otherwise passes it to the Raft thread.
    fn receive_read(&mut self, member: u64, from: SimAddress, call: SimCall) {
        let now = self.now;
        let Some(applied_index) = self.member(member).permitted_index(now) else {
            return self.input(member, RaftThreadInput::NetworkMessage(from, Box::new(NetworkMessage::Read { call })));
        };
        self.oracle.check_read(self.oracle.acknowledged(), applied_index);
        self.stats.permitted_reads += 1;
        self.send_reply(member, call, SimReply::Read);
    }

    pub(super) fn input(&mut self, member: u64, input: RaftThreadInput) {
        self.member(member).running().inbox.push_back(input);
        self.wake(member);
    }

    pub(super) fn wake(&mut self, member: u64) {
        let time = self.now + self.rng.micros(5, 60);
        self.schedule_turn(member, time);
    }

    fn schedule_turn(&mut self, member: u64, time: Duration) {
        let process = self.member(member).running();
        if process.turn_at.is_none_or(|scheduled_time| time < scheduled_time) {
            process.turn_at = Some(time);
            let delay = time.saturating_sub(self.now);
            self.schedule_step(member, delay, ProcessStep::Turn);
        }
    }

    pub(super) fn turn(&mut self, member: u64) {
        let now = self.now;
        let expiry = self.plan.snapshot_expiry;
        let process = self.member(member).running();
        // Skip a turn that an earlier one has superseded. The turn of a paused process is late, and still runs.
        if process.turn_at.is_none_or(|time| time > now) {
            return;
        }
        process.turn_at = None;
        process.exports.set_time(now, expiry);
        if process.installation.is_some() {
            // The end of the installation wakes the thread again.
            return;
        }
        let inputs = std::mem::take(&mut process.inbox);
        for input in inputs {
            self.handle_input(member, input);
        }
        self.advance(member);
        if self.member(member).running().core.format_due() {
            self.propose(member, Command::Format(Format { cluster: CLUSTER, owner: Some((1000, 100)) }));
            self.advance(member);
        }
        self.perform_outputs(member);
        if self.member(member).running().exports.take_request() {
            let delay = self.rng.micros(500, 40_000);
            self.schedule_step(member, delay, ProcessStep::Checkpoint);
        }
        let deadline = self.member(member).running().core.deadline();
        self.schedule_turn(member, deadline.max(now));
    }

    fn handle_input(&mut self, member: u64, input: RaftThreadInput) {
        let now = self.now;
        let acknowledged_index = self.oracle.acknowledged();
        let time = self.member(member).wall_clock(now);
        let process = self.member(member).running();
        let leadership = process.core.leadership();
        let refusal = consensus::RaftRefusal::NotLeader;
        let (from, payload) = match input {
            RaftThreadInput::Fetched { position, succeeded } => return process.core.fetched(position, succeeded),
            RaftThreadInput::Transfer => return process.core.transfer(now, None),
            RaftThreadInput::Change(change) => {
                // The operator retries a refused change.
                let _ = process.core.change(now, &change, || SimCall { client: None, token: 0, origin: None });
                return;
            }
            RaftThreadInput::NetworkMessage(from, payload) => (from, *payload),
        };
        match payload {
            NetworkMessage::Raft { messages, persisted, truncatable } => {
                if let SimAddress::Member(from) = from {
                    let persisted_index = process.persisted_by.entry(from).or_default();
                    *persisted_index = persisted.max(*persisted_index);
                }
                process.progress.truncatable = process.progress.truncatable.max(truncatable);
                messages.into_iter().for_each(|message| process.core.step(now, message));
            }
            NetworkMessage::Operation { call, .. } if !leadership.serving => {
                self.send_reply(member, call, SimReply::Refused { refusal, leader: leadership.leader });
            }
            NetworkMessage::Operation { call, request } => {
                let request = Request { time, ..*request };
                process.core.submit(Proposal { requests: request.into(), ticket: call });
            }
            NetworkMessage::Read { call } => process.core.read(SimRead { call, min_index: acknowledged_index }),
            NetworkMessage::Pull { .. } | NetworkMessage::File { .. } | NetworkMessage::Reply { .. } => {
                unreachable!("the message is not for the Raft thread")
            }
        }
    }

    /// Proposes a command of the leader itself, for which no client waits.
    pub(super) fn propose(&mut self, member: u64, command: Command) {
        let time = self.members[member as usize - 1].wall_clock(self.now);
        let request =
            Request { time, origin: None, command, principal: None, relay: None, encryption: None, precondition: None };
        let ticket = SimCall { client: None, token: 0, origin: None };
        self.member(member).running().core.submit(Proposal { requests: request.into(), ticket });
    }

    fn advance(&mut self, member: u64) {
        let now = self.now;
        let process = self.member(member).running();
        let progress = process.progress;
        let persisted_by = &process.persisted_by;
        process.core.advance(now, progress, |node| persisted_by.get(&node).copied().unwrap_or_default());
    }

    pub(super) fn perform_outputs(&mut self, member: u64) {
        let mut outputs = Vec::new();
        self.member(member).running().core.take_outputs(&mut outputs);
        // Check invariant 1 of the oracle. A deposed leader that does not know it yet still counts for its own term.
        let leadership = self.member(member).running().core.leadership();
        if leadership.leader == member {
            self.oracle.check_leader(member, leadership.term);
        }
        self.oracle.check_leases(self.members.iter().filter(|member| member.has_lease(self.now)).count());
        for output in outputs {
            self.perform_output(member, output);
            // A read may arrive at any member between two outputs.
            for applied_index in self.members.iter().filter_map(|member| member.permitted_index(self.now)) {
                self.oracle.check_permit(applied_index);
            }
        }
    }

    fn perform_output(&mut self, member: u64, output: MemberOutput) {
        match output {
            CoreOutput::Permit(permit) => self.member(member).running().permit = permit,
            CoreOutput::Send(messages) => self.send_messages(member, messages),
            CoreOutput::Write(write) => self.submit_to_log(member, SimLogTask::Write(write)),
            CoreOutput::Truncate { index, term } => self.submit_to_log(member, SimLogTask::Truncate { index, term }),
            CoreOutput::Apply(entries) => self.submit_to_apply(member, entries),
            CoreOutput::Fetch { from, manifest } => self.pull(member, from, &manifest),
            CoreOutput::Install(manifest) => {
                self.member(member).running().installation =
                    Some(Installation { manifest, log_idle: false, started: false });
                self.submit_to_log(member, SimLogTask::Barrier);
            }
            CoreOutput::Lost { last, acknowledged } => {
                panic!("the log of member {member} ends at {last}, but {acknowledged} was acknowledged")
            }
            CoreOutput::Truncatable(index) => {
                let truncatable_index = &mut self.member(member).running().progress.truncatable;
                *truncatable_index = index.max(*truncatable_index);
            }
            CoreOutput::Refused(call, refusal) => {
                let leader = self.member(member).running().core.leadership().leader;
                self.send_reply(member, call, SimReply::Refused { refusal, leader });
            }
            CoreOutput::Readable(SimRead { call, min_index }, applied_index) => {
                assert!(
                    applied_index <= self.member(member).store.applied().index,
                    "the read index exceeds the applied index"
                );
                self.oracle.check_read(min_index, applied_index);
                self.send_reply(member, call, SimReply::Read);
            }
            CoreOutput::ReadRefused(SimRead { call, .. }, refusal) => {
                let leader = self.member(member).running().core.leadership().leader;
                self.send_reply(member, call, SimReply::Refused { refusal, leader });
            }
        }
    }

    pub(super) fn send_reply(&mut self, member: u64, call: SimCall, reply: SimReply) {
        if let Some(client) = call.client {
            let payload = NetworkMessage::Reply { token: call.token, reply: Box::new(reply) };
            self.send(SimAddress::Member(member), SimAddress::Client(client), payload);
        }
    }

    /// Sends one batch to each member. As on a real connection, its messages are lost together.
    pub(super) fn send_messages(&mut self, member: u64, messages: Vec<Message>) {
        let progress = self.member(member).running().progress;
        let persisted = progress.persisted;
        let truncatable = progress.truncatable;
        for to in self.ids() {
            let messages: Vec<Message> = messages.iter().filter(|message| message.to == to).cloned().collect();
            if !messages.is_empty() {
                self.trace(|_| format!("member {member} to {to}: {}", summarize(&messages)));
                let payload = NetworkMessage::Raft { messages, persisted, truncatable };
                self.send(SimAddress::Member(member), SimAddress::Member(to), payload);
            }
        }
    }

    /// Runs the leader's background tasks: the change feed, trash expiry, garbage collection and the deletion of replicas.
    pub(super) fn run_background_tasks(&mut self, member: u64) {
        self.schedule_step(member, BACKGROUND_INTERVAL, ProcessStep::BackgroundTasks);
        let node = self.member(member);
        if node.running().installation.is_some() || !node.running().core.leadership().serving {
            return;
        }
        let has_feed = self.seed >= feed::FIRST_FEED_SEED;
        let view = self.member(member).store.state();
        let mut commands = if has_feed { feed::due_commands(view) } else { Vec::new() };
        if query::garbage_pending(view).expect("the state is readable") {
            commands.push(Command::GcStep(GcStep { limit: GC_STEP, grace_nanos: 0 }));
        }
        let time = query::time(view).expect("the state is readable");
        if query::trash_is_due(view, time).expect("the state is readable") {
            commands.push(Command::ExpireTrash(ExpireTrash { limit: GC_STEP }));
        }
        for storage in (0..STORAGES).map(storage) {
            let replicas = query::due_deletes(view, storage, time, 9).expect("the state is readable");
            if !replicas.is_empty() {
                commands.push(Command::ReplicasDeleted(ReplicasDeleted { storage, replicas }));
            }
        }
        commands.into_iter().for_each(|command| self.propose(member, command));
        self.wake(member);
    }
}

/// Formats messages for one line of the trace.
fn summarize(messages: &[Message]) -> String {
    let describe = |message: &Message| {
        let Message { msg_type, term, index, commit, reject, .. } = message;
        let entries = message.entries.len();
        let suffix = if *reject { ", refused" } else { "" };
        format!("{msg_type:?} {index}+{entries} of term {term}, commit {commit}{suffix}")
    };
    messages.iter().map(describe).collect::<Vec<_>>().join("; ")
}
