//! Presents ranges of a file as blocks, and gateways as their DataNodes.

use std::collections::BTreeMap;
use std::ops::Range;

use client::{Attributes, ByteSize, Code, ExtentLocation, InodeId, Kind, LocatedContent, LocatedFile};
use types::Reason;

use super::Call;
use super::block_pool::BlockPool;
use crate::identity::AuthMethod;
use crate::identity::block_token::{self, TokenLayout};
use crate::peers::GatewayAddress;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{
    Block, BlockClaims, LocatedBlock, LocatedBlocks, LocationsRequest, LocationsResponse, Node, NodeAddress,
};

pub(super) const FIRST_GENERATION: u64 = 1001;
pub(super) const STORAGE_DISK: u32 = 1;
/// The maximum number of locations of a block for reading.
const READ_LOCATIONS: usize = 3;
/// The maximum number of blocks in a reply. With blocks of 128 MiB, this is a range of 12 TiB.
const MAX_BLOCKS: u64 = 100_000;
/// The maximum number of blocks of a file in a listing. A longer file is presented in multiples of its block size.
const MAX_LISTED_BLOCKS: u64 = 8192;
/// The bytes of a token that its block map and its path may take. With SASL, a token in Base64 is part of a message of at most 4 KiB.
const TOKEN_MAP: usize = 2048;

/// Returns the length of the blocks in which a listing presents a file.
fn listed_block_size(file: &Attributes) -> u64 {
    let size = file.block_size.get().max(1);
    size.saturating_mul(file.length.get().div_ceil(size).div_ceil(MAX_LISTED_BLOCKS).max(1))
}

/// Returns the number of blocks that a listing has for an entry.
pub(super) fn blocks_in_listing(entry: &Attributes) -> u64 {
    if entry.kind == Kind::File { entry.length.get().div_ceil(listed_block_size(entry)) } else { 0 }
}

/// Returns a gateway as a DataNode. `host` is for schedulers.
pub(super) fn node(gateway: &GatewayAddress, host: &str) -> Node {
    let ip = gateway.address.ip().to_string();
    let port = gateway.address.port().into();
    let uuid = format!("{host}@{}", gateway.address);
    let address = NodeAddress { ip, host: host.to_owned(), uuid, data_port: port, http_port: port, rpc_port: port };
    Node { address, rack: Some("/default-rack".to_owned()), ..Node::default() }
}

/// Returns the hosts that store most of a range, best first.
fn hosts_of<'a>(extents: &'a [ExtentLocation], range: &Range<u64>) -> Vec<&'a str> {
    let mut bytes: BTreeMap<&str, u64> = BTreeMap::new();
    let first = extents.partition_point(|extent| extent.range.end <= range.start);
    for extent in extents[first..].iter().take_while(|extent| extent.range.start < range.end) {
        let shared = extent.range.end.min(range.end) - extent.range.start.max(range.start);
        extent.hosts.iter().for_each(|host| *bytes.entry(host).or_default() += shared);
    }
    let mut hosts: Vec<_> = bytes.into_iter().collect();
    hosts.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
    hosts.into_iter().take(READ_LOCATIONS).map(|(host, _)| host).collect()
}

/// Pairs each host with its own gateway, or else with another one. Further gateways follow, for failover.
fn nodes_for(hosts: &[&str], gateways: &[GatewayAddress]) -> Vec<Node> {
    // Beside separate gateways, those in namenodes serve only for failover.
    let is_fallback = |gateway: &GatewayAddress| gateway.is_embedded() && !gateways[0].is_embedded();
    let mut unused: Vec<_> = gateways
        .iter()
        .filter(|gateway| is_fallback(gateway) || !hosts.contains(&gateway.host.as_str()))
        .rev()
        .collect();
    let mut nodes = Vec::new();
    for host in hosts {
        let gateway =
            gateways.iter().find(|gateway| gateway.host == *host && !is_fallback(gateway)).or_else(|| unused.pop());
        nodes.push(node(gateway.unwrap_or(&gateways[0]), host));
    }
    let is_listed = |gateway: &GatewayAddress, nodes: &[Node]| nodes.iter().any(|node| is_at(node, gateway));
    for gateway in gateways {
        if nodes.len() < READ_LOCATIONS && !is_listed(gateway, &nodes) {
            nodes.push(node(gateway, &gateway.host));
        }
    }
    nodes.sort_by_key(|node| gateways.iter().any(|gateway| is_fallback(gateway) && is_at(node, gateway)));
    nodes
}

