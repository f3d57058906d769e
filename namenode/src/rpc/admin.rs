//! What operators call. Every member answers for itself.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use namespace::QueryError;
use namespace::audit::{AuditClass, AuditedOperation};
use namespace::command::{Command, ForgetDatanode, Job, SetService, Where};
use namespace::job::{JobOrder, JobPlan};
use namespace::policy;
use namespace::query;
use namespace::view::ViewError;
use proto::v1;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use tracing::info;
use types::{ClusterLevel, Code, InodeId, NodeId, SessionId, Timestamp};

use super::Service;
use super::access::Requester;
use crate::audit::{AuditSource, Entry};
use crate::clock::wall_clock;
use crate::member::identity::Founder;
use crate::rpc::peer::Peer;
use crate::state::store::Store;
use crate::wire;

/// How long another member may take to lead. The library gives a transfer up after an election timeout.
const TRANSFER: Duration = Duration::from_secs(3);
/// The bytes after which a page of the report on the datanodes ends.
const REPORT_PAGE: usize = 256 << 10;

pub(super) struct Admin(pub(super) Arc<Service>);

#[tonic::async_trait]
impl v1::admin_server::Admin for Admin {
    type FsckStream = ReceiverStream<Result<v1::FsckBatch, Status>>;

    async fn fsck(&self, request: Request<v1::FsckRequest>) -> Result<Response<Self::FsckStream>, Status> {
        if let Requester::User(user) = Requester::of(&request) {
            self.0.clients.access.check_owner(&user, &request.get_ref().path)?;
        }
        super::fsck::start(&self.0, request.into_inner()).map(Response::new)
    }

    async fn describe(&self, _: Request<v1::DescribeRequest>) -> Result<Response<v1::DescribeReply>, Status> {
        let settings = &self.0.member.config.settings;
        let (capacity, free) = space(&settings.member.dir);
        let rack_map_problem = self.0.datanodes.racks.problem().unwrap_or_default();
        let settings = settings.shared().into_iter().collect();
        let stopped = self.0.member.roster.stopped(Instant::now()).into_iter();
        let stopped =
            stopped.map(|(node, reason, age)| v1::StopNotice { node, reason, age_ms: age.as_millis() as u64 });
        let stopped = stopped.collect();
        let leads = self.0.state.raft.leadership().serving;
        let mut reply = v1::DescribeReply { settings, capacity, free, rack_map_problem, stopped, ..Default::default() };
        reply.level = self.0.state.progress.level.get().get();
        if leads {
            [reply.crowded_blocks, reply.exposed_blocks] = self.0.leader.redundancy.crowded_and_exposed();
            reply.silent_members = self.0.member.roster.silent(Instant::now());
        }
        Ok(Response::new(reply))
    }

    async fn writable(&self, request: Request<v1::WritableRequest>) -> Result<Response<v1::WritableReply>, Status> {
        super::health::writable(&self.0, request.into_inner()).map(Response::new)
    }

    async fn check_stop(&self, request: Request<v1::CheckStopRequest>) -> Result<Response<v1::CheckStopReply>, Status> {
        super::health::check_stop(&self.0, request.into_inner()).await.map(Response::new)
    }

    async fn report_lost_writes(
        &self,
        request: Request<v1::ReportLostWritesRequest>,
    ) -> Result<Response<v1::ReportLostWritesReply>, Status> {
        super::incidents::report_lost_writes(&self.0, request.into_inner()).await?;
        Ok(Response::new(v1::ReportLostWritesReply {}))
    }

    async fn acknowledge(
        &self,
        request: Request<v1::AcknowledgeRequest>,
    ) -> Result<Response<v1::AcknowledgeReply>, Status> {
        let from = Peer::source_of(&request);
        let v1::AcknowledgeRequest { until, by } = request.into_inner();
        let done = super::incidents::acknowledge(&self.0, until).await.map(|()| v1::AcknowledgeReply {});
        self.0.audit_operator(from, by, "Acknowledge", "incidents".to_owned(), done).await.map(Response::new)
    }

    async fn list_sessions(
        &self,
        request: Request<v1::ListSessionsRequest>,
    ) -> Result<Response<v1::ListSessionsReply>, Status> {
        super::sessions::list(&self.0, request.into_inner().after).await.map(Response::new)
    }

