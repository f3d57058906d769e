//! Simulated clients. Each has a session with concurrent operations, which it retries under the same sequence number
//! until it gets a reply.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::RaftRefusal;
use namespace::Error;
use namespace::command::{AbandonBlock, AddBlock, Command, CommandOrigin, Complete, OpenSession, Reply, Request};
use types::{Sequence, SessionId, Timestamp};

use super::{SimEvent, Simulation};
use crate::network::{NetworkMessage, SimAddress, SimCall, SimReply};
use crate::operations::{self, SimOpenFile};

/// The maximum distance between the oldest pending sequence number and the newest.
const WINDOW: u64 = 12;
const RETRY: (u64, u64) = (150_000, 900_000);
const REDIRECT: (u64, u64) = (2_000, 60_000);
/// The maximum number of open files of a client.
const MAX_OPEN_FILES: usize = 4;

#[derive(Debug, Clone)]
enum SimRequest {
    Operation(Box<Request>),
    Read,
}

#[derive(Debug, Clone)]
struct PendingSimRequest {
    request: SimRequest,
    attempt: u64,
}

#[derive(Debug)]
pub(super) struct SimClient {
    pub(super) session: Option<SessionId>,
    /// The sequence number of the session's last operation.
    sequence: u64,
    token: u64,
    outstanding: BTreeMap<u64, PendingSimRequest>,
    leader: u64,
    open_files: Vec<SimOpenFile>,
    pub(super) acknowledged: u64,
    pub(super) reads: u64,
    /// The number of successful operations.
    pub(super) succeeded: u64,
    /// Whether the client has stopped starting operations.
    pub(super) leaving: bool,
}

impl SimClient {
    pub(super) fn new() -> Self {
        Self {
            session: None,
            sequence: 0,
            token: 0,
            outstanding: BTreeMap::new(),
            leader: 1,
            open_files: Vec::new(),
            acknowledged: 0,
            reads: 0,
            succeeded: 0,
            leaving: false,
        }
    }

    pub(super) fn idle(&self) -> bool {
        self.outstanding.is_empty()
    }

    fn oldest_sequence(&self) -> Option<u64> {
        let sequence = |pending: &PendingSimRequest| match &pending.request {
            SimRequest::Operation(request) => request.origin.map(|origin| origin.sequence.get()),
            SimRequest::Read => None,
        };
        self.outstanding.values().filter_map(sequence).min()
    }

    fn forget_session(&mut self) {
        self.session = None;
        self.sequence = 0;
        self.open_files.clear();
        self.outstanding.retain(|_, pending| matches!(&pending.request, SimRequest::Read));
    }

    /// Updates the session and the open files from a successful reply.
    fn apply_reply(&mut self, request: &Request, reply: Reply) {
        self.succeeded += 1;
        match (&request.command, reply) {
            (Command::OpenSession(_), Reply::Session { session }) => self.session = Some(session),
            (Command::Create(_), Reply::Created { attributes, block }) if self.open_files.len() < MAX_OPEN_FILES => {
                self.open_files.push(SimOpenFile { inode: attributes.inode, block });
            }
            (Command::AddBlock(AddBlock { inode, .. }), Reply::Block { block }) => {
                if let Some(file) = self.open_files.iter_mut().find(|file| file.inode == *inode) {
                    file.block = Some(block);
                }
            }
            (Command::AbandonBlock(AbandonBlock { inode, .. }), _) => {
                if let Some(file) = self.open_files.iter_mut().find(|file| file.inode == *inode) {
                    file.block = None;
                }
            }
            (Command::Complete(Complete { inode, .. }), _) => self.open_files.retain(|file| file.inode != *inode),
            _ => {}
        }
    }
}

impl Simulation {
    fn client(&mut self, client: u64) -> &mut SimClient {
        &mut self.clients[client as usize]
    }

    pub(super) fn client_turn(&mut self, client: u64) {
        let think_time = self.plan.think_time.as_micros() as u64;
        let delay = self.rng.micros(think_time / 4 + 1, think_time + 2);
        self.schedule_after(delay, SimEvent::ClientTurn { client });
        let limit = self.plan.outstanding;
        let state = self.client(client);
        let is_window_full = state.oldest_sequence().is_some_and(|oldest| state.sequence - oldest >= WINDOW);
        if state.leaving || is_window_full || state.outstanding.len() >= limit {
            return;
        }
        let Some(session) = state.session else {
            // Open one session at a time, because a second request would create another.
            if state.outstanding.is_empty() {
                let command = Command::OpenSession(OpenSession { client: format!("client {client}"), owner: None });
                self.submit(client, SimRequest::Operation(request(None, command)));
            }
            return;
        };
        if self.rng.happens(250_000) {
            self.submit(client, SimRequest::Read);
            return;
        }
        let open_files = self.client(client).open_files.clone();
        let command = operations::next(&mut self.rng, &open_files);
        let state = self.client(client);
        state.sequence += 1;
        let origin = CommandOrigin { session, sequence: Sequence::new(state.sequence) };
        self.submit(client, SimRequest::Operation(request(Some(origin), command)));
    }

