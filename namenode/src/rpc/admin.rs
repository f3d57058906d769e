//! The admin service for operators. Each member replies from its own state.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use namespace::audit::{AuditClass, AuditedOperation};
use namespace::command::{Command, ForgetDatanode, Job, PathRef, SetService};
use namespace::job::{JobOrder, JobPlan};
use proto::v1;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use tracing::info;
use types::{ClusterLevel, Code, InodeId, NodeId, SessionId, Timestamp};

use super::ServiceContext;
use super::access::Requester;
use super::status::{space, status};
use crate::audit::{AuditRecord, AuditSource};
use crate::clients::server_reports::Reporter;
use crate::rpc::peer::RpcPeer;
use crate::wire;

/// How long to wait for a leadership transfer. The Raft library abandons one after an election timeout.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// The size limit of one page of the datanode report, in bytes.
const REPORT_PAGE: usize = 256 << 10;

pub(super) struct AdminService(pub(super) Arc<ServiceContext>);

#[tonic::async_trait]
impl v1::admin_server::Admin for AdminService {
    type FsckStream = ReceiverStream<Result<v1::FsckBatch, Status>>;

    async fn fsck(&self, request: Request<v1::FsckRequest>) -> Result<Response<Self::FsckStream>, Status> {
        if let Requester::User(user) = Requester::from_request(&request) {
            self.0.clients.access.check_owner(&user, &request.get_ref().path)?;
        }
        super::fsck::start(&self.0, request.into_inner()).map(Response::new)
    }

    type ReencryptStream = super::reencryption::ReencryptBatches;

    async fn reencrypt(
        &self,
        request: Request<v1::ReencryptRequest>,
    ) -> Result<Response<Self::ReencryptStream>, Status> {
        let from = RpcPeer::source_of(&request);
        let rule = request.get_ref().rule();
        let v1::ReencryptRequest { base, path, encryption_key, by, .. } = request.into_inner();
        let by = super::jobs::operator_name(by)?;
        let place = PathRef { base: InodeId::new(base), path };
        let subject = super::reencryption::audit_subject(&place, encryption_key.as_deref());
        let result = super::reencryption::start(&self.0, place, encryption_key, rule).await;
        self.0.audit_operator(from, by, "Reencrypt", subject, result).await.map(Response::new)
    }

    async fn describe(&self, _: Request<v1::DescribeRequest>) -> Result<Response<v1::DescribeReply>, Status> {
        let mut settings = self.0.member.config.settings.clone();
        settings.keys.encryption = self.0.keyring.master_keys().settings().cloned();
        let (capacity, free) = space(&settings.member.dir);
        let rack_map_problem = self.0.datanodes.racks.problem().unwrap_or_default();
        let settings = settings.shared().into_iter().collect();
        let stopped = self.0.member.roster.stopped(Instant::now()).into_iter();
        let stopped =
            stopped.map(|(node, reason, age)| v1::StopNotice { node, reason, age_ms: age.as_millis() as u64 });
        let stopped = stopped.collect();
        let is_leader = self.0.state.raft.leadership().serving;
        let mut reply = v1::DescribeReply { settings, capacity, free, rack_map_problem, stopped, ..Default::default() };
        reply.level = self.0.state.progress.level.get().get();
        reply.keyring = Some(super::named_keys::status(&self.0).await?);
        if is_leader {
            [reply.crowded_blocks, reply.exposed_blocks] = self.0.leader.redundancy.crowded_and_exposed();
            reply.silent_members = self.0.member.roster.unresponsive(Instant::now());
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
        let reporter = Requester::from_request(&request).reporter();
        super::incidents::report_lost_writes(&self.0, reporter, request.into_inner()).await?;
        Ok(Response::new(v1::ReportLostWritesReply {}))
    }

    async fn acknowledge(
        &self,
        request: Request<v1::AcknowledgeRequest>,
    ) -> Result<Response<v1::AcknowledgeReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let v1::AcknowledgeRequest { until, by } = request.into_inner();
        let result = super::incidents::acknowledge(&self.0, until).await.map(|()| v1::AcknowledgeReply {});
        self.0.audit_operator(from, by, "Acknowledge", "incidents".to_owned(), result).await.map(Response::new)
    }

