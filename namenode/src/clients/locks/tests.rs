//! Tests of the lock queue on an in-memory state. Each test controls when proposals are applied.

use namespace::Effect;
use namespace::command::{
    CommandOrigin, DelegateLocks, ExpireSession, FileDestination, FileLayout, Format, OpenSession, OwnerAndMode,
    PathRef, PutInline, ReleaseLocks, Reply, ReturnLocks, SetLock,
};
use namespace::lock::LockRange;
use namespace::memory::MemoryView;
use types::{ByteSize, ClusterId, Sequence, Timestamp};

use super::*;

type PendingProposal = (Request, Box<dyn FnOnce(Result<ProposalResults, RaftRefusal>) + Send>);

/// The label of a completed wait, and its outcome.
type CompletedWait = (u32, String);

/// Proposals that wait to be applied, in order.
#[derive(Clone, Default)]
struct ProposalLog(Arc<Mutex<Vec<PendingProposal>>>);

impl Propose for ProposalLog {
    fn propose(&self, request: Request, on_complete: Box<dyn FnOnce(Result<ProposalResults, RaftRefusal>) + Send>) {
        self.0.lock().push((request, on_complete));
    }
}

struct Fixture {
    state: MemoryView,
    log: ProposalLog,
    queue: Arc<LockQueue>,
    thread: LockThread,
    completions: (crossbeam_channel::Sender<CompletedWait>, crossbeam_channel::Receiver<CompletedWait>),
}

const SESSION_A: SessionId = SessionId::new(1);
const SESSION_B: SessionId = SessionId::new(2);

fn range_lock(owner: u64, (first, last): (u64, u64), kind: Option<LockKind>) -> LockRequest {
    LockRequest { owner, family: LockFamily::Ranges, range: LockRange { first, last }, kind, pid: 1 }
}

impl Fixture {
    /// Creates two sessions, on streams 10 and 20, and two files, with inodes 2 and 3.
    fn new() -> Self {
        let log = ProposalLog::default();
        let (queue, thread) = LockQueue::new(&Arc::default());
        queue.connect(log.clone());
        let mut fixture =
            Self { state: MemoryView::new(), log, queue, thread, completions: crossbeam_channel::unbounded() };
        fixture
            .apply(None, Command::Format(Format { cluster: ClusterId::from_bytes([1; 16]), owner: None }))
            .expect("formatted");
        for stream in [10, 20] {
            match fixture.apply(None, Command::OpenSession(OpenSession { client: String::new(), owner: None })) {
                Ok(Reply::Session { session }) => fixture.queue.adopt(session, stream),
                other => panic!("{other:?}"),
            }
        }
        for path in ["/2", "/3"] {
            let place = PathRef { base: InodeId::ROOT, path: path.as_bytes().to_vec() };
            let put = Command::PutInline(PutInline {
                destination: FileDestination { place, overwrite: false, parents: false },
                ownership: OwnerAndMode { uid: 0, gid: 0, mode: 0o600, umask: None },
                layout: FileLayout { replication: 1, block_size: ByteSize::new(4096), spread: None, class: None },
                content: Vec::new(),
                mtime: None,
            });
            fixture.apply(None, put).expect("stored");
        }
        fixture
    }

    fn apply(&mut self, session: Option<SessionId>, command: Command) -> Result<Reply, namespace::Error> {
        let rows = u64::try_from(self.state.rows().len()).expect("the count fits");
        let sequence = Sequence::new(rows * 1000 + 1);
        let origin = session.map(|session| CommandOrigin { session, sequence });
        self.run(&Request {
            time: Timestamp::EPOCH,
            origin,
            command,
            principal: None,
            relay: None,
            encryption: None,
            precondition: None,
        })
    }

    fn run(&mut self, request: &Request) -> Result<Reply, namespace::Error> {
        let applied = namespace::apply(&self.state, request).expect("readable");
        self.state.store(applied.writes);
        for effect in applied.effects {
            if let Effect::LocksReleased(inode) = effect {
                self.queue.notify_released(inode);
            }
        }
        applied.reply
    }

    fn set_lock(&mut self, session: SessionId, inode: u64, lock: LockRequest) {
        self.apply(Some(session), Command::SetLock(SetLock { inode: InodeId::new(inode), request: lock, wait: false }))
            .expect("no conflicting lock");
    }

