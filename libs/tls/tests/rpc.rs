//! Tests a tonic channel and server over TLS.

use std::io;

use futures::StreamExt as _;
use tls::{Acceptor, Credentials, KeyPair, KeyRefusal, RpcConnector};
use tokio::net::TcpListener;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint, Server};
use tower::{Service as _, ServiceExt as _};

async fn grpc_status(mut channel: Channel) -> String {
    let request = http::Request::post("/ashlar.Nothing/Call").body(tonic::body::Body::empty()).expect("a request");
    let reply = channel.ready().await.expect("ready").call(request).await.expect("the call succeeds");
    reply.headers()["grpc-status"].to_str().expect("a number").to_owned()
}

#[tokio::test]
async fn call_succeeds_over_tls_and_refusal_has_a_reason() {
    let server = KeyPair::generate();
    let client = KeyPair::generate();
    let client_key = client.public();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("bound"));
    let admit = move |key| if key == client_key { Ok(()) } else { Err(KeyRefusal::Revoked) };
    let incoming = tls::incoming(listener, Acceptor::new(&server, admit))
        .filter_map(async |(_, result)| result.ok().map(Ok::<_, io::Error>));
    let server_task =
        tokio::spawn(Server::builder().add_routes(Routes::default()).serve_with_incoming(Box::pin(incoming)));

    let endpoint = Endpoint::from_shared(endpoint).expect("a URL");
    let connector =
        |pair: &KeyPair| RpcConnector::new(&Credentials { cluster_key: server.public(), key_pair: pair.clone() });
    let channel = endpoint.connect_with_connector(connector(&client)).await.expect("connected");
    assert_eq!(grpc_status(channel).await, "12", "the method is not implemented");

    let revoked_key = KeyPair::generate();
    let error = endpoint.connect_with_connector(connector(&revoked_key)).await.expect_err("refused");
    let cause = std::error::Error::source(&error).expect("the connector's error").to_string();
    assert!(cause.contains(&format!("the key {} has been revoked", revoked_key.public())), "{cause}");
    server_task.abort();
}

#[tokio::test]
async fn server_without_tls_is_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().expect("bound"))).expect("a URL");
    let incoming = tonic::transport::server::TcpIncoming::from(listener);
    let server_task = tokio::spawn(Server::builder().add_routes(Routes::default()).serve_with_incoming(incoming));

    let credentials = Credentials { cluster_key: KeyPair::generate().public(), key_pair: KeyPair::generate() };
    let connector = RpcConnector::new(&credentials);
    let error = endpoint.connect_with_connector(connector).await.expect_err("no TLS");
    let cause = std::error::Error::source(&error).expect("the connector's error").to_string();
    assert!(cause.contains("does not use TLS"), "{cause}");

    server_task.abort();
}
