use super::*;
use crate::state::raft::GroupMember;

const CLUSTER: ClusterId = ClusterId::from_bytes([1; 16]);

fn disk(byte: u8) -> DiskId {
    DiskId::from_bytes([byte; 16])
}

fn address(port: u16) -> NodeAddress {
    NodeAddress::Ip(([127, 0, 0, 1], port).into())
}

/// Returns the roster of member 1 of three. Member 3 has a recorded address that differs from the configured one, and
/// node 9 was removed.
fn roster() -> Roster {
    let member = |node: u8, address: &str| GroupMember {
        node: u64::from(node),
        address: address.to_owned(),
        disk: Some(disk(node)),
    };
    let mut group = Group::founding(vec![member(1, "127.0.0.1:1"), member(2, ""), member(3, "127.0.0.1:33")]);
    group.removed = vec![9];
    let local = LocalMember { cluster: CLUSTER, node: 1, disk: Some(disk(1)), instance: 7, address: address(1) };
    Roster::new(local, vec![address(1), address(2), address(3)], group)
}

fn hello(from: u8) -> PeerHello {
    PeerHello {
        cluster: CLUSTER.as_bytes().to_vec(),
        from: u64::from(from),
        to: 1,
        disk: Some(disk(from)),
        instance: 70,
        address: None,
        persisted: 10,
        program: ProgramVersion::default(),
    }
}

/// Checks invariants 1 and 2.
#[test]
fn only_the_recorded_directory_is_the_member() {
    let roster = roster();
    let now = Instant::now();
    assert_eq!(roster.admit(&hello(2), now), Ok(()));
    assert_eq!(roster.admit(&hello(4), now), Ok(()), "an unknown member must be admitted");
    let refusals = [
        (PeerHello { cluster: vec![2; 16], ..hello(2) }, PeerRefusal::Cluster(CLUSTER), false),
        (PeerHello { cluster: vec![], ..hello(2) }, PeerRefusal::Cluster(CLUSTER), false),
        (hello(1), PeerRefusal::SameNodeId(1), false),
        (PeerHello { to: 3, ..hello(2) }, PeerRefusal::Misdirected(1), false),
        (hello(9), PeerRefusal::Removed(9), true),
    ];
    for (hello, refusal, is_final) in refusals {
        assert_eq!(roster.admit(&hello, now), Err(refusal.clone()));
        assert_eq!(refusal.is_final(), is_final, "{refusal}");
    }
    for reported_disk in [Some(disk(5)), None] {
        let refusal = roster
            .admit(&PeerHello { disk: reported_disk, ..hello(2) }, now)
            .expect_err("a foreign disk id must be refused");
        assert!(matches!(refusal, PeerRefusal::DiskMismatch { node: 2, .. }) && refusal.is_final(), "{refusal}");
    }
}

/// Invariant 3: a process on a copied directory must wait until the first falls silent; a restarted process need not.
#[test]
fn second_process_is_refused_while_first_is_active() {
    let roster = roster();
    let now = Instant::now();
    let copy = PeerHello { instance: 71, ..hello(2) };
    assert_eq!(roster.admit(&hello(2), now), Ok(()));
    assert_eq!(roster.admit(&copy, now + CONTACT_TIMEOUT / 2), Err(PeerRefusal::SecondProcess(2)));
    roster.record_disconnect(2, 71);
    assert_eq!(
        roster.admit(&copy, now + CONTACT_TIMEOUT / 2),
        Err(PeerRefusal::SecondProcess(2)),
        "the disconnect of a refused process must have no effect"
    );
    roster.record_disconnect(2, 70);
    assert_eq!(roster.admit(&copy, now + CONTACT_TIMEOUT / 2), Ok(()));
    assert_eq!(roster.admit(&hello(2), now + 2 * CONTACT_TIMEOUT), Ok(()), "the previous process has timed out");
}

/// Checks invariant 4.
#[test]
fn member_restored_from_old_copy_is_refused_permanently() {
    let roster = roster();
    let now = Instant::now();
    assert_eq!(roster.admit(&hello(2), now), Ok(()));
    assert_eq!(roster.admit(&PeerHello { persisted: 12, ..hello(2) }, now), Ok(()));
    assert_eq!(roster.persisted(2), 12);
    roster.record_disconnect(2, 70);
    let refusal = roster.admit(&PeerHello { instance: 71, persisted: 11, ..hello(2) }, now);
    assert_eq!(refusal, Err(PeerRefusal::PersistedIndexRegressed { node: 2, recorded: 12, reported: 11 }));
    assert!(refusal.is_err_and(|refusal| refusal.is_final()));
}

/// A reported address is the most recent, and a configured one the oldest.
#[test]
fn addresses_are_ordered_reported_recorded_configured() {
    let roster = roster();
    let now = Instant::now();
    assert_eq!(roster.addresses(2), [address(2)]);
    assert_eq!(roster.addresses(3), [address(33), address(3)]);
    assert_eq!(roster.addresses(8), []);
    assert_eq!(roster.unrecorded(), []);
    let moved_hello = PeerHello { address: Some(address(333)), ..hello(3) };
    assert_eq!(roster.admit(&moved_hello, now), Ok(()));
    assert_eq!(roster.addresses(3), [address(333), address(33), address(3)]);
    assert_eq!(roster.unrecorded(), [(3, "127.0.0.1:333".to_owned())]);
    assert_eq!(roster.member_addresses(), [address(1), address(2), address(333)]);
    assert!(roster.is_known(2) && !roster.is_known(9) && !roster.is_known(8));
}

#[test]
fn stop_reason_is_kept_until_member_returns() {
    let roster = roster();
    let now = Instant::now();
    roster.record_stop(2, "never heard", now);
    assert_eq!(roster.stopped(now), []);
    roster.admit(&hello(2), now).expect("admitted");
    roster.record_stop(2, &"é".repeat(MAX_REASON), now);
    let later = now + Duration::from_secs(9);
    assert_eq!(roster.stopped(later), [(2, "é".repeat(MAX_REASON / 2), Duration::from_secs(9))]);
    roster.admit(&hello(2), later).expect("readmitted");
    assert_eq!(roster.stopped(later), []);
}