    /// Submits a blocking request, which `name` identifies in the results.
    fn acquire(&self, name: u32, (session, stream): (SessionId, u64), inode: u64, lock: LockRequest) {
        let inode = InodeId::new(inode);
        let kind = lock.kind.expect("the request is not an unlock");
        let origin = Some(CommandOrigin { session, sequence: Sequence::new(0) });
        let request = Request {
            time: Timestamp::EPOCH,
            origin,
            command: command(inode, lock),
            principal: None,
            relay: None,
            encryption: None,
            precondition: None,
        };
        let sender = self.completions.0.clone();
        let on_complete = Box::new(move |outcome| {
            let text = match outcome {
                LockWaitOutcome::Proposal(Ok(ProposalResults { outcomes, .. })) => match &outcomes[0] {
                    Ok(reply) => format!("{reply:?}"),
                    Err(error) => format!("{:?}", error.code()),
                },
                LockWaitOutcome::Proposal(Err(refusal)) => format!("{refusal:?}"),
                LockWaitOutcome::Refused(code, _) => format!("{code:?}"),
            };
            sender.send((name, text)).expect("the receiver is alive");
        });
        self.queue.acquire(LockWait { stream, session, inode, lock, kind, request, on_complete });
    }

    /// Applies proposals and delivers their results until the queue is idle. Returns the completed waits in order.
    fn run_until_idle(&mut self) -> Vec<CompletedWait> {
        loop {
            let proposals = std::mem::take(&mut *self.log.0.lock());
            let is_idle = proposals.is_empty();
            for (request, on_complete) in proposals {
                let outcomes = vec![self.run(&request)];
                on_complete(Ok(ProposalResults { applied: 1, outcomes, ..Default::default() }));
            }
            let mut messages = 0;
            while let Ok(message) = self.thread.messages.try_recv() {
                messages += 1;
                match message {
                    LockMessage::Stop => {}
                    LockMessage::Outcome(key, outcome) => {
                        self.queue.handle_outcome(&self.state, key, outcome).expect("readable");
                    }
                    LockMessage::Released => self.queue.retry_waiters(&self.state).expect("readable"),
                }
            }
            if is_idle && messages == 0 {
                return self.completions.1.try_iter().collect();
            }
        }
    }
}

const WRITE: Option<LockKind> = Some(LockKind::Write);
const READ: Option<LockKind> = Some(LockKind::Read);

fn grants(names: &[u32]) -> Vec<CompletedWait> {
    names.iter().map(|name| (*name, "Done".to_owned())).collect()
}

fn refusal(name: u32, code: Code) -> Vec<CompletedWait> {
    vec![(name, format!("{code:?}"))]
}

/// Invariant 1: readers are granted together and writers one at a time, in arrival order.
#[test]
fn compatible_waits_are_granted_in_order() {
    let mut fixture = Fixture::new();
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 99), WRITE));
    fixture.acquire(1, (SESSION_B, 20), 2, range_lock(1, (0, 9), READ));
    fixture.acquire(2, (SESSION_B, 20), 2, range_lock(2, (5, 9), WRITE));
    fixture.acquire(3, (SESSION_B, 20), 2, range_lock(3, (0, 4), READ));
    fixture.acquire(4, (SESSION_B, 20), 2, range_lock(4, (50, 50), WRITE));
    assert_eq!(fixture.run_until_idle(), vec![]);
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), None));
    assert_eq!(fixture.run_until_idle(), grants(&[1, 3]));
    fixture
        .apply(Some(SESSION_B), Command::ReleaseLocks(ReleaseLocks { inode: InodeId::new(2), owner: 1 }))
        .expect("released");
    assert_eq!(fixture.run_until_idle(), grants(&[2]));
    // A downgrade does not unblock the writer, but the expiry of the holder's session does.
    fixture.set_lock(SESSION_A, 2, range_lock(1, (10, 99), READ));
    assert_eq!(fixture.run_until_idle(), vec![]);
    fixture
        .apply(None, Command::ExpireSession(ExpireSession { session: SESSION_A, limit: 9 }))
        .expect("session expired");
    assert_eq!(fixture.run_until_idle(), grants(&[4]));
    assert_eq!(fixture.queue.waiting.load(Ordering::Relaxed), 0);
    assert!(fixture.queue.interest().waiter_counts.is_empty());
}

