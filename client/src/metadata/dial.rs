//! Finds the leader or any member: chooses the next address and the backoff, and opens a stream.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use proto::v1::metadata_client::MetadataClient;
use proto::{LocalNamenode, MessageStream, v1};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::metadata::credentials::{self, NamenodeConnector};
use crate::metadata::other_server;

/// The maximum number of batches that are queued for the socket.
const OUTGOING_CAPACITY: usize = 8;
/// The time after a failure during which redirects to that address are ignored. It is still tried in its turn.
const FAILURE_PENALTY: Duration = Duration::from_secs(1);
/// The timeout of the first attempt at an address. It doubles with each failure, up to the configured timeout, so that
/// a hung member does not delay trying the others.
const INITIAL_DIAL_TIMEOUT: Duration = Duration::from_millis(400);
/// The initial and the maximum pause after all addresses have failed. It doubles with each round.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(25), Duration::from_millis(400));

/// The number of rounds during which members may still be applying the creation of a key.
const KEY_ROUNDS: u32 = 3;

/// The length above which an error message does not repeat a reason.
const LONG_REASON: usize = 80;

/// An open stream to a member that has accepted the handshake.
pub(super) struct NamenodeStream {
    pub(super) address: String,
    pub(super) to: mpsc::Sender<v1::OpBatch>,
    pub(super) from: MessageStream<v1::ReplyBatch>,
    pub(super) welcome: v1::Welcome,
    /// Keeps the connection of the stream open, if it has one.
    _client: Option<MetadataClient<Channel>>,
}

/// The reason why a stream could not be opened.
#[derive(Debug)]
pub(super) enum DialError {
    NotLeader {
        leader: String,
    },
    /// Another kind of server listens at the address, so retrying cannot help.
    WrongServer(String),
    /// This member and this client do not accept each other's keys.
    KeyMismatch(String),
    /// The key of this client is revoked or expired, which holds for every member.
    Revoked(String),
    Failed(String),
}

impl From<Status> for DialError {
    fn from(status: Status) -> Self {
        Self::Failed(status.message().to_owned())
    }
}

/// Formats an error and all its causes as one line.
pub(crate) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let message = error.to_string();
        if !text.ends_with(&message) {
            text = format!("{text}: {message}");
        }
        cause = error.source();
    }
    text
}

/// Makes one attempt to open a stream within `timeout`. Returns the address with the result.
pub(super) async fn dial(
    connector: NamenodeConnector,
    address: String,
    hello: v1::Hello,
    timeout: Duration,
) -> (String, Result<Box<NamenodeStream>, DialError>) {
    // The configuration may list the leader in this process under another name.
    let local_leader = connector.local().filter(|local| local.leader() == Some(local.member()));
    let address = local_leader.map_or(address, |local| local.address().to_owned());
    let attempt = open_stream(connector, address.clone(), hello);
    let outcome = match tokio::time::timeout(timeout, attempt).await {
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
    let mut stream = open_stream(connector, address, hello).await.ok()?;
    let ops = vec![v1::Op { tag: 1, sequence: 0, principal: None, kind: Some(op), relay: None, precondition: None }];
    stream.to.send(v1::OpBatch { hello: None, ops }).await.ok()?;
    loop {
        if let Some(reply) = stream.from.try_next().await.ok()??.replies.pop() {
            return reply.result;
        }
    }
}

async fn open_stream(
    connector: NamenodeConnector,
    address: String,
    hello: v1::Hello,
) -> Result<Box<NamenodeStream>, DialError> {
    if let Some(local) = connector.local().filter(|local| local.address() == address) {
        return open_local(local, hello).await;
    }
    let dial_error = |text: String| DialError::Failed(text);
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| dial_error(error_chain(&error)))?
        .tcp_nodelay(true)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(2 << 20);
    // A client that has connected before has the right addresses and a valid key.
    let is_first = hello.cluster.is_empty();
    let connect_result = connector.connect(&endpoint).await.map_err(|error| match credentials::refusal(&error) {
        Some(refusal) if error.is_key_invalid() => DialError::Revoked(format!("refuses this client: {refusal}")),
        Some(refusal) if is_first => DialError::KeyMismatch(format!("refuses this client: {refusal}")),
        _ => dial_error(error_chain(&error)),
    });
    let stream = match connect_result {
        Ok(channel) => open_remote(address.clone(), channel, hello).await,
        Err(error) => Err(error),
    };
    match stream {
        Err(DialError::Failed(reason)) if is_first => {
            let other = other_server::recognize(&address, connector.has_key()).await;
            Err(other.map_or(DialError::Failed(reason), |other| DialError::WrongServer(format!("is {other}"))))
        }
        stream => stream,
    }
}

