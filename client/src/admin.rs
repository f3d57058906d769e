//! The administration API. This module sends requests to namenodes, and the others add the operations.

mod account_lifecycle;
pub(crate) mod account_transfer;
pub(crate) mod accounts;
pub(crate) mod activity;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod balance;
pub(crate) mod class_cache;
pub(crate) mod classes;
pub(crate) mod examine;
pub(crate) mod fsck;
pub(crate) mod identities;
pub(crate) mod incidents;
pub(crate) mod jobs;
pub(crate) mod key_uses;
pub(crate) mod named_keys;
pub(crate) mod namenodes;
pub(crate) mod network;
pub(crate) mod policies;
pub(crate) mod protection;
pub(crate) mod purge;
pub(crate) mod reencryption;
pub(crate) mod report;
mod s3_rights;
pub(crate) mod sessions;
pub(crate) mod sign_on;
pub(crate) mod space;
pub(crate) mod status;
pub(crate) mod stripes;
pub(crate) mod time;
pub(crate) mod upgrade;
pub(crate) mod usage;
pub(crate) mod users;
pub(crate) mod volumes;
pub(crate) mod writable;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use nonpoison::Mutex;
use proto::v1;
use proto::v1::admin_client::AdminClient;
use tonic::transport::{Channel, Endpoint};
use types::{Code, ErrorClass, NodeId, Reason};

use crate::boxed;
use crate::client::Client;
use crate::metadata::credentials::NamenodeConnector;
use crate::metadata::other_server;
use crate::model::attributes::Defaults;
use crate::model::config::Config;
use crate::model::error::{Error, Fault};
use status::{DetailedStatus, MemberStatus};

/// The time after which a member that has not replied is reported as unresponsive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The wait for a reply before the client checks whether the host accepts connections.
const CHECK_HOST_AFTER: Duration = Duration::from_millis(500);

/// The default timeout of a request to the leader, including retries. It covers a membership change.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// The time within which a cluster with a majority elects a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two attempts of a request to the leader.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The administration API of a cluster, created by [`Client::admin`] or [`Admin::unconnected`].
///
/// # Errors
///
/// Unless a method documents otherwise, it can fail with:
///
/// - [`Code::Io`] if no namenode is reachable or the namenode rejects the request. A rejection has the reason
///   [`Reason::AdminDenied`], [`Reason::AdminInvalid`], [`Reason::AdminNotFound`] or [`Reason::AdminConflict`].
/// - [`Code::NotLeader`] if the request needs a leader and none is elected.
/// - [`Code::TimedOut`] if the namenode does not reply in time.
/// - [`Code::NotSupported`] if the namenode runs an older version that lacks the operation.
#[derive(Debug, Clone)]
pub struct Admin {
    config: Config,
    /// The connected client, if any, which tracks the current leader.
    client: Option<Client>,
    /// The human-readable operator name that is recorded with changes.
    operator: String,
    connector: NamenodeConnector,
    /// The address of the leader that was found last. Clones share it.
    last_leader: Arc<Mutex<Option<String>>>,
}

impl Admin {
    pub(crate) fn new(client: Client) -> Self {
        let config = client.0.config.clone();
        let operator = default_operator(&config);
        let connector = client.0.metadata.connector().clone();
        Self { config, client: Some(client), operator, connector, last_leader: Arc::default() }
    }

    /// Creates an administration API that contacts the configured namenodes directly.
    ///
    /// It needs no connection to a leader, so it also works while there is none.
    pub fn unconnected(config: &Config) -> Self {
        let operator = default_operator(config);
        let connector = NamenodeConnector::of_process();
        Self { config: config.clone(), client: None, operator, connector, last_leader: Arc::default() }
    }

    /// Sets the operator name that is recorded with jobs and other changes. Defaults to the configured uid.
    pub fn on_behalf_of(self, operator: impl Into<String>) -> Self {
        Self { operator: operator.into(), ..self }
    }

