//! Tracks the addresses of the namenodes. The configuration lists some, and every namenode reports all members. Each
//! volume stores the list, so that a datanode finds the cluster after all configured namenodes have been replaced.

use std::collections::BTreeSet;
use std::sync::Arc;

use tls::{Credentials, NodeAddress, RpcConnector};
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint};
use tracing::warn;

use crate::identity;
use crate::store::Volume;

/// The maximum length of the member list, which is far above the size of any cluster.
const MAX_NAMENODES: usize = 64;

/// The configured and the discovered namenodes.
#[derive(Debug)]
pub(crate) struct KnownNamenodes {
    configured: BTreeSet<NodeAddress>,
    /// The known members, which need not include the configured addresses.
    members: watch::Sender<BTreeSet<NodeAddress>>,
    /// The TLS connector. `None` without credentials, in which case connections are not encrypted.
    connector: Option<RpcConnector>,
}

impl KnownNamenodes {
    pub(crate) fn new(
        configured: impl IntoIterator<Item = NodeAddress>,
        recorded: BTreeSet<NodeAddress>,
        credentials: Option<&Credentials>,
    ) -> Self {
        let connector = credentials.map(RpcConnector::new);
        Self { configured: configured.into_iter().collect(), members: watch::Sender::new(recorded), connector }
    }

    /// Returns a channel that connects on first use and reconnects automatically.
    pub(crate) fn channel(&self, endpoint: &Endpoint) -> Channel {
        match &self.connector {
            Some(connector) => endpoint.connect_with_connector_lazy(connector.clone()),
            None => endpoint.connect_lazy(),
        }
    }

    /// Replaces the members with the list of a leader, unless it has no usable address.
    pub(crate) fn learn_from_leader(&self, addresses: &[String]) {
        let members = self.parse(addresses);
        if !members.is_empty() {
            self.members
                .send_if_modified(|current_members| std::mem::replace(current_members, members.clone()) != members);
        }
    }

    /// Adds the members that a follower lists. None are removed, because the follower may be lagging.
    pub(crate) fn learn_from_follower(&self, addresses: &[String]) {
        let reported_members = self.parse(addresses);
        self.members.send_if_modified(|current_members| {
            let old_count = current_members.len();
            current_members.extend(reported_members);
            while current_members.len() > MAX_NAMENODES {
                current_members.pop_last();
            }
            current_members.len() > old_count
        });
    }

    /// Subscribes to the member list.
    pub(crate) fn members(&self) -> watch::Receiver<BTreeSet<NodeAddress>> {
        self.members.subscribe()
    }

    /// Returns the addresses to send heartbeats to: the configured ones and `members`.
    pub(crate) fn contacts(&self, members: &BTreeSet<NodeAddress>) -> BTreeSet<NodeAddress> {
        self.configured.union(members).filter(|address| self.may_reach(address)).cloned().collect()
    }

    fn parse(&self, addresses: &[String]) -> BTreeSet<NodeAddress> {
        let addresses = addresses.iter().take(MAX_NAMENODES).filter_map(|text| text.parse().ok());
        addresses.filter(|address| self.may_reach(address)).collect()
    }

    /// Returns whether this node may connect to `address`. Other machines require TLS.
    fn may_reach(&self, address: &NodeAddress) -> bool {
        self.connector.is_some() || address.is_loopback()
    }
}

/// Returns the union of the member lists that are recorded on the volumes.
pub(crate) fn recorded<'a>(volumes: impl Iterator<Item = &'a Arc<Volume>>) -> BTreeSet<NodeAddress> {
    let read = |volume: &Arc<Volume>| {
        identity::read_namenodes(&volume.root).unwrap_or_else(|error| {
            warn!(storage = %volume.storage, %error, "ignoring the recorded list of namenodes");
            BTreeSet::new()
        })
    };
    volumes.flat_map(read).take(MAX_NAMENODES).collect()
}

/// Records the members on every volume.
pub(crate) async fn record(volumes: impl Iterator<Item = &Arc<Volume>>, members: &BTreeSet<NodeAddress>) {
    for volume in volumes.filter(|volume| !volume.has_failed()) {
        let job_volume = Arc::clone(volume);
        let members = members.clone();
        let result = volume.disk.run(move || identity::record_namenodes(&job_volume.root, members)).await;
        if let Ok(Err(error)) = result {
            // The volume stays in service: a full disk still serves its replicas, and the next probe detects a broken
            // one.
            warn!(storage = %volume.storage, %error, "cannot record the list of namenodes");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(ports: &[u16]) -> Vec<String> {
        ports.iter().map(|port| format!("127.0.0.1:{port}")).collect()
    }

    fn ports(members: &BTreeSet<NodeAddress>) -> Vec<u16> {
        members.iter().map(NodeAddress::port).collect()
    }

    #[test]
    fn leader_replaces_members_and_follower_adds_to_them() {
        let namenodes = KnownNamenodes::new(["127.0.0.1:1".parse().expect("an address")], BTreeSet::new(), None);
        let members = namenodes.members();
        namenodes.learn_from_follower(&addresses(&[1, 2]));
        namenodes.learn_from_follower(&addresses(&[3]));
        assert_eq!(ports(&members.borrow()), [1, 2, 3]);
        namenodes.learn_from_leader(&addresses(&[3, 4]));
        assert_eq!(ports(&members.borrow()), [3, 4]);
        assert_eq!(
            ports(&namenodes.contacts(&members.borrow())),
            [1, 3, 4],
            "a configured namenode is always contacted"
        );
    }

    #[test]
    fn invalid_addresses_are_ignored_and_list_is_bounded() {
        let namenodes = KnownNamenodes::new([], BTreeSet::new(), None);
        let mut members = namenodes.members();
        namenodes.learn_from_leader(&addresses(&[7]));
        members.mark_unchanged();
        for garbage in ["", "nn1", "127.0.0.1", "10.0.0.1:7", "127.0.0.1:99999"] {
            namenodes.learn_from_leader(&[garbage.to_owned()]);
            namenodes.learn_from_follower(&[garbage.to_owned()]);
        }
        namenodes.learn_from_leader(&[]);
        namenodes.learn_from_leader(&addresses(&[7]));
        assert!(!members.has_changed().expect("the sender is alive"));
        for first in 0..9 {
            namenodes.learn_from_follower(&addresses(&(first * 100..first * 100 + 99).collect::<Vec<_>>()));
        }
        assert_eq!(members.borrow().len(), MAX_NAMENODES);
    }
}
