use types::lock_delegation::MAX_DELEGATED_LOCKS;
use types::{ClusterLevel, Timestamp};

use super::*;
use crate::command::{CloseSession, DelegateLocks, ReleaseLocks, Request, ReturnLocks, SetLevel, SetLock};
use crate::model::limits::MAX_LOCKS_OF_DELEGATE;
use crate::model::{Effect, LockFamily, LockKind, LockRange, LockRequest, Principal};
use crate::restore;

fn write_lock(owner: u64, byte: u64) -> LockRequest {
    let range = LockRange { first: byte, last: byte };
    LockRequest { owner, family: LockFamily::Ranges, range, kind: Some(LockKind::Write), pid: 7 }
}

fn set_lock(inode: InodeId, request: LockRequest) -> SetLock {
    SetLock { inode, request, wait: false }
}

fn delegate(inode: InodeId) -> DelegateLocks {
    DelegateLocks { inode, is_contended: false }
}

fn file_and_sessions() -> (TestNamespace, InodeId, [SessionId; 2]) {
    let mut cluster = TestNamespace::formatted();
    cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    cluster.run(put(over("/f"), b"content")).expect("stored");
    let inode = cluster.stat("/f").inode;
    let sessions = [cluster.open_session(), cluster.open_session()];
    (cluster, inode, sessions)
}

#[test]
fn locks_move_to_the_holder_and_back() {
    let (mut cluster, inode, [holder, other]) = file_and_sessions();
    cluster.run_in(holder, set_lock(inode, write_lock(1, 0))).expect("unlocked");
    let granted = Reply::DelegatedLocks { inode, locks: vec![write_lock(1, 0)] };
    assert_eq!(cluster.run_in(holder, delegate(inode)), Ok(granted));
    invariants::check(&cluster.state);

    let delegated = Err(Error::LocksDelegated { inode, holder });
    let blocked = cluster.request(Some(other), set_lock(inode, write_lock(1, 0)));
    let unlock = set_lock(inode, LockRequest { kind: None, ..write_lock(1, 0) });
    let flock = set_lock(inode, LockRequest { family: LockFamily::Whole, ..write_lock(1, 0) });
    assert_eq!(cluster.apply(&blocked).reply, delegated);
    assert_eq!(cluster.run_in(other, flock), delegated);
    assert_eq!(cluster.run_in(holder, unlock.clone()), delegated);
    assert_eq!(cluster.run_in(holder, ReleaseLocks { inode, owner: 1 }), delegated);
    assert_eq!(cluster.run_in(other, unlock), Ok(Reply::Done));

    let returned =
        cluster.request(Some(holder), ReturnLocks { inode, locks: vec![write_lock(2, 5), write_lock(3, 6)] });
    assert_eq!(cluster.apply(&returned).effects, [Effect::LocksReleased(inode)]);
    assert_eq!(cluster.apply(&blocked).reply, Ok(Reply::Done), "the refusal must not be stored");
    assert_eq!(code(cluster.run_in(other, set_lock(inode, write_lock(1, 5)))), Code::LockConflict);
    invariants::check(&cluster.state);
}

#[test]
fn delegation_needs_a_writable_file_that_no_other_session_locks() {
    let (mut cluster, inode, [holder, other]) = file_and_sessions();
    let principal = Some(Principal { uid: 55, gid: 55, groups: Vec::new(), path_check: None, verbatim: None });
    let by_stranger = Request { principal, ..cluster.request(Some(holder), delegate(inode)) };
    assert_eq!(code(cluster.apply(&by_stranger).reply), Code::Denied);
    assert_eq!(code(cluster.run_in(holder, DelegateLocks { inode, is_contended: true })), Code::NotSupported);
    assert_eq!(code(cluster.run_in(holder, delegate(InodeId::ROOT))), Code::NotSupported);
    cluster.run_in(other, set_lock(inode, write_lock(1, 0))).expect("unlocked");
    assert_eq!(code(cluster.run_in(holder, delegate(inode))), Code::NotSupported);
    cluster.run_in(other, delegate(inode)).expect("the only user");
    for session in [holder, other] {
        assert_eq!(code(cluster.run_in(session, delegate(inode))), Code::NotSupported);
    }
}

#[test]
fn many_locks_prevent_a_delegation() {
    let (mut cluster, inode, [holder, _]) = file_and_sessions();
    for (locked, count) in [(inode, MAX_DELEGATED_LOCKS as u64 + 1), (InodeId::ROOT, MAX_LOCKS_OF_DELEGATE.into())] {
        for index in 0..count {
            cluster.run_in(holder, set_lock(locked, write_lock(1, 2 * index))).expect("unlocked");
        }
        assert_eq!(code(cluster.run_in(holder, delegate(inode))), Code::NotSupported);
        cluster.run_in(holder, ReleaseLocks { inode: locked, owner: 1 }).expect("released");
    }
    cluster.run_in(holder, delegate(inode)).expect("no lock is left");
}

#[test]
fn only_the_holder_returns_locks_and_only_valid_ones() {
    let (mut cluster, inode, [holder, other]) = file_and_sessions();
    cluster.run_in(holder, delegate(inode)).expect("the only user");
    let mut refusal = |session, locks| code(cluster.run_in(session, ReturnLocks { inode, locks }));
    let reversed = LockRequest { range: LockRange { first: 1, last: 0 }, ..write_lock(1, 0) };
    let too_many = (0..=MAX_DELEGATED_LOCKS as u64).map(|index| write_lock(index, index)).collect();
    assert_eq!(refusal(other, Vec::new()), Code::LeaseLost);
    assert_eq!(refusal(holder, vec![write_lock(1, 0), write_lock(2, 0)]), Code::LockConflict);
    assert_eq!(refusal(holder, vec![reversed]), Code::InvalidArgument);
    assert_eq!(refusal(holder, too_many), Code::NoLocks);
    invariants::check(&cluster.state);
}

#[test]
fn delegation_ends_with_its_session_or_a_restore() {
    let (mut cluster, inode, [first, second]) = file_and_sessions();
    cluster.run_in(first, delegate(inode)).expect("the only user");
    cluster.run(CloseSession { session: first }).expect("closed");
    cluster.run_in(second, delegate(inode)).expect("the only user");
    cluster.state.store(restore::writes(&cluster.state, CLUSTER, Timestamp::EPOCH).expect("restored"));
    invariants::check(&cluster.state);
    assert_eq!(cluster.run_in(second, set_lock(inode, write_lock(1, 0))), Ok(Reply::Done));
}
