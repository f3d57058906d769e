//! The outcomes of the commits of sessions that have ended.

use super::preconditions::grow;
use super::*;
use crate::command::{CloseSession, ExpireCalls, ExpireSession};
use crate::model::CommandOrigin;
use crate::outcomes;

const HOUR: u64 = 3_600_000_000_000;

/// Returns the origins of an applied, a refused and a lost commit, and the reply to the first.
fn commit(cluster: &mut TestNamespace, session: SessionId) -> ([CommandOrigin; 3], Reply) {
    cluster.write(session, "/f");
    let requests = ["/f", "/missing", "/f"].map(|path| cluster.request(Some(session), grow(path, 20)));
    cluster.apply(&requests[1]).reply.expect_err("refused");
    let reply = cluster.apply(&requests[0]).reply.expect("applied");
    (requests.map(|request| request.origin.expect("sent in a session")), reply)
}

fn find(cluster: &TestNamespace, origins: [CommandOrigin; 3]) -> [Option<Reply>; 3] {
    invariants::check(&cluster.state);
    origins.map(|origin| outcomes::of_commit(&cluster.state, origin).expect("readable"))
}

#[test]
fn outcomes_are_known_for_a_day_once_the_session_is_fenced() {
    let mut cluster = TestNamespace::with_level(5);
    let session = cluster.open_session();
    let (origins, reply) = commit(&mut cluster, session);
    assert_eq!(find(&cluster, origins), [None, None, None], "the lost commit may still arrive");
    let known = [Some(reply), Some(Reply::Done), Some(Reply::Done)];
    // Two leases make the expiry take two steps.
    cluster.create(session, Some(to("/a")));
    cluster.create(session, Some(to("/b")));
    for more in [true, false] {
        let limit = if more { 1 } else { 9 };
        assert_eq!(cluster.run(ExpireSession { session, limit }), Ok(Reply::Step { more }));
        assert_eq!(find(&cluster, origins), known);
    }
    for (hours, expected) in [(24, known), (1, [None, None, None])] {
        cluster.clock += hours * HOUR;
        cluster.run(mkdir(&format!("/{hours}"))).expect("the time of the state advances");
        cluster.run(ExpireCalls { after: Vec::new(), limit: 9 }).expect("applied");
        assert_eq!(find(&cluster, origins), expected);
    }
    assert!(!invariants::tags(&cluster.state).contains('@'));
}

#[test]
fn outcomes_are_unknown_after_a_close_and_below_level_5() {
    for level in [4, 5] {
        let mut cluster = TestNamespace::with_level(level);
        let session = cluster.open_session();
        let (origins, _) = commit(&mut cluster, session);
        let end: Command =
            if level == 5 { CloseSession { session }.into() } else { ExpireSession { session, limit: 9 }.into() };
        cluster.run(end).expect("ended");
        assert_eq!(find(&cluster, origins), [None, None, None]);
    }
}