/// Invariant 2: the lock is released after the conflict is detected, but before the queue receives that result.
#[test]
fn release_that_overtakes_conflict_is_not_missed() {
    let mut fixture = Fixture::new();
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), WRITE));
    fixture.acquire(1, (SESSION_B, 20), 2, range_lock(1, (0, 9), WRITE));
    let (request, on_complete) = fixture.log.0.lock().pop().expect("proposed");
    let outcomes = vec![fixture.run(&request)];
    assert!(outcomes[0].is_err());
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), None));
    let Ok(LockMessage::Released) = fixture.thread.messages.try_recv() else { panic!("expected a release message") };
    fixture.queue.retry_waiters(&fixture.state).expect("readable");
    on_complete(Ok(ProposalResults { applied: 1, outcomes, ..Default::default() }));
    assert_eq!(fixture.run_until_idle(), grants(&[1]));
}

/// Invariant 2: the holder and the first waiter belong to a client that has vanished.
#[test]
fn wait_behind_one_that_fails_or_is_dropped_is_granted() {
    for closes_stream in [false, true] {
        let mut fixture = Fixture::new();
        fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), WRITE));
        fixture.acquire(1, (SESSION_A, 10), 2, range_lock(2, (0, 9), WRITE));
        fixture.acquire(2, (SESSION_B, 20), 2, range_lock(1, (0, 9), WRITE));
        assert_eq!(fixture.run_until_idle(), vec![]);
        fixture.apply(None, Command::ExpireSession(ExpireSession { session: SESSION_A, limit: 9 })).expect("expired");
        let Ok(LockMessage::Released) = fixture.thread.messages.try_recv() else {
            panic!("expected a release message")
        };
        fixture.queue.retry_waiters(&fixture.state).expect("readable");
        let mut expected = refusal(1, Code::SessionExpired);
        if closes_stream {
            fixture.queue.stream_closed(10);
            expected.clear();
        }
        expected.extend(grants(&[2]));
        assert_eq!(fixture.run_until_idle(), expected);
    }
}

/// Checks invariant 4.
#[test]
fn wait_that_closes_cycle_fails_with_deadlock() {
    let mut fixture = Fixture::new();
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), WRITE));
    fixture.set_lock(SESSION_B, 3, range_lock(2, (0, 9), WRITE));
    fixture.set_lock(SESSION_B, 2, range_lock(3, (20, 29), WRITE));
    fixture.acquire(1, (SESSION_A, 10), 3, range_lock(1, (0, 0), READ));
    fixture.acquire(2, (SESSION_B, 20), 2, range_lock(3, (0, 0), READ));
    assert_eq!(fixture.run_until_idle(), vec![], "a chain is not a cycle");
    fixture.acquire(3, (SESSION_B, 20), 2, range_lock(2, (20, 25), READ));
    assert_eq!(fixture.run_until_idle(), refusal(3, Code::Deadlock), "2 waits for 3, 3 for 1, and 1 for 2");
    fixture.set_lock(SESSION_B, 3, range_lock(2, (0, 9), None));
    assert_eq!(fixture.run_until_idle(), grants(&[1]));
}

#[test]
fn concurrent_upgrades_report_deadlock() {
    let mut fixture = Fixture::new();
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), READ));
    fixture.set_lock(SESSION_B, 2, range_lock(1, (0, 9), READ));
    fixture.acquire(1, (SESSION_A, 10), 2, range_lock(1, (0, 9), WRITE));
    fixture.acquire(2, (SESSION_B, 20), 2, range_lock(1, (5, 5), WRITE));
    assert_eq!(fixture.run_until_idle(), refusal(2, Code::Deadlock));
}