    async fn stored_usage(
        &self,
        request: Request<v1::StoredUsageRequest>,
    ) -> Result<Response<v1::StoredUsageReply>, Status> {
        super::usage::stored(&self.0, request.into_inner()).await.map(Response::new)
    }

    async fn activity(&self, request: Request<v1::ActivityRequest>) -> Result<Response<v1::ActivityReply>, Status> {
        super::usage::activity(&self.0, request.into_inner()).await.map(Response::new)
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
        let from = RpcPeer::source_of(&request);
        let v1::EndSessionRequest { session, by } = request.into_inner();
        let result = super::sessions::end(&self.0, SessionId::new(session)).await.map(|()| v1::EndSessionReply {});
        self.0.audit_operator(from, by, "EndSession", format!("session {session}"), result).await.map(Response::new)
    }

    type BackupStream = super::backup::Chunks;

    async fn backup(&self, request: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let from = RpcPeer::source_of(&request);
        let v1::BackupRequest { by, any_member } = request.into_inner();
        let result = super::backup::start(&self.0, any_member);
        self.0.audit_operator(from, by, "Backup", "the metadata".to_owned(), result).await.map(Response::new)
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusReply>, Status> {
        status(&self.0).await.map(Response::new)
    }

    async fn audit(&self, request: Request<v1::AuditRequest>) -> Result<Response<v1::AuditReply>, Status> {
        let limit = match request.into_inner().limit {
            0 => usize::MAX,
            limit => limit as usize,
        };
        Ok(Response::new(v1::AuditReply { entries: self.0.clients.audit.recent(limit) }))
    }

    async fn raft_transfer(
        &self,
        request: Request<v1::RaftTransferRequest>,
    ) -> Result<Response<v1::RaftTransferReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let subject = format!("namenode {}", request.node);
        let by = String::new();
        let result = self.transfer_leadership(request).await;
        self.0.audit_operator(from, by, "RaftTransfer", subject, result).await.map(Response::new)
    }