async fn open_local(local: &dyn LocalNamenode, hello: v1::Hello) -> Result<Box<NamenodeStream>, DialError> {
    let (to, batches) = outgoing(hello);
    let mut from = local.stream(Box::pin(batches.map(Ok))).await?;
    let welcome = receive_welcome(&mut from).await?;
    Ok(Box::new(NamenodeStream { address: local.address().to_owned(), to, from, welcome, _client: None }))
}

async fn open_remote(address: String, channel: Channel, hello: v1::Hello) -> Result<Box<NamenodeStream>, DialError> {
    let (to, batches) = outgoing(hello);
    let mut client = MetadataClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE);
    let mut from: MessageStream<v1::ReplyBatch> = Box::pin(client.stream(batches).await?.into_inner());
    let welcome = receive_welcome(&mut from).await?;
    Ok(Box::new(NamenodeStream { address, to, from, welcome, _client: Some(client) }))
}

/// Returns the queue of a new stream, with `hello` as its first batch.
fn outgoing(hello: v1::Hello) -> (mpsc::Sender<v1::OpBatch>, ReceiverStream<v1::OpBatch>) {
    let (to, batches) = mpsc::channel(OUTGOING_CAPACITY);
    to.try_send(v1::OpBatch { hello: Some(hello), ops: Vec::new() }).expect("a new channel has capacity");
    (to, ReceiverStream::new(batches))
}

async fn receive_welcome(from: &mut MessageStream<v1::ReplyBatch>) -> Result<v1::Welcome, DialError> {
    match from.try_next().await? {
        Some(v1::ReplyBatch { not_leader: Some(not_leader), .. }) => {
            Err(DialError::NotLeader { leader: not_leader.leader })
        }
        Some(v1::ReplyBatch { welcome: Some(welcome), .. }) => Ok(welcome),
        Some(_) => Err(DialError::Failed("it did not reply to the handshake".to_owned())),
        None => Err(DialError::Failed("it closed the stream".to_owned())),
    }
}

/// Chooses the next address to try: the target of a redirect, or else each configured address in turn.
#[derive(Debug)]
pub(super) struct NamenodeSearch {
    addresses: Vec<String>,
    next: usize,
    redirect_target: Option<String>,
    failed: HashMap<String, AddressFailures>,
    /// The number of attempts since the last successful reply or pause.
    attempts: usize,
    pause: Duration,
    /// The number of rounds over all addresses since the last successful reply.
    rounds: u32,
    /// Each address with the reason for its last failure.
    reasons: Vec<(String, String)>,
    /// The addresses of servers that will never serve this client.
    rejecting_addresses: HashSet<String>,
    /// A member whose last reply reported no leader.
    leaderless_member: Option<String>,
}

#[derive(Debug)]
struct AddressFailures {
    last: Instant,
    /// The number of failed attempts to open a stream.
    attempts: u32,
}

impl NamenodeSearch {
    pub(super) fn new(addresses: Vec<String>) -> Self {
        Self {
            addresses,
            next: 0,
            redirect_target: None,
            failed: HashMap::new(),
            attempts: 0,
            pause: BACKOFF.0,
            rounds: 0,
            reasons: Vec::new(),
            rejecting_addresses: HashSet::new(),
            leaderless_member: None,
        }
    }

    /// Creates a search that starts at a random address, which spreads clients over the members.
    pub(super) fn with_random_start(addresses: Vec<String>) -> Self {
        let first = RandomState::new().build_hasher().finish() % addresses.len().max(1) as u64;
        Self { next: first as usize, ..Self::new(addresses) }
    }

