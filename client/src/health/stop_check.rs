//! Whether nodes can be stopped without making data or the cluster unavailable.

use proto::v1;
use types::{Code, NodeId, count};

use super::Assessment;
use super::findings::files::degraded_open_file;
use crate::admin::Admin;
use crate::admin::status::{Liveness, Service};
use crate::model::config::Config;
use crate::model::error::{Error, Fault};

/// The timeout of the check. It is long because a leader without a complete replica index scans all blocks.
const CHECK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(600);

impl Assessment {
    /// Returns the problems that stopping these nodes would cause, given the nodes that are already down.
    ///
    /// The nodes can be stopped safely if the result is empty. A datanode in maintenance counts as down.
    ///
    /// # Errors
    ///
    /// Fails if `datanodes` is not empty and no leader replies or the caller is not a superuser.
    pub async fn obstacles_to_stopping(
        &self,
        config: &Config,
        namenodes: &[NodeId],
        datanodes: &[NodeId],
    ) -> Result<Vec<String>, Error> {
        let mut obstacles = Vec::from_iter(self.lost_majority(namenodes));
        let admin = Admin::unconnected(config);
        for node in namenodes {
            obstacles.extend(self.lost_keys(&admin, *node).await);
        }
        if datanodes.is_empty() {
            return Ok(obstacles);
        }
        let request = v1::CheckStopRequest { datanodes: datanodes.iter().map(|node| node.get()).collect() };
        let reply = admin.call_leader_within(CHECK_TIMEOUT, |mut leader| {
            let request = request.clone();
            async move { leader.check_stop(request).await }
        });
        let reply = match reply.await {
            Err(fault) if fault.code() == Code::NotSupported => self.check_with_last_scan(datanodes),
            reply => reply.map(tonic::Response::into_inner),
        };
        let v1::CheckStopReply { unreadable_blocks, refusal, open_files } =
            reply.map_err(|fault| Error::new("check the stop of", "datanodes", fault))?;
        if unreadable_blocks > 0 {
            let blocks = count(unreadable_blocks, "block has", "blocks have");
            let has_stripes = self.stripes.as_ref().is_some_and(|summary| summary.total() > 0);
            let decoding = if has_stripes { " and cannot be decoded" } else { "" };
            obstacles.push(format!("{blocks} no other replica that can be read{decoding}"));
        }
        obstacles.extend(open_files.iter().map(|file| degraded_open_file(file).what));
        let mut stopping = self.datanodes().filter(|datanode| datanodes.contains(&datanode.node));
        if stopping.any(|datanode| datanode.liveness == Liveness::Alive && datanode.service != Service::Decommissioned)
        {
            obstacles.extend(refusal.map(|refusal| format!("writes would be refused: {}", refusal.reason)));
        }
        Ok(obstacles)
    }

    /// Describes the encryption keys that a running namenode could not load again.
    async fn lost_keys(&self, admin: &Admin, node: NodeId) -> Option<String> {
        let mut namenodes = self.facts.namenodes.iter();
        let address =
            &namenodes.find(|namenode| namenode.status.as_ref().is_ok_and(|member| member.node == node))?.address;
        let problem = match admin.probe_keys(address).await {
            Ok(problem) => problem?,
            // The namenode is of 0.4.0, or the caller is not a superuser. Its last refresh is the best evidence.
            Err(_) => {
                let keyring = &self.namenodes.get(address)?.keyring;
                keyring.changed_files.iter().chain([&keyring.service_problem]).find(|text| !text.is_empty())?.clone()
            }
        };
        Some(format!("namenode {} would lack encryption keys after a restart: {problem}", node.get()))
    }

    /// Checks the stop of a single datanode against the last scan. This is the fallback for leaders before version
    /// 0.3.0.
    fn check_with_last_scan(&self, datanodes: &[NodeId]) -> Result<v1::CheckStopReply, Fault> {
        let datanode = self.datanodes().find(|datanode| [datanode.node] == datanodes);
        let message = "the leader runs an older version, which checks only one datanode, and only after its first scan"
            .to_owned();
        let tally = datanode.and_then(|datanode| datanode.tally).ok_or(Fault::refused(Code::NotSupported, message))?;
        Ok(v1::CheckStopReply { unreadable_blocks: tally.last, ..Default::default() })
    }

    pub(super) fn lost_majority(&self, stopping: &[NodeId]) -> Option<String> {
        if stopping.is_empty() {
            return None;
        }
        let Some(leader) = self.facts.leader() else {
            return Some(match self.facts.claimed_leader() {
                Some(leader) => {
                    format!("namenode {} reports that it leads, but no majority confirms it", leader.node.get())
                }
                None => "the namenodes have no leader".to_owned(),
            });
        };
        let voters = || leader.members.iter().filter(|member| member.voter).map(|member| member.node);
        let is_healthy = |node: &NodeId| {
            self.facts.namenodes.iter().any(|namenode| {
                namenode
                    .status
                    .as_ref()
                    .is_ok_and(|member| member.node == *node && self.raft_problem(&namenode.address, member).is_none())
            })
        };
        let total = voters().count();
        let remaining = voters().filter(|node| !stopping.contains(node)).filter(is_healthy).count();
        (remaining <= total / 2)
            .then(|| format!("{remaining} of {total} namenodes would be left, which is not a majority"))
    }
}
