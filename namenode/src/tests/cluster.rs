//! A test cluster whose members use temporary directories and free ports.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use prometheus_client::registry::Registry;
use proto::v1;
use proto::v1::admin_client::AdminClient;
use tempfile::TempDir;
use test_ports::ReservedPort;
use tls::Credentials;
use types::{ByteSize, ClusterId, DiskId};

use crate::{Founder, LocalAccess, Namenode, NamenodeConfig, NamenodeSettings, found, join};

pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) struct NamenodeCluster {
    id: ClusterId,
    dirs: Vec<TempDir>,
    ports: Vec<ReservedPort>,
    members: Vec<Option<Namenode>>,
    registries: BTreeMap<u64, Registry>,
    settings: NamenodeSettings,
    credentials: Option<Credentials>,
}

impl Drop for NamenodeCluster {
    /// Keeps the directories of a failed test: its members still run, and would abort the process without them.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.dirs.drain(..).for_each(|dir| drop(dir.keep()));
        }
    }
}

/// Sleeps between two polls of a condition.
pub(crate) async fn pause() {
    tokio::time::sleep(Duration::from_millis(10)).await;
}

pub(crate) async fn eventually<F: Future<Output = bool>>(description: &str, mut condition: impl FnMut() -> F) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < DEADLINE, "timed out after {DEADLINE:?}: {description}");
        pause().await;
    }
}

impl NamenodeCluster {
    pub(crate) async fn start(members: usize) -> Self {
        Self::with(members, Self::settings()).await
    }

    pub(crate) fn settings() -> NamenodeSettings {
        // A short tick makes an election take a third of a second. Datanodes send heartbeats only when a test does so,
        // and must not time out in between on a busy machine.
        NamenodeSettings::default().but(|settings| {
            settings.log.tick = Duration::from_millis(10);
            settings.member.cache = ByteSize::mib(8);
            settings.datanodes.suspect_after = DEADLINE;
            settings.datanodes.dead_after = DEADLINE;
        })
    }

    /// Starts a single-member cluster with a different id.
    pub(crate) async fn foreign() -> Self {
        let settings = NamenodeSettings::default().but(|settings| {
            settings.log.tick = Duration::from_millis(10);
            settings.member.cache = ByteSize::mib(8);
        });
        Self::with_id(ClusterId::from_bytes([8; 16]), 1, settings, None).await
    }

    pub(crate) async fn with(members: usize, settings: NamenodeSettings) -> Self {
        Self::with_id(CLUSTER, members, settings, None).await
    }

    /// Starts a cluster that requires a key from every caller.
    pub(crate) async fn with_keys(members: usize, credentials: &Credentials) -> Self {
        let settings = Self::settings().but(|settings| settings.access.local_access = LocalAccess::Keys);
        Self::with_id(CLUSTER, members, settings, Some(credentials.clone())).await
    }

    async fn with_id(
        id: ClusterId,
        members: usize,
        settings: NamenodeSettings,
        credentials: Option<Credentials>,
    ) -> Self {
        let dirs: Vec<TempDir> = (0..members).map(|_| tempfile::tempdir().expect("a temporary directory")).collect();
        let paths: Vec<_> = dirs.iter().map(|dir| dir.path().to_owned()).collect();
        found(&paths, id).expect("empty directories");
        let ports = (0..members).map(|_| ReservedPort::new().expect("a free port")).collect();
        let mut cluster = Self {
            id,
            dirs,
            ports,
            members: (0..members).map(|_| None).collect(),
            registries: BTreeMap::new(),
            settings,
            credentials,
        };
        for node in 1..=members as u64 {
            cluster.start_member(node).await;
        }
        cluster
    }

    pub(crate) async fn start_member(&mut self, node: u64) {
        self.try_start_member(node).await.expect("member started");
    }

    pub(crate) async fn try_start_member(&mut self, node: u64) -> Result<(), crate::NamenodeStartError> {
        let index = node as usize - 1;
        let dir = self.dirs[index].path().to_owned();
        let config = NamenodeConfig {
            old_key: None,
            cluster: self.id,
            namenodes: self.ports.iter().map(|port| port.address.into()).collect(),
            credentials: self.credentials.clone(),
            settings: self.settings.clone().but(|settings| {
                settings.member.node = node;
                settings.member.dir = dir;
            }),
        };
        let mut registry = Registry::default();
        self.members[index] = Some(Namenode::start(config, &mut registry).await?);
        self.registries.insert(node, registry);
        Ok(())
    }

    /// Returns the value of a member's counter that has no labels.
    pub(crate) fn counter(&self, node: u64, name: &str) -> u64 {
        let text = telemetry::text(&self.registries[&node]);
        let prefix = format!("ashlar_namenode_{name}_total ");
        text.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect("the counter is exported")
    }

    /// Starts a namenode that is not a member yet, and returns its node id.
    pub(crate) async fn join(&mut self) -> u64 {
        let node = self.dirs.len() as u64 + 1;
        let founders: Vec<Founder> = self.founders().await;
        let dir = tempfile::tempdir().expect("a temporary directory");
        join(dir.path(), self.id, node, &founders).expect("an empty directory");
        self.dirs.push(dir);
        self.ports.push(ReservedPort::new().expect("a free port"));
        self.members.push(None);
        self.start_member(node).await;
        node
    }

