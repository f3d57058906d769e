//! The addresses of nodes: an IP address or a host name, and a port.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::str::FromStr;

use rustls::pki_types::DnsName;
use serde::{Deserialize, Serialize};

/// The address of a node. A host name is resolved with each connection, so the node may move.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum NodeAddress {
    Ip(SocketAddr),
    Name { host: String, port: u16 },
}

/// The error for text that is not a valid `HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not an address; write HOST:PORT, such as 127.0.0.1:8020, [fd00::1]:8020 or nn1.example.com:8020")]
pub struct ParseAddressError {
    text: String,
}

impl NodeAddress {
    /// Parses an address, using `port` if it has none.
    pub fn parse_with_default_port(text: &str, port: u16) -> Result<Self, ParseAddressError> {
        match text.parse() {
            Ok(ip) => Ok(Self::Ip(SocketAddr::new(ip, port))),
            Err(_) => text.parse().or_else(|error| format!("{text}:{port}").parse().map_err(|_| error)),
        }
    }

    pub const fn port(&self) -> u16 {
        match self {
            Self::Ip(address) => address.port(),
            Self::Name { port, .. } => *port,
        }
    }

    /// Returns the address of the same host with another port.
    #[must_use]
    pub fn with_port(&self, port: u16) -> Self {
        match self {
            Self::Ip(address) => Self::Ip(SocketAddr::new(address.ip(), port)),
            Self::Name { host, .. } => Self::Name { host: host.clone(), port },
        }
    }

    /// Returns the socket address, or `None` for a host name.
    pub const fn socket(&self) -> Option<SocketAddr> {
        if let Self::Ip(address) = self { Some(*address) } else { None }
    }

    /// Returns whether this is a loopback IP address. A host name never counts, because it may resolve to anything.
    pub fn is_loopback(&self) -> bool {
        self.socket().is_some_and(|address| address.ip().is_loopback())
    }

    /// Returns whether this is a wildcard address such as `0.0.0.0`.
    pub fn is_unspecified(&self) -> bool {
        self.socket().is_some_and(|address| address.ip().is_unspecified())
    }

    /// Resolves this node's own address to the one at which other machines reach it.
    pub async fn resolve_own(&self) -> io::Result<SocketAddr> {
        Ok(self.resolve_all_own().await?[0])
    }

    /// Returns all addresses at which other machines may reach this node, at least one. IPv4 comes first, because more clients have it.
    pub async fn resolve_all_own(&self) -> io::Result<Vec<SocketAddr>> {
        match self {
            Self::Ip(address) => Ok(vec![*address]),
            Self::Name { host, port } => {
                reachable_addresses(host, tokio::net::lookup_host((host.as_str(), *port)).await?)
            }
        }
    }

    /// Resolves a node's own address again. `current` is kept while it is among the results, because name servers rotate them.
    pub async fn resolve_own_again(&self, current: SocketAddr) -> io::Result<SocketAddr> {
        let Self::Name { host, port } = self else { return self.resolve_own().await };
        let addresses: Vec<SocketAddr> = tokio::net::lookup_host((host.as_str(), *port)).await?.collect();
        if addresses.contains(&current) {
            Ok(current)
        } else {
            Ok(reachable_addresses(host, addresses.into_iter())?[0])
        }
    }
}

/// Sorts resolved addresses and drops loopback ones, except for `localhost`. Fails if none is left.
///
/// Debian and Ubuntu resolve a machine's own name to 127.0.1.1, which other machines cannot reach.
fn reachable_addresses(host: &str, addresses: impl Iterator<Item = SocketAddr>) -> io::Result<Vec<SocketAddr>> {
    let mut addresses: Vec<SocketAddr> =
        addresses.filter(|address| !address.ip().is_loopback() || host == "localhost").collect();
    addresses.sort_unstable();
    addresses.dedup();
    Some(addresses).filter(|addresses| !addresses.is_empty()).ok_or_else(|| {
        io::Error::other(format!(
            "this machine resolves {host} to a loopback address, which others cannot reach; correct its line in /etc/hosts"
        ))
    })
}

impl From<SocketAddr> for NodeAddress {
    fn from(address: SocketAddr) -> Self {
        Self::Ip(address)
    }
}

impl FromStr for NodeAddress {
    type Err = ParseAddressError;

    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        let parse_host_name = || {
            let (host, port) = text.rsplit_once(':')?;
            DnsName::try_from(host).ok()?;
            Some(Self::Name { host: host.to_ascii_lowercase(), port: port.parse().ok()? })
        };
        let address = text.parse().ok().map(Self::Ip).or_else(parse_host_name);
        address.ok_or_else(|| ParseAddressError { text: text.chars().take(80).collect() })
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(f),
            Self::Name { host, port } => write!(f, "{host}:{port}"),
        }
    }
}

impl TryFrom<String> for NodeAddress {
    type Error = ParseAddressError;

    fn try_from(text: String) -> Result<Self, ParseAddressError> {
        text.parse()
    }
}

impl From<NodeAddress> for String {
    fn from(address: NodeAddress) -> Self {
        address.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_parse_with_or_without_a_port() {
        let parse = |text: &str| NodeAddress::parse_with_default_port(text, 7).map(String::from);
        for (text, address) in [
            ("10.0.0.1", "10.0.0.1:7"),
            ("10.0.0.1:8", "10.0.0.1:8"),
            ("fd00::1", "[fd00::1]:7"),
            ("[fd00::1]", "[fd00::1]:7"),
            ("[fd00::1]:8", "[fd00::1]:8"),
            ("NN1.example.com", "nn1.example.com:7"),
            ("nn1:8", "nn1:8"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(address));
        }
        for input in
            ["", ":8", "a:", "a:99999", "10.0.0.256", "10.0.1", "a b", "a\"b", "http://a", "u@a", &"a".repeat(300)]
        {
            assert!(parse(input).is_err(), "{input}");
        }
    }

    #[test]
    fn own_host_name_must_not_resolve_to_loopback() {
        let [local, public] = ["127.0.1.1:7", "10.0.0.1:7"].map(|text| text.parse().expect("an address"));
        assert_eq!(
            reachable_addresses("nn1", [local, public].into_iter()).expect("the public address is reachable"),
            [public]
        );
        let ipv6 = "[2001:db8::1]:7".parse().expect("an address");
        assert_eq!(
            reachable_addresses("nn1", [ipv6, public, public].into_iter()).expect("both addresses are reachable"),
            [public, ipv6]
        );
        assert!(
            reachable_addresses("nn1", [local].into_iter())
                .expect_err("a loopback-only host must be rejected")
                .to_string()
                .contains("/etc/hosts")
        );
        assert_eq!(reachable_addresses("localhost", [local].into_iter()).expect("localhost is exempt"), [local]);
    }
}
