//! Finding the leader, or any member: which address to try next, how long to pause, and one attempt to open a stream.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use proto::v1;
use proto::v1::metadata_client::MetadataClient;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

use crate::metadata::credentials::{self, NamenodeConnector};
use crate::metadata::other_server;

/// Batches that wait for the socket.
const OUTGOING: usize = 8;
/// An address that just failed is not gone back to on a redirect; it is tried again in its turn.
const HELD_AGAINST: Duration = Duration::from_secs(1);
/// An attempt may take this long at first, doubled with each at the same address up to what is configured: a member that hangs does
/// not keep a client from the others.
const PATIENCE: Duration = Duration::from_millis(400);
/// The pause after all addresses were tried in vain, doubled each time.
const PAUSE: (Duration, Duration) = (Duration::from_millis(25), Duration::from_millis(400));

/// Rounds in which members may still be applying the creation of a key.
const KEY_ROUNDS: u32 = 3;

/// An error message does not repeat a reason that is longer than this.
const LONG_REASON: usize = 80;

/// An open stream to a member that says it leads.
#[derive(Debug)]
pub(super) struct Live {
    pub(super) address: String,
    pub(super) to: mpsc::Sender<v1::OpBatch>,
    pub(super) from: Streaming<v1::ReplyBatch>,
    pub(super) welcome: v1::Welcome,
    /// The stream ends with its connection, and that with this.
    _client: MetadataClient<Channel>,
}

/// Why an attempt did not give a stream.
#[derive(Debug)]
pub(super) enum DialError {
    NotLeader {
        leader: String,
    },
    /// Waiting does not help: another kind of server listens there.
    Hopeless(String),
    /// This member and this client do not accept each other's keys.
    KeyMismatch(String),
    /// The key of this client is over, for every member.
    Revoked(String),
    Failed(String),
}

/// A library error with all its causes, in one line.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.ends_with(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
    }
    text
}

/// One attempt, at most `patience` long.
pub(super) async fn dial(
    connector: NamenodeConnector,
    address: String,
    hello: v1::Hello,
    patience: Duration,
) -> (String, Result<Box<Live>, DialError>) {
    let attempt = attempt(connector, address.clone(), hello);
    let outcome = match tokio::time::timeout(patience, attempt).await {
        Ok(outcome) => outcome,
        Err(_) => Err(DialError::Failed("no answer".to_owned())),
    };
    (address, outcome)
}

/// Sends one operation on a new stream. Returns `None` if the member does not reply to it.
pub(super) async fn call_once(
    connector: NamenodeConnector,
    address: String,
    hello: v1::Hello,
    op: v1::op::Kind,
) -> Option<v1::reply::Result> {
    let mut live = attempt(connector, address, hello).await.ok()?;
    let ops = vec![v1::Op { tag: 1, sequence: 0, principal: None, kind: Some(op), relay: None }];
    live.to.send(v1::OpBatch { hello: None, ops }).await.ok()?;
    loop {
        if let Some(reply) = live.from.message().await.ok()??.replies.pop() {
            return reply.result;
        }
    }
}

async fn attempt(connector: NamenodeConnector, address: String, hello: v1::Hello) -> Result<Box<Live>, DialError> {
    let failed = |text: String| DialError::Failed(text);
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| failed(chain(&error)))?
        .tcp_nodelay(true)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(2 << 20);
    // A client that knows its cluster had the right addresses and a key.
    let is_first = hello.cluster.is_empty();
    let connected = connector.connect(&endpoint).await.map_err(|error| match credentials::refusal(&error) {
        Some(refusal) if credentials::is_over(refusal) => DialError::Revoked(format!("refuses this client: {refusal}")),
        Some(refusal) if is_first => DialError::KeyMismatch(format!("refuses this client: {refusal}")),
        _ => failed(chain(&error)),
    });
    let greeted = match connected {
        Ok(channel) => greet(address.clone(), channel, hello).await,
        Err(error) => Err(error),
    };
    match greeted {
        Err(DialError::Failed(reason)) if is_first => {
            let other = other_server::recognize(&address, connector.has_key()).await;
            Err(other.map_or(DialError::Failed(reason), |other| DialError::Hopeless(format!("is {other}"))))
        }
        greeted => greeted,
    }
}