    pub(crate) fn operator(&self) -> &str {
        &self.operator
    }

    /// Returns the address of each configured namenode, with its status or the error of the request.
    pub async fn status(&self) -> Vec<(String, Result<MemberStatus, Error>)> {
        let replies = self.detailed_status().await.into_iter();
        replies.map(|(address, status)| (address, status.map(|status| status.member))).collect()
    }

    #[boxed]
    async fn detailed_status(&self) -> Vec<(String, Result<DetailedStatus, Error>)> {
        let requests = self.config.namenodes.iter().map(|address| async move {
            let reply =
                with_timeout(self.request_timeout(), while_reachable(address, self.member_status(address))).await;
            (address.clone(), reply.map_err(|fault| Error::new("get the status of", address, fault)))
        });
        join_all(requests).await
    }

    /// Returns the status of each member like [`Self::status`], including members missing from the configuration.
    pub(crate) async fn status_of_all_members(&self) -> Vec<(String, Result<DetailedStatus, Error>)> {
        let mut replies = self.detailed_status().await;
        // The configured members report the addresses of the others.
        let members =
            replies.iter().filter_map(|(_, status)| status.as_ref().ok()).flat_map(|status| &status.member.members);
        let mut others: Vec<_> = members.map(|member| member.address.clone()).collect();
        // The address of a newly added member may still be empty.
        others.retain(|address| !address.is_empty() && !self.config.namenodes.contains(address));
        others.sort();
        others.dedup();
        if !others.is_empty() {
            replies.extend(
                Admin::unconnected(&Config { namenodes: others, ..self.config.clone() }).detailed_status().await,
            );
        }
        replies
    }

