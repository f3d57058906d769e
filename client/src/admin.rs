//! The administration API. This module sends requests to namenodes, and the others add the operations.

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
pub(crate) mod namenodes;
pub(crate) mod network;
pub(crate) mod policies;
pub(crate) mod protection;
pub(crate) mod report;
pub(crate) mod sessions;
pub(crate) mod space;
pub(crate) mod status;
pub(crate) mod stripes;
pub(crate) mod upgrade;
pub(crate) mod users;
pub(crate) mod volumes;
pub(crate) mod writable;

use std::io;
use std::time::{Duration, Instant};

use futures::future::join_all;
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

/// A member that does not answer by then is reported as such.
const PATIENCE: Duration = Duration::from_secs(5);
const CHECK_HOST_AFTER: Duration = Duration::from_millis(500);

/// How long a change of the members may take.
pub(crate) const CHANGE: Duration = Duration::from_secs(15);
/// A leader is elected within this time, if it can be.
const ELECTION: Duration = Duration::from_secs(5);
/// Between two attempts to make one.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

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
    /// Knows the leader, when there is one.
    client: Option<Client>,
    /// Who asks, for people.
    by: String,
    connector: NamenodeConnector,
}

impl Admin {
    pub(crate) fn new(client: Client) -> Self {
        let config = client.0.config.clone();
        let by = user(&config);
        let connector = client.0.metadata.connector().clone();
        Self { config, client: Some(client), by, connector }
    }

    /// Creates an administration API that contacts the configured namenodes directly.
    ///
    /// It needs no connection to a leader, so it also works while there is none.
    pub fn unconnected(config: &Config) -> Self {
        let by = user(config);
        let connector = NamenodeConnector::of_process();
        Self { config: config.clone(), client: None, by, connector }
    }

    /// Sets the operator name that is recorded with jobs and other changes. Defaults to the configured uid.
    pub fn on_behalf_of(self, who: impl Into<String>) -> Self {
        Self { by: who.into(), ..self }
    }

    pub(crate) fn by(&self) -> &str {
        &self.by
    }

    /// Returns the address of each configured namenode, with its status or the error of the request.
    pub async fn status(&self) -> Vec<(String, Result<MemberStatus, Error>)> {
        let answers = self.detailed_status().await.into_iter();
        answers.map(|(address, status)| (address, status.map(|status| status.member))).collect()
    }

    #[boxed]
    async fn detailed_status(&self) -> Vec<(String, Result<DetailedStatus, Error>)> {
        let asked = self.config.namenodes.iter().map(|address| async move {
            let answer = within(self.patience(), while_reachable(address, self.member_status(address))).await;
            (address.clone(), answer.map_err(|fault| Error::new("get the status of", address, fault)))
        });
        join_all(asked).await
    }

    /// As [`Self::status`], including the members that are not configured.
    pub(crate) async fn status_of_all_members(&self) -> Vec<(String, Result<DetailedStatus, Error>)> {
        let mut answers = self.detailed_status().await;
        // Members that the configuration does not list are known to those it does.
        let known =
            answers.iter().filter_map(|(_, status)| status.as_ref().ok()).flat_map(|status| &status.member.members);
        let mut others: Vec<_> = known.map(|member| member.address.clone()).collect();
        // Of a member that has just been added, others may not know the address yet.
        others.retain(|address| !address.is_empty() && !self.config.namenodes.contains(address));
        others.sort();
        others.dedup();
        if !others.is_empty() {
            answers.extend(
                Admin::unconnected(&Config { namenodes: others, ..self.config.clone() }).detailed_status().await,
            );
        }
        answers
    }

