use types::{ClusterLevel, Timestamp};

use super::*;
use crate::command::{CommitDeferred, Delegate, Request, SetLevel};
use crate::model::{OwnerAndMode, Principal, RowWrite, Rows, codec, key};
use crate::restore::{self, RestoreError, SKIPPED};

/// The lowest number with a reserved bit.
const RESERVED: u64 = 1 << 54;

/// Returns a cluster at this level that has `left` numbers below the reserved ones.
fn nearly_exhausted(level: u32, left: u64) -> TestNamespace {
    let mut cluster = TestNamespace::formatted();
    cluster.run(SetLevel { level: ClusterLevel::new(level) }).expect("raised");
    let mut system = cluster.state.system().expect("readable").expect("formatted");
    system.next_inode = InodeId::new(RESERVED - left);
    cluster.state.store(vec![RowWrite { key: key::SYSTEM.to_vec(), value: Some(codec::encode(&system)) }]);
    cluster
}

#[test]
fn last_number_is_assigned_and_the_next_is_refused() {
    let mut cluster = nearly_exhausted(4, 1);
    assert_eq!(cluster.run(mkdir("/needs/two")), Err(Error::InodeNumbersExhausted));
    assert!(!cluster.exists("/needs"));
    cluster.run(mkdir("/last")).expect("one number is left");
    assert_eq!(cluster.stat("/last").inode.get(), RESERVED - 1);

    assert_eq!(cluster.run(mkdir("/next")), Err(Error::InodeNumbersExhausted));
    assert_eq!(code(cluster.run(put(to("/file"), b"x"))), Code::NoSpace);
    cluster.run(rename("/last", "/renamed", false)).expect("no inode is allocated");
    cluster.run(delete("/renamed")).expect("no inode is allocated");
    invariants::check(&cluster.state);
}

#[test]
fn reservation_of_a_delegation_ends_at_the_last_number() {
    let mut cluster = nearly_exhausted(4, 4);
    let ownership = OwnerAndMode { mode: 0o700, ..OWNER };
    cluster.run(Mkdir { place: at("/held"), ownership, parents: false }).expect("created");
    let session = cluster.open_session();
    let delegate = Delegate { directory: cluster.stat("/held").inode, layout: LAYOUT, inline_max: ByteSize::new(8) };
    let principal = Principal { uid: OWNER.uid, gid: OWNER.gid, groups: Vec::new(), path_check: None, verbatim: None };
    let request = Request { principal: Some(principal), ..cluster.request(Some(session), delegate) };
    let Ok(Reply::Granted { grant }) = cluster.apply(&request).reply else { panic!("expected a grant") };
    let ranges: Vec<_> = grant.reservation.inodes.iter().map(|range| range.start.get()..range.end.get()).collect();
    assert_eq!(ranges.as_slice(), std::slice::from_ref(&(RESERVED - 3..RESERVED)));

    // A refusal would lose changes that the holder has already acknowledged.
    let commit = CommitDeferred { changes: Vec::new(), returned: Vec::new(), next_inode: InodeId::new(RESERVED) };
    let reply = cluster.run_in(session, commit);
    assert!(matches!(&reply, Ok(Reply::Committed { reservation, .. }) if reservation.inodes.is_empty()), "{reply:?}");
}

#[test]
fn restore_does_not_skip_into_the_reserved_numbers() {
    let restore = |left| restore::writes(&nearly_exhausted(3, left).state, CLUSTER, Timestamp::EPOCH);
    assert!(restore(SKIPPED).is_ok());
    assert!(matches!(restore(SKIPPED - 1), Err(RestoreError::InodeNumbersExhausted)));
}

/// Members of version 0.3.0 apply the same commands, and must get the same state.
#[test]
fn limit_applies_from_level_4() {
    let mut cluster = nearly_exhausted(3, 0);
    cluster.run(mkdir("/beyond")).expect("there is no limit");
    assert_eq!(cluster.run(SetLevel { level: ClusterLevel::new(4) }), Err(Error::InodeNumbersExhausted));
}