    async fn end_session(
        &self,
        request: Request<v1::EndSessionRequest>,
    ) -> Result<Response<v1::EndSessionReply>, Status> {
        let from = Peer::source_of(&request);
        let v1::EndSessionRequest { session, by } = request.into_inner();
        let done = super::sessions::end(&self.0, SessionId::new(session)).await.map(|()| v1::EndSessionReply {});
        self.0.audit_operator(from, by, "EndSession", format!("session {session}"), done).await.map(Response::new)
    }

    type BackupStream = super::backup::Chunks;

    async fn backup(&self, request: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let from = Peer::source_of(&request);
        let v1::BackupRequest { by, any_member } = request.into_inner();
        let done = super::backup::start(&self.0, any_member);
        self.0.audit_operator(from, by, "Backup", "the metadata".to_owned(), done).await.map(Response::new)
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusReply>, Status> {
        status(&self.0).await.map(Response::new)
    }

    async fn audit(&self, request: Request<v1::AuditRequest>) -> Result<Response<v1::AuditReply>, Status> {
        let most = match request.into_inner().limit {
            0 => usize::MAX,
            limit => limit as usize,
        };
        Ok(Response::new(v1::AuditReply { entries: self.0.clients.audit.recent(most) }))
    }

    async fn raft_transfer(
        &self,
        request: Request<v1::RaftTransferRequest>,
    ) -> Result<Response<v1::RaftTransferReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let what = format!("namenode {}", request.node);
        let by = String::new();
        let done = self.raft_transfer_now(request).await;
        self.0.audit_operator(from, by, "RaftTransfer", what, done).await.map(Response::new)
    }

