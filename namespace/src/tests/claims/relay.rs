//! Named writers and the results of calls, which let a client continue at another gateway.

use proptest::prelude::*;
use types::{BlockOffset, ClusterLevel, Timestamp};

use super::*;
use crate::command::{
    AddBlock, AllocateBlocks, Append, BeginRecovery, CommitRecovery, ExpireCalls, ExpireSession, Extend, RecordCall,
    RecoverLease, Relay, Request, SetLevel, SetQuota, TakeLease, Truncate, WriteExtents,
};
use crate::model::{CallId, ContentTerms, Edit, Principal, Quota, Rows};
use crate::relay;

const MINUTE: u64 = 60_000_000_000;
const CALL: CallId = CallId { client: [1; 16], number: 7 };

struct Gateways {
    cluster: TestNamespace,
    sessions: [SessionId; 2],
}

impl Gateways {
    fn new() -> Self {
        let mut cluster = TestNamespace::formatted_for((OWNER.uid, OWNER.gid));
        let sessions = [cluster.open_session(), cluster.open_session()];
        Self { cluster, sessions }
    }

    fn send(&mut self, gateway: usize, relay: Option<Relay>, command: impl Into<Command>) -> Result<Reply, Error> {
        let principal =
            Some(Principal { uid: OWNER.uid, gid: OWNER.gid, groups: Vec::new(), path_check: None, verbatim: None });
        let request = Request { principal, relay, ..self.cluster.request(Some(self.sessions[gateway]), command) };
        let reply = self.cluster.apply(&request).reply;
        invariants::check(&self.cluster.state);
        reply
    }

    fn as_writer(&mut self, gateway: usize, name: &str, command: impl Into<Command>) -> Result<Reply, Error> {
        self.send(
            gateway,
            Some(Relay { writer: Some(name.to_owned()), call: None, grant: None, conventions: None }),
            command,
        )
    }

    fn as_call(&mut self, gateway: usize, command: impl Into<Command>) -> Result<Reply, Error> {
        self.send(gateway, Some(Relay { writer: None, call: Some(CALL), grant: None, conventions: None }), command)
    }

    /// Creates /f for the writer `w`, and begins a block at the first gateway.
    fn streaming() -> (Self, InodeId) {
        let mut gateways = Self::new();
        gateways.as_writer(0, "w", create(Some(to("/f")), &[])).expect("created");
        let inode = gateways.cluster.stat("/f").inode;
        gateways.as_writer(0, "w", TakeLease { inode }).expect("taken");
        gateways.send(0, None, add_block(inode)).expect("begun");
        (gateways, inode)
    }

    /// Preallocates a block at a gateway, and returns the command that makes it the first ten bytes of /f.
    fn first_block(&mut self, gateway: usize) -> WriteExtents {
        let reply = self.send(gateway, None, AllocateBlocks { wanted: 3, targets: vec![locations(&[1, 2, 3])] });
        let Ok(Reply::Blocks { blocks }) = reply else { panic!("{reply:?}") };
        let block = blocks[0].block;
        WriteExtents {
            place: at("/f"),
            blocks: vec![block_done(block, 10, &[1, 2, 3])],
            edits: vec![Edit::Block { offset: 0, length: ByteSize::new(10), block, block_offset: BlockOffset::new(0) }],
            append: false,
            min_replicas: 1,
            terms: ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::ZERO },
            inline: None,
            verified: None,
        }
    }

    /// Ends the recovery of a file's block, if one waits.
    fn recover(&mut self, inode: InodeId) {
        let lease = self.cluster.state.lease(inode).expect("readable").filter(|lease| lease.is_recovering());
        let Some(block) = lease.and_then(|lease| lease.block).map(|number| BlockId::new(inode, number)) else { return };
        let Ok(Reply::Generation { generation }) = self.cluster.run(BeginRecovery { block }) else {
            panic!("expected a new generation")
        };
        self.cluster
            .run(CommitRecovery { recovered: BlockDone { generation, ..block_done(block, 10, &[1, 2]) } })
            .expect("recovered");
        invariants::check(&self.cluster.state);
    }

    fn expire(&mut self, session: SessionId) {
        self.cluster.run(ExpireSession { session, limit: 1 }).expect("expired");
        invariants::check(&self.cluster.state);
    }

    fn writer_session(&self, name: &str) -> Option<SessionId> {
        relay::session_of(&self.cluster.state, OWNER.uid, name).expect("readable")
    }
}