    /// Sends a request to the namenode at `address`, without retries.
    pub(crate) async fn call_member<T, F>(
        &self,
        address: &str,
        call: impl FnOnce(AdminClient<Channel>) -> F,
    ) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let attempt = async { call(self.dial(address).await?).await.map_err(|status| fault_from_status(&status)) };
        with_timeout(self.request_timeout(), while_reachable(address, attempt)).await
    }

    /// Sends a request to each namenode in turn, the known leader first. Returns the first success or the last error.
    pub(crate) async fn call_leader_first<T, F>(&self, call: impl Fn(AdminClient<Channel>) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let mut last_fault = Fault::Configuration("no namenode is configured".to_owned());
        for address in self.addresses_from_leader() {
            match self.call_member(&address, &call).await {
                Ok(reply) => return Ok(reply),
                Err(fault) => last_fault = fault,
            }
        }
        Err(last_fault)
    }

    /// Returns the addresses of the namenodes, the known leader first.
    fn addresses_from_leader(&self) -> Vec<String> {
        let mut addresses = self.config.namenodes.clone();
        if let Some(leader) = self.client.as_ref().and_then(|client| client.0.metadata.leader()) {
            addresses.retain(|address| *address != leader);
            addresses.insert(0, leader);
        }
        addresses
    }

    /// Transfers leadership to `node`, or with `None` to the member with the most complete log.
    ///
    /// Returns the new leader and its term.
    pub async fn transfer(&self, node: Option<NodeId>) -> Result<(NodeId, u64), Error> {
        let statuses = self.status().await;
        let reachable = statuses.iter().filter_map(|(_, status)| status.as_ref().ok());
        let leading = reachable.filter(|status| status.leader == Some(status.node)).max_by_key(|status| status.term);
        let reply = match leading.and_then(|leader| leader.members.iter().find(|member| member.node == leader.node)) {
            Some(leader) => with_timeout(self.request_timeout(), self.transfer_from(&leader.address, node)).await,
            None => {
                let message = "no namenode leads; see ashlar admin status".to_owned();
                Err(Fault::refused(Code::NotLeader, message))
            }
        };
        reply.map_err(|fault| Error::new("transfer", "leadership", fault))
    }

    /// Adds the running namenode at `address` as a member and returns its node id.
    ///
    /// It starts as a learner and becomes a voter once it has caught up with the log; see [`status`](Self::status).
    pub async fn add_member(&self, address: &str) -> Result<NodeId, Error> {
        let request = v1::RaftAddRequest { address: address.to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.raft_add(request).await }
        });
        let reply = reply.await.map_err(|fault| Error::new("add", address, fault))?;
        Ok(NodeId::new(reply.into_inner().node))
    }

    /// Permanently removes a member. If it is the leader, leadership is transferred first.
    pub async fn remove_member(&self, node: NodeId) -> Result<(), Error> {
        let statuses = self.status().await;
        if statuses.iter().any(|(_, status)| status.as_ref().is_ok_and(|s| s.node == node && s.leader == Some(node))) {
            self.transfer(None).await?;
        }
        let request = v1::RaftRemoveRequest { node: node.get() };
        let reply = self.call_leader(|mut leader| async move { leader.raft_remove(request).await });
        reply.await.map(drop).map_err(|fault| Error::new("remove", format!("namenode {}", node.get()), fault))
    }

    /// Starts a scrub of the datanode `node`, or of all datanodes with `None`, and returns their ids.
    ///
    /// A scrub reads and verifies all replicas; [`report`](Self::report) shows its progress. `pass` must be a
    /// previously unused number, and repeating a request with the same number is safe.
    pub async fn scrub(&self, node: Option<NodeId>, pass: u64) -> Result<Vec<NodeId>, Error> {
        let request = v1::ScrubRequest { node: node.map_or(0, NodeId::get), pass, by: self.operator.clone() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.scrub(request).await }
        });
        let reply = reply.await.map_err(|fault| Error::new("scrub", "the datanodes", fault))?;
        Ok(reply.into_inner().nodes.into_iter().map(NodeId::new).collect())
    }

    /// Makes the namenode at `address` persist its state and truncate its log, and returns the log index of that state.
    pub async fn snapshot_member(&self, address: &str) -> Result<u64, Error> {
        let attempt = async {
            let request = v1::RaftSnapshotRequest {};
            let reply =
                self.dial(address).await?.raft_snapshot(request).await.map_err(|status| fault_from_status(&status))?;
            Ok(reply.into_inner().index)
        };
        with_timeout(LEADER_TIMEOUT, attempt).await.map_err(|fault| Error::new("make a snapshot of", address, fault))
    }

    /// Starts decommissioning a datanode: it receives no new blocks, and its replicas are copied to others.
    ///
    /// [`report`](Self::report) shows it as decommissioned once no block needs it. The call has no effect on a datanode
    /// that is already decommissioned.
    pub async fn decommission(&self, node: NodeId) -> Result<(), Error> {
        let result = self.set_service(node, v1::Service::Decommissioning, Duration::ZERO).await;
        result.map_err(|fault| Error::new("decommission", format!("datanode {}", node.get()), fault))
    }

    /// Returns a datanode to service, regardless of its current service state.
    pub async fn recommission(&self, node: NodeId) -> Result<(), Error> {
        let result = self.set_service(node, v1::Service::InService, Duration::ZERO).await;
        result.map_err(|fault| Error::new("recommission", format!("datanode {}", node.get()), fault))
    }

    /// Removes a stopped, decommissioned datanode from the cluster's records. Requires cluster level 2.
    pub async fn forget(&self, node: NodeId) -> Result<(), Error> {
        let request = v1::ForgetDatanodeRequest { node: node.get(), by: self.operator.clone() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.forget_datanode(request).await }
        });
        reply.await.map(drop).map_err(|fault| Error::new("forget", format!("datanode {}", node.get()), fault))
    }

    /// Puts a datanode into maintenance for the given time, at most 30 days.
    ///
    /// It receives no new blocks, and its absence does not trigger repair.
    pub async fn maintenance(&self, node: NodeId, duration: Duration) -> Result<(), Error> {
        let result = self.set_service(node, v1::Service::Maintenance, duration).await;
        result.map_err(|fault| Error::new("announce maintenance of", format!("datanode {}", node.get()), fault))
    }

    async fn set_service(&self, node: NodeId, service: v1::Service, duration: Duration) -> Result<(), Fault> {
        let for_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let request =
            v1::SetServiceRequest { node: node.get(), service: service.into(), for_ms, by: self.operator.clone() };
        self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.set_service(request).await }
        })
        .await
        .map(drop)
    }

    /// Sends a request to the leader.
    ///
    /// It retries while the leader is new or busy with another change, and waits for an election if there is no leader.
    pub(crate) async fn call_leader<T, F>(&self, call: impl Fn(AdminClient<Channel>) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        self.call_leader_within(LEADER_TIMEOUT, call).await
    }

    /// Sends a query like [`Self::call_leader`], but first to the leader of an earlier call. Finding the leader waits for every
    /// namenode, also for one that hangs. Only a query may be repeated in this way.
    pub(crate) async fn query_last_leader<T, F>(&self, call: impl Fn(AdminClient<Channel>) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let last_leader = self.last_leader.lock().clone();
        if let Some(address) = last_leader {
            let attempt = async { call(self.dial(&address).await?).await.map_err(|status| fault_from_status(&status)) };
            if let Ok(reply) = with_timeout(self.request_timeout(), attempt).await {
                return Ok(reply);
            }
        }
        self.call_leader(call).await
    }

    pub(crate) async fn call_leader_within<T, F>(
        &self,
        timeout: Duration,
        call: impl Fn(AdminClient<Channel>) -> F,
    ) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let started = Instant::now();
        let attempt = async {
            loop {
                let leader = match self.leader().await? {
                    Ok(leader) => {
                        *self.last_leader.lock() = Some(leader.clone());
                        self.dial(&leader).await
                    }
                    Err(no_leader) => Err(no_leader),
                };
                match leader {
                    Ok(leader) => match call(leader).await {
                        Err(status) if status.code() == tonic::Code::Aborted => {}
                        reply => return reply.map_err(|status| fault_from_status(&status)),
                    },
                    // The request has not been sent, so it is safe to retry until an election should have ended.
                    Err(fault) if started.elapsed() >= ELECTION_TIMEOUT => return Err(fault),
                    Err(_) => {}
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        with_timeout(timeout, attempt).await
    }

    /// Returns the leader's address as the namenodes report it.
    ///
    /// The inner error means that there is no leader, and the outer error that no namenode replied.
    #[boxed]
    async fn leader(&self) -> Result<Result<String, Fault>, Fault> {
        let statuses = self.status().await;
        let reachable = || statuses.iter().filter_map(|(_, status)| status.as_ref().ok());
        if reachable().next().is_none() {
            let cause = statuses.iter().find_map(|(_, status)| status.as_ref().err());
            let cause = cause.map_or_else(|| "none is configured".to_owned(), ToString::to_string);
            return Err(Fault::refused(Code::Io, format!("no namenode answers: {cause}")));
        }
        // The member list has the leader's address even if the configuration lacks it.
        let newest = reachable().filter(|status| status.leader.is_some()).max_by_key(|status| status.term);
        let leader = newest.and_then(|newest| newest.members.iter().find(|member| Some(member.node) == newest.leader));
        Ok(leader.map(|leader| leader.address.clone()).ok_or_else(|| {
            let message = "no namenode leads; see ashlar admin status".to_owned();
            Fault::refused(Code::NotLeader, message)
        }))
    }

    /// Returns the defaults of the cluster, or `None` if this `Admin` has no connected client.
    pub(crate) fn defaults(&self) -> Option<&Defaults> {
        self.client.as_ref().map(Client::defaults)
    }

    pub(crate) fn namenodes(&self) -> &[String] {
        &self.config.namenodes
    }

    #[boxed]
    pub(crate) async fn dial(&self, address: &str) -> Result<AdminClient<Channel>, Fault> {
        let channel = open_channel(&self.connector, address).await?;
        Ok(AdminClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE))
    }

    async fn member_status(&self, address: &str) -> Result<DetailedStatus, Fault> {
        let attempt = async {
            let reply = self.dial(address).await?.status(v1::StatusRequest {}).await;
            reply.map_err(|status| fault_from_status(&status))
        };
        let reply = match attempt.await {
            Ok(reply) => reply,
            Err(fault) => {
                return Err(match other_server::recognize(address, self.connector.has_key()).await {
                    Some(server) => Fault::refused(Code::Incompatible, format!("it is {server}")),
                    None => fault,
                });
            }
        };
        status::detailed(reply.into_inner())
    }

    async fn transfer_from(&self, address: &str, node: Option<NodeId>) -> Result<(NodeId, u64), Fault> {
        let request = v1::RaftTransferRequest { node: node.map_or(0, NodeId::get) };
        let reply = self
            .dial(address)
            .await?
            .raft_transfer(request)
            .await
            .map_err(|status| fault_from_status(&status))?
            .into_inner();
        Ok((NodeId::new(reply.leader), reply.term))
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.config.op_timeout.min(REQUEST_TIMEOUT)
    }
}

