use std::path::Path;
use std::sync::mpsc;

use namespace::command::{Command, Noop, OpenSession, Request};
use namespace::row::NodeRow;
use types::ByteSize;

use super::*;
use crate::clock::system_time;
use crate::member::roster::LocalMember;

struct NoopObserver;

impl StateObserver for NoopObserver {
    fn classes_changed(&mut self, _: namespace::class::ClassTable) {}
    fn snapshot_installed(&mut self, _: namespace::named_key::NamedKeyTable) {}
    fn storing(&mut self, _: &[RowWrite]) -> Result<(), ViewError> {
        Ok(())
    }
    fn nodes_changed(&mut self, _: Vec<NodeRow>, _: Vec<namespace::query::KeyedNode>, _: BTreeSet<StorageId>) {}
    fn keys_changed(&mut self, _: Vec<namespace::token_key::TokenKey>) {}
    fn stored(&mut self, _: &[RowWrite]) -> Result<(), ViewError> {
        Ok(())
    }
    fn garbage_added(&mut self) {}
    fn locks_released(&mut self, _: InodeId) {}
    fn membership_changed(&mut self, _: &Group) {}
    fn is_watched(&self) -> bool {
        false
    }
    fn watches(&self, _: InodeId) -> bool {
        false
    }
    fn changed(&mut self, _: Option<SessionId>, _: Vec<namespace::changes::InodeChange>) {}
    fn under_replicated(&mut self, _: BlockId) {}
}

const TIMEOUT: Duration = Duration::from_secs(20);

fn request(command: Command) -> Request {
    Request {
        time: system_time(),
        origin: None,
        command,
        principal: None,
        relay: None,
        encryption: None,
        precondition: None,
    }
}

pub(super) struct RaftFixture {
    pub(super) raft: RaftThreads,
    pub(super) progress: Arc<RaftProgress>,
}

impl RaftFixture {
    pub(super) fn start(dir: &Path, voters: Vec<u64>) -> Result<Self, RaftError> {
        Self::with_truncation(dir, voters, u64::MAX / 2)
    }

    fn with_truncation(dir: &Path, voters: Vec<u64>, truncate_entries: u64) -> Result<Self, RaftError> {
        let store = Arc::new(StateStore::open(&dir.join("state"), ByteSize::mib(8))?);
        let progress = Arc::new(RaftProgress::default());
        let inbox = Inbox::new(&Arc::default());
        let (outbox, _) = Outbox::new(inbox.sender(), Default::default());
        let config = RaftMemberConfig {
            cluster: ClusterId::from_bytes([1; 16]),
            node: 1,
            founders: Group::of(&voters),
            first_level: ClusterLevel::HIGHEST,
            tick: Duration::from_millis(5),
            flush_interval: Duration::from_millis(50),
            flush_log: u64::MAX,
            truncate_entries,
            log_keep: u64::MAX,
        };
        let exports = SnapshotExports::new();
        let fetches = watch::Sender::new(None);
        let local = LocalMember {
            cluster: ClusterId::from_bytes([1; 16]),
            node: 1,
            disk: None,
            instance: 1,
            address: "127.0.0.1:1".parse().expect("an address"),
        };
        let roster = Arc::new(Roster::new(local, vec![], Group::default()));
        let quarantine = Quarantine::new(dir, &FailureReporter::new());
        let stall_timeouts = StallTimeouts { hand_over: TIMEOUT, abort: TIMEOUT };
        let outbox = Arc::new(outbox);
        let dependencies = RaftDependencies {
            store,
            progress: progress.clone(),
            inbox,
            outbox,
            exports,
            fetches,
            stall_timeouts,
            roster,
            quarantine,
            wall_clock: Arc::default(),
            metrics: Arc::default(),
        };
        let member_dir = MemberDirectory::new(dir);
        let log = open_log(&member_dir)?;
        let raft = RaftThreads::start(&member_dir, log, config, dependencies, NoopObserver, &FailureReporter::new())?;
        Ok(Self { raft, progress })
    }

    fn propose(&self, commands: usize) -> Result<ProposalResults, RaftRefusal> {
        let (sender, receiver) = mpsc::channel();
        let request = request(Noop.into());
        let requests = EntryRequests::split(vec![request; commands]).pop().expect("there is a command");
        self.raft.handle().propose(requests, Box::new(move |result| drop(sender.send(result))));
        receiver.recv_timeout(TIMEOUT).expect("the proposal completes")
    }

