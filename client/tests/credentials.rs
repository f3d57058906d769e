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
    let alice_key = alice.public();
    let admit = move |key| if key == alice_key { Ok(()) } else { Err(KeyRefusal::Revoked) };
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
    let message = status.expect_err("the mock has no admin service").to_string();
    assert!(message.contains("older version"), "{message}");
}

#[tokio::test]
async fn refused_client_gets_the_reason() {
    let (namenode, credentials) = namenode().await;
    let config = Config { op_timeout: Duration::from_secs(2), ..config(&[&namenode.address]) };
    let unknown_user = Credentials { key_pair: KeyPair::generate(), ..credentials.clone() };
    let revocation_error = Client::connect_with(config.clone(), &unknown_user)
        .await
        .expect_err("the unknown key must be rejected")
        .to_string();
    assert!(
        revocation_error.contains(&format!("the key {} has been revoked", unknown_user.key_pair.public())),
        "{revocation_error}"
    );

    let other_cluster = Credentials { cluster_key: KeyPair::generate().public(), ..credentials };
    let cluster_error = Client::connect_with(config.clone(), &other_cluster)
        .await
        .expect_err("the cluster key must be rejected")
        .to_string();
    assert!(cluster_error.contains("belongs to another cluster"), "{cluster_error}");
    assert!(Client::connect(config).await.is_err(), "a client without credentials must be rejected");
    assert_eq!(namenode.received(), []);
}
