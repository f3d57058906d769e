//! Findings about nodes whose budgets stay spent, and about the users who spend them.

use std::time::Duration;

use types::{Printable, thousands};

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

    pub(super) fn check_busy_users(&self, findings: &mut Vec<HealthFinding>) {
        for user in &self.saturating_users {
            let name =
                user.name.as_ref().map_or_else(String::new, |name| format!("user {} with ", Printable::new(name)));
            let requests = thousands(user.requests.round() as u64);
            let mut description =
                format!("{name}uid {} saturates the leader with {requests} requests a second", user.uid);
            description
                .extend(user.clients.first().map(|client| format!("; its busiest client is {}", client.address)));
            let remedy = "other users get their share anyway; if this load is not intended, stop the user's job";
            let finding = HealthFinding::notice(Cause::BusyUser, description, remedy)
                .with_consequence("the other requests of this user wait longer");
            findings.push(finding.with_command("ashlar admin top --users --count 1"));
        }
    }
}