    async fn raft_add(&self, request: Request<v1::RaftAddRequest>) -> Result<Response<v1::RaftAddReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let what = request.address.clone();
        let by = String::new();
        let done = self.raft_add_now(request).await;
        self.0.audit_operator(from, by, "RaftAdd", what, done).await.map(Response::new)
    }

    async fn raft_remove(
        &self,
        request: Request<v1::RaftRemoveRequest>,
    ) -> Result<Response<v1::RaftRemoveReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let what = format!("namenode {}", request.node);
        let by = String::new();
        let done = self.raft_remove_now(request).await;
        self.0.audit_operator(from, by, "RaftRemove", what, done).await.map(Response::new)
    }

    async fn raft_snapshot(
        &self,
        _: Request<v1::RaftSnapshotRequest>,
    ) -> Result<Response<v1::RaftSnapshotReply>, Status> {
        let index = super::membership::snapshot(&self.0).await?;
        Ok(Response::new(v1::RaftSnapshotReply { index }))
    }

    async fn scrub(&self, request: Request<v1::ScrubRequest>) -> Result<Response<v1::ScrubReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let what = datanode_or_all(request.node);
        let by = request.by.clone();
        let done = self.scrub_now(request).await;
        self.0.audit_operator(from, by, "Scrub", what, done).await.map(Response::new)
    }

    async fn scrub_stripes(
        &self,
        request: Request<v1::ScrubStripesRequest>,
    ) -> Result<Response<v1::ScrubStripesReply>, Status> {
        let from = Peer::source_of(&request);
        let v1::ScrubStripesRequest { token, by } = request.into_inner();
        let done = super::jobs::scrub_stripes(&self.0, token, by.clone()).await;
        self.0.audit_operator(from, by, "ScrubStripes", "all stripes".to_owned(), done).await.map(Response::new)
    }

    async fn policies(&self, _: Request<v1::PoliciesRequest>) -> Result<Response<v1::PoliciesReply>, Status> {
        super::policies::list(&self.0).map(Response::new)
    }

    async fn set_policy(&self, request: Request<v1::SetPolicyRequest>) -> Result<Response<v1::SetPolicyReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let value = request.value.map_or_else(|| "as configured".to_owned(), |value| value.to_string());
        let what = format!("{}: {value}", request.name);
        let by = request.by.clone();
        let done = super::policies::set(&self.0, request).await.map(|()| v1::SetPolicyReply {});
        self.0.audit_operator(from, by, "SetPolicy", what, done).await.map(Response::new)
    }

    async fn classes(&self, request: Request<v1::ClassesRequest>) -> Result<Response<v1::ClassesReply>, Status> {
        super::classes::list(&self.0, request.into_inner()).await.map(Response::new)
    }

    async fn define_class(
        &self,
        request: Request<v1::DefineClassRequest>,
    ) -> Result<Response<v1::DefineClassReply>, Status> {
        let from = Peer::source_of(&request);
        let v1::DefineClassRequest { class, by } = request.into_inner();
        let class = super::classes::definition(class)?;
        let what = super::classes::describe(&class);
        let done = super::classes::define(&self.0, class, by.clone()).await.map(|()| v1::DefineClassReply {});
        self.0.audit_operator(from, by, "DefineClass", what, done).await.map(Response::new)
    }

    async fn set_default_class(
        &self,
        request: Request<v1::SetDefaultClassRequest>,
    ) -> Result<Response<v1::SetDefaultClassReply>, Status> {
        let from = Peer::source_of(&request);
        let v1::SetDefaultClassRequest { name, by } = request.into_inner();
        let name = proto::class_name(&name, "SetDefaultClassRequest.name").map_err(super::classes::invalid)?;
        let done = super::classes::set_default(&self.0, name.as_deref(), by.clone()).await;
        let what = name.unwrap_or_else(|| "STANDARD".to_owned());
        self.0.audit_operator(from, by, "SetDefaultClass", what, done).await?;
        Ok(Response::new(v1::SetDefaultClassReply {}))
    }

    async fn upgrade(&self, _: Request<v1::UpgradeRequest>) -> Result<Response<v1::UpgradeReply>, Status> {
        Ok(Response::new(super::upgrade::status(&self.0)))
    }

    async fn finalize_upgrade(
        &self,
        request: Request<v1::FinalizeUpgradeRequest>,
    ) -> Result<Response<v1::FinalizeUpgradeReply>, Status> {
        let from = Peer::source_of(&request);
        let by = request.into_inner().by;
        let done = super::upgrade::finalize(&self.0).await;
        let what = format!("cluster level {}", ClusterLevel::HIGHEST);
        let level = self.0.audit_operator(from, by, "FinalizeUpgrade", what, done).await?;
        Ok(Response::new(v1::FinalizeUpgradeReply { level: level.get() }))
    }

    async fn examine(&self, _: Request<v1::ExamineRequest>) -> Result<Response<v1::ExamineReply>, Status> {
        super::examine::run(&self.0).await.map(Response::new)
    }

    async fn examine_network(
        &self,
        request: Request<v1::ExamineNetworkRequest>,
    ) -> Result<Response<v1::ExamineNetworkReply>, Status> {
        Ok(Response::new(super::examine::network(&self.0, request.into_inner().passive).await))
    }

    async fn report_certificate(
        &self,
        request: Request<v1::ServerReport>,
    ) -> Result<Response<v1::ReportCertificateReply>, Status> {
        self.0.clients.certificates.record(request.get_ref(), Instant::now());
        Ok(Response::new(v1::ReportCertificateReply {}))
    }

    async fn report_gateway(
        &self,
        request: Request<v1::ServerReport>,
    ) -> Result<Response<v1::ReportGatewayReply>, Status> {
        self.0.clients.gateways.record(request.get_ref(), Instant::now());
        Ok(Response::new(v1::ReportGatewayReply {}))
    }

    async fn report_kept_writes(
        &self,
        request: Request<v1::ServerReport>,
    ) -> Result<Response<v1::ReportKeptWritesReply>, Status> {
        self.0.clients.kept_writes.record(request.get_ref(), Instant::now());
        Ok(Response::new(v1::ReportKeptWritesReply {}))
    }

    async fn jobs(&self, request: Request<v1::JobsRequest>) -> Result<Response<v1::JobsReply>, Status> {
        let mut reply = super::jobs::list(&self.0).await?;
        if let Requester::User(user) = Requester::of(&request)
            && !self.0.clients.access.is_superuser(&user)?
        {
            // These may be files of others.
            reply.jobs.iter_mut().flat_map(|job| &mut job.held).for_each(|held| held.path.clear());
        }
        Ok(Response::new(reply))
    }

    async fn balance(&self, request: Request<v1::BalanceRequest>) -> Result<Response<v1::BalanceReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let by = request.by.clone();
        let done = super::balance::start(&self.0, request).await;
        self.0.audit_operator(from, by, "Balance", "all datanodes".to_owned(), done).await.map(Response::new)
    }

    async fn control_job(
        &self,
        request: Request<v1::ControlJobRequest>,
    ) -> Result<Response<v1::ControlJobReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let of = if request.task.is_empty() { format!("job {}", request.job) } else { format!("{:?}", request.task) };
        let what = format!("{of}: {}", request.action().as_str_name());
        let by = request.by.clone();
        let done = self.control_job_now(request).await;
        self.0.audit_operator(from, by, "ControlJob", what, done).await.map(Response::new)
    }

    async fn report(&self, request: Request<v1::ReportRequest>) -> Result<Response<v1::ReportReply>, Status> {
        let serves = self.0.state.raft.leadership().serving;
        let (leaving, _) = self.0.datanodes.services();
        let scanned = &self.0.leader.redundancy;
        let tally = |node| match leaving.contains(&node) {
            _ if !serves => None,
            true => scanned.drain_tally(node),
            false => scanned.tally(node),
        };
        let (after, bytes) = request.into_inner().after.map_or((0, usize::MAX), |after| (after, REPORT_PAGE));
        let removed = if after == 0 { super::space::removed(&self.0).await? } else { None };
        let (mut datanodes, more) = self.0.datanodes.report_page(NodeId::new(after), bytes, tally);
        for datanode in datanodes.iter_mut().filter(|datanode| datanode.liveness() != v1::Liveness::Alive) {
            let node = NodeId::new(datanode.node);
            let host = datanode.transfer.parse::<SocketAddr>().ok().map(|address| address.ip());
            datanode.refusal =
                self.0.clients.access.refused.of_datanode(node, host, Instant::now()).unwrap_or_default();
        }
        if serves {
            super::volumes::add_progress(&self.0, &mut datanodes);
        }
        Ok(Response::new(v1::ReportReply { datanodes, removed, more }))
    }

    async fn reclaim(&self, request: Request<v1::ReclaimRequest>) -> Result<Response<v1::ReclaimReply>, Status> {
        let from = Peer::source_of(&request);
        let v1::ReclaimRequest { until, by } = request.into_inner();
        let done = super::space::reclaim(&self.0, Timestamp::from_nanos(until)).await;
        // Who asks how many are left changes nothing.
        match until {
            0 => self.0.audit_operator(from, by, "Reclaim", "the space of removed files".to_owned(), done).await,
            _ => done,
        }
        .map(Response::new)
    }

    async fn invite_node(
        &self,
        request: Request<v1::InviteNodeRequest>,
    ) -> Result<Response<v1::InviteNodeReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let what = format!("node {}", request.name);
        let by = request.by.clone();
        let done = super::identities::invite(&self.0, request).await;
        self.0.audit_operator(from, by, "InviteNode", what, done).await.map(Response::new)
    }

    async fn expel_node(&self, request: Request<v1::ExpelNodeRequest>) -> Result<Response<v1::ExpelNodeReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let what = format!("node {}", request.name);
        let by = request.by.clone();
        let done = super::identities::expel(&self.0, request).await;
        self.0.audit_operator(from, by, "ExpelNode", what, done).await.map(Response::new)
    }

    async fn forget_datanode(
        &self,
        request: Request<v1::ForgetDatanodeRequest>,
    ) -> Result<Response<v1::ForgetDatanodeReply>, Status> {
        let from = Peer::source_of(&request);
        let v1::ForgetDatanodeRequest { node, by } = request.into_inner();
        let done = self.forget_datanode_now(NodeId::new(node)).await;
        self.0.audit_operator(from, by, "ForgetDatanode", format!("datanode {node}"), done).await.map(Response::new)
    }

    async fn drain_volume(
        &self,
        request: Request<v1::DrainVolumeRequest>,
    ) -> Result<Response<v1::DrainVolumeReply>, Status> {
        let from = Peer::source_of(&request);
        let v1::DrainVolumeRequest { storage, drain, by } = request.into_inner();
        let storage = proto::storage_id(&storage, "DrainVolumeRequest.storage")
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let what = format!("volume {storage}: {}", if drain { "drain" } else { "in service" });
        let done = super::volumes::drain(&self.0, storage, drain).await.map(|()| v1::DrainVolumeReply {});
        self.0.audit_operator(from, by, "DrainVolume", what, done).await.map(Response::new)
    }

    async fn set_service(
        &self,
        request: Request<v1::SetServiceRequest>,
    ) -> Result<Response<v1::SetServiceReply>, Status> {
        let from = Peer::source_of(&request);
        let request = request.into_inner();
        let what = format!("datanode {}: {}", request.node, request.service().as_str_name());
        let by = request.by.clone();
        let done = self.set_service_now(request).await;
        self.0.audit_operator(from, by, "SetService", what, done).await.map(Response::new)
    }
}