    async fn raft_add(&self, request: Request<v1::RaftAddRequest>) -> Result<Response<v1::RaftAddReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let subject = request.address.clone();
        let by = String::new();
        let result = self.add_member(request).await;
        self.0.audit_operator(from, by, "RaftAdd", subject, result).await.map(Response::new)
    }

    async fn raft_remove(
        &self,
        request: Request<v1::RaftRemoveRequest>,
    ) -> Result<Response<v1::RaftRemoveReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let subject = format!("namenode {}", request.node);
        let by = String::new();
        let result = self.remove_member(request).await;
        self.0.audit_operator(from, by, "RaftRemove", subject, result).await.map(Response::new)
    }

    async fn raft_snapshot(
        &self,
        _: Request<v1::RaftSnapshotRequest>,
    ) -> Result<Response<v1::RaftSnapshotReply>, Status> {
        let index = super::membership::snapshot(&self.0).await?;
        Ok(Response::new(v1::RaftSnapshotReply { index }))
    }

    async fn scrub(&self, request: Request<v1::ScrubRequest>) -> Result<Response<v1::ScrubReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let subject = datanode_or_all(request.node);
        let by = request.by.clone();
        let result = self.start_scrub(request).await;
        self.0.audit_operator(from, by, "Scrub", subject, result).await.map(Response::new)
    }

    async fn scrub_stripes(
        &self,
        request: Request<v1::ScrubStripesRequest>,
    ) -> Result<Response<v1::ScrubStripesReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let v1::ScrubStripesRequest { token, by } = request.into_inner();
        let result = super::jobs::scrub_stripes(&self.0, token, by.clone()).await;
        self.0.audit_operator(from, by, "ScrubStripes", "all stripes".to_owned(), result).await.map(Response::new)
    }

    async fn policies(&self, _: Request<v1::PoliciesRequest>) -> Result<Response<v1::PoliciesReply>, Status> {
        super::policies::list(&self.0).map(Response::new)
    }

    async fn set_policy(&self, request: Request<v1::SetPolicyRequest>) -> Result<Response<v1::SetPolicyReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let value = request.value.map_or_else(|| "as configured".to_owned(), |value| value.to_string());
        let subject = format!("{}: {value}", request.name);
        let by = request.by.clone();
        let result = super::policies::set(&self.0, request).await.map(|()| v1::SetPolicyReply {});
        self.0.audit_operator(from, by, "SetPolicy", subject, result).await.map(Response::new)
    }

    async fn classes(&self, request: Request<v1::ClassesRequest>) -> Result<Response<v1::ClassesReply>, Status> {
        super::classes::list(&self.0, request.into_inner()).await.map(Response::new)
    }

    async fn define_class(
        &self,
        request: Request<v1::DefineClassRequest>,
    ) -> Result<Response<v1::DefineClassReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let v1::DefineClassRequest { class, by } = request.into_inner();
        let class = super::classes::definition(class)?;
        let subject = super::classes::describe(&class);
        let result = super::classes::define(&self.0, class, by.clone()).await.map(|()| v1::DefineClassReply {});
        self.0.audit_operator(from, by, "DefineClass", subject, result).await.map(Response::new)
    }

    async fn set_default_class(
        &self,
        request: Request<v1::SetDefaultClassRequest>,
    ) -> Result<Response<v1::SetDefaultClassReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let v1::SetDefaultClassRequest { name, by } = request.into_inner();
        let name = proto::class_name(&name, "SetDefaultClassRequest.name").map_err(super::classes::invalid)?;
        let result = super::classes::set_default(&self.0, name.as_deref(), by.clone()).await;
        let subject = name.unwrap_or_else(|| "STANDARD".to_owned());
        self.0.audit_operator(from, by, "SetDefaultClass", subject, result).await?;
        Ok(Response::new(v1::SetDefaultClassReply {}))
    }

    async fn list_named_keys(
        &self,
        _: Request<v1::ListNamedKeysRequest>,
    ) -> Result<Response<v1::ListNamedKeysReply>, Status> {
        Ok(Response::new(super::named_keys::list(&self.0)))
    }

    async fn change_named_key(
        &self,
        request: Request<v1::ChangeNamedKeyRequest>,
    ) -> Result<Response<v1::ChangeNamedKeyReply>, Status> {
        super::named_keys::change(&self.0, request).await.map(Response::new)
    }

    async fn rewrap_keys(
        &self,
        request: Request<v1::RewrapKeysRequest>,
    ) -> Result<Response<v1::RewrapKeysReply>, Status> {
        super::named_keys::rewrap(&self.0, request).await.map(Response::new)
    }

    async fn count_key_uses(
        &self,
        request: Request<v1::CountKeyUsesRequest>,
    ) -> Result<Response<v1::CountKeyUsesReply>, Status> {
        super::named_keys::count_uses(&self.0, &request.get_ref().name).await.map(Response::new)
    }

    type ListKeyUsesStream = super::named_keys::KeyUseBatches;

    async fn list_key_uses(
        &self,
        request: Request<v1::ListKeyUsesRequest>,
    ) -> Result<Response<Self::ListKeyUsesStream>, Status> {
        super::named_keys::list_uses(&self.0, &request.get_ref().name).map(Response::new)
    }

    async fn probe_keys(&self, _: Request<v1::ProbeKeysRequest>) -> Result<Response<v1::ProbeKeysReply>, Status> {
        let problem = self.0.keyring.probe().await.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(v1::ProbeKeysReply { problem }))
    }

    async fn reload_keys(
        &self,
        request: Request<v1::ReloadKeysRequest>,
    ) -> Result<Response<v1::ReloadKeysReply>, Status> {
        super::named_keys::reload(&self.0, request).await.map(Response::new)
    }

    async fn purge_state(
        &self,
        request: Request<v1::PurgeStateRequest>,
    ) -> Result<Response<v1::PurgeStateReply>, Status> {
        super::purge::serve(&self.0, request).await.map(Response::new)
    }

    async fn upgrade(&self, _: Request<v1::UpgradeRequest>) -> Result<Response<v1::UpgradeReply>, Status> {
        Ok(Response::new(super::upgrade::status(&self.0)))
    }

    async fn finalize_upgrade(
        &self,
        request: Request<v1::FinalizeUpgradeRequest>,
    ) -> Result<Response<v1::FinalizeUpgradeReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let by = request.into_inner().by;
        let result = super::upgrade::finalize(&self.0).await;
        let subject = format!("cluster level {}", ClusterLevel::HIGHEST);
        let level = self.0.audit_operator(from, by, "FinalizeUpgrade", subject, result).await?;
        Ok(Response::new(v1::FinalizeUpgradeReply { level: level.get() }))
    }

    async fn rewind_time(
        &self,
        request: Request<v1::RewindTimeRequest>,
    ) -> Result<Response<v1::RewindTimeReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let result = super::rewind::run(&self.0).await;
        let subject = "the time of the cluster".to_owned();
        self.0.audit_operator(from, request.into_inner().by, "RewindTime", subject, result).await.map(Response::new)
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
        self.0.clients.certificates.record(Reporter::Trusted, request.get_ref(), Instant::now());
        Ok(Response::new(v1::ReportCertificateReply {}))
    }

    async fn report_gateway(
        &self,
        request: Request<v1::ServerReport>,
    ) -> Result<Response<v1::ReportGatewayReply>, Status> {
        self.0.clients.gateways.record(Reporter::Trusted, request.get_ref(), Instant::now());
        Ok(Response::new(v1::ReportGatewayReply {}))
    }

    async fn report_kept_writes(
        &self,
        request: Request<v1::ServerReport>,
    ) -> Result<Response<v1::ReportKeptWritesReply>, Status> {
        self.0.clients.kept_writes.record(
            Requester::from_request(&request).reporter(),
            request.get_ref(),
            Instant::now(),
        );
        Ok(Response::new(v1::ReportKeptWritesReply {}))
    }

    async fn jobs(&self, request: Request<v1::JobsRequest>) -> Result<Response<v1::JobsReply>, Status> {
        let mut reply = super::jobs::list(&self.0).await?;
        if let Requester::User(user) = Requester::from_request(&request)
            && !self.0.clients.access.is_superuser(&user)?
        {
            // The paths may belong to other users.
            reply.jobs.iter_mut().flat_map(|job| &mut job.held).for_each(|block| block.path.clear());
        }
        Ok(Response::new(reply))
    }

    async fn balance(&self, request: Request<v1::BalanceRequest>) -> Result<Response<v1::BalanceReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let by = request.by.clone();
        let result = super::balance::start(&self.0, request).await;
        self.0.audit_operator(from, by, "Balance", "all datanodes".to_owned(), result).await.map(Response::new)
    }

    async fn control_job(
        &self,
        request: Request<v1::ControlJobRequest>,
    ) -> Result<Response<v1::ControlJobReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let target =
            if request.task.is_empty() { format!("job {}", request.job) } else { format!("{:?}", request.task) };
        let subject = format!("{target}: {}", request.action().as_str_name());
        let by = request.by.clone();
        let result = self.apply_job_control(request).await;
        self.0.audit_operator(from, by, "ControlJob", subject, result).await.map(Response::new)
    }

    async fn report(&self, request: Request<v1::ReportRequest>) -> Result<Response<v1::ReportReply>, Status> {
        let is_leader = self.0.state.raft.leadership().serving;
        let (leaving_nodes, _) = self.0.datanodes.services();
        let redundancy = &self.0.leader.redundancy;
        let tally = |node| match leaving_nodes.contains(&node) {
            _ if !is_leader => None,
            true => redundancy.drain_tally(node),
            false => redundancy.tally(node),
        };
        let (after, bytes) = request.into_inner().after.map_or((0, usize::MAX), |after| (after, REPORT_PAGE));
        let removed = if after == 0 { super::space::removed(&self.0).await? } else { None };
        let (mut datanodes, more) = self.0.datanodes.report_page(NodeId::new(after), bytes, tally);
        for datanode in &mut datanodes {
            let node = NodeId::new(datanode.node);
            if datanode.liveness() == v1::Liveness::Alive {
                datanode.busy_ms = self.0.datanodes.diagnostics.busy_ms(node);
                continue;
            }
            let host = datanode.transfer.parse::<SocketAddr>().ok().map(|address| address.ip());
            datanode.refusal = self.0.clients.access.refused.reason_for(node, host, Instant::now()).unwrap_or_default();
        }
        if is_leader {
            super::volumes::add_progress(&self.0, &mut datanodes);
        }
        Ok(Response::new(v1::ReportReply { datanodes, removed, more }))
    }

    async fn reclaim(&self, request: Request<v1::ReclaimRequest>) -> Result<Response<v1::ReclaimReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let v1::ReclaimRequest { until, by } = request.into_inner();
        let result = super::space::reclaim(&self.0, Timestamp::from_nanos(until)).await;
        // A request with `until` only polls the progress, so it is not audited.
        match until {
            0 => self.0.audit_operator(from, by, "Reclaim", "the space of removed files".to_owned(), result).await,
            _ => result,
        }
        .map(Response::new)
    }

    async fn invite_node(
        &self,
        request: Request<v1::InviteNodeRequest>,
    ) -> Result<Response<v1::InviteNodeReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let subject = format!("node {}", request.name);
        let by = request.by.clone();
        let result = super::identities::invite(&self.0, request).await;
        self.0.audit_operator(from, by, "InviteNode", subject, result).await.map(Response::new)
    }

    async fn expel_node(&self, request: Request<v1::ExpelNodeRequest>) -> Result<Response<v1::ExpelNodeReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let subject = format!("node {}", request.name);
        let by = request.by.clone();
        let result = super::identities::expel(&self.0, request).await;
        self.0.audit_operator(from, by, "ExpelNode", subject, result).await.map(Response::new)
    }

    async fn forget_datanode(
        &self,
        request: Request<v1::ForgetDatanodeRequest>,
    ) -> Result<Response<v1::ForgetDatanodeReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let v1::ForgetDatanodeRequest { node, by } = request.into_inner();
        let result = self.remove_datanode(NodeId::new(node)).await;
        self.0.audit_operator(from, by, "ForgetDatanode", format!("datanode {node}"), result).await.map(Response::new)
    }

    async fn drain_volume(
        &self,
        request: Request<v1::DrainVolumeRequest>,
    ) -> Result<Response<v1::DrainVolumeReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let v1::DrainVolumeRequest { storage, drain, by } = request.into_inner();
        let storage = proto::storage_id(&storage, "DrainVolumeRequest.storage")
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let subject = format!("volume {storage}: {}", if drain { "drain" } else { "in service" });
        let result = super::volumes::drain(&self.0, storage, drain).await.map(|()| v1::DrainVolumeReply {});
        self.0.audit_operator(from, by, "DrainVolume", subject, result).await.map(Response::new)
    }

    async fn set_service(
        &self,
        request: Request<v1::SetServiceRequest>,
    ) -> Result<Response<v1::SetServiceReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let request = request.into_inner();
        let subject = format!("datanode {}: {}", request.node, request.service().as_str_name());
        let by = request.by.clone();
        let result = self.change_service(request).await;
        self.0.audit_operator(from, by, "SetService", subject, result).await.map(Response::new)
    }
}

