//! Determines the origin of a request from its connection and its headers.

use std::net::{IpAddr, SocketAddr};

use http::header::HOST;
use http::uri::Authority;
use http::{HeaderMap, Request, Version};

use crate::networks::Networks;

/// The headers that proxies add to forwarded requests.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

/// The other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HttpPeer {
    pub address: SocketAddr,
    /// The negotiated TLS parameters, or `None` for plain HTTP.
    pub tls: Option<TlsSession>,
}

/// The negotiated version and cipher suite of a TLS connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TlsSession {
    pub version: &'static str,
    pub cipher: &'static str,
}

impl TlsSession {
    pub(crate) fn from_connection(connection: &rustls::ServerConnection) -> Self {
        let version = match connection.protocol_version() {
            Some(rustls::ProtocolVersion::TLSv1_3) => "TLSv1.3",
            Some(rustls::ProtocolVersion::TLSv1_2) => "TLSv1.2",
            Some(_) | None => "-",
        };
        let cipher = connection.negotiated_cipher_suite().and_then(|suite| suite.suite().as_str()).unwrap_or("-");
        Self { version, cipher }
    }
}

impl HttpPeer {
    pub fn is_on_this_machine(&self) -> bool {
        self.address.ip().to_canonical().is_loopback()
    }

    /// Returns whether a request was deliberately sent from this machine or one of `networks`. The peer's address alone
    /// is not enough: a proxy forwards requests from anywhere, and a browser sends them for any site.
    pub fn is_trusted<B>(&self, request: &Request<B>, networks: &Networks) -> bool {
        (self.is_on_this_machine() || networks.contains(self.address.ip()))
            && !is_forwarded(request.headers())
            && self.is_addressed_to_server(request)
    }

    /// Returns whether the client intended to reach this server: it uses TLS, an IP address or `localhost`.
    ///
    /// Without TLS, another site can rebind its DNS name to this address and read the responses with its scripts. With
    /// TLS, the browser has verified the certificate.
    pub fn is_addressed_to_server<B>(&self, request: &Request<B>) -> bool {
        self.tls.is_some() || host_is_literal(request)
    }
}

/// Returns whether a proxy forwarded the request.
pub fn is_forwarded(headers: &HeaderMap) -> bool {
    PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}

/// Returns the authority of a request from its URI or its `Host` header.
pub fn authority<B>(request: &Request<B>) -> Option<Authority> {
    let from_uri = request.uri().authority().cloned();
    from_uri.or_else(|| request.headers().get(HOST)?.to_str().ok()?.parse().ok())
}

fn host_is_literal<B>(request: &Request<B>) -> bool {
    let Some(authority) = authority(request) else { return request.version() < Version::HTTP_11 };
    let host = authority.host();
    let unbracketed_host = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost") || unbracketed_host.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &[(&str, &str)]) -> Request<()> {
        let mut request = Request::get("/");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("a valid request")
    }

    #[test]
    fn proxied_or_rebound_requests_are_not_trusted() {
        let networks = Networks::try_from(vec!["10.1.0.0/16".to_owned()]).expect("a network");
        let peer = |address: &str| HttpPeer { address: address.parse().expect("an address"), tls: None };
        let [local_peer, trusted_peer, untrusted_peer] = ["127.0.0.1:9", "[::ffff:10.1.2.3]:9", "10.2.0.1:9"].map(peer);
        let tls = Some(TlsSession { version: "TLSv1.3", cipher: "-" });
        let by_address = request(&[("host", "10.1.0.1:8030")]);
        let by_name = request(&[("host", "nn1.example:8030")]);
        assert!(local_peer.is_trusted(&by_address, &networks) && trusted_peer.is_trusted(&by_address, &networks));
        assert!(!untrusted_peer.is_trusted(&by_address, &networks));
        assert!(!local_peer.is_trusted(&by_name, &networks), "a host name without TLS allows DNS rebinding");
        assert!(HttpPeer { tls, ..trusted_peer }.is_trusted(&by_name, &networks), "TLS authenticates the host name");
        for name in ["forwarded", "x-forwarded-for", "x-real-ip", "via"] {
            let forwarded = request(&[("host", "127.0.0.1"), (name, "127.0.0.1")]);
            assert!(!local_peer.is_trusted(&forwarded, &networks), "{name}");
        }
    }

    #[test]
    fn only_ip_addresses_and_localhost_are_literal_hosts() {
        for (host, expected) in [
            ("127.0.0.1", true),
            ("[::1]:8030", true),
            ("LOCALHOST:8030", true),
            ("localhost.evil.example", false),
            ("127.0.0.1.evil.example", false),
            ("a b", false),
        ] {
            assert_eq!(host_is_literal(&request(&[("host", host)])), expected, "{host}");
        }
    }
}