impl Service {
    /// Writes a line of what an operator did into the audit log. `by` is what the operator calls itself.
    pub(super) async fn audit_operator<T>(
        &self,
        from: AuditSource,
        by: String,
        operation: &'static str,
        what: String,
        done: Result<T, Status>,
    ) -> Result<T, Status> {
        let refused = done.as_ref().err().map(|status| match status.code() {
            tonic::Code::InvalidArgument => Code::InvalidArgument,
            tonic::Code::NotFound => Code::NotFound,
            tonic::Code::FailedPrecondition => Code::PreconditionFailed,
            tonic::Code::Aborted | tonic::Code::Unavailable => Code::Busy,
            _ => Code::Io,
        });
        if self.clients.audit.takes(AuditClass::Change, refused) {
            let operation = AuditedOperation::change(operation).on(what);
            let entry = Entry { at: SystemTime::now(), operation, principal: None, by, from, session: None, refused };
            self.clients.audit.write(vec![entry]).await;
        }
        done
    }
}

impl Admin {
    async fn raft_transfer_now(&self, request: v1::RaftTransferRequest) -> Result<v1::RaftTransferReply, Status> {
        let service = &self.0;
        let node = request.node;
        let leadership = service.state.raft.leadership();
        if !leadership.serving {
            return Err(Status::failed_precondition("this member is not the leader"));
        }
        if node == service.member.config.settings.member.node {
            let reply = v1::RaftTransferReply { term: leadership.term, leader: node };
            return Ok(reply);
        }
        if node != 0 && service.member.roster.group().member(node).is_none() {
            return Err(Status::invalid_argument(format!("namenode {node} is not a member")));
        }
        match service.state.raft.hand_over((node != 0).then_some(node), TRANSFER).await {
            Some(now) => Ok(v1::RaftTransferReply { term: now.term, leader: now.leader }),
            None => Err(Status::unavailable("no other member took over; is one running and up to date?")),
        }
    }

