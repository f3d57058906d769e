//! From what is known of a cluster to what is wrong with it: a pure function.
//!
//! A finding is a cause. What follows from it is told with it and not found again by itself; what no cause explains is told last,
//! as what it is.

mod agreement;
mod datanodes;
mod files;
mod finding;
mod links;
mod namenodes;
mod racks;
mod space;

use std::collections::BTreeMap;

use client::health::Assessment;
use client::{BackgroundTask, BrokenLink, DatanodeReport, DatanodeSigns, Examined, MemberStatus, NetworkReport};
use types::NodeId;

use crate::cluster::Source;
use crate::output::{count, local_minutes};

pub(super) use finding::{Cause, Finding};

/// A disk with less room than this share is as good as full.
const LOW_PERCENT: u64 = 5;

/// All that is known.
pub(super) struct Chart<'a> {
    pub(super) cluster: &'a Assessment,
    pub(super) examined: &'a BTreeMap<String, Result<Examined, String>>,
    /// Connections between nodes, and from here, that cannot be made.
    pub(super) links: &'a [BrokenLink],
    /// By the addresses of the namenodes that answered.
    pub(super) network: &'a [(String, NetworkReport)],
    /// Of the leader.
    pub(super) tasks: &'a [BackgroundTask],
    /// Where this command has the addresses of the namenodes from.
    pub(super) source: &'a Source,
}

impl Chart<'_> {
    /// The causes, the worst first.
    pub(super) fn diagnose(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        self.look_at_namenodes(&mut found);
        self.look_at_addresses(&mut found);
        self.look_at_orders(&mut found);
        self.look_at_clocks(&mut found);
        self.look_at_versions(&mut found);
        self.look_at_settings(&mut found);
        for datanode in self.datanodes() {
            self.look_at_datanode(datanode, &mut found);
        }
        self.look_at_links(&mut found);
        self.look_at_links_to_namenodes(&mut found);
        self.look_at_certificates(&mut found);
        self.look_at_space(&mut found);
        self.look_at_racks(&mut found);
        self.look_at_files(&mut found);
        found.sort_by_key(|finding| finding.cause);
        self.look_at_blocks(&mut found);
        found
    }

    fn datanodes(&self) -> impl Iterator<Item = &DatanodeReport> {
        self.cluster.facts.datanodes.iter().flatten()
    }

    fn members(&self) -> impl Iterator<Item = (&str, &MemberStatus)> {
        self.cluster
            .facts
            .namenodes
            .iter()
            .filter_map(|answer| Some((answer.address.as_str(), answer.status.as_ref().ok()?)))
    }

    /// What the leader sees; another member, while there is none.
    fn observer(&self) -> Option<&Examined> {
        let of = |address: &String| self.examined.get(address)?.as_ref().ok();
        let leader = self.cluster.facts.leader_address();
        leader.as_ref().and_then(of).or_else(|| self.examined.values().find_map(|examined| examined.as_ref().ok()))
    }

    fn signs(&self, node: NodeId) -> Option<&DatanodeSigns> {
        self.observer()?.datanodes.iter().find(|signs| signs.node == node)
    }

    /// What operators said that keeps the cluster from its work.
    fn look_at_orders(&self, found: &mut Vec<Finding>) {
        if let Some(safe_mode) = self.cluster.facts.state().and_then(|member| member.safe_mode.as_ref()) {
            let finding = Finding::new(Cause::SafeMode, safe_mode.to_string(), "leave it when what it was for is over");
            let mut finding = finding.run("ashlar admin safemode leave");
            finding.explains.push("clients are refused what would change something; nothing is repaired".to_owned());
            found.push(finding);
        }
        for task in self.tasks {
            if let Some(pause) = &task.pause {
                let what = format!("{} is paused since {} by {}", task.name, local_minutes(pause.since), pause.by);
                let finding = Finding::new(Cause::PausedTask, what, "resume it when what it was for is over");
                found.push(finding.run(format!("ashlar admin job resume {}", task.name)));
            }
        }
    }

    fn look_at_certificates(&self, found: &mut Vec<Finding>) {
        let warnings: BTreeMap<_, _> = self.network.iter().flat_map(|(_, report)| &report.certificates).collect();
        for (server, problem) in warnings {
            let way_out = "replace the files of the certificate and its key; the server needs no restart";
            found.push(Finding::new(Cause::Certificate, format!("{server}: {problem}"), way_out));
        }
    }

    /// What is short of replicas is a symptom, as long as there is a cause for it.
    fn look_at_blocks(&self, found: &mut Vec<Finding>) {
        let Some(redundancy) = self.cluster.facts.leader().and_then(|leader| leader.redundancy) else { return };
        let mut symptoms = Vec::new();
        for (number, what) in [
            (redundancy.missing, "without any good replica: their files cannot be read"),
            (redundancy.under_replicated, "with too few replicas"),
        ] {
            if number > 0 {
                symptoms.push(format!("{} {what}", count(number, "block", "blocks")));
            }
        }
        if redundancy.corrupt_replicas > 0 {
            let replicas = count(redundancy.corrupt_replicas, "damaged replica is", "damaged replicas are");
            symptoms.push(format!("{replicas} kept until good ones replace them"));
        }
        if symptoms.is_empty() {
            return;
        }
        if let Some(cause) = found.iter_mut().find(|finding| finding.cause.takes_replicas()) {
            cause.explains.append(&mut symptoms);
        } else {
            let way_out = "they are copied by themselves; the command names the files";
            found.push(Finding::new(Cause::TooFewReplicas, symptoms.join("; "), way_out).run("ashlar admin fsck"));
        }
    }
}

fn name(datanode: &DatanodeReport) -> String {
    format!("datanode {} ({})", datanode.node.get(), datanode.host)
}

#[cfg(test)]
mod tests;
