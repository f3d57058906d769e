//! Findings about missing or inconsistent rack assignments.

use std::collections::BTreeMap;

use crate::{DatanodeReport, Service};

use super::{Assessment, Cause, HealthFinding, name};
use types::count;

/// The rack of datanodes that have none configured.
const NO_RACK: &str = "/default";

impl Assessment {
    pub(super) fn check_racks(&self, findings: &mut Vec<HealthFinding>) {
        for (address, details) in &self.namenodes {
            if let Some(problem) = &details.rack_map_problem {
                let description = format!("namenode {address} uses its last valid rack map: {problem}");
                findings.push(HealthFinding::notice(
                    Cause::WrongRackMap,
                    description,
                    "correct the file; it is reloaded automatically",
                ));
            }
        }
        let crowded_blocks: u64 = self.namenodes.values().map(|details| details.crowded_blocks).sum();
        if crowded_blocks > 0 {
            let blocks = count(crowded_blocks, "block is", "blocks are");
            let description = format!("{blocks} in fewer racks than their policy requires");
            let remedy = "add datanodes in other racks, and replicas move there automatically; new files below a directory need \
                           fewer racks after this command";
            let finding = HealthFinding::notice(Cause::TooFewRacks, description, remedy);
            findings.push(finding.with_command("ashlar admin policy set spread two-racks --path DIR"));
        }
        let mut racks: BTreeMap<&str, Vec<&DatanodeReport>> = BTreeMap::new();
        let mut hosts: BTreeMap<&str, Vec<&DatanodeReport>> = BTreeMap::new();
        for datanode in self.datanodes().filter(|datanode| datanode.service != Service::Decommissioned) {
            racks.entry(&datanode.rack).or_default().push(datanode);
            hosts.entry(&datanode.host).or_default().push(datanode);
        }
        if let Some(rackless_nodes) = racks.get(NO_RACK).filter(|_| racks.len() > 1) {
            let names: Vec<String> = rackless_nodes.iter().map(|datanode| name(datanode)).collect();
            let verb = if names.len() == 1 { "stands" } else { "stand" };
            let description = format!("{} {verb} in no rack ({NO_RACK}), while others have one", names.join(", "));
            let mut finding =
                HealthFinding::notice(Cause::WrongRackMap, description, "set `rack` in [datanode] on these datanodes");
            finding.explains.push("the loss of one rack may affect more replicas than expected".to_owned());
            findings.push(finding);
        }
        for (host, nodes) in hosts {
            if nodes.iter().any(|datanode| datanode.rack != nodes[0].rack) {
                let racks: Vec<&str> = nodes.iter().map(|datanode| datanode.rack.as_str()).collect();
                let description = format!("the datanodes of host {host} report different racks: {}", racks.join(", "));
                findings.push(HealthFinding::notice(
                    Cause::WrongRackMap,
                    description,
                    "give all datanodes of a host the same `rack`",
                ));
            }
        }
    }
}
