//! Tests handshakes over loopback with valid keys, invalid keys, and peers that do not use TLS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tls::{AcceptError, AcceptedStream, Acceptor, ConnectError, Connector, KeyPair, KeyRefusal, PublicKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

const GREETING: &[u8] = b"settings";

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    (listener, address)
}

/// Accepts one connection, greets as a server of HTTP/2 does, and returns the connection.
async fn serve_one(acceptor: Acceptor) -> (SocketAddr, JoinHandle<Result<AcceptedStream, AcceptError>>) {
    let (listener, address) = listen().await;
    let server_task = tokio::spawn(async move {
        let (stream, peer) = listener.accept().await?;
        let mut connection = acceptor.accept(stream, peer).await?;
        match &mut connection {
            AcceptedStream::Plain(stream) => stream.write_all(GREETING).await?,
            AcceptedStream::Tls { stream, .. } => {
                stream.write_all(GREETING).await?;
                stream.flush().await?;
            }
        }
        Ok(connection)
    });
    (address, server_task)
}

async fn connect(
    connector: &Connector,
    address: SocketAddr,
    server: PublicKey,
) -> Result<tokio_rustls::client::TlsStream<TcpStream>, ConnectError> {
    connector.connect(TcpStream::connect(address).await.expect("the server listens"), server).await
}

#[tokio::test]
async fn both_sides_prove_their_keys_and_exchange_bytes() {
    let server = KeyPair::generate();
    let client = KeyPair::generate();
    let client_key = client.public();
    let admit = move |key| if key == client_key { Ok(()) } else { Err(KeyRefusal::Unknown) };
    let (address, server_task) = serve_one(Acceptor::new(&server, admit)).await;
    let mut stream = connect(&Connector::new(&client), address, server.public()).await.expect("connected");
    let mut greeting = [0; GREETING.len()];
    stream.read_exact(&mut greeting).await.expect("the greeting is not lost");
    assert_eq!(greeting, GREETING);
    let connection = stream.get_ref().1;
    assert_eq!(connection.protocol_version(), Some(rustls::ProtocolVersion::TLSv1_3));
    match server_task.await.expect("no panic").expect("accepted") {
        AcceptedStream::Tls { key, .. } => assert_eq!(key, Some(client_key)),
        AcceptedStream::Plain(_) => panic!("expected a TLS connection"),
    }
}

/// Checks invariant 2.
#[tokio::test]
async fn both_sides_learn_why_a_key_was_refused() {
    let server = KeyPair::generate();
    for refusal in [KeyRefusal::Unknown, KeyRefusal::Revoked, KeyRefusal::Expired] {
        let client = KeyPair::generate();
        let (address, server_task) = serve_one(Acceptor::new(&server, move |_| Err(refusal))).await;
        let error = connect(&Connector::new(&client), address, server.public()).await.expect_err("refused");
        let own = client.public();
        let expected = match refusal {
            KeyRefusal::Unknown => ConnectError::UnknownKey { own },
            KeyRefusal::Revoked => ConnectError::RevokedKey { own },
            KeyRefusal::Expired => ConnectError::ExpiredKey { own },
        };
        assert_eq!(error.to_string(), expected.to_string());
        match server_task.await.expect("no panic").expect_err("refused") {
            AcceptError::Refused { key, refusal: reason } => assert_eq!((key, reason), (own, refusal)),
            other => panic!("{other}"),
        }
    }
}

/// Checks invariant 6.
#[tokio::test]
async fn rejected_key_opens_only_a_login_connection() {
    let server = KeyPair::generate();
    let known = KeyPair::generate();
    let unknown = KeyPair::generate();
    let known_key = known.public();
    let acceptor = Acceptor::new(&server, move |key| if key == known_key { Ok(()) } else { Err(KeyRefusal::Unknown) });
    let with_logins = acceptor.clone().with_logins();
    // The last column is `None` for a refusal, and otherwise whether the connection is a login connection.
    for (acceptor, client, asks_for_login, expected) in [
        (&with_logins, &unknown, true, Some(true)),
        (&with_logins, &unknown, false, None),
        (&with_logins, &known, true, Some(true)),
        (&with_logins, &known, false, Some(false)),
        (&acceptor, &unknown, true, None),
        (&acceptor, &known, true, Some(false)),
    ] {
        let connector = if asks_for_login { Connector::for_login(client) } else { Connector::new(client) };
        let (address, server_task) = serve_one(acceptor.clone()).await;
        let connected = connect(&connector, address, server.public()).await;
        let accepted = server_task.await.expect("no panic").ok();
        assert_eq!(accepted.as_ref().map(AcceptedStream::is_login), expected);
        match accepted {
            Some(stream) => assert_eq!((stream.client_key(), connected.is_ok()), (Some(client.public()), true)),
            None => assert!(matches!(connected, Err(ConnectError::UnknownKey { .. })), "{connected:?}"),
        }
    }
}