async fn greet(address: String, channel: Channel, hello: v1::Hello) -> Result<Box<Live>, DialError> {
    let failed = |text: String| DialError::Failed(text);
    let (to, batches) = mpsc::channel(OUTGOING);
    to.try_send(v1::OpBatch { hello: Some(hello), ops: Vec::new() }).expect("a fresh channel has room");
    let mut client = MetadataClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE);
    let stream =
        client.stream(ReceiverStream::new(batches)).await.map_err(|status| failed(status.message().to_owned()))?;
    let mut from = stream.into_inner();
    match from.message().await {
        Ok(Some(v1::ReplyBatch { not_leader: Some(not_leader), .. })) => {
            Err(DialError::NotLeader { leader: not_leader.leader })
        }
        Ok(Some(v1::ReplyBatch { welcome: Some(welcome), .. })) => {
            Ok(Box::new(Live { address, to, from, welcome, _client: client }))
        }
        Ok(Some(_)) => Err(failed("it did not reply to the handshake".to_owned())),
        Ok(None) => Err(failed("it closed the stream".to_owned())),
        Err(status) => Err(failed(status.message().to_owned())),
    }
}

/// Chooses the next address: the one a member points to, else each configured one in turn.
#[derive(Debug)]
pub(super) struct Search {
    addresses: Vec<String>,
    next: usize,
    hint: Option<String>,
    failed: HashMap<String, Failures>,
    /// Attempts since a stream last answered an operation, and since the last pause.
    attempts: usize,
    pause: Duration,
    /// How often all addresses were tried since then.
    rounds: u32,
    /// Why each address was of no use when it was last tried.
    reasons: Vec<(String, String)>,
    /// Addresses of servers that will never serve this client.
    hopeless: HashSet<String>,
    /// A member whose last answer was that it knows no leader.
    electing: Option<String>,
}

#[derive(Debug)]
struct Failures {
    last: Instant,
    /// Attempts to open a stream that failed.
    attempts: u32,
}

impl Search {
    pub(super) fn new(addresses: Vec<String>) -> Self {
        Self {
            addresses,
            next: 0,
            hint: None,
            failed: HashMap::new(),
            attempts: 0,
            pause: PAUSE.0,
            rounds: 0,
            reasons: Vec::new(),
            hopeless: HashSet::new(),
            electing: None,
        }
    }

    /// The same, from any address on, so that clients are spread over all.
    pub(super) fn beginning_anywhere(addresses: Vec<String>) -> Self {
        let first = RandomState::new().build_hasher().finish() % addresses.len().max(1) as u64;
        Self { next: first as usize, ..Self::new(addresses) }
    }

    /// The address to try now.
    pub(super) fn address(&mut self, now: Instant) -> String {
        self.attempts += 1;
        if let Some(hint) = self.hint.take() {
            return hint;
        }
        let count = self.addresses.len();
        // Who waits for a lost host during an election misses its result.
        if self.electing.is_some() {
            let is_well = |at: &usize| !self.has_just_failed(&self.addresses[at % count], now);
            self.next = (self.next..self.next + count).find(is_well).unwrap_or(self.next);
        }
        let address = self.addresses[self.next % count].clone();
        self.next += 1;
        address
    }

    fn has_just_failed(&self, address: &str, now: Instant) -> bool {
        self.failed.get(address).is_some_and(|failed| now.duration_since(failed.last) < HELD_AGAINST)
    }

    /// How long an attempt at `address` may take, of at most `configured`.
    pub(super) fn patience(&self, address: &str, configured: Duration) -> Duration {
        let attempts = self.failed.get(address).map_or(0, |failed| failed.attempts);
        (PATIENCE * (1 << attempts.min(10))).min(configured)
    }

