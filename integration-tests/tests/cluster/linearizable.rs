//! Concurrent operations on a few keys must be linearizable while leaders are killed, suspended and replaced.
//!
//! `ASHLAR_LINEARIZABLE_SECONDS` extends the run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::objects::{Condition, PutOptions};
use client::{Client, Config, CreateOptions, Error, ReadFrom};
use integration_tests::linearizability::{RegisterAction, RegisterOperation, RegisterOutcome, RegisterValue, check};
use integration_tests::{ClusterOptions, Pattern, SearchEnd, TestCluster, test_seed, until};
use types::{Code, ErrorKind, Path};

use crate::erasure_coding::ScrapedMetrics;

/// The number of clients with the default timeout, which must never see an error.
const NORMAL_CLIENTS: usize = 5;
/// The number of clients with a short timeout, whose operations may have unknown outcomes.
const SHORT_TIMEOUT_CLIENTS: usize = 3;
const SHORT_TIMEOUT: Duration = Duration::from_millis(500);

/// The number of keys for inline files, for files with blocks, and for objects.
const KEY_COUNTS: [(WritePath, usize); 3] = [(WritePath::Inline, 5), (WritePath::Block, 2), (WritePath::Object, 3)];
const BUCKET: &str = "bucket";
const NAMENODES: [&str; 3] = ["nn1", "nn2", "nn3"];

/// The default number of faults: one of each kind, and a suspension of the leader that the transfer has chosen.
const FAULTS: u64 = 5;
const PAUSE: Duration = Duration::from_millis(3500);
/// The number of replies required during each fault, and again after it.
const REPLIES_PER_PHASE: u64 = 100;
/// The number of replies that the test awaits for each client.
const MIN_REPLIES: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WritePath {
    Inline,
    Block,
    Object,
}

#[derive(Debug, Clone)]
struct RegisterKey {
    path: WritePath,
    name: String,
}

impl RegisterKey {
    fn all() -> Vec<Self> {
        let keys_of = |(path, count)| (0..count).map(move |index| Self { path, name: format!("{path:?}-{index}") });
        KEY_COUNTS.into_iter().flat_map(keys_of).collect()
    }

    fn path(&self) -> Result<Path> {
        Ok(Path::parse(format!("/{}", self.name).as_bytes())?)
    }

    fn content(&self, value: RegisterValue, inline_max: u64) -> Bytes {
        let padding = if self.path == WritePath::Block { inline_max as usize + 1 } else { 0 };
        format!("{:020}{:padding$}", value.0, "").into()
    }

    async fn execute(&self, client: &Client, action: RegisterAction) -> Result<RegisterOutcome, ActionError> {
        match self.path {
            WritePath::Inline | WritePath::Block => self.execute_on_file(client, action).await,
            WritePath::Object => self.execute_on_object(client, action).await,
        }
    }

    async fn execute_on_file(&self, client: &Client, action: RegisterAction) -> Result<RegisterOutcome, ActionError> {
        let path = &self.path()?;
        let inline_max = client.defaults().inline_max.get();
        let put = async |value, overwrite| {
            let options = CreateOptions { overwrite, ..CreateOptions::default() };
            client.put(path, self.content(value, inline_max), options).await.map(drop)
        };
        match action {
            RegisterAction::Create(value) => outcome(put(value, false).await, &[Code::Exists]),
            RegisterAction::Put(value) => outcome(put(value, true).await, &[]),
            RegisterAction::Delete => outcome(client.delete(path, false).await, &[Code::NotFound]),
            RegisterAction::Replace { .. } | RegisterAction::Remove => {
                Err(anyhow::anyhow!("files do not support {action:?}").into())
            }
            RegisterAction::Read => {
                let mut reader = match client.open(path).await {
                    Ok(reader) => reader,
                    Err(error) if error.code() == Code::NotFound => return Ok(RegisterOutcome::Found(None)),
                    Err(error) => return Err(error.into()),
                };
                let mut content = Vec::new();
                while let Some(chunk) = reader.next_chunk().await? {
                    content.extend_from_slice(&chunk);
                }
                Ok(self.decode_read(&content, inline_max)?)
            }
        }
    }

