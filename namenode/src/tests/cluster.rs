//! Members in temporary directories, on free ports.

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

use crate::{Config, Founder, LocalAccess, Namenode, Settings, found, join};

pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) struct Cluster {
    id: ClusterId,
    dirs: Vec<TempDir>,
    ports: Vec<ReservedPort>,
    members: Vec<Option<Namenode>>,
    settings: Settings,
    credentials: Option<Credentials>,
}

impl Drop for Cluster {
    /// Members of a failed test still run, and a namenode whose directory is gone aborts the process.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.dirs.drain(..).for_each(|dir| drop(dir.keep()));
        }
    }
}

/// Between two looks at a condition.
pub(crate) async fn pause() {
    tokio::time::sleep(Duration::from_millis(10)).await;
}

pub(crate) async fn eventually<F: Future<Output = bool>>(what: &str, mut condition: impl FnMut() -> F) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < DEADLINE, "not within {DEADLINE:?}: {what}");
        pause().await;
    }
}

impl Cluster {
    pub(crate) async fn start(members: usize) -> Self {
        Self::with(members, Self::settings()).await
    }

    pub(crate) fn settings() -> Settings {
        // Faster than in earnest, so that an election takes a third of a second.
        // Datanodes are heard when a test has them speak, however long a busy machine takes for what lies between.
        Settings::default().but(|settings| {
            settings.log.tick = Duration::from_millis(10);
            settings.member.cache = ByteSize::mib(8);
            settings.datanodes.suspect_after = DEADLINE;
            settings.datanodes.dead_after = DEADLINE;
        })
    }

    /// Another cluster, of one.
    pub(crate) async fn foreign() -> Self {
        let settings = Settings::default().but(|settings| {
            settings.log.tick = Duration::from_millis(10);
            settings.member.cache = ByteSize::mib(8);
        });
        Self::with_id(ClusterId::from_bytes([8; 16]), 1, settings, None).await
    }

    pub(crate) async fn with(members: usize, settings: Settings) -> Self {
        Self::with_id(CLUSTER, members, settings, None).await
    }

    /// A cluster that serves nobody without a key.
    pub(crate) async fn with_keys(members: usize, credentials: &Credentials) -> Self {
        let settings = Self::settings().but(|settings| settings.access.local_access = LocalAccess::Keys);
        Self::with_id(CLUSTER, members, settings, Some(credentials.clone())).await
    }

    async fn with_id(id: ClusterId, members: usize, settings: Settings, credentials: Option<Credentials>) -> Self {
        let dirs: Vec<TempDir> = (0..members).map(|_| tempfile::tempdir().expect("a temporary directory")).collect();
        let paths: Vec<_> = dirs.iter().map(|dir| dir.path().to_owned()).collect();
        found(&paths, id).expect("empty directories");
        let ports = (0..members).map(|_| ReservedPort::new().expect("a free port")).collect();
        let mut cluster =
            Self { id, dirs, ports, members: (0..members).map(|_| None).collect(), settings, credentials };
        for node in 1..=members as u64 {
            cluster.revive(node).await;
        }
        cluster
    }

    pub(crate) async fn revive(&mut self, node: u64) {
        self.try_revive(node).await.expect("starts");
    }

    pub(crate) async fn try_revive(&mut self, node: u64) -> Result<(), crate::StartError> {
        let at = node as usize - 1;
        let dir = self.dirs[at].path().to_owned();
        let config = Config {
            old_key: None,
            cluster: self.id,
            namenodes: self.ports.iter().map(|port| port.address.into()).collect(),
            credentials: self.credentials.clone(),
            settings: self.settings.clone().but(|settings| {
                settings.member.node = node;
                settings.member.dir = dir;
            }),
        };
        self.members[at] = Some(Namenode::start(config, &mut Registry::default()).await?);
        Ok(())
    }

    /// Starts a namenode that no cluster counts on yet: its number.
    pub(crate) async fn join(&mut self) -> u64 {
        let node = self.dirs.len() as u64 + 1;
        let founders: Vec<Founder> = self.founders().await;
        let dir = tempfile::tempdir().expect("a temporary directory");
        join(dir.path(), self.id, node, &founders).expect("an empty directory");
        self.dirs.push(dir);
        self.ports.push(ReservedPort::new().expect("a free port"));
        self.members.push(None);
        self.revive(node).await;
        node
    }

    async fn founders(&self) -> Vec<Founder> {
        let known = self.status(self.running()[0]).await.founders;
        let founders = known.iter().map(|founder| Founder {
            node: founder.node,
            disk: DiskId::from_bytes(founder.disk.as_slice().try_into().expect("16 bytes")),
        });
        founders.collect()
    }

    /// Makes the directory of a member anew, under the number that it had.
    pub(crate) async fn format_again(&self, node: u64) {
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

    /// Waits until a member stops by itself: why.
    pub(crate) async fn until_failed(&mut self, node: u64) -> String {
        let member = self.members[node as usize - 1].take().expect("it runs");
        let failure = tokio::time::timeout(DEADLINE, member.failed()).await.expect("it stops");
        member.shutdown().await;
        failure.reason
    }

    pub(crate) async fn admin(&self, node: u64) -> AdminClient<tonic::transport::Channel> {
        AdminClient::connect(format!("http://{}", self.address(node))).await.expect("it listens")
    }

    /// Has the member `leader` add one; asks again while another change is under way.
    pub(crate) async fn add(&self, leader: u64, address: &str) -> Result<v1::RaftAddReply, tonic::Status> {
        loop {
            let request = v1::RaftAddRequest { address: address.to_owned() };
            match self.admin(leader).await.raft_add(request).await {
                Err(status) if status.code() == tonic::Code::Aborted => pause().await,
                answer => return answer.map(tonic::Response::into_inner),
            }
        }
    }

    /// As [`add`](Self::add).
    pub(crate) async fn remove(&self, leader: u64, node: u64) -> Result<v1::RaftRemoveReply, tonic::Status> {
        loop {
            let mut client = self.admin(leader).await;
            match client.raft_remove(v1::RaftRemoveRequest { node }).await {
                Err(status) if status.code() == tonic::Code::Aborted => pause().await,
                answer => return answer.map(tonic::Response::into_inner),
            }
        }
    }

    pub(crate) async fn try_status(&self, node: u64) -> Result<v1::StatusReply, tonic::Status> {
        let client = AdminClient::connect(format!("http://{}", self.address(node))).await;
        let mut client = client.map_err(|error| tonic::Status::unavailable(error.to_string()))?;
        client.status(v1::StatusRequest {}).await.map(tonic::Response::into_inner)
    }

    pub(crate) async fn stop(&mut self, node: u64) {
        let member = self.members[node as usize - 1].take().expect("it runs");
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
        let reply = client.expect("it listens").status(v1::StatusRequest {}).await;
        reply.expect("an answer").into_inner()
    }

    /// Asks `node` to hand the lead to `to`.
    pub(crate) async fn transfer(&self, node: u64, to: u64) -> Result<v1::RaftTransferReply, tonic::Status> {
        let client = AdminClient::connect(format!("http://{}", self.address(node))).await;
        let reply = client.expect("it listens").raft_transfer(v1::RaftTransferRequest { node: to }).await;
        Ok(reply?.into_inner())
    }

    /// The member that all running ones call the leader.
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