fn add_block(inode: InodeId) -> AddBlock {
    AddBlock { inode, previous: None, targets: locations(&[1, 2, 3]), min_replicas: 1 }
}

fn fence(place: PathRef) -> RecoverLease {
    RecoverLease { place, force: true, holder: None }
}

#[test]
fn writers_at_one_gateway_exclude_each_other_and_the_gateway() {
    let mut gateways = Gateways::new();
    gateways.as_writer(0, "w", create(Some(to("/f")), &[])).expect("created");
    let inode = gateways.cluster.stat("/f").inode;
    assert_eq!(code(gateways.as_writer(0, "other", Append { place: at("/f"), holder: None })), Code::LeaseHeld);
    assert_eq!(code(gateways.as_writer(0, "other", complete(inode, None, None))), Code::LeaseLost);
    gateways.as_writer(0, "w", TakeLease { inode }).expect("taken");
    let terms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::ZERO };
    assert_eq!(code(gateways.send(0, None, Truncate { place: at("/f"), length: 0, terms })), Code::LeaseHeld);
    gateways.send(0, None, complete(inode, None, None)).expect("returned");
    assert!(gateways.cluster.stat("/f").writing);
    gateways.as_writer(1, "w", complete(inode, None, None)).expect("closed at the other gateway");
    assert!(!gateways.cluster.stat("/f").writing && gateways.writer_session("w").is_none());
}

#[test]
fn lease_returns_to_its_writer_after_a_lost_gateway() {
    for expires_first in [false, true] {
        let (mut gateways, inode) = Gateways::streaming();
        if expires_first {
            gateways.expire(gateways.sessions[0]);
        }
        assert_eq!(gateways.as_writer(1, "w", TakeLease { inode }), Ok(Reply::Lease { recovering: true }));
        gateways.send(0, None, complete(inode, None, None)).expect_err("the old gateway is fenced");
        gateways.recover(inode);
        let Ok(Reply::Created { attributes, .. }) = gateways.as_writer(1, "w", TakeLease { inode }) else {
            panic!("expected the lease to be returned")
        };
        assert_eq!(attributes.length.get(), 10);
    }
}

#[test]
fn writer_that_is_fenced_during_a_recovery_stays_fenced() {
    let (mut gateways, inode) = Gateways::streaming();
    gateways.as_writer(1, "w", TakeLease { inode }).expect("recovering");
    assert_eq!(gateways.send(1, None, fence(at("/f"))), Ok(Reply::Lease { recovering: true }));
    gateways.recover(inode);
    assert_eq!(code(gateways.as_writer(1, "w", TakeLease { inode })), Code::LeaseLost);
    assert!(!gateways.cluster.stat("/f").writing);
}

#[test]
fn recovery_exceeds_a_quota_only_after_the_first_flush() {
    for is_flushed in [false, true] {
        let (mut gateways, inode) = Gateways::streaming();
        let block = BlockId::new(inode, 0);
        if is_flushed {
            gateways.send(0, None, Extend { inode, written: block_done(block, 1, &[1, 2, 3]) }).expect("flushed");
        }
        let quota = Quota { raw_bytes: Some(5), inodes: None };
        gateways.cluster.run(SetQuota { place: at("/"), quota }).expect("set");
        gateways.send(1, None, fence(at("/f"))).expect("fenced");
        let Ok(Reply::Generation { generation }) = gateways.cluster.run(BeginRecovery { block }) else {
            panic!("expected a new generation")
        };
        let recovered = BlockDone { generation, ..block_done(block, 10, &[1, 2]) };
        let refusal = gateways.cluster.run(CommitRecovery { recovered }).err().map(|error| error.code());
        assert_eq!(refusal, (!is_flushed).then_some(Code::QuotaExceeded));
    }
}