/// Checks invariant 1.
#[tokio::test]
async fn server_with_wrong_key_gets_only_a_handshake() {
    let server = KeyPair::generate();
    let expected = KeyPair::generate();
    let client = KeyPair::generate();
    let admit_called = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let admit_flag = Arc::clone(&admit_called);
    let admit = move |_| {
        admit_flag.store(true, std::sync::atomic::Ordering::Relaxed);
        Ok(())
    };
    let (address, server_task) = serve_one(Acceptor::new(&server, admit)).await;
    match connect(&Connector::new(&client), address, expected.public())
        .await
        .expect_err("the wrong server key must be rejected")
    {
        ConnectError::WrongKey { expected: requested_key, found } => {
            assert_eq!((requested_key, found), (expected.public(), server.public()));
        }
        other => panic!("{other}"),
    }
    server_task.await.expect("no panic").expect_err("the client aborts the handshake");
    assert!(!admit_called.load(std::sync::atomic::Ordering::Relaxed), "the client must not reveal its key");
}

/// Knowing a public key is not enough: the handshake is signed.
#[tokio::test]
async fn peer_without_the_secret_key_is_refused() {
    let server = KeyPair::generate();
    let client = KeyPair::generate();
    let wrong_signer = KeyPair::generate();
    let spki = |pair: &KeyPair| {
        let prefix = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
        rustls::pki_types::CertificateDer::from([&prefix[..], pair.public().as_bytes()].concat())
    };
    let signer = {
        let pem = wrong_signer.to_pem();
        let der = rustls::pki_types::pem::PemObject::from_pem_slice(pem.as_bytes()).expect("a key");
        rustls::crypto::ring::sign::any_supported_type(&der).expect("supported")
    };
    let provider = tls_trust::crypto_provider;

    let mismatched_key = Arc::new(rustls::sign::CertifiedKey::new(vec![spki(&server)], signer.clone()));
    let impostor = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("TLS 1.3")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(rustls::server::AlwaysResolvesServerRawPublicKeys::new(mismatched_key)));
    let (listener, address) = listen().await;
    let server_task = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.expect("a client");
        tokio_rustls::TlsAcceptor::from(Arc::new(impostor)).accept(stream).await.map(drop)
    });
    let error = connect(&Connector::anonymous(), address, server.public())
        .await
        .expect_err("an invalid server signature must be rejected");
    assert!(matches!(error, ConnectError::Tls(rustls::Error::InvalidCertificate(_))), "{error}");
    server_task.await.expect("no panic").expect_err("the client aborts the handshake");

    // The reverse case: the server receives the right public key with another key's signature.
    let mismatched_key = Arc::new(rustls::sign::CertifiedKey::new(vec![spki(&client)], signer));
    let config = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyServer))
        .with_client_cert_resolver(Arc::new(rustls::client::AlwaysResolvesClientRawPublicKeys::new(mismatched_key)));
    let (address, server_task) = serve_one(Acceptor::new(&server, |_| Ok(()))).await;
    let stream = TcpStream::connect(address).await.expect("the server listens");
    let name = server.public().to_string().try_into().expect("a name");
    let handshake = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    let error = server_task.await.expect("no panic").expect_err("an invalid client signature must be rejected");
    assert!(matches!(error, AcceptError::Tls(rustls::Error::InvalidCertificate(_))), "{error}");
    handshake.expect("the client's side of the handshake ends first").read_u8().await.expect_err("closed");
}

/// A verifier that accepts every server.
#[derive(Debug)]
struct AcceptAnyServer;

