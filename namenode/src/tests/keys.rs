//! Tests of a cluster that requires keys.

use std::cell::Cell;

use proto::v1;
use proto::v1::admin_client::AdminClient;
use proto::v1::datanodes_client::DatanodesClient;
use proto::v1::metadata_client::MetadataClient;
use proto::v1::reply::Result as ReplyResult;
use tls::{Credentials, KeyPair, RpcConnector};
use tonic::transport::{Channel, Endpoint, Error};
use types::Code;

use super::client::{StreamTestClient, code, mkdir, stat, superuser};
use super::cluster::{NamenodeCluster, eventually};

pub(super) async fn connect(cluster: &NamenodeCluster, node: u64, credentials: &Credentials) -> Result<Channel, Error> {
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address(node))).expect("an address");
    endpoint.connect_with_connector(RpcConnector::new(credentials)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_callers_with_a_known_key_are_served() {
    let key_pair = KeyPair::generate();
    let credentials = Credentials { cluster_key: key_pair.public(), key_pair };
    let cluster = NamenodeCluster::with_keys(3, &credentials).await;

    // An election shows that the members authenticate to each other, because none accepts a call without a key.
    let leader = Cell::new(0);
    eventually("a leader serves with the cluster's key", async || {
        for node in 1..=3 {
            let channel = connect(&cluster, node, &credentials).await.expect("the key is known");
            let (first, mut client) =
                StreamTestClient::handshake(MetadataClient::new(channel), superuser()).await.expect("a stream");
            if first.welcome.is_some() {
                client.open_session().await;
                leader.set(node);
                // An earlier attempt may have created the directory under another leader.
                return matches!(code(&client.update(1, mkdir("/a", false)).await), None | Some(Code::Exists));
            }
        }
        false
    })
    .await;

    let unknown_credentials = Credentials { key_pair: KeyPair::generate(), ..credentials.clone() };
    let error =
        connect(&cluster, leader.get(), &unknown_credentials).await.expect_err("an unknown key must be refused");
    let cause = std::error::Error::source(&error).expect("the connector's error").to_string();
    assert!(cause.contains("does not know the key"), "{cause}");

    let connect_unencrypted = || async {
        let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address(leader.get()))).expect("an address");
        endpoint.connect().await.expect("connected")
    };
    let error = AdminClient::new(connect_unencrypted().await).status(v1::StatusRequest {}).await.expect_err("no key");
    assert_eq!(error.code(), tonic::Code::PermissionDenied);
    assert!(error.message().contains("cluster_key"), "{error}");
    let heartbeat = v1::HeartbeatRequest::default();
    let error = DatanodesClient::new(connect_unencrypted().await).heartbeat(heartbeat).await.expect_err("no key");
    assert_eq!(error.code(), tonic::Code::PermissionDenied);
    let (_, mut client) = StreamTestClient::handshake(MetadataClient::new(connect_unencrypted().await), superuser())
        .await
        .expect("a stream");
    let ReplyResult::Error(error) = client.read(stat("/")).await else { panic!("expected a permission error") };
    assert_eq!(error.typed_code(), Code::NotPermitted);
    cluster.stop_all().await;
}
