//! Findings about nodes whose budgets stay spent.

use std::time::Duration;

use super::{Assessment, Cause, HealthFinding, name, seconds};

/// The time for which a node may keep refusing requests before it is reported. Clients outlast a shorter burst unnoticed.
const MAX_REFUSAL_TIME: Duration = Duration::from_secs(10);

impl Assessment {
    pub(super) fn check_overload(&self, findings: &mut Vec<HealthFinding>) {
        let mut check = |node: &str, time: Duration, refused: &str, remedy: &str| {
            if time >= MAX_REFUSAL_TIME {
                let description = format!("{node} has been refusing {refused} for {}", seconds(time));
                let finding = HealthFinding::degraded(Cause::Overload, description, remedy);
                findings.push(finding.caused_by(&[Cause::StalledLog]));
            }
        };
        for (address, member) in self.members() {
            let Some(condition) = self.conditions.get(&member.node) else { continue };
            let node = format!("namenode {} ({address})", member.node.get());
            let remedy = "check the latency of the namenodes' disks, and slow down the busiest clients";
            check(&node, condition.busy, "requests as busy", remedy);
            let remedy = "it is out of descriptors: raise its hard limit (ulimit -Hn), and restart it";
            check(&node, condition.out_of_descriptors, "new clients", remedy);
        }
        for datanode in self.datanodes() {
            let time = self.busy_times.get(&datanode.node).copied().unwrap_or_default();
            let remedy = "it has too many writers: add datanodes, or raise its max_connections and its hard limit of \
                          descriptors (ulimit -Hn)";
            check(&name(datanode), time, "new writes", remedy);
        }
    }
}
