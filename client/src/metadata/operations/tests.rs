use super::*;
use types::Code;

struct ReplyReceiver(oneshot::Receiver<Result<SessionReply, Fault>>);

impl ReplyReceiver {
    fn code(&mut self) -> Option<Code> {
        self.0.try_recv().ok().map(|result| result.map_or_else(|fault| fault.code(), |_| panic!("expected an error")))
    }

    fn is_done(&mut self) -> bool {
        self.0.try_recv().is_ok_and(|result| result.is_ok())
    }
}

fn submit(operations: &mut OperationTracker, scope: Scope, seconds: u64) -> ReplyReceiver {
    let op = match scope {
        Scope::Read => Op::Stat(v1::Stat::default()),
        Scope::Wait => Op::SetLock(v1::SetLock { wait: true, ..Default::default() }),
        Scope::Update | Scope::Lease(_) | Scope::CloseSession => Op::Delete(v1::Delete::default()),
    };
    submit_op(operations, op, scope, seconds)
}

fn submit_op(operations: &mut OperationTracker, op: Op, scope: Scope, seconds: u64) -> ReplyReceiver {
    let now = Instant::now();
    let (reply_sender, receiver) = oneshot::channel();
    operations.queue(
        MetadataRequest {
            op,
            scope,
            principal: None,
            relay: None,
            precondition: None,
            deadline: now + Duration::from_secs(seconds),
            reply_sender,
            share: None,
        },
        now,
    );
    ReplyReceiver(receiver)
}

fn send(operations: &mut OperationTracker) -> Vec<(u64, u64)> {
    operations.batch(|| "test".to_owned()).iter().map(|op| (op.tag, op.sequence)).collect()
}

fn deliver(operations: &mut OperationTracker, tag: u64, applied: u64, result: v1::reply::Result) -> MemberFreshness {
    operations.reply(v1::Reply { tag, applied, result: Some(result) }, Instant::now())
}

fn done_reply() -> v1::reply::Result {
    v1::reply::Result::Done(v1::Done {})
}

fn refusal(code: Code) -> v1::reply::Result {
    v1::reply::Result::Error(proto::error(code, "no"))
}

fn open_session(operations: &mut OperationTracker, session: u64) {
    let [(tag, 0)] = send(operations)[..] else { panic!("expected only an OpenSession request") };
    deliver(operations, tag, 1, v1::reply::Result::Session(v1::Session { session }));
}

fn with_session() -> (OperationTracker, ReplyReceiver) {
    let mut operations = OperationTracker::new(Arc::default());
    let first = submit(&mut operations, Scope::Update, 60);
    open_session(&mut operations, 5);
    (operations, first)
}

/// Checks invariant 6.
#[test]
fn sequence_window_limits_updates_but_not_reads() {
    let (mut operations, _first) = with_session();
    let _rest: Vec<_> = (0..2000).map(|_| submit(&mut operations, Scope::Update, 60)).collect();
    let mut tags = Vec::new();
    while operations.has_sendable() {
        tags.extend(send(&mut operations));
    }
    assert_eq!(
        tags.iter().map(|(_, sequence)| *sequence).collect::<Vec<_>>(),
        (1..=SEQUENCE_WINDOW).collect::<Vec<_>>()
    );
    let _read = submit(&mut operations, Scope::Read, 60);
    assert_eq!(send(&mut operations).len(), 1);
    // The window does not advance while the oldest reply is missing.
    deliver(&mut operations, tags[1].0, 2, done_reply());
    assert!(!operations.has_sendable());
    deliver(&mut operations, tags[0].0, 2, done_reply());
    assert_eq!(send(&mut operations).len(), 2);
}

/// Checks invariant 1.
#[test]
fn unanswered_updates_leave_room_for_keep_alives_at_the_leader() {
    let (mut operations, _first) = with_session();
    let place = Some(v1::Where { base: 0, path: vec![b'x'; UPDATE_BYTES / 4] });
    let large = || Op::Delete(v1::Delete { place: place.clone(), ..Default::default() });
    let _large: Vec<_> = (0..5).map(|_| submit_op(&mut operations, large(), Scope::Update, 60)).collect();
    let send_all = |operations: &mut OperationTracker| {
        Vec::from_iter(std::iter::from_fn(|| operations.has_sendable().then(|| send(operations))).flatten())
    };
    let sent = send_all(&mut operations);
    assert_eq!(sent.len(), 4, "the small one and three large ones");
    let _read = submit(&mut operations, Scope::Read, 60);
    assert_eq!(send_all(&mut operations).len(), 1);
    deliver(&mut operations, sent[1].0, 2, done_reply());
    assert_eq!(send_all(&mut operations).len(), 1);
}