    /// Returns the next address to try, and counts the attempt.
    pub(super) fn address(&mut self, now: Instant) -> String {
        self.attempts += 1;
        if let Some(redirect_target) = self.redirect_target.take() {
            return redirect_target;
        }
        let count = self.addresses.len();
        // During an election, skip hosts that have just failed: waiting for them would delay finding the new leader.
        if self.leaderless_member.is_some() {
            let is_usable = |index: &usize| !self.has_just_failed(&self.addresses[index % count], now);
            self.next = (self.next..self.next + count).find(is_usable).unwrap_or(self.next);
        }
        let address = self.addresses[self.next % count].clone();
        self.next += 1;
        address
    }

    fn has_just_failed(&self, address: &str, now: Instant) -> bool {
        self.failed.get(address).is_some_and(|failures| now.duration_since(failures.last) < FAILURE_PENALTY)
    }

    /// Returns the timeout of the next attempt at `address`, at most `max_timeout`.
    pub(super) fn dial_timeout(&self, address: &str, max_timeout: Duration) -> Duration {
        let attempts = self.failed.get(address).map_or(0, |failures| failures.attempts);
        (INITIAL_DIAL_TIMEOUT * (1 << attempts.min(10))).min(max_timeout)
    }

    /// Records that `address` redirects to `leader`, which is empty if the member knows no leader.
    pub(super) fn not_leader(&mut self, address: &str, leader: &str, now: Instant) {
        self.record_reason(
            address,
            if leader.is_empty() { "reports no leader".to_owned() } else { format!("points to {leader}") },
        );
        self.leaderless_member.take_if(|member| member == address);
        if leader.is_empty() {
            self.leaderless_member = Some(address.to_owned());
        } else if leader != address && !self.has_just_failed(leader, now) {
            self.redirect_target = Some(leader.to_owned());
        }
    }

    /// Records a failure of `address`.
    pub(super) fn failed(&mut self, address: &str, reason: String, now: Instant) {
        self.record_reason(address, reason);
        // There are normally few addresses. The cap guards against a member that sends bogus redirects.
        if self.failed.len() > 64 {
            self.failed.clear();
        }
        // The loss of a working stream does not count as a failed attempt.
        let is_attempt = self.attempts > 0 || self.rounds > 0;
        let failures = self.failed.entry(address.to_owned()).or_insert(AddressFailures { last: now, attempts: 0 });
        *failures = AddressFailures { last: now, attempts: failures.attempts.saturating_add(is_attempt.into()) };
        self.leaderless_member.take_if(|member| member == address);
    }

    /// Records a permanent failure of `address`.
    pub(super) fn record_rejection(&mut self, address: &str, reason: String, now: Instant) {
        self.failed(address, reason, now);
        self.rejecting_addresses.insert(address.to_owned());
    }

    /// Records a key mismatch at `address`. Once a majority has reported one for several rounds, members that are down
    /// count as rejecting too.
    pub(super) fn key_mismatch(&mut self, address: &str, reason: String, now: Instant) {
        self.record_rejection(address, reason, now);
        if self.rounds >= KEY_ROUNDS && 2 * self.rejecting_addresses.len() > self.addresses.len() {
            self.rejecting_addresses.extend(self.failed.keys().cloned());
        }
    }

    /// Records that `address` reported the key as invalid, so that no member will serve this client.
    pub(super) fn revoked(&mut self, address: &str, reason: String, now: Instant) {
        self.record_rejection(address, reason, now);
        self.rejecting_addresses.extend(self.addresses.iter().cloned());
    }

    /// Returns whether every configured address has failed permanently.
    pub(super) fn is_rejected_by_all(&self) -> bool {
        self.addresses.iter().all(|address| self.rejecting_addresses.contains(address))
    }

    /// Resets the failures and the backoff after a successful reply. The position in the address list is kept.
    pub(super) fn succeeded(&mut self) {
        self.attempts = 0;
        self.pause = BACKOFF.0;
        self.rounds = 0;
        self.reasons.clear();
        self.failed.clear();
        self.rejecting_addresses.clear();
        self.leaderless_member = None;
    }

    /// Returns the pause before the next attempt, which is zero until all addresses and one redirect have been tried.
    pub(super) fn pause(&mut self) -> Duration {
        if self.attempts <= self.addresses.len()
            && (self.redirect_target.is_some() || self.attempts < self.addresses.len())
        {
            return Duration::ZERO;
        }
        self.attempts = 0;
        self.rounds += 1;
        let pause = self.pause;
        self.pause = (pause * 2).min(BACKOFF.1);
        // Half of the pause is jitter, so that the clients of a lost leader do not reconnect simultaneously.
        let jitter = (RandomState::new().build_hasher().finish() >> 32) as u32;
        pause / 2 + (pause / 2).mul_f64(f64::from(jitter) / f64::from(u32::MAX))
    }