    fn submit(&mut self, client: u64, request: SimRequest) {
        let state = self.client(client);
        state.token += 1;
        let token = state.token;
        state.outstanding.insert(token, PendingSimRequest { request, attempt: 0 });
        self.send_attempt(client, token);
    }

    fn send_attempt(&mut self, client: u64, token: u64) {
        // Any member can serve a read.
        let random_member = self.rng.happens(500_000).then(|| self.any_member());
        let state = self.client(client);
        let leader = state.leader;
        let Some(pending) = state.outstanding.get_mut(&token) else { return };
        pending.attempt += 1;
        let attempt = pending.attempt;
        let request = pending.request.clone();
        let origin = match &request {
            SimRequest::Operation(request) => request.origin,
            SimRequest::Read => None,
        };
        let call = SimCall { client: Some(client), token, origin };
        let (to, payload) = match request {
            SimRequest::Operation(request) => (leader, NetworkMessage::Operation { call, request }),
            SimRequest::Read => (random_member.unwrap_or(leader), NetworkMessage::Read { call }),
        };
        self.send(SimAddress::Client(client), SimAddress::Member(to), payload);
        let delay = self.rng.micros(RETRY.0, RETRY.1);
        self.schedule_after(delay, SimEvent::ClientRetry { client, token, attempt });
    }

    /// Retries at a random member after a timeout. The outcome is unknown, but the sequence number prevents a second
    /// application.
    pub(super) fn client_retry(&mut self, client: u64, token: u64, attempt: u64) {
        let random_member = self.any_member();
        let state = self.client(client);
        if state.outstanding.get(&token).is_some_and(|pending| pending.attempt == attempt) {
            state.leader = random_member;
            self.send_attempt(client, token);
        }
    }

    pub(super) fn handle_reply(&mut self, client: u64, token: u64, reply: SimReply) {
        let Some(pending) = self.client(client).outstanding.get(&token).cloned() else { return };
        match (reply, pending.request) {
            (SimReply::Refused { refusal, leader }, _) => {
                self.handle_refusal(client, token, pending.attempt, refusal, leader)
            }
            (SimReply::Read, SimRequest::Read) => {
                let state = self.client(client);
                state.outstanding.remove(&token);
                state.reads += 1;
            }
            (SimReply::Done { outcome }, SimRequest::Operation(request)) => {
                let state = self.client(client);
                state.outstanding.remove(&token);
                state.acknowledged += 1;
                match outcome {
                    Ok(reply) => state.apply_reply(&request, reply),
                    Err(Error::SessionExpired { session }) if state.session == Some(session) => {
                        state.forget_session();
                    }
                    Err(Error::BadSequence { .. }) => {
                        panic!("unexpected BadSequence for {:?} within its window", request.origin)
                    }
                    Err(_) => {}
                }
            }
            (SimReply::Read | SimReply::Done { .. }, _) => unreachable!("a reply matches its request"),
        }
    }

    fn handle_refusal(&mut self, client: u64, token: u64, attempt: u64, refusal: RaftRefusal, leader: u64) {
        let delay = self.rng.micros(REDIRECT.0, REDIRECT.1);
        if refusal == RaftRefusal::NotLeader {
            // Without a hint, try another member: a removed one never learns of a leader.
            self.client(client).leader = if leader == 0 { self.any_member() } else { leader };
        }
        // The timeout of this attempt is still scheduled. The first of the two events makes the other a no-op.
        self.schedule_after(delay, SimEvent::ClientRedirect { client, token, attempt });
    }

    pub(super) fn client_redirect(&mut self, client: u64, token: u64, attempt: u64) {
        if self.client(client).outstanding.get(&token).is_some_and(|pending| pending.attempt == attempt) {
            self.send_attempt(client, token);
        }
    }

    /// Adds a client after the faults have stopped, and returns its index.
    pub(super) fn fresh_client(&mut self) -> u64 {
        let client = self.clients.len() as u64;
        self.clients.push(SimClient::new());
        self.schedule_after(Duration::from_millis(1), SimEvent::ClientTurn { client });
        client
    }
}

fn request(origin: Option<CommandOrigin>, command: Command) -> Box<Request> {
    Box::new(Request {
        time: Timestamp::EPOCH,
        origin,
        command,
        principal: None,
        relay: None,
        encryption: None,
        precondition: None,
    })
}
