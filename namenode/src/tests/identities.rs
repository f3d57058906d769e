//! Tests of nodes and users with their own keys, over real connections.

use proto::v1;
use proto::v1::admin_client::AdminClient;
use proto::v1::datanodes_client::DatanodesClient;
use proto::v1::metadata_client::MetadataClient;
use proto::v1::op::Kind;
use proto::v1::register_reply::Result as Registered;
use tls::{Credentials, KeyPair};
use tonic::transport::Channel;
use types::{ClusterLevel, Code};

use super::client::{StreamTestClient, code, mkdir, superuser};
use super::cluster::{CLUSTER, NamenodeCluster, eventually};
use super::keys::connect;

/// A cluster of one namenode, and the key pair that has all rights.
pub(super) struct ClusterWithKeys {
    pub(super) cluster: NamenodeCluster,
    pub(super) operator: Credentials,
}

impl ClusterWithKeys {
    pub(super) async fn start() -> Self {
        let key_pair = KeyPair::generate();
        let operator = Credentials { cluster_key: key_pair.public(), key_pair };
        let fixture = Self { cluster: NamenodeCluster::with_keys(1, &operator).await, operator };
        eventually("the leader is ready", async || {
            let reply = AdminClient::new(fixture.channel(&fixture.operator.key_pair).await)
                .upgrade(v1::UpgradeRequest {})
                .await;
            reply.is_ok_and(|reply| reply.get_ref().leads && reply.get_ref().level == ClusterLevel::HIGHEST.get())
        })
        .await;
        fixture
    }

    fn credentials(&self, key_pair: &KeyPair) -> Credentials {
        Credentials { key_pair: key_pair.clone(), ..self.operator.clone() }
    }

    pub(super) async fn channel(&self, key_pair: &KeyPair) -> Channel {
        connect(&self.cluster, 1, &self.credentials(key_pair)).await.expect("the key is known")
    }

    /// Returns the error with which a connection with this key is refused.
    pub(super) async fn refusal(&self, key_pair: &KeyPair) -> String {
        let refusal = connect(&self.cluster, 1, &self.credentials(key_pair)).await.expect_err("the key is refused");
        std::error::Error::source(&refusal).expect("the connector's error").to_string()
    }

    pub(super) async fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel(&self.operator.key_pair).await)
    }

    pub(super) async fn handshake(&self, key_pair: &KeyPair, uid: u32) -> StreamTestClient {
        let principal = Some(v1::Principal { uid, gid: uid, groups: Vec::new(), ..Default::default() });
        let hello = v1::Hello { principal, ..superuser() };
        let client = MetadataClient::new(self.channel(key_pair).await);
        StreamTestClient::handshake(client, hello).await.expect("a stream").1
    }
}

