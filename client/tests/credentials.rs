//! Clients with keys, and namenodes that require them.

mod cluster;

use std::time::Duration;

use client::{Client, Config, Credentials, KeyPair};
use proto::v1::reply::Result as Reply;
use tls::{Acceptor, KeyRefusal};

use cluster::{MockAction, MockNamenode, config, file, path};

/// Starts a namenode that accepts one user's key, and returns it with that user's credentials.
async fn namenode() -> (MockNamenode, Credentials) {
    let cluster = KeyPair::generate();
    let alice = KeyPair::generate();
    let known = alice.public();
    let admit = move |key| if key == known { Ok(()) } else { Err(KeyRefusal::Revoked) };
    let script = |_: &_| MockAction::Reply(Reply::Attributes(file(5)));
    let namenode = MockNamenode::lead_with(Acceptor::new(&cluster, admit), script).await;
    (namenode, Credentials { cluster_key: cluster.public(), key_pair: alice })
}

#[tokio::test]
async fn credentials_apply_to_client_and_admin() {
    let (namenode, credentials) = namenode().await;
    let config = config(&[&namenode.address]);
    let client = Client::connect_with(config, &credentials).await.expect("the key is known");
    assert_eq!(client.stat(&path("/a")).await.expect("stat succeeds").length.get(), 5);
    // The mock has no such service; a connection without the key would be refused before that.
    let (_, status) = client.admin().status().await.remove(0);
    let refused = status.expect_err("not implemented").to_string();
    assert!(refused.contains("older version"), "{refused}");
}

#[tokio::test]
async fn refused_client_gets_the_reason() {
    let (namenode, credentials) = namenode().await;
    let config = Config { op_timeout: Duration::from_millis(300), ..config(&[&namenode.address]) };
    let unknown_user = Credentials { key_pair: KeyPair::generate(), ..credentials.clone() };
    let revoked = Client::connect_with(config.clone(), &unknown_user).await.expect_err("refused").to_string();
    assert!(revoked.contains(&format!("the key {} has been revoked", unknown_user.key_pair.public())), "{revoked}");

    let other_cluster = Credentials { cluster_key: KeyPair::generate().public(), ..credentials };
    let wrong = Client::connect_with(config.clone(), &other_cluster).await.expect_err("another cluster").to_string();
    assert!(wrong.contains("belongs to another cluster"), "{wrong}");
    assert!(Client::connect(config).await.is_err(), "a client without credentials must be rejected");
    assert_eq!(namenode.received(), []);
}
