//! Builds the replica locations and block tokens that readers and writers receive.

use std::net::SocketAddr;

use namespace::repair::Liveness;
use namespace::row::BlockLocation;
use proto::v1;
use tls::PublicKey;
use types::token::Right;
use types::{BlockId, GenStamp, NodeId, StorageId, Timestamp};

use super::{DatanodeRegistry, DatanodeTable};
use crate::tokens::TokenRecipient;

/// The distances between a replica and its reader: the same host, the same rack, or elsewhere.
pub(super) const ON_HOST: u32 = 0;
const IN_RACK: u32 = 2;
pub(super) const ELSEWHERE: u32 = 4;

impl DatanodeTable {
    /// Returns the key by which a datanode is known, if connections to it are encrypted.
    fn transfer_key(&self, node: NodeId) -> Option<PublicKey> {
        self.heartbeats.get(&node).map_or_else(|| self.keys.get(&node).copied(), |entry| entry.key)
    }

    fn to_wire(&self, location: &BlockLocation) -> Option<v1::Location> {
        let row = self.rows.get(&location.node)?;
        Some(v1::Location {
            node: location.node.get(),
            storage: location.storage.as_bytes().to_vec(),
            transfer: row.transfer.clone(),
            host: row.host.clone(),
            silent: false,
            local: None,
            distance: ELSEWHERE,
            key: self.transfer_key(location.node).map_or_else(Vec::new, |key| key.as_bytes().to_vec()),
            peer_token: None,
            decodes: false,
        })
    }

    fn audience(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<TokenRecipient> {
        nodes.into_iter().map(|node| TokenRecipient { node, key: self.keys.get(&node).copied() }).collect()
    }
}

impl DatanodeRegistry {
    /// Returns a block token that these datanodes accept, or `None` if no signing key exists yet.
    pub(crate) fn sign(
        &self,
        (block, generation): (BlockId, GenStamp),
        right: Right,
        nodes: impl IntoIterator<Item = NodeId>,
        now: Timestamp,
    ) -> Option<v1::Token> {
        let audience = self.table().audience(nodes);
        self.tokens.sign((block, generation), right, &audience, now)
    }

    /// Returns a token with which an encoder writes a parity block to a datanode.
    pub(crate) fn sign_parity(&self, block: (BlockId, GenStamp), node: NodeId, now: Timestamp) -> Option<v1::Token> {
        let audience = self.table().audience([node]);
        self.tokens.sign_parity(block, &audience, now)
    }

    /// Converts locations to their wire form, in the given order. Omits those on unknown datanodes.
    pub(crate) fn locations(&self, locations: &[BlockLocation]) -> Vec<v1::Location> {
        let table = self.table();
        locations.iter().filter_map(|location| table.to_wire(location)).collect()
    }

    /// Returns the parity holders that can decode a block. Dead datanodes are omitted, and the order is rotated per
    /// block to spread the load.
    pub(crate) fn decoders(&self, block: BlockId, parity: &[BlockLocation]) -> Vec<v1::Location> {
        if parity.is_empty() {
            return Vec::new();
        }
        let table = self.table();
        let mut nodes: Vec<NodeId> = parity.iter().map(|location| location.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        let first = block.inode().get().wrapping_add(block.number().into()) % nodes.len() as u64;
        nodes.rotate_left(first as usize);
        let liveness = |node: &NodeId| self.liveness(table.heartbeats.get(node), self.dead_after);
        nodes.retain(|node| liveness(node) != Liveness::Dead);
        nodes.sort_by_key(liveness);
        let wire = nodes
            .into_iter()
            .filter_map(|node| table.to_wire(&BlockLocation { node, storage: StorageId::decoder(node) }));
        // Readers of all versions rank this behind a replica that works, and ahead of one that has failed.
        wire.map(|location| v1::Location { decodes: true, silent: true, distance: ON_HOST, ..location }).collect()
    }

    /// Returns the pipeline locations for a writer, with the tokens that let the datanodes connect to each other.
    pub(crate) fn for_writer(&self, locations: &[BlockLocation]) -> Vec<v1::Location> {
        let table = self.table();
        let now = self.wall_clock.now();
        let targets = locations.iter().filter_map(|location| {
            let target = table.to_wire(location)?;
            let peer = table.transfer_key(location.node).zip(target.transfer.parse::<SocketAddr>().ok());
            let peer_token = peer.and_then(|(key, address)| {
                let others = locations.iter().map(|other| other.node).filter(|node| *node != location.node);
                self.tokens.sign_peer(address, key, &table.audience(others), now)
            });
            Some(v1::Location { peer_token, ..target })
        });
        targets.collect()
    }

    /// Returns the datanodes that registered these storages.
    pub(crate) fn locate_storages(&self, storages: &[StorageId]) -> Vec<BlockLocation> {
        let table = self.table();
        let locate = |storage: &StorageId| Some(BlockLocation { node: *table.owners.get(storage)?, storage: *storage });
        storages.iter().filter_map(locate).collect()
    }

    /// Returns the locations for a reader with their distances, sorted by liveness and then by distance.
    ///
    /// A datanode with the reader's boot id is local whatever its host name, because several datanodes on one machine
    /// have different names.
    pub(crate) fn for_reader(&self, locations: &[BlockLocation], reader: &v1::Reader) -> Vec<v1::Location> {
        let table = self.table();
        let v1::Reader { host, boot } = reader;
        let host_rack = table.row_of_host(host).map(|row| row.rack.clone());
        let rack = host_rack.or_else(|| self.racks.lookup(host, None));
        let mut ranked_locations: Vec<(Liveness, v1::Location)> = locations
            .iter()
            .filter_map(|location| {
                let entry = table.heartbeats.get(&location.node);
                let liveness = self.liveness(entry, self.dead_after);
                let row = table.rows.get(&location.node)?;
                let local = entry.and_then(|entry| entry.local.clone()).filter(|local| local.boot == *boot);
                let distance = match &rack {
                    _ if local.is_some() || row.host == *host => ON_HOST,
                    Some(rack) if row.rack == *rack => IN_RACK,
                    Some(_) | None => ELSEWHERE,
                };
                let silent = matches!(liveness, Liveness::Suspect | Liveness::Dead);
                Some((liveness, v1::Location { distance, silent, local, ..table.to_wire(location)? }))
            })
            .collect();
        ranked_locations.sort_by_key(|(liveness, wire)| (*liveness, wire.distance));
        ranked_locations.into_iter().map(|(_, wire)| wire).collect()
    }
}