    async fn founders(&self) -> Vec<Founder> {
        let wire_founders = self.status(self.running()[0]).await.founders;
        let founders = wire_founders.iter().map(|founder| Founder {
            node: founder.node,
            disk: DiskId::from_bytes(founder.disk.as_slice().try_into().expect("16 bytes")),
        });
        founders.collect()
    }

    /// Formats a new directory for a member under its old node id.
    pub(crate) async fn reformat(&self, node: u64) {
        let founders = self.founders().await;
        join(self.dir(node), self.id, node, &founders).expect("an empty directory");
    }

    pub(crate) fn wipe(&self, node: u64, names: &[&str]) {
        for name in names {
            let path = self.dir(node).join(name);
            if path.is_dir() {
                std::fs::remove_dir_all(path).expect("removed");
            } else if path.exists() {
                std::fs::remove_file(path).expect("removed");
            }
        }
    }

    /// Waits until a member stops by itself, and returns the reason.
    pub(crate) async fn wait_for_failure(&mut self, node: u64) -> String {
        let member = self.members[node as usize - 1].take().expect("the member is running");
        let failure =
            tokio::time::timeout(DEADLINE, member.failed()).await.expect("the member fails before the deadline");
        member.shutdown().await;
        failure.reason
    }

    pub(crate) async fn admin(&self, node: u64) -> AdminClient<tonic::transport::Channel> {
        AdminClient::connect(format!("http://{}", self.address(node))).await.expect("connected")
    }

    /// Requests `leader` to add a member, retrying while another change is in progress.
    pub(crate) async fn add(&self, leader: u64, address: &str) -> Result<v1::RaftAddReply, tonic::Status> {
        loop {
            let request = v1::RaftAddRequest { address: address.to_owned() };
            match self.admin(leader).await.raft_add(request).await {
                Err(status) if status.code() == tonic::Code::Aborted => pause().await,
                result => return result.map(tonic::Response::into_inner),
            }
        }
    }

    /// Requests `leader` to remove a member, retrying like [`add`](Self::add).
    pub(crate) async fn remove(&self, leader: u64, node: u64) -> Result<v1::RaftRemoveReply, tonic::Status> {
        loop {
            let mut client = self.admin(leader).await;
            match client.raft_remove(v1::RaftRemoveRequest { node }).await {
                Err(status) if status.code() == tonic::Code::Aborted => pause().await,
                result => return result.map(tonic::Response::into_inner),
            }
        }
    }

    pub(crate) async fn try_status(&self, node: u64) -> Result<v1::StatusReply, tonic::Status> {
        let client = AdminClient::connect(format!("http://{}", self.address(node))).await;
        let mut client = client.map_err(|error| tonic::Status::unavailable(error.to_string()))?;
        client.status(v1::StatusRequest {}).await.map(tonic::Response::into_inner)
    }

    pub(crate) async fn stop(&mut self, node: u64) {
        let member = self.members[node as usize - 1].take().expect("the member is running");
        member.shutdown().await;
    }

    pub(crate) async fn stop_all(mut self) {
        for member in self.members.drain(..).flatten() {
            member.shutdown().await;
        }
    }

    pub(crate) fn dir(&self, node: u64) -> &Path {
        self.dirs[node as usize - 1].path()
    }

    pub(crate) fn address(&self, node: u64) -> SocketAddr {
        self.ports[node as usize - 1].address
    }

    pub(crate) fn running(&self) -> Vec<u64> {
        (1..).zip(&self.members).filter(|(_, member)| member.is_some()).map(|(node, _)| node).collect()
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.running().into_iter().map(|node| self.address(node)).collect()
    }

    pub(crate) async fn status(&self, node: u64) -> v1::StatusReply {
        let client = AdminClient::connect(format!("http://{}", self.address(node))).await;
        let reply = client.expect("connected").status(v1::StatusRequest {}).await;
        reply.expect("a reply").into_inner()
    }

    /// Requests `node` to transfer leadership to `to`.
    pub(crate) async fn transfer(&self, node: u64, to: u64) -> Result<v1::RaftTransferReply, tonic::Status> {
        let client = AdminClient::connect(format!("http://{}", self.address(node))).await;
        let reply = client.expect("connected").raft_transfer(v1::RaftTransferRequest { node: to }).await;
        Ok(reply?.into_inner())
    }

    /// Waits until all running members agree on a leader, and returns it.
    pub(crate) async fn leader(&self) -> u64 {
        let start = Instant::now();
        loop {
            let mut leaders = Vec::new();
            for node in self.running() {
                leaders.push(self.status(node).await.leader);
            }
            leaders.dedup();
            if let [leader] = leaders[..]
                && leader != 0
                && self.running().contains(&leader)
            {
                return leader;
            }
            assert!(start.elapsed() < DEADLINE, "no leader within {DEADLINE:?}");
            pause().await;
        }
    }
}