#[test]
fn lost_stream_resends_in_order_with_same_sequences() {
    let (mut operations, _first) = with_session();
    let _second = submit(&mut operations, Scope::Update, 60);
    let first_batch = send(&mut operations);
    operations.stream_lost();
    let _third = submit(&mut operations, Scope::Update, 60);
    let second_batch = send(&mut operations);
    assert_eq!(first_batch.iter().map(|(_, sequence)| *sequence).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(second_batch.iter().map(|(_, sequence)| *sequence).collect::<Vec<_>>(), [1, 2, 3]);
}

/// Checks invariant 1: an operation that may have been applied is not repeated in another session.
#[test]
fn only_unapplied_updates_are_retried_in_new_session() {
    let (mut operations, mut sent_twice) = with_session();
    send(&mut operations);
    operations.stream_lost();
    let mut sent_once = submit(&mut operations, Scope::Update, 60);
    let mut lease_update = submit(&mut operations, Scope::Lease(SessionId::new(5)), 60);
    let tags = send(&mut operations);
    for (tag, _) in &tags {
        deliver(&mut operations, *tag, 1, refusal(Code::SessionExpired));
    }
    assert_eq!(sent_twice.code(), Some(Code::Unknown));
    assert_eq!(lease_update.code(), Some(Code::SessionExpired));
    open_session(&mut operations, 6);
    let [(tag, 1)] = send(&mut operations)[..] else { panic!("expected sequence number 1 in the new session") };
    deliver(&mut operations, tag, 2, done_reply());
    assert!(sent_once.is_done());
    let mut late_update = submit(&mut operations, Scope::Lease(SessionId::new(5)), 60);
    assert_eq!(late_update.code(), Some(Code::SessionExpired));
}

/// Checks invariant 5.
#[test]
fn stale_reply_is_retried() {
    let mut operations = OperationTracker::new(Arc::default());
    let mut first = submit(&mut operations, Scope::Read, 60);
    let [(tag, _)] = send(&mut operations)[..] else { panic!("expected one read") };
    assert_eq!(deliver(&mut operations, tag, 100, done_reply()), MemberFreshness::Current);
    assert!(first.is_done());
    let mut second = submit(&mut operations, Scope::Read, 60);
    let [(tag, _)] = send(&mut operations)[..] else { panic!("expected one read") };
    assert_eq!(deliver(&mut operations, tag, 99, done_reply()), MemberFreshness::Behind);
    operations.stream_lost();
    let [(tag, _)] = send(&mut operations)[..] else { panic!("expected the read to be resent") };
    assert_eq!(deliver(&mut operations, tag, 100, done_reply()), MemberFreshness::Current);
    assert!(second.is_done());
}

/// Checks invariant 5 for errors, which reveal state too.
#[test]
fn stale_refusal_is_retried() {
    let mut operations = OperationTracker::new(Arc::default());
    operations.latest_index.observe(100);
    let mut read = submit(&mut operations, Scope::Read, 60);
    for code in [Code::NotFound, Code::Denied, Code::InvalidArgument] {
        let [(tag, _)] = send(&mut operations)[..] else { panic!("expected one read") };
        assert_eq!(deliver(&mut operations, tag, 99, refusal(code)), MemberFreshness::Behind);
        operations.stream_lost();
        assert_eq!(read.code(), None);
    }
    let [(tag, _)] = send(&mut operations)[..] else { panic!("expected the read to be resent") };
    assert_eq!(deliver(&mut operations, tag, 100, refusal(Code::NotFound)), MemberFreshness::Current);
    assert_eq!(read.code(), Some(Code::NotFound));
}

/// Checks invariant 5 with two streams: the leader's replies set the minimum index for queries to other members.
#[test]
fn reads_are_monotonic_across_streams() {
    let latest_index = Arc::<LatestIndex>::default();
    let mut leader = OperationTracker::new(latest_index.clone());
    let mut follower = OperationTracker::new(latest_index);
    let mut early_read = submit(&mut follower, Scope::Read, 60);
    let [(early_tag, _)] = send(&mut follower)[..] else { panic!("expected one read") };
    let mut update = submit(&mut leader, Scope::Update, 60);
    open_session(&mut leader, 5);
    let [(tag, 1)] = send(&mut leader)[..] else { panic!("expected one update") };
    deliver(&mut leader, tag, 70, done_reply());
    assert!(update.is_done());
    let mut late_read = submit(&mut follower, Scope::Read, 60);
    let [(late_tag, _)] = send(&mut follower)[..] else { panic!("expected one read") };
    assert_eq!(deliver(&mut follower, early_tag, 60, done_reply()), MemberFreshness::Current);
    assert!(early_read.is_done(), "the read preceded the update");
    assert_eq!(deliver(&mut follower, late_tag, 69, done_reply()), MemberFreshness::Behind);
    follower.stream_lost();
    assert!(!late_read.is_done());
    let [(late_tag, _)] = send(&mut follower)[..] else { panic!("expected the read to be resent") };
    assert_eq!(deliver(&mut follower, late_tag, 70, done_reply()), MemberFreshness::Current);
    assert!(late_read.is_done());
}

/// Checks invariant 2.
#[test]
fn operations_time_out_in_every_state() {
    let (mut operations, mut delayed_update) = with_session();
    let [(tag, _)] = send(&mut operations)[..] else { panic!("expected one update") };
    deliver(&mut operations, tag, 1, refusal(Code::Busy));
    let mut sent_read = submit(&mut operations, Scope::Read, 1);
    send(&mut operations);
    let mut queued_update = submit(&mut operations, Scope::Update, 1);
    operations.sweep(Instant::now(), || unreachable!("no operation has timed out"));
    operations.sweep(Instant::now() + Duration::from_secs(2), || "a test".to_owned());
    assert_eq!(
        (sent_read.code(), queued_update.code(), delayed_update.code()),
        (Some(Code::TimedOut), Some(Code::TimedOut), None)
    );
    operations.sweep(Instant::now() + Duration::from_secs(61), || "a test".to_owned());
    assert_eq!(delayed_update.code(), Some(Code::TimedOut));
    assert_eq!(operations.len(), 0);
}

/// A lock wait takes no sequence number, does not time out the stream, and is resent on the next stream.
#[test]
fn lock_wait_blocks_nothing_and_survives_reconnect() {
    let (mut operations, mut first) = with_session();
    let [(tag, 1)] = send(&mut operations)[..] else { panic!("expected one update") };
    let mut wait = submit(&mut operations, Scope::Wait, 60);
    let [(original_tag, 0)] = send(&mut operations)[..] else { panic!("expected a wait without a sequence number") };
    assert!(operations.awaits_reply());
    deliver(&mut operations, tag, 2, done_reply());
    assert!(first.is_done() && !operations.awaits_reply());
    operations.stream_lost();
    let [(resent_tag, 0)] = send(&mut operations)[..] else { panic!("expected the wait to be resent") };
    assert_ne!(resent_tag, original_tag);
    deliver(&mut operations, resent_tag, 3, done_reply());
    assert!(wait.is_done());

    // A wait whose caller was cancelled is not resent.
    let cancelled_wait = submit(&mut operations, Scope::Wait, 60);
    send(&mut operations);
    drop(cancelled_wait);
    operations.stream_lost();
    assert_eq!(send(&mut operations), []);
}

#[test]
fn lock_wait_ends_with_its_session() {
    let (mut operations, _first) = with_session();
    let mut wait = submit(&mut operations, Scope::Wait, 60);
    send(&mut operations);
    let tag = operations.keep_alive().expect("there is a session").tag;
    deliver(&mut operations, tag, 1, refusal(Code::SessionExpired));
    assert_eq!(wait.code(), Some(Code::SessionExpired));
}

#[test]
fn cancelled_operations_are_dropped_during_outage() {
    let mut operations = OperationTracker::new(Arc::default());
    let live_read = submit(&mut operations, Scope::Read, 60);
    for _ in 0..1000 {
        drop(submit(&mut operations, Scope::Read, 60));
        drop(submit(&mut operations, Scope::Update, 60));
    }
    operations.sweep(Instant::now(), String::new);
    assert_eq!(operations.len(), 1);
    drop(live_read);
}
