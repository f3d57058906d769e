//! Chooses the ports for the servers of a single-machine cluster.

use tls::NodeAddress;

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;

use crate::base::exit::CliError;

/// The well-known port of the first namenode; the others follow.
const NAMENODE_PORT: u16 = 8020;
/// The well-known port of the first datanode; the others follow.
const DATANODE_PORT: u16 = 9866;
/// The well-known HTTP port of the first namenode.
const NAMENODE_HTTP_PORT: u16 = 8030;
/// The well-known HTTP port of the first datanode.
const DATANODE_HTTP_PORT: u16 = 9766;
/// The range to search for free ports. It lies below the ephemeral range, where an outgoing connection could take the
/// port of a restarting server.
const SEARCH_RANGE: Range<u16> = 10_000..32_000;
/// The number of random port ranges to try before giving up.
const ATTEMPTS: usize = 200;

/// The strategy for choosing ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PortChoice {
    /// Consecutive ports from this one: namenodes, datanodes, and then their HTTP servers in the same order.
    From(u16),
    /// The well-known ports, or free ports if any of them is in use.
    WellKnown,
    /// Any consecutive free ports.
    Free,
}

/// The listen addresses of all servers of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListenAddresses {
    pub(crate) namenodes: Vec<NodeAddress>,
    pub(crate) datanodes: Vec<NodeAddress>,
    /// The HTTP addresses of all nodes, with namenodes before datanodes.
    pub(crate) http: Vec<SocketAddr>,
}

impl ListenAddresses {
    fn new(namenodes: Vec<SocketAddr>, datanodes: Vec<SocketAddr>, http: Vec<SocketAddr>) -> Self {
        let [namenodes, datanodes] = [namenodes, datanodes].map(|nodes| nodes.into_iter().map(Into::into).collect());
        Self { namenodes, datanodes, http }
    }

    fn all(&self) -> impl Iterator<Item = SocketAddr> {
        self.namenodes.iter().chain(&self.datanodes).filter_map(NodeAddress::socket).chain(self.http.iter().copied())
    }
}

impl PortChoice {
    pub(crate) fn choose(self, namenodes: usize, datanodes: usize) -> Result<ListenAddresses, CliError> {
        let nodes = namenodes + datanodes;
        let split = |mut addresses: Vec<SocketAddr>| {
            let http = addresses.split_off(nodes);
            let datanodes = addresses.split_off(namenodes);
            ListenAddresses::new(addresses, datanodes, http)
        };
        match self {
            Self::From(base) => {
                let addresses = port_range(base, 2 * nodes)
                    .ok_or_else(|| CliError::Usage(format!("--ports {base}: there are not enough ports above it")))?;
                match addresses.iter().find(|address| !is_free(**address)) {
                    Some(busy_address) => {
                        Err(CliError::Failed(format!("{busy_address} is in use; choose other ports with --ports")))
                    }
                    None => Ok(split(addresses)),
                }
            }
            Self::WellKnown => {
                let range =
                    |base, count| port_range(base, count).expect("there are enough ports above the well-known ones");
                let http = [range(NAMENODE_HTTP_PORT, namenodes), range(DATANODE_HTTP_PORT, datanodes)].concat();
                let default_addresses =
                    ListenAddresses::new(range(NAMENODE_PORT, namenodes), range(DATANODE_PORT, datanodes), http);
                let are_free = default_addresses.all().all(is_free);
                if are_free { Ok(default_addresses) } else { Self::Free.choose(namenodes, datanodes) }
            }
            Self::Free => free_port_range(2 * nodes).map(split),
        }
    }
}

/// Returns whether the address can currently be bound.
pub(crate) fn is_free(address: SocketAddr) -> bool {
    TcpListener::bind(address).is_ok()
}

fn port_range(base: u16, count: usize) -> Option<Vec<SocketAddr>> {
    let count = u16::try_from(count).ok()?;
    base.checked_add(count.saturating_sub(1))?;
    Some((0..count).map(|offset| SocketAddr::from((Ipv4Addr::LOCALHOST, base + offset))).collect())
}

/// Finds consecutive free ports. The start is random, so that concurrently created clusters are unlikely to collide.
fn free_port_range(count: usize) -> Result<Vec<SocketAddr>, CliError> {
    for _ in 0..ATTEMPTS {
        let random = getrandom::u32().map_err(|error| CliError::Failed(format!("no source of randomness: {error}")))?;
        let base = SEARCH_RANGE.start + (random % u32::from(SEARCH_RANGE.end - SEARCH_RANGE.start)) as u16;
        if let Some(range) = port_range(base, count).filter(|range| range.iter().all(|address| is_free(*address))) {
            return Ok(range);
        }
    }
    Err(CliError::Failed(format!("cannot find {count} consecutive free ports; choose them with --ports")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_in_use_are_rejected_or_avoided() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let failure = PortChoice::From(address.port()).choose(1, 0).expect_err("the port is in use");
        assert_eq!(failure.to_string(), format!("{address} is in use; choose other ports with --ports"));

        let addresses = PortChoice::Free.choose(3, 2).expect("free ports exist");
        assert_eq!((addresses.namenodes.len(), addresses.datanodes.len(), addresses.http.len()), (3, 2, 5));
        assert!(addresses.all().all(|address| address.ip().is_loopback() && is_free(address)));
    }

    #[test]
    fn port_range_cannot_exceed_65535() {
        assert_eq!(port_range(65_535, 1).map(|range| range.len()), Some(1));
        assert_eq!(port_range(65_535, 2), None);
    }
}