    /// Notes that `address` does not lead and points to `leader` (empty if it knows none).
    pub(super) fn not_leader(&mut self, address: &str, leader: &str, now: Instant) {
        self.note(
            address,
            if leader.is_empty() { "reports no leader".to_owned() } else { format!("points to {leader}") },
        );
        self.electing.take_if(|member| member == address);
        if leader.is_empty() {
            self.electing = Some(address.to_owned());
        } else if leader != address && !self.has_just_failed(leader, now) {
            self.hint = Some(leader.to_owned());
        }
    }

    /// Notes that `address` failed.
    pub(super) fn failed(&mut self, address: &str, reason: String, now: Instant) {
        self.note(address, reason);
        // Addresses come from the configuration and from members: few; the cap is against a lying one.
        if self.failed.len() > 64 {
            self.failed.clear();
        }
        // The loss of a stream that has answered is no attempt.
        let is_attempt = self.attempts > 0 || self.rounds > 0;
        let failures = self.failed.entry(address.to_owned()).or_insert(Failures { last: now, attempts: 0 });
        *failures = Failures { last: now, attempts: failures.attempts.saturating_add(is_attempt.into()) };
        self.electing.take_if(|member| member == address);
    }

    /// Notes that no patience helps at `address`.
    pub(super) fn hopeless(&mut self, address: &str, reason: String, now: Instant) {
        self.failed(address, reason, now);
        self.hopeless.insert(address.to_owned());
    }

    /// Notes that the keys do not fit at `address`. Once a majority has said so for some rounds, members that are down are not waited for.
    pub(super) fn key_mismatch(&mut self, address: &str, reason: String, now: Instant) {
        self.hopeless(address, reason, now);
        if self.rounds >= KEY_ROUNDS && 2 * self.hopeless.len() > self.addresses.len() {
            self.hopeless.extend(self.failed.keys().cloned());
        }
    }

    /// Notes that no member will serve this client, as `address` has told it.
    pub(super) fn revoked(&mut self, address: &str, reason: String, now: Instant) {
        self.hopeless(address, reason, now);
        self.hopeless.extend(self.addresses.iter().cloned());
    }

    /// Whether no configured address will ever serve this client.
    pub(super) fn is_hopeless(&self) -> bool {
        self.addresses.iter().all(|address| self.hopeless.contains(address))
    }

    /// Notes that a stream answers: the next search starts afresh, at the same place.
    pub(super) fn succeeded(&mut self) {
        self.attempts = 0;
        self.pause = PAUSE.0;
        self.rounds = 0;
        self.reasons.clear();
        self.failed.clear();
        self.hopeless.clear();
        self.electing = None;
    }

    /// How long to wait before the next attempt: not at all, until all addresses (and a redirect) were tried.
    pub(super) fn pause(&mut self) -> Duration {
        if self.attempts <= self.addresses.len() && (self.hint.is_some() || self.attempts < self.addresses.len()) {
            return Duration::ZERO;
        }
        self.attempts = 0;
        self.rounds += 1;
        let pause = self.pause;
        self.pause = (pause * 2).min(PAUSE.1);
        // Half of it is random, so that the clients of a lost leader do not come back in step.
        let share = (RandomState::new().build_hasher().finish() >> 32) as u32;
        pause / 2 + (pause / 2).mul_f64(f64::from(share) / f64::from(u32::MAX))
    }

    /// For an error: each address and why it was of no use.
    pub(super) fn summary(&self) -> String {
        if self.reasons.is_empty() {
            return "connected, but no operation was answered".to_owned();
        }
        let describe = |(index, (address, reason)): (usize, &(String, String))| {
            let is_repeated = index > 0 && self.reasons[index - 1].1 == *reason && reason.len() > LONG_REASON;
            format!("{address} {}", if is_repeated { "likewise" } else { reason })
        };
        self.reasons.iter().enumerate().map(describe).collect::<Vec<_>>().join(", ")
    }