    fn read(&self) -> Result<u64, RaftRefusal> {
        let (sender, receiver) = mpsc::channel();
        self.raft.handle().read(Box::new(move |result| sender.send(result).expect("the receiver is alive")));
        receiver.recv_timeout(TIMEOUT).expect("the read completes")
    }

    fn wait_until_serving(&self) {
        wait_until("the member leads", || self.raft.handle().leadership().serving);
    }

    /// Runs `action` within a step of the log thread, which then also takes the inputs that `action` sends. That thread gets inputs only
    /// for a moment after a write, so this calls `cause_write` until it has caught that moment.
    pub(super) fn during_step_of_log_thread(
        &self,
        mut cause_write: impl FnMut(),
        action: impl FnOnce(&RaftHandle) + Clone + Send + 'static,
    ) {
        wait_until("the log thread runs a step", || {
            let written = self.progress.written.get();
            cause_write();
            wait_until("the log is written", || self.progress.written.get() > written);
            let (sender, receiver) = mpsc::channel();
            let (handle, action) = (self.raft.handle(), action.clone());
            let callback = Box::new(move |_| {
                let is_log_thread = std::thread::current().name() == Some("log thread");
                if is_log_thread {
                    action(&handle);
                }
                sender.send(is_log_thread).expect("the receiver is alive");
            });
            assert!(self.raft.handle().inputs.try_send(RaftInput::Status(callback)).is_ok());
            receiver.recv_timeout(TIMEOUT).expect("the input is handled")
        });
    }
}

pub(super) fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = std::time::Instant::now() + TIMEOUT;
    while !condition() {
        assert!(std::time::Instant::now() < deadline, "timed out waiting until {description}");
        std::thread::yield_now();
    }
}

/// A single voter campaigns only when nothing is outstanding, and confirms reads by itself.
#[test]
fn single_member_leads_and_serves() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member = RaftFixture::start(dir.path(), vec![1]).expect("started");
    member.wait_until_serving();
    let results = member.propose(3).expect("the member is the leader");
    assert_eq!(results.outcomes, vec![Ok(Reply::Done); 3]);
    assert!(member.read().expect("the member is the leader") >= results.applied);
    // Concurrent proposals share entries and syncs.
    let (sender, receiver) = mpsc::channel();
    for _ in 0..2000 {
        let sender = sender.clone();
        let request = request(Noop.into());
        member.raft.handle().propose(
            request.into(),
            Box::new(move |result| sender.send(result.is_ok()).expect("the receiver is alive")),
        );
    }
    assert!((0..2000).all(|_| receiver.recv_timeout(TIMEOUT) == Ok(true)));
    let entries = member.progress.counters.entries.get();
    assert!(entries < 2000, "{entries} entries");
    member.raft.stop();
}

/// The stored commit index can be behind the applied index, because it is never synced on its own.
#[test]
fn restart_resumes_at_the_applied_index() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut last = 0;
    for _ in 0..3 {
        let member = RaftFixture::start(dir.path(), vec![1]).expect("started");
        member.wait_until_serving();
        let applied = member.propose(1).expect("the member is the leader").applied;
        assert!(applied > last);
        last = applied;
        member.raft.stop();
    }
}

/// Invariant 5 of the core: entries whose effects are persisted leave the log, and a restart does not need them.
#[test]
fn log_is_truncated_up_to_the_persisted_index() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member = RaftFixture::with_truncation(dir.path(), vec![1], 1).expect("started");
    member.wait_until_serving();
    let applied = member.propose(1).expect("the member is the leader").applied;
    let truncated_index =
        || -> Result<u64, LogError> { Ok(engine::EngineLog::open(&dir.path().join("log"))?.contents()?.truncated.0) };
    let deadline = std::time::Instant::now() + TIMEOUT;
    while member.progress.truncatable.get() < applied {
        assert!(std::time::Instant::now() < deadline, "timed out waiting for a flush");
        std::thread::yield_now();
    }
    member.raft.stop();
    assert!(truncated_index().expect("intact") >= applied);
    let member = RaftFixture::with_truncation(dir.path(), vec![1], 1).expect("started");
    member.wait_until_serving();
    assert!(member.propose(1).expect("the member is the leader").applied > applied);
    member.raft.stop();
}

