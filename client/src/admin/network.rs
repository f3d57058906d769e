//! The connections of namenodes, and the certificates of HTTP servers.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use proto::v1;
use proto::v1::admin_client::AdminClient;
use tls::PublicKey;
use types::NodeId;

use crate::admin::Admin;
use crate::boxed;
use crate::model::error::Error;

/// One namenode's view of the network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NetworkReport {
    /// The addresses of other namenodes to which it cannot connect.
    pub unreachable_members: Vec<String>,
    /// The datanodes whose heartbeats arrive.
    pub heard_datanodes: Vec<NodeId>,
    /// The datanodes whose heartbeats have not arrived for `suspect_after`.
    pub silent_datanodes: Vec<NodeId>,
    /// The problems with certificates, keyed by server.
    pub certificates: BTreeMap<String, String>,
    /// The gateways that registered in the last 15 seconds, each with the problem that its self-check found, if any.
    pub gateways: BTreeMap<String, Option<String>>,
    /// The mounts and NBD disks that keep written data in memory, each with the amount and the cause.
    pub kept_writes: BTreeMap<String, String>,
    /// The current public key of the cluster, if it uses keys.
    pub cluster_key: Option<PublicKey>,
    /// The previous cluster key, which the namenode also accepts while it is being replaced.
    pub old_cluster_key: Option<PublicKey>,
    /// The peers that have connected with the old cluster key.
    pub old_key_peers: Vec<OldKeyPeer>,
    gateway_remedies: BTreeMap<String, String>,
}

impl NetworkReport {
    /// Returns each gateway with its problem and the remedy, if it has one.
    pub(crate) fn gateway_problems(&self) -> impl Iterator<Item = (&String, Option<(&String, &String)>)> {
        self.gateways
            .iter()
            .map(|(gateway, problem)| (gateway, problem.as_ref().zip(self.gateway_remedies.get(gateway))))
    }
}

/// A node or client that has connected with the old cluster key since the namenode started.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OldKeyPeer {
    /// The IP address of the peer.
    pub host: String,
    /// A human-readable description of the peer.
    pub holder: String,
    /// Whether such a connection is still open.
    pub connected: bool,
    /// The age of the most recent such connection.
    pub age: Duration,
}

fn decode_report(reply: v1::ExamineNetworkReply) -> NetworkReport {
    let peer = |v1::OldKeyPeer { host, holder, connected, age_ms }| OldKeyPeer {
        host,
        holder,
        connected,
        age: Duration::from_millis(age_ms),
    };
    NetworkReport {
        cluster_key: reply.cluster_key.parse().ok(),
        old_cluster_key: reply.old_cluster_key.parse().ok(),
        old_key_peers: reply.old_key_peers.into_iter().map(peer).collect(),
        unreachable_members: reply.unreachable_members,
        heard_datanodes: reply.heard_datanodes.into_iter().map(NodeId::new).collect(),
        silent_datanodes: reply.silent_datanodes.into_iter().map(NodeId::new).collect(),
        certificates: reply.certificates.into_iter().map(|warning| (warning.server, warning.problem)).collect(),
        kept_writes: reply.kept_writes.into_iter().map(|report| (report.server, report.problem)).collect(),
        gateway_remedies: reply
            .gateways
            .iter()
            .map(|report| (report.server.clone(), report.gateway_remedy().to_owned()))
            .collect(),
        gateways: reply
            .gateways
            .into_iter()
            .map(|report| (report.server, Some(report.problem).filter(|problem| !problem.is_empty())))
            .collect(),
    }
}

impl Admin {
    /// Returns the address of each configured namenode, with its network report or the error of the request.
    ///
    /// Namenodes before version 0.2.0 do not support this request.
    pub async fn examine_network(&self) -> Vec<(String, Result<NetworkReport, Error>)> {
        self.network_reports(false).await
    }

    /// Requests the network report of each namenode. With `passive`, they do not probe each other.
    #[boxed]
    pub(crate) async fn network_reports(&self, passive: bool) -> Vec<(String, Result<NetworkReport, Error>)> {
        let reports = self.namenodes().iter().map(|address| async move {
            let call = |mut member: AdminClient<_>| async move {
                member.examine_network(v1::ExamineNetworkRequest { passive }).await
            };
            let reply = self.call_member(address, call).await.map_err(|fault| Error::new("examine", address, fault));
            (address.clone(), reply.map(|reply| decode_report(reply.into_inner())))
        });
        join_all(reports).await
    }

    /// Registers a gateway, with any problem that its self-check found. The namenode keeps the entry for 15 seconds.
    pub async fn report_gateway(&self, server: &str, problem: Option<&str>) -> Result<(), Error> {
        self.report_gateway_with_remedy(server, problem, None).await
    }

    /// Registers a gateway like [`report_gateway`](Self::report_gateway), with the remedy that findings show for its problem.
    pub async fn report_gateway_with_remedy(
        &self,
        server: &str,
        problem: Option<&str>,
        remedy: Option<&str>,
    ) -> Result<(), Error> {
        let call = |mut member: AdminClient<_>| {
            let problem = problem.unwrap_or_default().to_owned();
            let report = v1::ServerReport { server: server.to_owned(), problem, remedy: remedy.map(str::to_owned) };
            async move { member.report_gateway(report).await }
        };
        self.call_leader_first(call).await.map(drop).map_err(|fault| Error::new("register", server, fault))
    }

    /// Reports the written data that `client` keeps in memory because the cluster refuses it. A namenode keeps the report for 15 seconds.
    ///
    /// `None` withdraws it. Namenodes before version 0.4.0 do not support this request.
    pub async fn report_kept_writes(&self, client: &str, kept: Option<&str>) -> Result<(), Error> {
        let call = |mut member: AdminClient<_>| {
            let report = v1::ServerReport {
                server: client.to_owned(),
                problem: kept.unwrap_or_default().to_owned(),
                remedy: None,
            };
            async move { member.report_kept_writes(report).await }
        };
        self.call_leader_first(call).await.map(drop).map_err(|fault| Error::new("report", "kept writes", fault))
    }

    /// Reports a problem with the certificate of a node or a gateway. A namenode keeps it for 15 seconds.
    pub async fn report_certificate(&self, server: &str, problem: &str) -> Result<(), Error> {
        let call = |mut member: AdminClient<_>| {
            let warning = v1::ServerReport { server: server.to_owned(), problem: problem.to_owned(), remedy: None };
            async move { member.report_certificate(warning).await }
        };
        self.call_leader_first(call)
            .await
            .map(drop)
            .map_err(|fault| Error::new("report the certificate of", server, fault))
    }
}
