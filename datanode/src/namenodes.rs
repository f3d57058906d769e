//! Where the namenodes listen. The configuration names some of them, and every namenode tells of all members. Each
//! volume keeps the list, so that a datanode finds the cluster when all configured namenodes have been replaced.

use std::collections::BTreeSet;
use std::sync::Arc;

use tls::{Credentials, NodeAddress, RpcConnector};
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint};
use tracing::warn;

use crate::identity;
use crate::store::Volume;

/// More than any cluster has.
const MAX_NAMENODES: usize = 64;

#[derive(Debug)]
pub(crate) struct Namenodes {
    configured: BTreeSet<NodeAddress>,
    /// As far as they are known; the configured ones need not be among them.
    members: watch::Sender<BTreeSet<NodeAddress>>,
    /// Without credentials, connections are not encrypted.
    connector: Option<RpcConnector>,
}

impl Namenodes {
    pub(crate) fn new(
        configured: impl IntoIterator<Item = NodeAddress>,
        recorded: BTreeSet<NodeAddress>,
        credentials: Option<&Credentials>,
    ) -> Self {
        let connector = credentials.map(RpcConnector::new);
        Self { configured: configured.into_iter().collect(), members: watch::Sender::new(recorded), connector }
    }

    /// A channel that connects when it is first used, and again whenever the connection is lost.
    pub(crate) fn channel(&self, endpoint: &Endpoint) -> Channel {
        match &self.connector {
            Some(connector) => endpoint.connect_with_connector_lazy(connector.clone()),
            None => endpoint.connect_lazy(),
        }
    }

    /// Takes the list of a leader: nobody else is a member.
    pub(crate) fn learn_from_leader(&self, addresses: &[String]) {
        let members = self.parse(addresses);
        if !members.is_empty() {
            self.members.send_if_modified(|known| std::mem::replace(known, members.clone()) != members);
        }
    }

    /// Takes the list of a follower, which may be behind: it adds members and removes none.
    pub(crate) fn learn_from_follower(&self, addresses: &[String]) {
        let told = self.parse(addresses);
        self.members.send_if_modified(|known| {
            let before = known.len();
            known.extend(told);
            while known.len() > MAX_NAMENODES {
                known.pop_last();
            }
            known.len() > before
        });
    }

    /// The members, and again each time they change.
    pub(crate) fn members(&self) -> watch::Receiver<BTreeSet<NodeAddress>> {
        self.members.subscribe()
    }

    /// Whom to report to, if these are the members.
    pub(crate) fn contacts(&self, members: &BTreeSet<NodeAddress>) -> BTreeSet<NodeAddress> {
        self.configured.union(members).filter(|address| self.may_reach(address)).cloned().collect()
    }

    fn parse(&self, addresses: &[String]) -> BTreeSet<NodeAddress> {
        let addresses = addresses.iter().take(MAX_NAMENODES).filter_map(|text| text.parse().ok());
        addresses.filter(|address| self.may_reach(address)).collect()
    }

    /// Other machines are reached by TLS only.
    fn may_reach(&self, address: &NodeAddress) -> bool {
        self.connector.is_some() || address.is_loopback()
    }
}

/// The members that the volumes have on record.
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
        let on = Arc::clone(volume);
        let members = members.clone();
        let written = volume.disk.run(move || identity::record_namenodes(&on.root, members)).await;
        if let Ok(Err(error)) = written {
            // A full disk still serves its replicas; one that is broken is found by the next look at it.
            warn!(storage = %volume.storage, %error, "cannot record the list of namenodes");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(ports: &[u16]) -> Vec<String> {
        ports.iter().map(|port| format!("127.0.0.1:{port}")).collect()
    }

    fn ports(members: &BTreeSet<NodeAddress>) -> Vec<u16> {
        members.iter().map(NodeAddress::port).collect()
    }

    #[test]
    fn a_leader_replaces_the_list_and_a_follower_adds_to_it() {
        let namenodes = Namenodes::new(["127.0.0.1:1".parse().expect("an address")], BTreeSet::new(), None);
        let members = namenodes.members();
        namenodes.learn_from_follower(&texts(&[1, 2]));
        namenodes.learn_from_follower(&texts(&[3]));
        assert_eq!(ports(&members.borrow()), [1, 2, 3]);
        namenodes.learn_from_leader(&texts(&[3, 4]));
        assert_eq!(ports(&members.borrow()), [3, 4]);
        assert_eq!(ports(&namenodes.contacts(&members.borrow())), [1, 3, 4], "a configured one is always asked");
    }

    #[test]
    fn rubbish_and_endless_lists_change_little() {
        let namenodes = Namenodes::new([], BTreeSet::new(), None);
        let mut members = namenodes.members();
        namenodes.learn_from_leader(&texts(&[7]));
        members.mark_unchanged();
        for rubbish in ["", "nn1", "127.0.0.1", "10.0.0.1:7", "127.0.0.1:99999"] {
            namenodes.learn_from_leader(&[rubbish.to_owned()]);
            namenodes.learn_from_follower(&[rubbish.to_owned()]);
        }
        namenodes.learn_from_leader(&[]);
        namenodes.learn_from_leader(&texts(&[7]));
        assert!(!members.has_changed().expect("the sender lives"));
        for first in 0..9 {
            namenodes.learn_from_follower(&texts(&(first * 100..first * 100 + 99).collect::<Vec<_>>()));
        }
        assert_eq!(members.borrow().len(), MAX_NAMENODES);
    }
}