impl ServiceContext {
    /// Writes an operator's action to the audit log, and returns `result` unchanged. `by` is the name that the operator
    /// supplied.
    pub(super) async fn audit_operator<T>(
        &self,
        from: AuditSource,
        by: String,
        operation: &'static str,
        subject: String,
        result: Result<T, Status>,
    ) -> Result<T, Status> {
        let error_code = result.as_ref().err().map(|status| match status.code() {
            tonic::Code::InvalidArgument => Code::InvalidArgument,
            tonic::Code::NotFound => Code::NotFound,
            tonic::Code::FailedPrecondition => Code::PreconditionFailed,
            tonic::Code::Aborted | tonic::Code::Unavailable => Code::Busy,
            _ => Code::Io,
        });
        if self.clients.audit.should_log(AuditClass::Change, error_code) {
            let operation = AuditedOperation::change(operation).on(subject);
            let entry =
                AuditRecord { at: SystemTime::now(), operation, principal: None, by, from, session: None, error_code };
            self.clients.audit.write(vec![entry]).await;
        }
        result
    }
}

impl AdminService {
    async fn transfer_leadership(&self, request: v1::RaftTransferRequest) -> Result<v1::RaftTransferReply, Status> {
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
        let target = super::ranking::transfer_target(service, (node != 0).then_some(node))?;
        match service.state.raft.hand_over(target, TRANSFER_TIMEOUT).await {
            Some(successor) => Ok(v1::RaftTransferReply { term: successor.term, leader: successor.leader }),
            None => Err(Status::unavailable("no other member took over; is one running and up to date?")),
        }
    }

