use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;

use super::*;
use crate::TlsSettings;

const LIMITS: HttpLimits = HttpLimits {
    descriptors: crate::DescriptorUse::Client,
    connections: 8,
    connections_per_address: 8,
    header_timeout: Duration::from_secs(5),
    idle_timeout: Duration::from_secs(60),
};

async fn get(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> String {
    stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("sent");
    let mut response = Vec::new();
    while !response.ends_with(b".") {
        assert_ne!(stream.read_buf(&mut response).await.expect("read"), 0);
    }
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
async fn handler_sees_whether_the_client_uses_tls() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let settings = TlsSettings { certificate: dir.path().join("chain.pem"), key: dir.path().join("key.pem") };
    let key = KeyPair::generate().expect("key generation succeeds");
    let parameters = CertificateParams::new(vec!["a.example".to_owned()]).expect("a name");
    let self_signed = parameters.self_signed(&key).expect("signed");
    std::fs::write(&settings.certificate, self_signed.pem()).expect("written");
    std::fs::write(&settings.key, key.serialize_pem()).expect("written");

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let certificate = Some(ServerCertificate::open(&settings).expect("usable"));
    let server = HttpListener { listener, certificate, limits: LIMITS, metrics: HttpConnectionMetrics::default() };
    let stop = CancellationToken::new();
    let handler = |_: Request<Incoming>, peer: HttpPeer| async move {
        let version = peer.tls.map_or("no TLS", |tls| tls.version);
        Response::new(Full::new(Bytes::from(format!("{version}."))))
    };
    let server_task = tokio::spawn(server.run(stop.clone(), handler));

    let mut tcp_stream = TcpStream::connect(address).await.expect("connects");
    assert!(get(&mut tcp_stream).await.ends_with("no TLS."));
    let mut roots = RootCertStore::empty();
    roots.add(self_signed.der().clone()).expect("a certificate");
    let provider = tls_trust::crypto_provider();
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.expect("supported protocol versions").with_root_certificates(roots).with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));
    let name = ServerName::try_from("a.example").expect("a name");
    let stream = TcpStream::connect(address).await.expect("connects");
    let mut tls_stream = connector.connect(name, stream).await.expect("the handshake succeeds");
    assert!(get(&mut tls_stream).await.ends_with("TLSv1.3."));

    // Send garbage that starts like a TLS handshake.
    let mut malformed_stream = TcpStream::connect(address).await.expect("connects");
    malformed_stream.write_all(&[TLS_HANDSHAKE; 64]).await.expect("sent");
    malformed_stream.read_to_end(&mut Vec::new()).await.ok();
    assert!(get(&mut tls_stream).await.ends_with("TLSv1.3."), "other connections are unaffected");
    stop.cancel();
    server_task.await.expect("the server task exits");
}
