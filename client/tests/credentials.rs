//! Clients with keys, and namenodes that require them.

mod cluster;

use std::time::Duration;

use client::{Client, Config, Credentials, KeyPair};
use proto::v1::reply::Result as Answer;
use tls::{Acceptor, Refusal};

use cluster::{Act, Namenode, config, file, path};

/// A namenode that knows one user's key, with the credentials of this user.
async fn namenode() -> (Namenode, Credentials) {
    let cluster = KeyPair::generate();
    let alice = KeyPair::generate();
    let known = alice.public();
    let admit = move |key| if key == known { Ok(()) } else { Err(Refusal::Revoked) };
    let script = |_: &_| Act::Answer(Answer::Attributes(file(5)));
    let namenode = Namenode::lead_with(Acceptor::new(&cluster, admit), script).await;
    (namenode, Credentials { cluster_key: cluster.public(), key_pair: alice })
}

#[tokio::test]
async fn a_client_with_credentials_reaches_its_cluster_and_so_does_its_admin() {
    let (namenode, credentials) = namenode().await;
    let config = config(&[&namenode.address]);
    let client = Client::connect_with(config, &credentials).await.expect("the key is known");
    assert_eq!(client.stat(&path("/a")).await.expect("answered").length.get(), 5);
    // The mock has no such service; a connection without the key would be refused before that.
    let (_, status) = client.admin().status().await.remove(0);
    let refused = status.expect_err("not implemented").to_string();
    assert!(refused.contains("older version"), "{refused}");
}

#[tokio::test]
async fn a_refused_client_learns_why() {
    let (namenode, credentials) = namenode().await;
    let config = Config { op_timeout: Duration::from_millis(300), ..config(&[&namenode.address]) };
    let stranger = Credentials { key_pair: KeyPair::generate(), ..credentials.clone() };
    let revoked = Client::connect_with(config.clone(), &stranger).await.expect_err("refused").to_string();
    assert!(revoked.contains(&format!("the key {} has been revoked", stranger.key_pair.public())), "{revoked}");

    let elsewhere = Credentials { cluster_key: KeyPair::generate().public(), ..credentials };
    let wrong = Client::connect_with(config.clone(), &elsewhere).await.expect_err("another cluster").to_string();
    assert!(wrong.contains("belongs to another cluster"), "{wrong}");
    assert!(Client::connect(config).await.is_err(), "without credentials");
    assert_eq!(namenode.arrived(), []);
}