    async fn add_member(&self, request: v1::RaftAddRequest) -> Result<v1::RaftAddReply, Status> {
        let node = super::membership::add(&self.0, &request.address).await?;
        Ok(v1::RaftAddReply { node })
    }

    async fn remove_member(&self, request: v1::RaftRemoveRequest) -> Result<v1::RaftRemoveReply, Status> {
        super::membership::remove(&self.0, request.node).await?;
        Ok(v1::RaftRemoveReply {})
    }

    async fn start_scrub(&self, request: v1::ScrubRequest) -> Result<v1::ScrubReply, Status> {
        let service = &self.0;
        let v1::ScrubRequest { node, pass, by } = request;
        if pass == 0 {
            return Err(Status::invalid_argument("ScrubRequest.pass is 0"));
        }
        let mut nodes = service.datanodes.registered();
        if node != 0 {
            nodes.retain(|id| id.get() == node);
            if nodes.is_empty() {
                return Err(Status::not_found(format!("no datanode {node} has registered")));
            }
        }
        let plan = JobPlan::Scrub { node: (node != 0).then(|| NodeId::new(node)), pass };
        let owner = super::jobs::operator_name(by)?;
        let reason = "verify all replicas".to_owned();
        // The background task for jobs sends the orders to the datanodes.
        super::jobs::submit(service, Command::Job(Job { order: JobOrder::Start { plan, owner, reason, token: pass } }))
            .await?;
        Ok(v1::ScrubReply { nodes: nodes.iter().map(|node| node.get()).collect() })
    }