fn heartbeat(node: u64) -> v1::HeartbeatRequest {
    let storage = v1::StorageReport { storage: vec![1; 16], free: 1 << 40, ..Default::default() };
    let level = ClusterLevel::HIGHEST.get();
    v1::HeartbeatRequest {
        cluster: CLUSTER.as_bytes().to_vec(),
        node,
        storages: vec![storage],
        level,
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invited_datanode_reports_only_as_itself_until_expelled() {
    let fixture = ClusterWithKeys::start().await;
    let invitation = KeyPair::generate();
    let key_pair = KeyPair::generate();
    let other_key = KeyPair::generate();
    let key = |pair: &KeyPair| pair.public().as_bytes().to_vec();
    let invite = v1::InviteNodeRequest { name: "dn5".to_owned(), key: key(&invitation), ..Default::default() };
    fixture.admin().await.invite_node(invite).await.expect("invited");

    let mut invited_client = DatanodesClient::new(fixture.channel(&invitation).await);
    assert_eq!(
        invited_client.heartbeat(heartbeat(100)).await.expect_err("an invitation must not send heartbeats").code(),
        tonic::Code::PermissionDenied
    );
    for _ in 0..2 {
        let join_reply = invited_client
            .join(v1::JoinNodeRequest { key: key(&key_pair) })
            .await
            .expect("joining is idempotent")
            .into_inner();
        let node = join_reply.node.expect("the leader returns the node");
        assert_eq!((node.name.as_str(), &node.cluster[..], node.namenodes.len()), ("dn5", &CLUSTER.as_bytes()[..], 1));
    }
    let refusal = invited_client
        .join(v1::JoinNodeRequest { key: key(&other_key) })
        .await
        .expect_err("a used invitation must be refused");
    assert!(refusal.message().contains("create a new one"), "{refusal}");
    assert!(invited_client.join(v1::JoinNodeRequest { key: vec![1; 31] }).await.is_err());

    let mut datanode = DatanodesClient::new(fixture.channel(&key_pair).await);
    assert!(
        datanode.heartbeat(heartbeat(100)).await.expect("a reply").into_inner().unknown,
        "an unregistered datanode must be unknown"
    );
    let register = v1::RegisterRequest {
        cluster: CLUSTER.as_bytes().to_vec(),
        node: 7,
        host: "dn5".to_owned(),
        transfer: "127.0.0.1:1".to_owned(),
        rack: "r".to_owned(),
        storages: vec![vec![1; 16]],
    };
    let register_reply = datanode.register(register.clone()).await.expect("a reply").into_inner();
    assert_eq!(register_reply.result, Some(Registered::Node(100)), "the claimed id is ignored");
    assert!(!datanode.heartbeat(heartbeat(100)).await.expect("a reply").into_inner().unknown);
    assert!(
        datanode.heartbeat(heartbeat(101)).await.expect("a reply").into_inner().unknown,
        "the id of another datanode must be refused"
    );
    // Another machine has a copy of its key, and disks of its own.
    let copy =
        v1::RegisterRequest { node: 0, transfer: "127.0.0.1:2".to_owned(), storages: vec![vec![2; 16]], ..register };
    let refusal = datanode.register(copy).await.expect("a reply").into_inner().result;
    assert!(matches!(&refusal, Some(Registered::Error(error)) if error.message.contains("disk or key")), "{refusal:?}");
    let report = fixture.admin().await.report(v1::ReportRequest::default()).await.expect("a report").into_inner();
    assert_eq!(report.datanodes[0].duplicates, ["127.0.0.1:2"], "the duplicate must be reported");
    let status = AdminClient::new(fixture.channel(&key_pair).await).status(v1::StatusRequest {}).await;
    assert_eq!(status.expect_err("a datanode must not read the status").code(), tonic::Code::PermissionDenied);

    let expel = |name: &str| v1::ExpelNodeRequest { name: name.to_owned(), ..Default::default() };
    assert!(fixture.admin().await.expel_node(expel("dn6")).await.is_err());
    let expel_reply = fixture.admin().await.expel_node(expel("100")).await.expect("expelled by id").into_inner();
    assert_eq!((expel_reply.name.as_str(), expel_reply.datanode), ("dn5", 100));
    let refusal = datanode.heartbeat(heartbeat(100)).await.expect_err("an expelled datanode must be refused");
    assert!(refusal.message().contains("revoked"), "{refusal}");
    assert!(fixture.refusal(&key_pair).await.contains("revoked"));
    fixture.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_key_acts_as_its_user_until_removed() {
    let fixture = ClusterWithKeys::start().await;
    let key_pair = KeyPair::generate();
    let mut operator = fixture.handshake(&fixture.operator.key_pair, 0).await;
    operator.open_session().await;
    assert_eq!(code(&operator.update(1, mkdir("/home", false)).await), None);
    let chmod = v1::SetAttr {
        place: Some(v1::Where { base: 0, path: b"/home".to_vec() }),
        mode: Some(0o777),
        ..Default::default()
    };
    assert_eq!(code(&operator.update(2, Kind::SetAttr(chmod)).await), None);
    let key = v1::AccessKey {
        id: "ANNSKEY".to_owned(),
        principal: Some(v1::Principal { uid: 1001, gid: 1001, groups: Vec::new(), ..Default::default() }),
        public_key: key_pair.public().as_bytes().to_vec(),
        ..Default::default()
    };
    assert_eq!(
        code(&operator.update(3, Kind::PutAccessKey(v1::PutAccessKey { key: Some(key), replace: false })).await),
        None
    );

    let mut ann = fixture.handshake(&key_pair, 1001).await;
    let session = ann.open_session().await;
    assert_eq!(code(&ann.update(1, mkdir("/home/ann", false)).await), None);
    let principal_for = |uid| v1::Principal { uid, gid: uid, groups: Vec::new(), ..Default::default() };
    assert_eq!(code(&ann.read_as(principal_for(1001), super::stat("/")).await), None, "a user may act as itself");
    assert_eq!(code(&ann.read_as(principal_for(1002), super::stat("/")).await), Some(Code::NotPermitted));
    let mut impostor = fixture.handshake(&key_pair, 0).await;
    assert_eq!(code(&impostor.read(super::stat("/")).await), Some(Code::NotPermitted));
    let mut idle_client = fixture.handshake(&key_pair, 1001).await;

    let remove = v1::RemoveAccessKey { id: "ANNSKEY".to_owned() };
    assert_eq!(code(&operator.update(4, Kind::RemoveAccessKey(remove)).await), None);
    assert_eq!(idle_client.wait_for_reply(0).await, None, "an idle stream ends");
    assert!(fixture.refusal(&key_pair).await.contains("revoked"));
    let hello = v1::Hello { session, ..superuser() };
    let client = MetadataClient::new(fixture.channel(&fixture.operator.key_pair).await);
    let (_, mut resumed_client) = StreamTestClient::handshake(client, hello).await.expect("a stream");
    assert_eq!(code(&resumed_client.read(Kind::KeepAlive(v1::KeepAlive {})).await), Some(Code::SessionExpired));
    fixture.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_gateways_may_request_hdfs_conventions() {
    let fixture = ClusterWithKeys::start().await;
    let key_pair = KeyPair::generate();
    let mut operator = fixture.handshake(&fixture.operator.key_pair, 0).await;
    operator.open_session().await;
    let place = || Some(v1::Where { base: 0, path: b"/".to_vec() });
    // The root directory belongs to the user who runs the test, whose uid may be 1001.
    let share = v1::SetAttr { place: place(), mode: Some(0o777), uid: Some(0), ..Default::default() };
    assert_eq!(code(&operator.update(1, Kind::SetAttr(share)).await), None);
    let user = || v1::Principal { uid: 1001, gid: 1001, groups: Vec::new(), ..Default::default() };
    let public_key = key_pair.public().as_bytes().to_vec();
    let key = v1::AccessKey { id: "ANNSKEY".to_owned(), principal: Some(user()), public_key, ..Default::default() };
    assert_eq!(
        code(&operator.update(2, Kind::PutAccessKey(v1::PutAccessKey { key: Some(key), replace: false })).await),
        None
    );
    let mut ann = fixture.handshake(&key_pair, 1001).await;
    ann.open_session().await;

    for (client, expected) in [(&mut operator, None), (&mut ann, Some(Code::NotPermitted))] {
        let relay = v1::Relay { conventions: Some(v1::HdfsConventions::default()), ..Default::default() };
        let set_time = Kind::SetAttr(v1::SetAttr { place: place(), mtime: Some(5), ..Default::default() });
        assert_eq!(code(&client.relay(3, user(), relay, set_time).await), expected);
    }
    fixture.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_superuser_may_set_path_checked() {
    let fixture = ClusterWithKeys::start().await;
    let key_pair = KeyPair::generate();
    let mut operator = fixture.handshake(&fixture.operator.key_pair, 0).await;
    operator.open_session().await;
    assert_eq!(code(&operator.update(1, mkdir("/private/open", true)).await), None);
    let place = Some(v1::Where { base: 0, path: b"/private".to_vec() });
    let chmod = v1::SetAttr { place, mode: Some(0o700), ..Default::default() };
    assert_eq!(code(&operator.update(2, Kind::SetAttr(chmod)).await), None);
    let user =
        |path_checked| v1::Principal { uid: 1001, gid: 1001, groups: Vec::new(), path_checked, ..Default::default() };
    // The flag is also ignored in the principal stored with a key.
    let key = v1::AccessKey {
        id: "ANNSKEY".to_owned(),
        principal: Some(user(true)),
        public_key: key_pair.public().as_bytes().to_vec(),
        ..Default::default()
    };
    assert_eq!(
        code(&operator.update(3, Kind::PutAccessKey(v1::PutAccessKey { key: Some(key), replace: false })).await),
        None
    );
    let v1::reply::Result::Attributes(directory) = operator.read(super::stat("/private/open")).await else {
        panic!("expected attributes")
    };
    let place = || Some(v1::Where { base: directory.inode, path: Vec::new() });
    let stat = || Kind::Stat(v1::Stat { place: place(), with_writers: false });

    assert_eq!(code(&operator.read_as(user(true), stat()).await), None);
    assert_eq!(code(&operator.read_as(user(false), stat()).await), Some(Code::Denied));
    let mut ann = fixture.handshake(&key_pair, 1001).await;
    assert_eq!(code(&ann.read(stat()).await), Some(Code::Denied));
    assert_eq!(code(&ann.read_as(user(true), stat()).await), Some(Code::Denied));
    fixture.cluster.stop_all().await;
}