/// Awaits a request, but fails early if the reply is slow and the host accepts no connections.
async fn while_reachable<T>(address: &str, request: impl Future<Output = Result<T, Fault>>) -> Result<T, Fault> {
    let started = tokio::time::Instant::now();
    let reachable = async {
        tokio::time::sleep(CHECK_HOST_AFTER).await;
        tls::reachability::check(address).await
    };
    tokio::select! {
        biased;
        reply = request => reply,
        Err(_) = reachable => {
            let after = Duration::from_secs(started.elapsed().as_secs().max(1));
            Err(Fault::NoAnswer { after, reason: "it is silent".to_owned() })
        }
    }
}

/// Connects to a namenode.
#[boxed]
pub(crate) async fn open_channel(connector: &NamenodeConnector, address: &str) -> Result<Channel, Fault> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Fault::Configuration(format!("{address:?} is not an address: {error}")))?;
    let connected = connector.connect(&endpoint).await;
    connected.map_err(|error| Fault::Unreachable { address: address.to_owned(), cause: connection_failure(&error) })
}

/// Describes why a connection failed, without the layers of the transport library.
fn connection_failure(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    match causes.filter_map(|cause| cause.downcast_ref::<io::Error>()).find(|cause| cause.raw_os_error().is_some()) {
        Some(cause) => types::text::io_reason(cause),
        None => crate::metadata::error_chain(error.source().unwrap_or(error)),
    }
}

