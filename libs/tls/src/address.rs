//! Addresses of nodes as operators write them: an IP address or a host name, and a port.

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

/// A text that is no address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not an address; write HOST:PORT, such as 127.0.0.1:8020, [fd00::1]:8020 or nn1.example.com:8020")]
pub struct ParseAddressError {
    text: String,
}

impl NodeAddress {
    /// Parses an address whose port may be left out.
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

    /// Returns another port of the same host.
    #[must_use]
    pub fn with_port(&self, port: u16) -> Self {
        match self {
            Self::Ip(address) => Self::Ip(SocketAddr::new(address.ip(), port)),
            Self::Name { host, .. } => Self::Name { host: host.clone(), port },
        }
    }

    /// Returns the address unless it has a host name.
    pub const fn socket(&self) -> Option<SocketAddr> {
        if let Self::Ip(address) = self { Some(*address) } else { None }
    }

    /// Whether connections to it never leave the machine. No name guarantees that.
    pub fn is_loopback(&self) -> bool {
        self.socket().is_some_and(|address| address.ip().is_loopback())
    }

    /// Whether it stands for all addresses of a machine.
    pub fn is_unspecified(&self) -> bool {
        self.socket().is_some_and(|address| address.ip().is_unspecified())
    }

    /// Resolves the address of this very node to the one at which other machines reach it.
    pub async fn resolve_own(&self) -> io::Result<SocketAddr> {
        Ok(self.resolve_all_own().await?[0])
    }

    /// Returns all addresses at which other machines may reach this node, at least one. IPv4 comes first, because more clients have it.
    pub async fn resolve_all_own(&self) -> io::Result<Vec<SocketAddr>> {
        match self {
            Self::Ip(address) => Ok(vec![*address]),
            Self::Name { host, port } => choose(host, tokio::net::lookup_host((host.as_str(), *port)).await?),
        }
    }

    /// Resolves a node's own address again. `current` is kept while it is among the results, because name servers rotate them.
    pub async fn resolve_own_again(&self, current: SocketAddr) -> io::Result<SocketAddr> {
        let Self::Name { host, port } = self else { return self.resolve_own().await };
        let found: Vec<SocketAddr> = tokio::net::lookup_host((host.as_str(), *port)).await?.collect();
        if found.contains(&current) { Ok(current) } else { Ok(choose(host, found.into_iter())?[0]) }
    }
}

/// Debian and Ubuntu resolve a machine's own name to 127.0.1.1, where no other machine would find the node.
fn choose(host: &str, found: impl Iterator<Item = SocketAddr>) -> io::Result<Vec<SocketAddr>> {
    let mut found: Vec<SocketAddr> =
        found.filter(|address| !address.ip().is_loopback() || host == "localhost").collect();
    found.sort_unstable();
    found.dedup();
    Some(found).filter(|found| !found.is_empty()).ok_or_else(|| {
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
        let named = || {
            let (host, port) = text.rsplit_once(':')?;
            DnsName::try_from(host).ok()?;
            Some(Self::Name { host: host.to_ascii_lowercase(), port: port.parse().ok()? })
        };
        let parsed = text.parse().ok().map(Self::Ip).or_else(named);
        parsed.ok_or_else(|| ParseAddressError { text: text.chars().take(80).collect() })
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
    fn names_and_addresses_are_read_with_or_without_a_port() {
        let read = |text: &str| NodeAddress::parse_with_default_port(text, 7).map(String::from);
        for (text, address) in [
            ("10.0.0.1", "10.0.0.1:7"),
            ("10.0.0.1:8", "10.0.0.1:8"),
            ("fd00::1", "[fd00::1]:7"),
            ("[fd00::1]", "[fd00::1]:7"),
            ("[fd00::1]:8", "[fd00::1]:8"),
            ("NN1.example.com", "nn1.example.com:7"),
            ("nn1:8", "nn1:8"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(address));
        }
        for rubbish in
            ["", ":8", "a:", "a:99999", "10.0.0.256", "10.0.1", "a b", "a\"b", "http://a", "u@a", &"a".repeat(300)]
        {
            assert!(read(rubbish).is_err(), "{rubbish}");
        }
    }

    #[test]
    fn a_node_does_not_take_loopback_for_its_name() {
        let [local, public] = ["127.0.1.1:7", "10.0.0.1:7"].map(|text| text.parse().expect("an address"));
        assert_eq!(choose("nn1", [local, public].into_iter()).expect("one is reachable"), [public]);
        let ipv6 = "[2001:db8::1]:7".parse().expect("an address");
        assert_eq!(choose("nn1", [ipv6, public, public].into_iter()).expect("both are"), [public, ipv6]);
        assert!(choose("nn1", [local].into_iter()).expect_err("none is").to_string().contains("/etc/hosts"));
        assert_eq!(choose("localhost", [local].into_iter()).expect("it is meant"), [local]);
    }
}