    fn note(&mut self, address: &str, reason: String) {
        self.reasons.retain(|(known, _)| known != address);
        if self.reasons.len() < 16 {
            self.reasons.push((address.to_owned(), reason));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Search {
        Search::new(["a:1", "b:1", "c:1"].map(str::to_owned).to_vec())
    }

    #[test]
    fn a_redirect_is_followed_unless_its_target_just_failed() {
        let now = Instant::now();
        let mut search = three();
        assert_eq!(search.address(now), "a:1");
        search.not_leader("a:1", "c:1", now);
        assert_eq!(search.address(now), "c:1");
        search.failed("c:1", "is silent".to_owned(), now);
        assert_eq!(search.address(now), "b:1");
        search.not_leader("b:1", "c:1", now);
        assert_ne!(search.address(now), "b:1");
        assert_eq!(search.summary(), "a:1 points to c:1, c:1 is silent, b:1 points to c:1");
    }

    #[test]
    fn long_reason_is_stated_once() {
        let mut search = three();
        let reason = "refuses this client ".repeat(5);
        ["a:1", "b:1"].into_iter().for_each(|address| search.failed(address, reason.clone(), Instant::now()));
        assert_eq!(search.summary(), format!("a:1 {reason}, b:1 likewise"));
    }

    #[test]
    fn during_an_election_a_lost_leader_is_tried_seldom_and_briefly() {
        let now = Instant::now();
        let mut search = three();
        search.failed("c:1", "is silent".to_owned(), now);
        for _ in 0..12 {
            let address = search.address(now);
            assert_ne!(address, "c:1");
            search.not_leader(&address, "", now);
            search.pause();
        }
        assert_eq!(search.address(now + HELD_AGAINST), "c:1");
        assert_eq!(search.patience("c:1", Duration::MAX), PATIENCE);
    }

    #[test]
    fn a_search_is_hopeless_when_every_address_is() {
        let now = Instant::now();
        let mut search = three();
        for address in ["a:1", "b:1", "c:1"] {
            assert!(!search.is_hopeless());
            search.hopeless(address, "is the port of a datanode".to_owned(), now);
        }
        assert!(search.is_hopeless());
        assert!(search.summary().starts_with("a:1 is the port of a datanode"), "{}", search.summary());
        search.succeeded();
        assert!(!search.is_hopeless());
        search.revoked("b:1", "refuses this client".to_owned(), now);
        assert!(search.is_hopeless(), "one that knows is enough");
    }

    #[test]
    fn a_key_that_most_members_refuse_does_not_wait_for_one_that_is_down() {
        let now = Instant::now();
        let mut search = three();
        while !search.is_hopeless() {
            assert!(search.rounds <= KEY_ROUNDS, "it still waits");
            match search.address(now).as_str() {
                "c:1" => search.failed("c:1", "is silent".to_owned(), now),
                address => search.key_mismatch(address, "refuses this client".to_owned(), now),
            }
            search.pause();
        }
        assert_eq!(search.rounds, KEY_ROUNDS);
    }

    #[test]
    fn patience_grows_with_each_round_up_to_what_is_configured() {
        let mut search = three();
        let most = Duration::from_secs(1);
        let mut seen = Vec::new();
        for _ in 0..9 {
            let address = search.address(Instant::now());
            seen.push(search.patience(&address, most));
            search.failed(&address, "no answer".to_owned(), Instant::now());
            search.pause();
        }
        assert_eq!((seen[0], seen[2], seen[3], seen[6]), (PATIENCE, PATIENCE, 2 * PATIENCE, most));
        search.succeeded();
        assert_eq!(search.patience("a:1", most), PATIENCE);
    }

    #[test]
    fn a_pause_comes_after_each_round_and_grows_to_a_bound() {
        let mut search = three();
        let mut pauses = Vec::new();
        for _ in 0..60 {
            search.address(Instant::now());
            pauses.push(search.pause());
        }
        let real: Vec<_> = pauses.iter().filter(|pause| !pause.is_zero()).collect();
        assert_eq!(real.len(), 20);
        assert!(real.iter().all(|pause| **pause <= PAUSE.1));
        assert!(*real[19] >= PAUSE.1 / 2);
    }
}