pub(crate) async fn with_timeout<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, Fault>>,
) -> Result<T, Fault> {
    match tokio::time::timeout(timeout, call).await {
        Ok(reply) => reply,
        Err(_) => Err(Fault::NoAnswer { after: timeout, reason: "it is silent".to_owned() }),
    }
}

/// Converts the status of a failed request. Every release sends the same status codes, so no message is interpreted.
pub(crate) fn fault_from_status(status: &tonic::Status) -> Fault {
    use tonic::Code as Status;
    let reason = match status.code() {
        Status::Unimplemented => {
            let message = "the namenode runs an older version, which does not support this request; upgrade it first";
            return Fault::refused(Code::NotSupported, message);
        }
        Status::PermissionDenied => Some(Reason::AdminDenied),
        Status::InvalidArgument => Some(Reason::AdminInvalid),
        Status::NotFound => Some(Reason::AdminNotFound),
        Status::FailedPrecondition | Status::AlreadyExists | Status::ResourceExhausted => Some(Reason::AdminConflict),
        _ => None,
    };
    Fault::refused(ErrorClass::new(Code::Io, reason), status.message())
}

fn default_operator(config: &Config) -> String {
    format!("uid {}", config.user.uid)
}

impl Client {
    /// Returns the administration API.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }
}