    async fn execute_on_object(&self, client: &Client, action: RegisterAction) -> Result<RegisterOutcome, ActionError> {
        let objects = client.objects();
        let key = self.name.as_bytes();
        let put = async |value: RegisterValue, condition| {
            let options = PutOptions { etag: Some(value.0.to_string()), condition, ..PutOptions::default() };
            objects.put(BUCKET, key, self.content(value, 0), options).await.map(drop)
        };
        match action {
            RegisterAction::Create(value) => {
                outcome(put(value, Some(Condition::Absent)).await, &[Code::PreconditionFailed])
            }
            RegisterAction::Put(value) => outcome(put(value, None).await, &[]),
            RegisterAction::Replace { expected, with } => {
                let matches = Condition::Matches(vec![expected.0.to_string()]);
                // `NotFound` means that there is no object to compare with.
                outcome(put(with, Some(matches)).await, &[Code::PreconditionFailed, Code::NotFound])
            }
            RegisterAction::Remove => outcome(objects.delete(BUCKET, key, None).await, &[]),
            RegisterAction::Delete => Err(anyhow::anyhow!("objects do not support {action:?}").into()),
            RegisterAction::Read => {
                let mut reader = match objects.open(BUCKET, key).await {
                    Ok(reader) => reader,
                    Err(error) if error.code() == Code::NotFound => return Ok(RegisterOutcome::Found(None)),
                    Err(error) => return Err(error.into()),
                };
                let content = reader.next_chunk().await?.unwrap_or_default();
                Ok(self.decode_read(&content, 0)?)
            }
        }
    }

    /// Decodes the content of a read. Fails if it is torn.
    fn decode_read(&self, content: &[u8], inline_max: u64) -> Result<RegisterOutcome> {
        let text = std::str::from_utf8(content)?;
        let value = RegisterValue(text.trim_end().parse().with_context(|| format!("{} holds {text:?}", self.name))?);
        ensure!(content == self.content(value, inline_max), "{} is torn: {text:?}", self.name);
        Ok(RegisterOutcome::Found(Some(value)))
    }
}

/// An operation without a reply, or a fatal error of the test.
#[derive(Debug)]
enum ActionError {
    NoReply(Error),
    Fatal(anyhow::Error),
}

impl From<Error> for ActionError {
    fn from(error: Error) -> Self {
        Self::NoReply(error)
    }
}

impl From<anyhow::Error> for ActionError {
    fn from(error: anyhow::Error) -> Self {
        Self::Fatal(error)
    }
}

fn outcome(result: Result<(), Error>, refusal_codes: &[Code]) -> Result<RegisterOutcome, ActionError> {
    match result {
        Ok(()) => Ok(RegisterOutcome::Done),
        Err(error) if refusal_codes.contains(&error.code()) => Ok(RegisterOutcome::Refused),
        Err(error) => Err(error.into()),
    }
}

/// The state that the clients share with the fault injector.
#[derive(Debug)]
pub(crate) struct RunProgress {
    pub(crate) seed: u64,
    pub(crate) start: Instant,
    pub(crate) replies: AtomicU64,
    /// The number of clients that have [`MIN_REPLIES`].
    served_clients: AtomicUsize,
    pub(crate) is_over: AtomicBool,
}

impl RunProgress {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            seed: test_seed(),
            start: Instant::now(),
            replies: AtomicU64::new(0),
            served_clients: AtomicUsize::new(0),
            is_over: AtomicBool::new(false),
        })
    }
}

struct RegisterClient {
    id: usize,
    client: Client,
    run: Arc<RunProgress>,
    /// The last value that this worker observed for each key.
    last_values: BTreeMap<String, RegisterValue>,
    write_count: u64,
    history: Vec<RegisterOperation>,
}

impl RegisterClient {
    fn new(id: usize, client: Client, run: Arc<RunProgress>) -> Self {
        Self { id, client, run, last_values: BTreeMap::new(), write_count: 0, history: Vec::new() }
    }

    fn has_default_timeout(&self) -> bool {
        self.id < NORMAL_CLIENTS
    }

