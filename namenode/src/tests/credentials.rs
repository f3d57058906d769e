//! Tests every RPC method with every kind of credentials, over real connections.

use std::collections::BTreeSet;

use prost::Message as _;
use prost_types::FileDescriptorSet;
use proto::v1;
use proto::v1::datanodes_client::DatanodesClient;
use proto::v1::metadata_client::MetadataClient;
use proto::v1::op::Kind;
use tls::KeyPair;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;
use types::Code;

use super::client::{StreamTestClient, code, superuser};
use super::cluster::eventually;
use super::identities::ClusterWithKeys;

const USER_METHODS: &str = "Classes Describe Fsck Jobs Policies Report ReportKeptWrites ReportLostWrites Status Upgrade Writable Stream \
     DescribeDirectory FindInDirectory Identify Providers SignIn SignOnStatus SignOut";

/// Returns the HTTP paths of all methods of all services.
pub(crate) fn methods() -> BTreeSet<String> {
    let descriptors = FileDescriptorSet::decode(proto::DESCRIPTORS).expect("valid descriptors");
    let services =
        descriptors.file.iter().flat_map(|file| file.service.iter().map(|service| (file.package(), service)));
    let paths = services.flat_map(|(package, service)| {
        service.method.iter().map(move |method| format!("/{package}.{}/{}", service.name(), method.name()))
    });
    paths.collect()
}

/// Calls every method with an empty message, and returns the names of those that reach their handlers.
async fn admitted_methods(channel: &Channel) -> String {
    let mut names = Vec::new();
    for method in methods() {
        let mut client = tonic::client::Grpc::new(channel.clone());
        client.ready().await.expect("the channel is ready");
        let path = method.parse().expect("a path");
        let codec = ProstCodec::<(), ()>::default();
        let reply = client.server_streaming(tonic::Request::new(()), path, codec).await;
        // The handler of `Fsck` checks the owner itself.
        let is_refusal = |status: tonic::Status| {
            status.code() == tonic::Code::PermissionDenied && !status.message().contains("is not its owner")
        };
        if !reply.is_err_and(is_refusal) {
            names.push(method.rsplit('/').next().expect("a name").to_owned());
        }
    }
    names.join(" ")
}

/// Asserts that all operations fail. The stream itself is admitted, so that each operation can return the reason.
async fn assert_operations_denied(channel: Channel) {
    let (_, mut client) =
        StreamTestClient::handshake(MetadataClient::new(channel), superuser()).await.expect("a stream");
    for operation in [super::stat("/"), Kind::OpenSession(v1::OpenSession::default())] {
        assert_eq!(code(&client.read(operation).await), Some(Code::NotPermitted));
    }
}

fn public_key_bytes(pair: &KeyPair) -> Vec<u8> {
    pair.public().as_bytes().to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cve_2026_72920_no_service_is_open_without_credentials() {
    let fixture = ClusterWithKeys::start().await;
    let endpoint = Endpoint::from_shared(format!("http://{}", fixture.cluster.address(1))).expect("an address");
    let unencrypted = endpoint.connect().await.expect("connected");
    assert_eq!(admitted_methods(&unencrypted).await, "Stream");
    assert_operations_denied(unencrypted).await;
    fixture.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cve_2025_68926_credentials_of_one_cluster_open_no_other() {
    let fixture = ClusterWithKeys::start().await;
    let other = ClusterWithKeys::start().await;
    assert!(fixture.refusal(&other.operator.key_pair).await.contains("does not know the key"));
    eventually("the audit log has the key", async || {
        let log = fixture.admin().await.audit(v1::AuditRequest::default()).await.expect("a reply").into_inner();
        let subject = format!("the key {} is unknown", other.operator.cluster_key);
        log.entries.iter().any(|entry| entry.operation == "Connect" && entry.subject == subject.as_bytes())
    })
    .await;
    fixture.cluster.stop_all().await;
    other.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cve_2021_39231_users_and_gateways_call_no_method_of_nodes_or_operators() {
    let fixture = ClusterWithKeys::start().await;
    let mut operator = fixture.handshake(&fixture.operator.key_pair, 0).await;
    operator.open_session().await;
    let all_uids = vec![v1::UidRange { first: 0, last: u32::MAX }];
    let gateway_methods = USER_METHODS.replace("Report ", "Report ReportCertificate ReportGateway ");
    for (sequence, uid, acts_for, expected) in [(1, 1001, Vec::new(), USER_METHODS), (3, 0, all_uids, &gateway_methods)]
    {
        let pair = KeyPair::generate();
        let id = format!("KEY{uid}");
        let principal = Some(v1::Principal { uid, gid: uid, groups: Vec::new(), ..Default::default() });
        let key = v1::AccessKey {
            id: id.clone(),
            principal,
            public_key: public_key_bytes(&pair),
            acts_for,
            ..Default::default()
        };
        assert_eq!(
            code(
                &operator
                    .update(sequence, Kind::PutAccessKey(v1::PutAccessKey { key: Some(key), replace: false }))
                    .await
            ),
            None
        );
        let channel = fixture.channel(&pair).await;
        assert_eq!(admitted_methods(&channel).await, expected);
        assert_eq!(code(&operator.update(sequence + 1, Kind::RemoveAccessKey(v1::RemoveAccessKey { id })).await), None);
        assert_eq!(admitted_methods(&channel).await, "", "a revoked key must lose access on open connections");
    }
    fixture.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invitations_and_datanodes_call_only_their_methods() {
    let fixture = ClusterWithKeys::start().await;
    let invitation = KeyPair::generate();
    let node_key = KeyPair::generate();
    let name = "dn5".to_owned();
    let invite = v1::InviteNodeRequest { name: name.clone(), key: public_key_bytes(&invitation), ..Default::default() };
    fixture.admin().await.invite_node(invite).await.expect("invited");
    let invitation_channel = fixture.channel(&invitation).await;
    DatanodesClient::new(invitation_channel.clone())
        .join(v1::JoinNodeRequest { key: public_key_bytes(&node_key) })
        .await
        .expect("joined");
    assert_eq!(admitted_methods(&invitation_channel).await, "Join Stream");
    assert_operations_denied(invitation_channel).await;

    let datanode = fixture.channel(&node_key).await;
    assert_eq!(
        admitted_methods(&datanode).await,
        "ReportCertificate ReportGateway Heartbeat LocateStripe Register Stream"
    );
    assert_operations_denied(datanode.clone()).await;
    fixture.admin().await.expel_node(v1::ExpelNodeRequest { name, ..Default::default() }).await.expect("expelled");
    assert_eq!(admitted_methods(&datanode).await, "");
    fixture.cluster.stop_all().await;
}
