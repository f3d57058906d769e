//! Where replicas are, for those who read and write them, with the tokens that they need there.

use std::net::SocketAddr;

use namespace::repair::Liveness;
use namespace::row::BlockLocation;
use proto::v1;
use tls::PublicKey;
use types::token::Right;
use types::{BlockId, GenStamp, NodeId, StorageId, Timestamp};

use super::{DatanodeTable, Datanodes};
use crate::clock::wall_clock;
use crate::tokens::Verifier;

/// How far a replica is from its reader: on the same host, in the same rack, elsewhere.
pub(super) const ON_HOST: u32 = 0;
const IN_RACK: u32 = 2;
pub(super) const ELSEWHERE: u32 = 4;

impl DatanodeTable {
    /// Returns the key by which a datanode is known, if connections to it are encrypted.
    fn transfer_key(&self, node: NodeId) -> Option<PublicKey> {
        self.heard.get(&node).map_or_else(|| self.keys.get(&node).copied(), |heard| heard.key)
    }

    fn wire(&self, location: &BlockLocation) -> Option<v1::Location> {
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

    fn audience(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<Verifier> {
        nodes.into_iter().map(|node| Verifier { node, key: self.keys.get(&node).copied() }).collect()
    }
}

impl Datanodes {
    /// Returns a token for a block that these datanodes accept; none before the first key is made.
    pub(crate) fn sign(
        &self,
        (block, generation): (BlockId, GenStamp),
        right: Right,
        nodes: impl IntoIterator<Item = NodeId>,
        now: Timestamp,
    ) -> Option<v1::Token> {
        let audience = self.known().audience(nodes);
        self.tokens.sign((block, generation), right, &audience, now)
    }

    /// Returns a token with which an encoder writes a parity block to a datanode.
    pub(crate) fn sign_parity(&self, block: (BlockId, GenStamp), node: NodeId, now: Timestamp) -> Option<v1::Token> {
        let audience = self.known().audience([node]);
        self.tokens.sign_parity(block, &audience, now)
    }

    /// Locations for the wire, in the order given; one whose node is not known is left out.
    pub(crate) fn locations(&self, locations: &[BlockLocation]) -> Vec<v1::Location> {
        let known = self.known();
        locations.iter().filter_map(|location| known.wire(location)).collect()
    }

    /// Returns the locations under which the holders of parity decode a block. Dead ones are left out, and blocks begin with different ones.
    pub(crate) fn decoders(&self, block: BlockId, parity: &[BlockLocation]) -> Vec<v1::Location> {
        if parity.is_empty() {
            return Vec::new();
        }
        let known = self.known();
        let mut nodes: Vec<NodeId> = parity.iter().map(|location| location.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        let first = block.inode().get().wrapping_add(block.number().into()) % nodes.len() as u64;
        nodes.rotate_left(first as usize);
        let liveness = |node: &NodeId| self.liveness(known.heard.get(node), self.dead_after);
        nodes.retain(|node| liveness(node) != Liveness::Dead);
        nodes.sort_by_key(liveness);
        let wire =
            nodes.into_iter().filter_map(|node| known.wire(&BlockLocation { node, storage: StorageId::decoder(node) }));
        // Readers of all versions rank this behind a replica that works, and ahead of one that has failed.
        wire.map(|location| v1::Location { decodes: true, silent: true, distance: ON_HOST, ..location }).collect()
    }

    /// Returns the locations for a writer, whose data each of them sends to the next.
    pub(crate) fn for_writer(&self, locations: &[BlockLocation]) -> Vec<v1::Location> {
        let known = self.known();
        let now = wall_clock();
        let targets = locations.iter().filter_map(|location| {
            let target = known.wire(location)?;
            let peer = known.transfer_key(location.node).zip(target.transfer.parse::<SocketAddr>().ok());
            let peer_token = peer.and_then(|(key, address)| {
                let others = locations.iter().map(|other| other.node).filter(|node| *node != location.node);
                self.tokens.sign_peer(address, key, &known.audience(others), now)
            });
            Some(v1::Location { peer_token, ..target })
        });
        targets.collect()
    }

    /// Returns the datanodes that registered these storages.
    pub(crate) fn located(&self, storages: &[StorageId]) -> Vec<BlockLocation> {
        let known = self.known();
        let locate = |storage: &StorageId| Some(BlockLocation { node: *known.owners.get(storage)?, storage: *storage });
        storages.iter().filter_map(locate).collect()
    }

    /// The same for a reader, with how far each is from it: live ones first, near ones before others. Its machine is the one
    /// of the same boot id, whatever the two call it: several datanodes of one machine have names of their own.
    pub(crate) fn for_reader(&self, locations: &[BlockLocation], reader: &v1::Reader) -> Vec<v1::Location> {
        let known = self.known();
        let v1::Reader { host, boot } = reader;
        let neighbour = known.row_of_host(host).map(|row| row.rack.clone());
        let rack = neighbour.or_else(|| self.racks.of(host, None));
        let mut ranked: Vec<(Liveness, v1::Location)> = locations
            .iter()
            .filter_map(|location| {
                let heard = known.heard.get(&location.node);
                let liveness = self.liveness(heard, self.dead_after);
                let row = known.rows.get(&location.node)?;
                let local = heard.and_then(|heard| heard.local.clone()).filter(|local| local.boot == *boot);
                let distance = match &rack {
                    _ if local.is_some() || row.host == *host => ON_HOST,
                    Some(rack) if row.rack == *rack => IN_RACK,
                    Some(_) | None => ELSEWHERE,
                };
                let silent = matches!(liveness, Liveness::Suspect | Liveness::Dead);
                Some((liveness, v1::Location { distance, silent, local, ..known.wire(location)? }))
            })
            .collect();
        ranked.sort_by_key(|(liveness, wire)| (*liveness, wire.distance));
        ranked.into_iter().map(|(_, wire)| wire).collect()
    }
}