#[test]
fn call_is_applied_once_until_its_result_expires() {
    let mut gateways = Gateways::new();
    assert_eq!(code(gateways.as_call(0, rename("/a", "/b", false))), Code::NotFound);
    gateways.send(0, None, mkdir("/a")).expect("created");
    gateways.as_call(0, rename("/a", "/b", false)).expect("a refusal is not stored");
    gateways.cluster.clock += 10 * MINUTE - 1000;
    gateways.cluster.run(ExpireCalls { after: Vec::new(), limit: 10 }).expect("applied");
    assert_eq!(gateways.as_call(1, rename("/a", "/b", false)), Ok(Reply::Done));
    gateways.cluster.clock += 10 * MINUTE + 1000;
    gateways.cluster.run(ExpireCalls { after: Vec::new(), limit: 10 }).expect("applied");
    assert!(gateways.cluster.state.rows().keys().all(|key| key[0] != b'@'));
    assert_eq!(code(gateways.as_call(1, rename("/a", "/b", false))), Code::NotFound);
}

#[test]
fn recorded_call_lasts_until_its_time_and_belongs_to_its_user() {
    let mut gateways = Gateways::new();
    let until = Timestamp::from_nanos(gateways.cluster.clock + 600 * MINUTE);
    gateways.send(0, None, RecordCall { call: CALL, until, value: None }).expect("recorded");
    gateways.cluster.clock = until.nanos();
    gateways.cluster.run(ExpireCalls { after: Vec::new(), limit: 10 }).expect("applied");
    let is_known = |uid| relay::result_of(&gateways.cluster.state, uid, CALL, until).expect("readable").is_some();
    assert!(is_known(OWNER.uid) && !is_known(OWNER.uid + 1));
}

#[test]
fn recorded_value_replaces_the_earlier_one() {
    let mut gateways = Gateways::new();
    let until = Timestamp::from_nanos(gateways.cluster.clock + 600 * MINUTE);
    for value in [5, 3] {
        gateways.send(0, None, RecordCall { call: CALL, until, value: Some(value) }).expect("recorded");
        let found = relay::result_of(&gateways.cluster.state, OWNER.uid, CALL, until).expect("readable");
        assert_eq!(found, Some(Reply::RecordedValue { value }));
    }
}

proptest! {
    /// Each step checks the invariants of leases, marks and sessions.
    #[test]
    fn no_history_leaves_a_writer_without_a_lease(steps in prop::collection::vec((0..12, 0_usize..2, 0_usize..2, 0_usize..2), 1..60)) {
        let mut gateways = Gateways::new();
        for (step, gateway, writer, file) in steps {
            let name = ["v", "w"][writer];
            let path = ["/f", "/g"][file];
            let found = query::stat(&gateways.cluster.state, AccessContext::SYSTEM, &at(path));
            let inode = found.map_or(InodeId::new(999), |file| file.inode);
            match step {
                0 => drop(gateways.as_writer(gateway, name, create(Some(over(path)), &[]))),
                1 => drop(gateways.as_writer(gateway, name, Append { place: at(path), holder: None })),
                2 | 3 => drop(gateways.as_writer(gateway, name, TakeLease { inode })),
                4 => drop(gateways.send(gateway, None, add_block(inode))),
                5 => drop(gateways.send(gateway, None, complete(inode, None, None))),
                6 => drop(gateways.as_writer(gateway, name, complete(inode, None, None))),
                7 => drop(gateways.send(gateway, None, fence(at(path)))),
                8 => drop(gateways.send(gateway, None, delete(path))),
                9 => gateways.recover(inode),
                10 => gateways.writer_session(name).into_iter().for_each(|session| gateways.expire(session)),
                _ => {
                    gateways.expire(gateways.sessions[gateway]);
                    gateways.sessions[gateway] = gateways.cluster.open_session();
                }
            }
        }
    }
}