    /// Asks one namenode.
    pub(crate) async fn ask_one<T, F>(
        &self,
        address: &str,
        question: impl FnOnce(AdminClient<Channel>) -> F,
    ) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let asked = async { question(self.dial(address).await?).await.map_err(|status| failed(&status)) };
        within(self.patience(), while_reachable(address, asked)).await
    }

    /// Asks the leader if it is known, and the others in their order as long as none answers.
    pub(crate) async fn ask_leader_first<T, F>(&self, question: impl Fn(AdminClient<Channel>) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let mut addresses = self.config.namenodes.clone();
        if let Some(leader) = self.client.as_ref().and_then(|client| client.0.metadata.leader()) {
            addresses.retain(|address| *address != leader);
            addresses.insert(0, leader);
        }
        let mut unanswered = Fault::Configuration("no namenode is configured".to_owned());
        for address in addresses {
            match self.ask_one(&address, &question).await {
                Ok(answer) => return Ok(answer),
                Err(fault) => unanswered = fault,
            }
        }
        Err(unanswered)
    }

    /// Transfers leadership to `node`, or with `None` to the member with the most complete log.
    ///
    /// Returns the new leader and its term.
    pub async fn transfer(&self, node: Option<NodeId>) -> Result<(NodeId, u64), Error> {
        let statuses = self.status().await;
        let known = statuses.iter().filter_map(|(_, status)| status.as_ref().ok());
        let leading = known.filter(|status| status.leader == Some(status.node)).max_by_key(|status| status.term);
        let answer = match leading.and_then(|leader| leader.members.iter().find(|member| member.node == leader.node)) {
            Some(leader) => within(self.patience(), self.transfer_from(&leader.address, node)).await,
            None => {
                let message = "no namenode leads; see the status".to_owned();
                Err(Fault::refused(Code::NotLeader, message))
            }
        };
        answer.map_err(|fault| Error::new("transfer", "leadership", fault))
    }

    /// Adds the running namenode at `address` as a member and returns its node id.
    ///
    /// It starts as a learner and becomes a voter once it has caught up with the log; see [`status`](Self::status).
    pub async fn add_member(&self, address: &str) -> Result<NodeId, Error> {
        let request = v1::RaftAddRequest { address: address.to_owned() };
        let answer = self.ask_leader(|mut leader| {
            let request = request.clone();
            async move { leader.raft_add(request).await }
        });
        let answer = answer.await.map_err(|fault| Error::new("add", address, fault))?;
        Ok(NodeId::new(answer.into_inner().node))
    }

    /// Permanently removes a member. If it is the leader, leadership is transferred first.
    pub async fn remove_member(&self, node: NodeId) -> Result<(), Error> {
        let statuses = self.status().await;
        if statuses.iter().any(|(_, status)| status.as_ref().is_ok_and(|s| s.node == node && s.leader == Some(node))) {
            self.transfer(None).await?;
        }
        let request = v1::RaftRemoveRequest { node: node.get() };
        let answer = self.ask_leader(|mut leader| async move { leader.raft_remove(request).await });
        answer.await.map(drop).map_err(|fault| Error::new("remove", format!("namenode {}", node.get()), fault))
    }

    /// Starts a scrub of the datanode `node`, or of all datanodes with `None`, and returns their ids.
    ///
    /// A scrub reads and verifies all replicas; [`report`](Self::report) shows its progress. `pass` must be a
    /// previously unused number, and repeating a request with the same number is safe.
    pub async fn scrub(&self, node: Option<NodeId>, pass: u64) -> Result<Vec<NodeId>, Error> {
        let request = v1::ScrubRequest { node: node.map_or(0, NodeId::get), pass, by: self.by.clone() };
        let answer = self.ask_leader(|mut leader| {
            let request = request.clone();
            async move { leader.scrub(request).await }
        });
        let answer = answer.await.map_err(|fault| Error::new("scrub", "the datanodes", fault))?;
        Ok(answer.into_inner().nodes.into_iter().map(NodeId::new).collect())
    }

    /// Makes the namenode at `address` persist its state and truncate its log, and returns the log index of that state.
    pub async fn snapshot_member(&self, address: &str) -> Result<u64, Error> {
        let asked = async {
            let request = v1::RaftSnapshotRequest {};
            let answer = self.dial(address).await?.raft_snapshot(request).await.map_err(|status| failed(&status))?;
            Ok(answer.into_inner().index)
        };
        within(CHANGE, asked).await.map_err(|fault| Error::new("make a snapshot of", address, fault))
    }

    /// Starts decommissioning a datanode: it receives no new blocks, and its replicas are copied to others.
    ///
    /// [`report`](Self::report) shows it as decommissioned once no block needs it. The call has no effect on a datanode
    /// that is already decommissioned.
    pub async fn decommission(&self, node: NodeId) -> Result<(), Error> {
        let changed = self.set_service(node, v1::Service::Decommissioning, Duration::ZERO).await;
        changed.map_err(|fault| Error::new("decommission", format!("datanode {}", node.get()), fault))
    }

    /// Returns a datanode to service, regardless of its current service state.
    pub async fn recommission(&self, node: NodeId) -> Result<(), Error> {
        let changed = self.set_service(node, v1::Service::InService, Duration::ZERO).await;
        changed.map_err(|fault| Error::new("recommission", format!("datanode {}", node.get()), fault))
    }

    /// Removes a stopped, decommissioned datanode from the cluster's records. Requires cluster level 2.
    pub async fn forget(&self, node: NodeId) -> Result<(), Error> {
        let request = v1::ForgetDatanodeRequest { node: node.get(), by: self.by.clone() };
        let answer = self.ask_leader(|mut leader| {
            let request = request.clone();
            async move { leader.forget_datanode(request).await }
        });
        answer.await.map(drop).map_err(|fault| Error::new("forget", format!("datanode {}", node.get()), fault))
    }

    /// Puts a datanode into maintenance for the given time, at most 30 days.
    ///
    /// It receives no new blocks, and its absence does not trigger repair.
    pub async fn maintenance(&self, node: NodeId, time: Duration) -> Result<(), Error> {
        let changed = self.set_service(node, v1::Service::Maintenance, time).await;
        changed.map_err(|fault| Error::new("announce maintenance of", format!("datanode {}", node.get()), fault))
    }

    async fn set_service(&self, node: NodeId, service: v1::Service, time: Duration) -> Result<(), Fault> {
        let for_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let request = v1::SetServiceRequest { node: node.get(), service: service.into(), for_ms, by: self.by.clone() };
        self.ask_leader(|mut leader| {
            let request = request.clone();
            async move { leader.set_service(request).await }
        })
        .await
        .map(drop)
    }

    /// Asks the leader. While another change is under way, or the leader is new, it says so and is asked again; when the
    /// leader has just died, the next one is waited for.
    pub(crate) async fn ask_leader<T, F>(&self, question: impl Fn(AdminClient<Channel>) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        self.ask_leader_within(CHANGE, question).await
    }

    pub(crate) async fn ask_leader_within<T, F>(
        &self,
        patience: Duration,
        question: impl Fn(AdminClient<Channel>) -> F,
    ) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let begun = Instant::now();
        let asked = async {
            loop {
                let leader = match self.leader().await? {
                    Ok(leader) => self.dial(&leader).await,
                    Err(none) => Err(none),
                };
                match leader {
                    Ok(leader) => match question(leader).await {
                        Err(status) if status.code() == tonic::Code::Aborted => {}
                        answer => return answer.map_err(|status| failed(&status)),
                    },
                    // Nothing was asked yet.
                    Err(fault) if begun.elapsed() >= ELECTION => return Err(fault),
                    Err(_) => {}
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        within(patience, asked).await
    }

    /// Where the leader listens, by what the namenodes say; or that none leads. Fails if none of them says anything.
    #[boxed]
    async fn leader(&self) -> Result<Result<String, Fault>, Fault> {
        let statuses = self.status().await;
        let known = || statuses.iter().filter_map(|(_, status)| status.as_ref().ok());
        if known().next().is_none() {
            let why = statuses.iter().find_map(|(_, status)| status.as_ref().err());
            let why = why.map_or_else(|| "none is configured".to_owned(), ToString::to_string);
            return Err(Fault::refused(Code::Io, format!("no namenode answers: {why}")));
        }
        // One that the configuration does not list is known to those that it does.
        let told = known().filter(|status| status.leader.is_some()).max_by_key(|status| status.term);
        let leader = told.and_then(|told| told.members.iter().find(|member| Some(member.node) == told.leader));
        Ok(leader.map(|leader| leader.address.clone()).ok_or_else(|| {
            let message = "no namenode leads; see the status".to_owned();
            Fault::refused(Code::NotLeader, message)
        }))
    }

    /// Returns the defaults of the cluster, if this belongs to a client.
    pub(crate) fn defaults(&self) -> Option<&Defaults> {
        self.client.as_ref().map(Client::defaults)
    }

    pub(crate) fn namenodes(&self) -> &[String] {
        &self.config.namenodes
    }

    #[boxed]
    pub(crate) async fn dial(&self, address: &str) -> Result<AdminClient<Channel>, Fault> {
        let channel = open(&self.connector, address).await?;
        Ok(AdminClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE))
    }

    async fn member_status(&self, address: &str) -> Result<DetailedStatus, Fault> {
        let asked = async {
            let answer = self.dial(address).await?.status(v1::StatusRequest {}).await;
            answer.map_err(|status| failed(&status))
        };
        let answer = match asked.await {
            Ok(answer) => answer,
            Err(fault) => {
                return Err(match other_server::recognize(address, self.connector.has_key()).await {
                    Some(server) => Fault::refused(Code::Incompatible, format!("it is {server}")),
                    None => fault,
                });
            }
        };
        status::detailed(answer.into_inner())
    }

    async fn transfer_from(&self, address: &str, node: Option<NodeId>) -> Result<(NodeId, u64), Fault> {
        let request = v1::RaftTransferRequest { node: node.map_or(0, NodeId::get) };
        let answer =
            self.dial(address).await?.raft_transfer(request).await.map_err(|status| failed(&status))?.into_inner();
        Ok((NodeId::new(answer.leader), answer.term))
    }

    pub(crate) fn patience(&self) -> Duration {
        self.config.op_timeout.min(PATIENCE)
    }
}

/// Fails early if the host of a slow namenode accepts no connection.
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
pub(crate) async fn open(connector: &NamenodeConnector, address: &str) -> Result<Channel, Fault> {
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
        None => crate::metadata::chain(error.source().unwrap_or(error)),
    }
}

pub(crate) async fn within<T>(
    patience: Duration,
    question: impl Future<Output = Result<T, Fault>>,
) -> Result<T, Fault> {
    match tokio::time::timeout(patience, question).await {
        Ok(answer) => answer,
        Err(_) => Err(Fault::NoAnswer { after: patience, reason: "it is silent".to_owned() }),
    }
}

/// Converts the status of a failed request. Every release sends the same status codes, so no message is interpreted.
pub(crate) fn failed(status: &tonic::Status) -> Fault {
    use tonic::Code as Status;
    let reason = match status.code() {
        Status::Unimplemented => {
            let message = "the namenode runs an older version, which does not offer this; upgrade it first";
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

fn user(config: &Config) -> String {
    format!("uid {}", config.user.uid)
}

impl Client {
    /// Returns the administration API.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }
}