    /// Describes the last failure of each address, for an error message.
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

    fn record_reason(&mut self, address: &str, reason: String) {
        self.reasons.retain(|(recorded_address, _)| recorded_address != address);
        if self.reasons.len() < 16 {
            self.reasons.push((address.to_owned(), reason));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three_members() -> NamenodeSearch {
        NamenodeSearch::new(["a:1", "b:1", "c:1"].map(str::to_owned).to_vec())
    }

    #[test]
    fn redirect_is_followed_unless_target_just_failed() {
        let now = Instant::now();
        let mut search = three_members();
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
        let mut search = three_members();
        let reason = "refuses this client ".repeat(5);
        ["a:1", "b:1"].into_iter().for_each(|address| search.failed(address, reason.clone(), Instant::now()));
        assert_eq!(search.summary(), format!("a:1 {reason}, b:1 likewise"));
    }

    #[test]
    fn failed_leader_is_skipped_during_election() {
        let now = Instant::now();
        let mut search = three_members();
        search.failed("c:1", "is silent".to_owned(), now);
        for _ in 0..12 {
            let address = search.address(now);
            assert_ne!(address, "c:1");
            search.not_leader(&address, "", now);
            search.pause();
        }
        assert_eq!(search.address(now + FAILURE_PENALTY), "c:1");
        assert_eq!(search.dial_timeout("c:1", Duration::MAX), INITIAL_DIAL_TIMEOUT);
    }

    #[test]
    fn search_ends_when_all_addresses_reject_client() {
        let now = Instant::now();
        let mut search = three_members();
        for address in ["a:1", "b:1", "c:1"] {
            assert!(!search.is_rejected_by_all());
            search.record_rejection(address, "is the port of a datanode".to_owned(), now);
        }
        assert!(search.is_rejected_by_all());
        assert!(search.summary().starts_with("a:1 is the port of a datanode"), "{}", search.summary());
        search.succeeded();
        assert!(!search.is_rejected_by_all());
        search.revoked("b:1", "refuses this client".to_owned(), now);
        assert!(search.is_rejected_by_all(), "one report of a revoked key is enough");
    }

    #[test]
    fn key_refused_by_majority_ends_search() {
        let now = Instant::now();
        let mut search = three_members();
        while !search.is_rejected_by_all() {
            assert!(search.rounds <= KEY_ROUNDS, "the search must end within KEY_ROUNDS");
            match search.address(now).as_str() {
                "c:1" => search.failed("c:1", "is silent".to_owned(), now),
                address => search.key_mismatch(address, "refuses this client".to_owned(), now),
            }
            search.pause();
        }
        assert_eq!(search.rounds, KEY_ROUNDS);
    }

    #[test]
    fn dial_timeout_doubles_up_to_configured_limit() {
        let mut search = three_members();
        let limit = Duration::from_secs(1);
        let mut timeouts = Vec::new();
        for _ in 0..9 {
            let address = search.address(Instant::now());
            timeouts.push(search.dial_timeout(&address, limit));
            search.failed(&address, "no answer".to_owned(), Instant::now());
            search.pause();
        }
        assert_eq!(
            (timeouts[0], timeouts[2], timeouts[3], timeouts[6]),
            (INITIAL_DIAL_TIMEOUT, INITIAL_DIAL_TIMEOUT, 2 * INITIAL_DIAL_TIMEOUT, limit)
        );
        search.succeeded();
        assert_eq!(search.dial_timeout("a:1", limit), INITIAL_DIAL_TIMEOUT);
    }

    #[test]
    fn backoff_follows_each_round_and_is_bounded() {
        let mut search = three_members();
        let mut pauses = Vec::new();
        for _ in 0..60 {
            search.address(Instant::now());
            pauses.push(search.pause());
        }
        let nonzero: Vec<_> = pauses.iter().filter(|pause| !pause.is_zero()).collect();
        assert_eq!(nonzero.len(), 20);
        assert!(nonzero.iter().all(|pause| **pause <= BACKOFF.1));
        assert!(*nonzero[19] >= BACKOFF.1 / 2);
    }
}