#[test]
fn earlier_grant_of_the_same_writer_is_fenced() {
    let mut gateways = Gateways::new();
    gateways.cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    gateways.as_writer(0, "w", create(Some(to("/f")), &[])).expect("created");
    let inode = gateways.cluster.stat("/f").inode;
    let present = |gateways: &Gateways| {
        let lease = gateways.cluster.state.lease(inode).expect("readable").expect("a lease");
        let grant = Some((inode, lease.grant.expect("a grant").number));
        Some(Relay { writer: Some("w".to_owned()), call: None, grant, conventions: None })
    };
    let old = present(&gateways);
    gateways.send(0, None, RecoverLease { place: at("/f"), force: true, holder: None }).expect("recovered");
    gateways.as_writer(0, "w", Append { place: at("/f"), holder: None }).expect("opened again");
    for command in [TakeLease { inode }.into(), complete(inode, None, None)] {
        assert_eq!(code(gateways.send(1, old.clone(), command)), Code::LeaseLost);
    }
    let new = present(&gateways);
    assert_eq!(new.as_ref().map(Relay::since), Some(ClusterLevel::new(4)));
    gateways.send(1, new.clone(), TakeLease { inode }).expect("taken");
    gateways.send(1, None, complete(inode, None, None)).expect("returned");
    gateways.send(0, new, complete(inode, None, None)).expect("the grant has outlasted the stream");
}

#[test]
fn stream_without_a_block_closes_only_an_unwritten_file() {
    let mut gateways = Gateways::new();
    gateways.cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    for (path, has_stream) in [("/unwritten", false), ("/streamed", true)] {
        gateways.as_writer(0, "w", create(Some(to(path)), &[])).expect("created");
        let inode = gateways.cluster.stat(path).inode;
        if has_stream {
            gateways.as_writer(1, "w", TakeLease { inode }).expect("taken");
            gateways.send(1, None, complete(inode, None, None)).expect("returned");
        }
        let relay = Relay {
            writer: Some("w".to_owned()),
            call: None,
            grant: Some((inode, crate::model::LeaseGrant::UNWRITTEN)),
            conventions: None,
        };
        assert_eq!(gateways.send(0, Some(relay), complete(inode, None, None)).is_err(), has_stream);
        assert_eq!(gateways.cluster.stat(path).writing, has_stream);
    }
}

#[test]
fn lease_has_no_grant_below_level_4() {
    let mut gateways = Gateways::new();
    gateways.cluster.run(SetLevel { level: ClusterLevel::new(3) }).expect("raised");
    gateways.as_writer(0, "w", create(Some(to("/f")), &[])).expect("created");
    let lease = gateways.cluster.state.lease(gateways.cluster.stat("/f").inode).expect("readable");
    assert_eq!(lease.map(|lease| lease.grant), Some(None));
}

#[test]
fn writer_commits_blocks_of_the_relaying_gateway_from_level_4() {
    let mut gateways = Gateways::new();
    gateways.cluster.run(SetLevel { level: ClusterLevel::new(3) }).expect("raised");
    gateways.as_writer(0, "w", create(Some(to("/f")), &[])).expect("created");
    let write = gateways.first_block(0);
    assert_eq!(code(gateways.as_writer(0, "w", write.clone())), Code::NoSuchBlock);
    gateways.cluster.run(SetLevel { level: ClusterLevel::new(4) }).expect("raised");
    assert_eq!(code(gateways.as_writer(1, "w", write.clone())), Code::NoSuchBlock);
    assert_eq!(code(gateways.as_writer(0, "other", write.clone())), Code::LeaseLost);
    gateways.as_writer(0, "w", write).expect("committed");
    gateways.expire(gateways.sessions[0]);
    let file = gateways.cluster.stat("/f");
    assert!(file.writing && file.length == ByteSize::new(10));
}

#[test]
fn late_block_of_a_replaced_gateway_is_refused() {
    let mut gateways = Gateways::new();
    gateways.cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    gateways.as_writer(0, "w", create(Some(to("/f")), &[])).expect("created");
    let inode = gateways.cluster.stat("/f").inode;
    let late = gateways.first_block(0);
    gateways.as_writer(1, "w", TakeLease { inode }).expect("taken");
    assert_eq!(code(gateways.as_writer(0, "w", late.clone())), Code::LeaseLost);
    gateways.send(1, None, complete(inode, None, None)).expect("returned");
    let write = gateways.first_block(1);
    gateways.as_writer(1, "w", write).expect("committed");
    assert_eq!(code(gateways.as_writer(0, "w", late)), Code::LeaseLost);
}