/// After a crash before a flush, the state is behind the log.
#[test]
fn lost_state_is_replayed_from_the_log() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member = RaftFixture::start(dir.path(), vec![1]).expect("started");
    member.wait_until_serving();
    let applied_before = member.propose(1).expect("the member is the leader").applied;
    member.raft.stop();
    std::fs::remove_dir_all(dir.path().join("state")).expect("removed");
    let member = RaftFixture::start(dir.path(), vec![1]).expect("started");
    member.wait_until_serving();
    assert!(member.progress.applied.get() > applied_before);
    assert!(member.progress.formatted.load(Ordering::Acquire), "the format command must be replayed");
    member.raft.stop();
}

/// A state that is ahead of its log means that acknowledged entries were lost.
#[test]
fn log_shorter_than_the_state_is_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member = RaftFixture::start(dir.path(), vec![1]).expect("started");
    member.wait_until_serving();
    member.propose(1).expect("the member is the leader");
    member.raft.stop();
    std::fs::remove_dir_all(dir.path().join("log")).expect("removed");
    assert!(matches!(
        RaftFixture::start(dir.path(), vec![1]),
        Err(RaftError::Start(CoreStartError::LogShort { last: 0, .. }))
    ));
}

/// Invariant 2 of the core: a follower refuses immediately, and ignores proposals that other members forward.
#[test]
fn follower_refuses_proposals_and_reads() {
    use protobuf::Message as _;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member = RaftFixture::start(dir.path(), vec![1, 2, 3]).expect("started");
    assert_eq!(member.propose(1).expect_err("there is no leader"), RaftRefusal::NotLeader);
    assert_eq!(member.read(), Err(RaftRefusal::NotLeader));
    let forwarded_proposal = ::raft::eraftpb::Message {
        msg_type: ::raft::eraftpb::MessageType::MsgPropose,
        from: 2,
        to: 1,
        ..Default::default()
    };
    let messages = vec![forwarded_proposal.write_to_bytes().expect("encoded"), vec![0xff; 9]];
    member.raft.handle().messages(messages).expect("the inbox has capacity");
    assert_eq!(member.propose(1).expect_err("there is no leader"), RaftRefusal::NotLeader);
    assert_eq!(member.progress.applied.get(), 0);
    member.raft.stop();
    let result = RaftFixture::start(dir.path(), vec![1]);
    assert!(result.is_ok(), "nothing was applied, so the group can still change");
    result.expect("checked above").raft.stop();
}

#[test]
fn entry_that_an_older_member_cannot_receive_is_refused_until_the_upgrade_is_finalized() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member = RaftFixture::start(dir.path(), vec![1, 2, 3]).expect("started");
    let refusal = |bytes| {
        let (sender, receiver) = mpsc::channel();
        let request = request(OpenSession { client: "x".repeat(bytes), owner: None }.into());
        member.raft.handle().propose(request.into(), Box::new(move |result| drop(sender.send(result))));
        receiver.recv_timeout(TIMEOUT).expect("the proposal completes").expect_err("there is no leader")
    };
    assert_eq!(refusal(MAX_ENTRY_FOR_OLDER_MEMBERS - 100), RaftRefusal::NotLeader);
    assert_eq!(refusal(MAX_ENTRY_FOR_OLDER_MEMBERS), RaftRefusal::NotFinalized);
    member.progress.level.raise(LARGE_ENTRIES);
    assert_eq!(refusal(proto::MAX_MESSAGE), RaftRefusal::NotLeader);
    member.raft.stop();
}

#[test]
fn log_thread_does_not_fill_its_own_queue() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member = RaftFixture::start(dir.path(), vec![1]).expect("started");
    member.wait_until_serving();
    let propose = || drop(member.propose(1).expect("the member is the leader"));
    member.during_step_of_log_thread(propose, |handle| {
        // Each of these becomes a task of the log thread.
        for _ in 0..2 * log_task::QUEUE_CAPACITY {
            assert!(handle.inputs.try_send(RaftInput::EraseLog(u64::MAX, tokio::sync::oneshot::channel().0)).is_ok());
        }
    });
    assert_eq!(member.propose(1).expect("the member is the leader").outcomes, [Ok(Reply::Done)]);
    member.raft.stop();
}