    async fn work(mut self) -> Result<Vec<RegisterOperation>> {
        let keys = RegisterKey::all();
        let rng = Pattern((self.run.seed << 32) + self.id as u64);
        let mut rolls = (0_u64..).map(|index| {
            let bytes = rng.bytes(index * 8, 8);
            u64::from_le_bytes(bytes[..].try_into().expect("eight bytes"))
        });
        let mut roll = move |bound: u64| rolls.next().expect("the iterator is infinite") % bound;
        let mut is_served = false;
        while !self.run.is_over.load(Ordering::Relaxed) {
            let key = &keys[roll(keys.len() as u64) as usize];
            let action = self.choose(key, roll(10));
            self.execute(key, action).await?;
            if !is_served && reply_count(&self.history) >= MIN_REPLIES {
                is_served = true;
                self.run.served_clients.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(self.history)
    }

    fn choose(&mut self, key: &RegisterKey, roll: u64) -> RegisterAction {
        self.write_count += 1;
        let value = RegisterValue(self.id as u64 * 1_000_000_000 + self.write_count);
        match (roll, self.last_values.get(&key.name)) {
            (0, _) if key.path == WritePath::Object => RegisterAction::Remove,
            (0, _) => RegisterAction::Delete,
            (1..=2, _) => RegisterAction::Create(value),
            (3, _) => RegisterAction::Put(value),
            (4..=5, Some(expected)) if key.path == WritePath::Object => {
                RegisterAction::Replace { expected: *expected, with: value }
            }
            _ => RegisterAction::Read,
        }
    }

    async fn execute(&mut self, key: &RegisterKey, action: RegisterAction) -> Result<()> {
        let called = self.run.start.elapsed();
        let result = key.execute(&self.client, action).await;
        let answered = self.run.start.elapsed();
        let outcome = match result {
            Ok(outcome) => {
                self.run.replies.fetch_add(1, Ordering::Relaxed);
                outcome
            }
            Err(ActionError::Fatal(error)) => return Err(error),
            Err(ActionError::NoReply(error)) => {
                let is_expected = !self.has_default_timeout() && matches!(error.kind(), ErrorKind::Retry);
                ensure!(is_expected, "client {} at {called:?}..{answered:?}, {action:?}: {error:?}", self.id);
                RegisterOutcome::Unknown
            }
        };
        let current_value = match outcome {
            RegisterOutcome::Found(value) => value,
            RegisterOutcome::Done => action.written(),
            RegisterOutcome::Refused | RegisterOutcome::Failed | RegisterOutcome::Unknown => None,
        };
        if let Some(value) = current_value {
            self.last_values.insert(key.name.clone(), value);
        }
        let key = key.name.clone();
        let client = self.id;
        self.history.push(RegisterOperation { key, client, action, outcome, called, answered });
        Ok(())
    }
}

async fn wait_for_progress(run: &RunProgress, phase: &str) -> Result<()> {
    let initial_replies = run.replies.load(Ordering::Relaxed);
    let description = format!("clients get replies {phase}");
    until(&description, async || {
        // Stop waiting if a client has failed. Its error is reported when it is joined.
        let is_over = run.is_over.load(Ordering::Relaxed);
        Ok(is_over || run.replies.load(Ordering::Relaxed) >= initial_replies + REPLIES_PER_PHASE)
    })
    .await
}

/// Suspends the leader, suspends a follower, kills the leader and transfers leadership in turn, at least once each.
pub(crate) async fn inject_faults(cluster: &mut TestCluster, run: &RunProgress) -> Result<()> {
    let end = SearchEnd::from_env("ASHLAR_LINEARIZABLE_SECONDS", FAULTS)?;
    let mut has_direct_queries = false;
    wait_for_progress(run, "before the first fault").await?;
    for round in 0.. {
        if round >= 4 && end.is_reached(round) {
            break;
        }
        has_direct_queries |= ScrapedMetrics::scrape(cluster).await?.get("direct_queries_total") > 0;
        let leader = cluster.leader().await?;
        match round % 4 {
            0 => {
                cluster.pause(&leader)?;
                // The pause is long enough for the leader's lease to expire without its knowledge.
                let (result, ()) =
                    tokio::join!(wait_for_progress(run, "while the leader is stopped"), tokio::time::sleep(PAUSE));
                result?;
                cluster.resume(&leader)?;
            }
            1 => {
                // Clients also read from followers, and this one has a stale state when it resumes.
                let follower = NAMENODES.into_iter().find(|name| *name != leader).context("no follower")?;
                cluster.pause(follower)?;
                let (result, ()) =
                    tokio::join!(wait_for_progress(run, "while a follower is stopped"), tokio::time::sleep(PAUSE));
                result?;
                cluster.resume(follower)?;
            }
            2 => {
                cluster.kill(&leader)?;
                wait_for_progress(run, "while the leader is dead").await?;
                cluster.spawn(&leader)?;
            }
            _ => {
                // Let the leader choose the target, because one follower may still be catching up.
                let transfer = cluster.ashlar_raw(&["admin", "raft", "transfer"]);
                ensure!(transfer.status.success(), "{}", String::from_utf8_lossy(&transfer.stderr));
            }
        }
        wait_for_progress(run, "afterwards").await?;
    }
    ensure!(has_direct_queries, "no leader answered a query without its Raft thread");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn history_is_linearizable_under_leader_faults() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let setup_client = cluster.client().await?;
    setup_client.objects().create_bucket(BUCKET, &Path::parse(b"/objects")?, 0o755).await?;
    let namenodes: Vec<String> = NAMENODES.into_iter().map(|name| cluster.address(name)).collect::<Result<_>>()?;

    let run = RunProgress::new();
    let mut workers = Vec::new();
    for id in 0..NORMAL_CLIENTS + SHORT_TIMEOUT_CLIENTS {
        let op_timeout = if id < NORMAL_CLIENTS { Config::default().op_timeout } else { SHORT_TIMEOUT };
        let read_from = if id % 2 == 0 { ReadFrom::Any } else { ReadFrom::Leader };
        let config = Config { namenodes: namenodes.clone(), op_timeout, read_from, ..Config::default() };
        let worker = RegisterClient::new(id, Client::connect(config).await?, run.clone());
        let run = run.clone();
        workers.push(tokio::spawn(async move {
            let result = worker.work().await;
            run.is_over.store(true, Ordering::Relaxed);
            result
        }));
    }
    let fault_result = inject_faults(&mut cluster, &run).await;
    let all_served = until("every client has enough replies", async || {
        let has_failed = fault_result.is_err() || run.is_over.load(Ordering::Relaxed);
        Ok(has_failed || run.served_clients.load(Ordering::Relaxed) == workers.len())
    })
    .await;
    run.is_over.store(true, Ordering::Relaxed);
    let mut history = Vec::new();
    for worker in workers {
        history.extend(worker.await??);
    }
    fault_result?;
    all_served?;

    // Read every key once more, to detect lost writes.
    let mut reader = RegisterClient::new(0, setup_client, run);
    for key in RegisterKey::all() {
        reader.execute(&key, RegisterAction::Read).await?;
    }
    history.extend(reader.history);
    ensure_variety(&history)?;
    check(history)?;
    cluster.finish(&[]).await
}

fn reply_count(history: &[RegisterOperation]) -> usize {
    history.iter().filter(|operation| operation.outcome != RegisterOutcome::Unknown).count()
}

/// Checks that the history covers each kind of operation, both successful and refused.
fn ensure_variety(history: &[RegisterOperation]) -> Result<()> {
    let count = |has_action: fn(RegisterAction) -> bool, outcome: fn(RegisterOutcome) -> bool| {
        history.iter().filter(|operation| has_action(operation.action) && outcome(operation.outcome)).count()
    };
    let is_done = |outcome| outcome == RegisterOutcome::Done;
    let is_refused = |outcome| outcome == RegisterOutcome::Refused;
    let is_found = |outcome| matches!(outcome, RegisterOutcome::Found(Some(_)));
    let counts = [
        ("found", count(|action| action == RegisterAction::Read, is_found)),
        (
            "not found",
            count(|action| action == RegisterAction::Read, |outcome| outcome == RegisterOutcome::Found(None)),
        ),
        ("put", count(|action| matches!(action, RegisterAction::Put(_)), is_done)),
        ("created", count(|action| matches!(action, RegisterAction::Create(_)), is_done)),
        ("not created", count(|action| matches!(action, RegisterAction::Create(_)), is_refused)),
        ("deleted", count(|action| action == RegisterAction::Delete, is_done)),
        ("removed", count(|action| action == RegisterAction::Remove, is_done)),
        ("not deleted", count(|action| action == RegisterAction::Delete, is_refused)),
        ("replaced", count(|action| matches!(action, RegisterAction::Replace { .. }), is_done)),
        ("not replaced", count(|action| matches!(action, RegisterAction::Replace { .. }), is_refused)),
    ];
    ensure!(
        counts.iter().all(|(_, count)| *count > 0),
        "some outcomes never occurred in {} operations: {counts:?}",
        history.len()
    );
    Ok(())
}