    async fn apply_job_control(&self, request: v1::ControlJobRequest) -> Result<v1::ControlJobReply, Status> {
        super::jobs::control(&self.0, request).await?;
        Ok(v1::ControlJobReply {})
    }

    async fn remove_datanode(&self, node: NodeId) -> Result<v1::ForgetDatanodeReply, Status> {
        // A running datanode would register again immediately.
        if self.0.datanodes.is_alive(node) {
            return Err(Status::failed_precondition(format!("datanode {node} is running: stop it first")));
        }
        super::jobs::submit(&self.0, ForgetDatanode { node }.into()).await?;
        info!(%node, "datanode forgotten");
        Ok(v1::ForgetDatanodeReply {})
    }

    async fn change_service(&self, request: v1::SetServiceRequest) -> Result<v1::SetServiceReply, Status> {
        let service = wire::service(&request, self.0.now());
        let (node, service) = service.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let by = super::jobs::operator_name(request.by)?;
        let command = Command::SetService(SetService { node, service, only_if: None, by: Some(by.clone()) });
        super::jobs::submit(&self.0, command).await?;
        info!(%node, ?service, by, "datanode service state changed");
        Ok(v1::SetServiceReply {})
    }
}

fn datanode_or_all(node: u64) -> String {
    if node == 0 { "all datanodes".to_owned() } else { format!("datanode {node}") }
}