impl rustls::client::danger::ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &[rustls::pki_types::CertificateDer<'_>],
        _: &rustls::pki_types::ServerName<'_>,
        _: &[u8],
        _: rustls::pki_types::UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        unreachable!("only TLS 1.3 is enabled")
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        vec![rustls::SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[tokio::test]
async fn both_sides_must_agree_on_client_keys() {
    let server = KeyPair::generate();
    let (address, server_task) = serve_one(Acceptor::for_anyone(&server)).await;
    let mut stream = connect(&Connector::anonymous(), address, server.public()).await.expect("connected");
    stream.read_exact(&mut [0; GREETING.len()]).await.expect("the greeting is received");
    assert!(matches!(server_task.await, Ok(Ok(AcceptedStream::Tls { key: None, .. }))));

    let (address, server_task) = serve_one(Acceptor::new(&server, |_| Ok(()))).await;
    let error = connect(&Connector::anonymous(), address, server.public()).await.expect_err("no key");
    assert!(matches!(error, ConnectError::KeyRequired), "{error}");
    server_task.await.expect("no panic").expect_err("no key");

    let (address, server_task) = serve_one(Acceptor::for_anyone(&server)).await;
    let connector = Connector::new(&KeyPair::generate());
    let error =
        connect(&connector, address, server.public()).await.expect_err("the server does not request a client key");
    assert!(matches!(error, ConnectError::NoKeyAsked), "{error}");
    server_task.await.expect("no panic").expect_err("the client aborts the handshake");
}

#[tokio::test]
async fn plain_connection_is_detected_without_losing_bytes() {
    for greeting in [&b"PRI * HTTP/2.0"[..], b"As\x02\x01"] {
        let (address, server_task) = serve_one(Acceptor::new(&KeyPair::generate(), |_| Ok(()))).await;
        let mut stream = TcpStream::connect(address).await.expect("connected");
        stream.write_all(greeting).await.expect("sent");
        let Ok(Ok(AcceptedStream::Plain(mut connection))) = server_task.await else {
            panic!("expected a connection without TLS")
        };
        let mut received = vec![0; greeting.len()];
        connection.read_exact(&mut received).await.expect("received");
        assert_eq!(received, greeting);
    }
}

#[tokio::test]
async fn malformed_handshake_closes_the_connection() {
    for garbage in [&[22; 64][..], &[22, 3, 1, 0xff, 0xff, 1], b"\x16\x03\x01\x00\x05hello"] {
        let (address, server_task) = serve_one(Acceptor::new(&KeyPair::generate(), |_| Ok(()))).await;
        let mut stream = TcpStream::connect(address).await.expect("connected");
        stream.write_all(garbage).await.expect("sent");
        stream.shutdown().await.expect("half closed");
        let error = server_task.await.expect("no panic").expect_err("malformed");
        assert!(matches!(error, AcceptError::Tls(_) | AcceptError::Io(_)), "{error}");
    }
}

#[tokio::test]
async fn server_without_tls_is_recognized() {
    let (listener, address) = listen().await;
    let server = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("a client");
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.expect("sent");
        stream.read_u8().await.expect("the client's hello");
        stream
    });
    let connector = Connector::new(&KeyPair::generate());
    let error = connect(&connector, address, KeyPair::generate().public()).await.expect_err("no TLS");
    assert!(matches!(error, ConnectError::NotTls), "{error}");
    server.await.expect("no panic");
}

#[tokio::test(start_paused = true)]
async fn silent_peer_times_out_on_both_sides() {
    let (listener, address) = listen().await;
    let connector = Connector::new(&KeyPair::generate());
    let error =
        connect(&connector, address, KeyPair::generate().public()).await.expect_err("the handshake must time out");
    assert!(matches!(error, ConnectError::TimedOut), "{error}");
    drop(listener);

    let (address, server_task) = serve_one(Acceptor::new(&KeyPair::generate(), |_| Ok(()))).await;
    let silent_client = TcpStream::connect(address).await.expect("connected");
    let error = server_task.await.expect("no panic").expect_err("the handshake must time out");
    assert!(matches!(error, AcceptError::TimedOut), "{error}");
    drop(silent_client);
}

/// Checks invariant 4.
#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_do_not_lock_out_clients() {
    // Both ends of each connection use a descriptor of this process.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).expect("the descriptor limit is raised");
    let server = KeyPair::generate();
    let client = KeyPair::generate();
    let (listener, address) = listen().await;
    let mut incoming = tls::incoming(listener, Acceptor::new(&server, |_| Ok(())));
    let mut idle_connections = Vec::new();
    for _ in 0..1100 {
        idle_connections.push(TcpStream::connect(address).await.expect("connected"));
    }
    let server_task = tokio::spawn(async move {
        loop {
            match futures::StreamExt::next(&mut incoming).await.expect("the listener stays open").1 {
                Ok(AcceptedStream::Tls { mut stream, .. }) => {
                    stream.write_all(GREETING).await.expect("the greeting is sent");
                    stream.flush().await.expect("flushed");
                    return stream;
                }
                Ok(AcceptedStream::Plain(_)) => panic!("no client connects without TLS"),
                Err(error) => assert!(matches!(error, AcceptError::Crowded), "{error}"),
            }
        }
    });
    let connector = Connector::new(&client);
    let result = connect(&connector, address, server.public());
    let result = tokio::time::timeout(Duration::from_secs(4), result)
        .await
        .expect("the client connects before the idle connections time out");
    result.expect("the handshake succeeds");
    server_task.await.expect("no panic");
}