fn lacks_key(error: &client::Error) -> bool {
    use Reason::{CustomerKeyRequired, KeyDestroyed, KeyDisabled, KeyUnavailable};
    matches!(error.reason(), Some(CustomerKeyRequired | KeyDestroyed | KeyDisabled | KeyUnavailable))
}

pub(super) fn is_at(node: &Node, gateway: &GatewayAddress) -> bool {
    node.address.data_port == u32::from(gateway.address.port()) && node.address.ip.parse() == Ok(gateway.address.ip())
}

impl Call {
    pub(super) fn gateways(&self) -> Vec<GatewayAddress> {
        self.state.peers.all(self.endpoints.gateway, self.endpoints.client)
    }

    fn token_layout(&self) -> TokenLayout {
        match self.login.method {
            AuthMethod::Simple => TokenLayout::WithoutIdentifier,
            // Gateways of version 0.3.0 cannot have this setting, so no peer is one.
            _ if self.state.settings().offers_protection() => TokenLayout::Envelope,
            _ => TokenLayout::BareIdentifier,
        }
    }

    /// Describes a block, with a token for the caller.
    pub(super) fn located(
        &self,
        claims: BlockClaims,
        (generation, length): (u64, u64),
        rewrites: u64,
        nodes: Vec<Node>,
    ) -> LocatedBlock {
        let pool = BlockPool { inode: InodeId::new(claims.inode), grant: claims.grant };
        let pool = pool.name(self.client().cluster(), rewrites);
        let user_epoch = self.login.validity.epoch().map(client::Timestamp::nanos);
        let claims = BlockClaims { user: self.login.name.clone(), user_epoch, locations: nodes.len() as u32, ..claims };
        LocatedBlock {
            block: Block { pool, id: claims.start, generation, length: Some(length) },
            offset: claims.start,
            corrupt: false,
            token: block_token::issue(&self.state.identity.keys, claims, self.token_layout()),
            cached: vec![false; nodes.len()],
            storage_types: vec![STORAGE_DISK; nodes.len()],
            storage_ids: nodes.iter().map(|node| format!("DS-{}", node.address.uuid)).collect(),
            nodes,
        }
    }

    /// Describes the blocks in a range. Without `located`, their tokens name no content, and each read checks the permission.
    fn blocks(
        &self,
        path: &str,
        file: &Attributes,
        located: Option<&LocatedFile>,
        range: Range<u64>,
        map_limit: usize,
    ) -> Result<LocatedBlocks> {
        let extents = located.map_or(&[][..], |located| &located.extents);
        let content = located.map(|located| &located.content);
        // Older gateways ignore the content in a token, and would read the live file with this inode number.
        let snapshot_path = client::is_in_snapshot(file.inode).then_some(path);
        let map_limit = map_limit.saturating_sub(snapshot_path.map_or(0, str::len));
        let length = file.length.get();
        let size = file.block_size.get().max(1);
        let gateways = self.gateways();
        let block = |index: u64, map_limit: usize| {
            let range = index * size..length.min((index + 1).saturating_mul(size));
            let mut nodes = nodes_for(&hosts_of(extents, &range), &gateways);
            let is_on_client_host = self.endpoints.is_local() && self.state.namenode.is_none();
            if is_on_client_host || gateways[0].address.ip() == self.endpoints.client_ip() {
                nodes.sort_by_key(|node| !is_at(node, &gateways[0]));
            }
            let length = range.end - range.start;
            let claims = BlockClaims {
                inode: content.map_or(file.inode, LocatedContent::inode).get(),
                path: snapshot_path.map(str::to_owned),
                start: range.start,
                length,
                content: content.map(|content| content.handle(range, map_limit)),
                ..BlockClaims::default()
            };
            self.located(claims, (FIRST_GENERATION, length), content.map_or(0, LocatedContent::rewrites), nodes)
        };
        let indexes = if range.start < length {
            range.start / size..range.end.max(range.start + 1).min(length).div_ceil(size)
        } else {
            0..0
        };
        if indexes.end - indexes.start > MAX_BLOCKS {
            return Err(ExceptionClass::Io
                .with(format!("{path} has more than {MAX_BLOCKS} blocks in this range; request a shorter one")));
        }
        Ok(LocatedBlocks {
            file_length: length,
            blocks: indexes.map(|index| block(index, map_limit)).collect(),
            is_open: file.writing,
            last: length.checked_sub(1).map(|last| block(last / size, 0)),
            is_last_complete: true,
        })
    }