#[test]
fn cancel_interrupts_wait_unless_grant_is_in_flight() {
    let mut fixture = Fixture::new();
    let inode = InodeId::new(2);
    let owner = LockOwner { session: SESSION_B, owner: 1 };
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), WRITE));
    fixture.acquire(1, (SESSION_B, 20), 2, range_lock(1, (0, 9), READ));
    fixture.acquire(2, (SESSION_B, 20), 2, range_lock(2, (0, 9), READ));
    assert_eq!(fixture.run_until_idle(), vec![]);
    fixture.queue.cancel(owner, inode);
    assert_eq!(fixture.run_until_idle(), refusal(1, Code::Interrupted));
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), None));
    assert_eq!(fixture.run_until_idle(), grants(&[2]));

    fixture.acquire(3, (SESSION_B, 20), 2, range_lock(1, (0, 9), READ));
    fixture.queue.cancel(owner, inode);
    assert_eq!(fixture.run_until_idle(), grants(&[3]), "the proposal was in flight");
    fixture.acquire(4, (SESSION_A, 10), 2, range_lock(1, (0, 9), WRITE));
    fixture.queue.cancel(LockOwner { session: SESSION_A, owner: 1 }, inode);
    assert_eq!(fixture.run_until_idle(), refusal(4, Code::Interrupted), "the attempt in flight had a conflict");
}

/// Checks invariant 3.
#[test]
fn waits_of_older_stream_are_dropped() {
    let mut fixture = Fixture::new();
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), WRITE));
    fixture.acquire(1, (SESSION_B, 20), 2, range_lock(1, (0, 9), WRITE));
    assert_eq!(fixture.run_until_idle(), vec![]);
    fixture.queue.adopt(SESSION_B, 21);
    fixture.acquire(2, (SESSION_B, 20), 2, range_lock(1, (0, 9), WRITE));
    assert_eq!(fixture.run_until_idle(), refusal(2, Code::Busy));
    fixture.acquire(3, (SESSION_B, 21), 2, range_lock(2, (0, 9), WRITE));
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), None));
    assert_eq!(fixture.run_until_idle(), grants(&[3]));
    fixture.queue.stream_closed(20);
    fixture.acquire(4, (SESSION_B, 21), 2, range_lock(3, (0, 9), WRITE));
    assert_eq!(fixture.run_until_idle(), vec![]);
    fixture.queue.stream_closed(21);
    fixture
        .apply(Some(SESSION_B), Command::ReleaseLocks(ReleaseLocks { inode: InodeId::new(2), owner: 2 }))
        .expect("released");
    assert_eq!(fixture.run_until_idle(), vec![]);
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 9), WRITE));
}

#[test]
fn waits_per_session_are_limited() {
    let mut fixture = Fixture::new();
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 0), WRITE));
    let limit = u32::try_from(MAX_WAITS_PER_SESSION).expect("the count fits");
    for name in 0..limit {
        fixture.acquire(name, (SESSION_B, 20), 2, range_lock(u64::from(name), (0, 0), READ));
    }
    fixture.acquire(limit, (SESSION_B, 20), 2, range_lock(9999, (0, 0), READ));
    assert_eq!(fixture.run_until_idle(), refusal(limit, Code::NoLocks));
    fixture.set_lock(SESSION_A, 2, range_lock(1, (0, 0), None));
    assert_eq!(fixture.run_until_idle().len(), MAX_WAITS_PER_SESSION);
}

#[test]
fn waits_for_delegated_locks_are_decided_after_their_return() {
    let mut fixture = Fixture::new();
    let inode = InodeId::new(2);
    let lock = range_lock(1, (0, 9), WRITE);
    fixture.apply(Some(SESSION_A), DelegateLocks { inode, is_contended: false }.into()).expect("delegated");
    fixture.set_lock(SESSION_B, 3, lock);
    fixture.acquire(1, (SESSION_A, 10), 3, lock);
    fixture.acquire(2, (SESSION_B, 20), 2, lock);
    fixture.acquire(3, (SESSION_B, 20), 2, range_lock(2, (10, 19), WRITE));
    fixture.acquire(4, (SESSION_B, 20), 2, range_lock(3, (20, 29), WRITE));
    assert_eq!(fixture.run_until_idle(), vec![]);
    fixture.queue.cancel(LockOwner { session: SESSION_B, owner: 3 }, inode);
    assert_eq!(fixture.run_until_idle(), refusal(4, Code::Interrupted));
    fixture.apply(Some(SESSION_A), ReturnLocks { inode, locks: vec![lock] }.into()).expect("returned");
    assert_eq!(fixture.run_until_idle(), [refusal(2, Code::Deadlock), grants(&[3])].concat());
}