    async fn raft_add_now(&self, request: v1::RaftAddRequest) -> Result<v1::RaftAddReply, Status> {
        let node = super::membership::add(&self.0, &request.address).await?;
        Ok(v1::RaftAddReply { node })
    }

    async fn raft_remove_now(&self, request: v1::RaftRemoveRequest) -> Result<v1::RaftRemoveReply, Status> {
        super::membership::remove(&self.0, request.node).await?;
        Ok(v1::RaftRemoveReply {})
    }

    async fn scrub_now(&self, request: v1::ScrubRequest) -> Result<v1::ScrubReply, Status> {
        let service = &self.0;
        let v1::ScrubRequest { node, pass, by } = request;
        if pass == 0 {
            return Err(Status::invalid_argument("ScrubRequest.pass is 0"));
        }
        let mut nodes = service.datanodes.registered();
        if node != 0 {
            nodes.retain(|registered| registered.get() == node);
            if nodes.is_empty() {
                return Err(Status::not_found(format!("no datanode {node} has registered")));
            }
        }
        let plan = JobPlan::Scrub { node: (node != 0).then(|| NodeId::new(node)), pass };
        let owner = super::jobs::by(by)?;
        let reason = "verify all replicas".to_owned();
        // The leader's tasks order it from the datanodes.
        super::jobs::order(service, Command::Job(Job { order: JobOrder::Start { plan, owner, reason, token: pass } }))
            .await?;
        Ok(v1::ScrubReply { nodes: nodes.iter().map(|node| node.get()).collect() })
    }

    async fn control_job_now(&self, request: v1::ControlJobRequest) -> Result<v1::ControlJobReply, Status> {
        super::jobs::control(&self.0, request).await?;
        Ok(v1::ControlJobReply {})
    }

    async fn forget_datanode_now(&self, node: NodeId) -> Result<v1::ForgetDatanodeReply, Status> {
        // It would register anew at once.
        if self.0.datanodes.is_alive(node) {
            return Err(Status::failed_precondition(format!("datanode {node} is running: stop it first")));
        }
        super::jobs::order(&self.0, ForgetDatanode { node }.into()).await?;
        info!(%node, "datanode forgotten");
        Ok(v1::ForgetDatanodeReply {})
    }