    pub(crate) async fn block_locations(&self, request: LocationsRequest) -> Result<LocationsResponse> {
        self.check_raw_content(&request.path).await?;
        let range = request.offset..request.offset.saturating_add(request.length);
        let path = self.locate(&request.path).await?;
        let located = self.client().locate_content(&path, range.clone()).await?;
        let length =
            self.relay.flushed_length(&located.attributes).await.map_err(|error| error.about(&request.path))?;
        let file = Attributes { length: ByteSize::new(length), ..located.attributes.clone() };
        Ok(LocationsResponse {
            locations: Some(self.blocks(&path.escaped(), &file, Some(&located), range, TOKEN_MAP)?),
        })
    }

    /// Returns the blocks of a file that the caller may list but perhaps not read.
    pub(super) async fn locations_in_listing(&self, path: &str, file: &Attributes) -> Result<LocatedBlocks> {
        // One unavailable block must not fail a listing, whose lengths may lag.
        let length = self.relay.flushed_length(file).await.map_or(file.length, ByteSize::new);
        let mut file = Attributes { length, ..file.clone() };
        file.block_size = ByteSize::new(listed_block_size(&file));
        let range = 0..length.get();
        let located = match file.kind == Kind::File && !range.is_empty() {
            false => None,
            true => match self.client().locate_content(file.inode, range.clone()).await {
                Err(error) if matches!(error.code(), Code::Denied | Code::NotFound) || lacks_key(&error) => None,
                located => Some(located?),
            },
        };
        // Clients locate a file again when they open it, so these tokens need no block maps.
        self.blocks(path, &file, located.as_ref(), range, 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_prefer_colocated_gateways() {
        let gateway = |host: &str, last| GatewayAddress {
            address: ([10, 0, 0, last], 9820).into(),
            host: host.to_owned(),
            member: None,
        };
        let gateways = [gateway("edge", 1), gateway("b", 2), gateway("c", 3)];
        let pairs = |hosts: &[&str]| -> Vec<String> {
            nodes_for(hosts, &gateways)
                .into_iter()
                .map(|node| format!("{} {}", node.address.host, node.address.ip))
                .collect()
        };
        assert_eq!(pairs(&["a", "b"]), ["a 10.0.0.1", "b 10.0.0.2", "c 10.0.0.3"]);
        assert_eq!(pairs(&["c", "x", "y"]), ["c 10.0.0.3", "x 10.0.0.1", "y 10.0.0.2"]);
        assert_eq!(pairs(&[]), ["edge 10.0.0.1", "b 10.0.0.2", "c 10.0.0.3"]);

        let mixed = [gateway("c", 3), GatewayAddress { member: Some(1), ..gateway("b", 2) }];
        for hosts in [&["b"][..], &["b", "c"]] {
            let addresses: Vec<_> = nodes_for(hosts, &mixed).into_iter().map(|node| node.address.ip).collect();
            assert_eq!(addresses, ["10.0.0.3", "10.0.0.2"], "a namenode comes last");
        }
    }
}
