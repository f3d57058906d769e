//! Who sends a request, as far as the connection and the head show.

use std::net::{IpAddr, SocketAddr};

use http::header::HOST;
use http::uri::Authority;
use http::{HeaderMap, Request, Version};

use crate::networks::Networks;

/// What proxies add to a request that they pass on.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

/// The other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peer {
    pub address: SocketAddr,
    /// None without TLS.
    pub tls: Option<TlsSession>,
}

/// What a connection agreed on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TlsSession {
    pub version: &'static str,
    pub cipher: &'static str,
}

impl TlsSession {
    pub(crate) fn of(connection: &rustls::ServerConnection) -> Self {
        let version = match connection.protocol_version() {
            Some(rustls::ProtocolVersion::TLSv1_3) => "TLSv1.3",
            Some(rustls::ProtocolVersion::TLSv1_2) => "TLSv1.2",
            Some(_) | None => "-",
        };
        let cipher = connection.negotiated_cipher_suite().and_then(|suite| suite.suite().as_str()).unwrap_or("-");
        Self { version, cipher }
    }
}

impl Peer {
    pub fn is_on_this_machine(&self) -> bool {
        self.address.ip().to_canonical().is_loopback()
    }

    /// Whether a request is to be believed to come from this machine or one of `networks`, with the consent of whoever runs
    /// the client there. A request that a proxy passed on comes from anywhere, and one of a browser from any site.
    pub fn is_trusted<B>(&self, request: &Request<B>, networks: &Networks) -> bool {
        (self.is_on_this_machine() || networks.contains(self.address.ip()))
            && !is_forwarded(request.headers())
            && self.is_meant(request)
    }

    /// Whether the client knows that it talks to this server. Without TLS a name proves nothing: another site can have its own
    /// resolve to this address, and its scripts then read what is here. With TLS, browsers have verified the certificate.
    pub fn is_meant<B>(&self, request: &Request<B>) -> bool {
        self.tls.is_some() || names_an_address(request)
    }
}

/// Whether a proxy passed the request on.
pub fn is_forwarded(headers: &HeaderMap) -> bool {
    PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}

/// Returns the server that a request is for, as the client names it.
pub fn authority<B>(request: &Request<B>) -> Option<Authority> {
    let named = request.uri().authority().cloned();
    named.or_else(|| request.headers().get(HOST)?.to_str().ok()?.parse().ok())
}

fn names_an_address<B>(request: &Request<B>) -> bool {
    let Some(authority) = authority(request) else { return request.version() < Version::HTTP_11 };
    let host = authority.host();
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &[(&str, &str)]) -> Request<()> {
        let mut request = Request::get("/");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("legal")
    }

    #[test]
    fn an_address_is_trusted_unless_a_proxy_or_another_site_is_behind_it() {
        let networks = Networks::try_from(vec!["10.1.0.0/16".to_owned()]).expect("a network");
        let peer = |address: &str| Peer { address: address.parse().expect("an address"), tls: None };
        let [local, listed, other] = ["127.0.0.1:9", "[::ffff:10.1.2.3]:9", "10.2.0.1:9"].map(peer);
        let tls = Some(TlsSession { version: "TLSv1.3", cipher: "-" });
        let by_address = request(&[("host", "10.1.0.1:8030")]);
        let by_name = request(&[("host", "nn1.example:8030")]);
        assert!(local.is_trusted(&by_address, &networks) && listed.is_trusted(&by_address, &networks));
        assert!(!other.is_trusted(&by_address, &networks));
        assert!(!local.is_trusted(&by_name, &networks), "the name may be that of another site");
        assert!(Peer { tls, ..listed }.is_trusted(&by_name, &networks), "the certificate has this name");
        for name in ["forwarded", "x-forwarded-for", "x-real-ip", "via"] {
            let passed_on = request(&[("host", "127.0.0.1"), (name, "127.0.0.1")]);
            assert!(!local.is_trusted(&passed_on, &networks), "{name}");
        }
    }

    #[test]
    fn only_addresses_and_localhost_are_names_of_this_machine() {
        for (host, expected) in [
            ("127.0.0.1", true),
            ("[::1]:8030", true),
            ("LOCALHOST:8030", true),
            ("localhost.evil.example", false),
            ("127.0.0.1.evil.example", false),
            ("a b", false),
        ] {
            assert_eq!(names_an_address(&request(&[("host", host)])), expected, "{host}");
        }
    }
}