    async fn set_service_now(&self, request: v1::SetServiceRequest) -> Result<v1::SetServiceReply, Status> {
        let service = wire::service(&request, wall_clock());
        let (node, service) = service.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let by = super::jobs::by(request.by)?;
        let command = Command::SetService(SetService { node, service, only_if: None, by: Some(by.clone()) });
        super::jobs::order(&self.0, command).await?;
        info!(%node, ?service, by, "datanode service state changed");
        Ok(v1::SetServiceReply {})
    }
}

fn datanode_or_all(node: u64) -> String {
    if node == 0 { "all datanodes".to_owned() } else { format!("datanode {node}") }
}

/// The bytes of the file system that a directory is on, and those that are free; zeros if it does not say.
pub(crate) fn space(dir: &Path) -> (u64, u64) {
    rustix::fs::statvfs(dir).map_or((0, 0), |found| (found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize))
}

/// What this member says of itself.
pub(crate) async fn status(service: &Service) -> Result<v1::StatusReply, Status> {
    let raft = service.state.raft.status().await;
    let raft = raft.ok_or_else(|| Status::unavailable("the raft thread does not respond"))?;
    let store = service.state.store.clone();
    let counted = tokio::task::spawn_blocking(move || count(&store)).await;
    let counted = counted
        .map_err(|error| Status::internal(error.to_string()))?
        .map_err(|error| Status::internal(error.to_string()))?;
    let members = raft.matched.iter().map(|&(node, matched)| v1::Member {
        node,
        address: service.member.roster.address(node).map(|address| address.to_string()).unwrap_or_default(),
        matched,
        voter: raft.group.votes(node),
    });
    let [datanodes_alive, datanodes_suspect, datanodes_dead] = service.datanodes.count_by_liveness();
    let counters = &service.state.progress.counters;
    let leads = service.state.raft.leadership().serving;
    Ok(v1::StatusReply {
        cluster: service.member.config.cluster.as_bytes().to_vec(),
        node: service.member.config.settings.member.node,
        term: raft.term,
        leader: raft.leader,
        commit: raft.commit,
        applied: service.state.progress.applied.get(),
        first_index: raft.first,
        last_index: raft.last,
        members: members.collect(),
        files: counted.files,
        directories: counted.directories,
        bytes: counted.bytes,
        blocks: counted.blocks,
        sessions: counted.sessions,
        redundancy: if leads { service.leader.redundancy() } else { None },
        log: Some(v1::LogStatistics {
            syncs: counters.syncs.get(),
            entries: counters.entries.get(),
            commands: counters.commands.get(),
            bytes: counters.bytes.get(),
        }),
        datanodes_alive,
        datanodes_suspect,
        datanodes_dead,
        disk: service.member.roster.own().disk.map_or_else(Vec::new, |disk| disk.as_bytes().to_vec()),
        founders: service.member.founders.iter().map(founder).collect(),
        removed: raft.group.removed,
        stalled: service.state.raft.stalled(),
        safe_mode: counted.safe_mode,
        highest_level: ClusterLevel::HIGHEST.get(),
    })
}

fn founder(founder: &Founder) -> v1::Founder {
    v1::Founder { node: founder.node, disk: founder.disk.as_bytes().to_vec() }
}

#[derive(Default)]
struct Counted {
    files: u64,
    directories: u64,
    bytes: u64,
    blocks: u64,
    sessions: u64,
    safe_mode: Option<v1::SafeMode>,
}

fn count(store: &Store) -> Result<Counted, ViewError> {
    let held = store.state();
    let state = held.snapshot();
    let root = Where { base: InodeId::ROOT, path: Vec::new() };
    let safe_mode = policy::safe_mode(&state)?
        .map(|on| v1::SafeMode { since: on.since.map_or(0, Timestamp::nanos), by: on.by.unwrap_or_default() });
    let usage = match query::stat(&state, namespace::Caller::SYSTEM, &root) {
        Ok(row) => row.usage.unwrap_or_default(),
        // Not formatted yet.
        Err(QueryError::Refused(_)) => return Ok(Counted::default()),
        Err(QueryError::View(error)) => return Err(error),
    };
    let totals = query::totals(&state)?;
    Ok(Counted {
        files: usage.files,
        directories: usage.directories,
        bytes: usage.bytes,
        blocks: totals.blocks,
        sessions: totals.sessions,
        safe_mode,
    })
}
