//! Checks that all nodes agree on the time, the version and the settings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Liveness;

use super::{Assessment, Cause, HealthFinding, name};

/// The maximum clock skew. A larger one distorts the times of files and leases.
const MAX_SKEW: Duration = Duration::from_secs(2);

impl Assessment {
    /// Reports clocks that differ from the median, which finds the outlier even if it is the leader.
    pub(super) fn check_clocks(&self, findings: &mut Vec<HealthFinding>) {
        let members = self.facts.namenodes.iter().filter_map(|namenode| {
            let diagnostics = self.examined.get(&namenode.address)?;
            Some((format!("namenode {}", namenode.address), diagnostics.skew, diagnostics.took / 2))
        });
        let observer_skew = self.observer().map(|observer| observer.skew);
        let datanodes =
            self.datanodes().filter(|datanode| datanode.liveness != Liveness::Dead).filter_map(|datanode| {
                let skew = self.observations(datanode.node)?.skew?;
                Some((name(datanode), skew.saturating_add(observer_skew?), Duration::ZERO))
            });
        let mut clocks: Vec<(String, i64, Duration)> = members.collect();
        let namenodes = clocks.len();
        clocks.extend(datanodes);
        let mut skews: Vec<i64> = clocks.iter().map(|(_, skew, _)| *skew).collect();
        skews.sort_unstable();
        let Some(median) = skews.get(skews.len() / 2) else { return };
        let leader = self.facts.leader().and_then(|leader| self.conditions.get(&leader.node));
        let is_leader_disputed = leader.is_some_and(|leader| leader.has_disputed_clock);
        for (index, (node, skew, uncertainty)) in clocks.iter().enumerate() {
            let offset = Duration::from_nanos(skew.abs_diff(*median));
            if offset > MAX_SKEW + *uncertainty {
                let direction = if skew > median { "ahead of" } else { "behind" };
                let offset = humantime::format_duration(Duration::from_secs_f64(offset.as_secs_f64().round()));
                let description = format!("the clock of {node} is {offset} {direction} the others");
                let mut finding = HealthFinding::notice(
                    Cause::ClockSkew,
                    description,
                    "synchronize its clock with NTP, as on the other hosts",
                );
                if index < namenodes {
                    finding.explains.push(
                        "if it becomes the leader, file times jump; beyond a minute, it does not use its clock and hands over".to_owned(),
                    );
                }
                if is_leader_disputed {
                    finding.explains.push("the clock of the leader has no majority, so no data expires".to_owned());
                }
                findings.push(finding);
            }
        }
    }

    pub(super) fn time_ahead(&self) -> Option<HealthFinding> {
        let condition = self.conditions.get(&self.facts.leader()?.node)?;
        let lead = condition.time_ahead;
        if lead.is_zero() && condition.is_redating {
            let description = "the time was set back, and the leader is correcting the dates in the future".to_owned();
            let finding = HealthFinding::notice(Cause::TimeAhead, description, "wait until it has read all blocks");
            return Some(finding.with_consequence("removed data is not freed until then"));
        }
        let description =
            format!("the time of the cluster is {} ahead of its clocks", humantime::format_duration(lead));
        let remedy = "check that the clocks are right now, and set the time back";
        let finding = HealthFinding::degraded(Cause::TimeAhead, description, remedy)
            .with_consequence("new files get that date, and removed data is not freed")
            .with_command("ashlar admin rewind-time");
        (!lead.is_zero()).then_some(finding)
    }

    pub(super) fn check_versions(&self, findings: &mut Vec<HealthFinding>) {
        let members = self.facts.namenodes.iter().filter_map(|namenode| {
            let diagnostics = self.examined.get(&namenode.address)?;
            Some((format!("namenode {}", namenode.address), diagnostics.version.clone()))
        });
        let datanodes = self
            .datanodes()
            .filter(|datanode| datanode.liveness != Liveness::Dead)
            .filter_map(|datanode| Some((name(datanode), self.observations(datanode.node)?.version.clone())));
        let mut versions: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (node, version) in members.chain(datanodes) {
            versions.entry(version).or_default().push(node);
        }
        let Some((majority_version, _)) =
            versions.iter().max_by_key(|(version, nodes)| (nodes.len(), (*version).clone()))
        else {
            return;
        };
        let majority_version = majority_version.clone();
        for (version, nodes) in versions.iter().filter(|(version, _)| **version != majority_version) {
            let version = if version.is_empty() { "an unknown version" } else { version };
            let description = format!(
                "{} {} {version}, the others {majority_version}",
                super::list(nodes),
                if nodes.len() == 1 { "runs" } else { "run" }
            );
            findings.push(HealthFinding::notice(
                Cause::VersionSkew,
                description,
                "upgrade all nodes to the same version",
            ));
        }
    }

    /// Reports settings that differ between namenodes, because a change of leader would change the behavior.
    pub(super) fn check_settings(&self, findings: &mut Vec<HealthFinding>) {
        let names: BTreeSet<&String> = self.namenodes.values().flat_map(|details| details.settings.keys()).collect();
        for name in names {
            let mut values: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (address, details) in &self.namenodes {
                let value = match details.settings.get(name) {
                    // Each namenode may have its copy of the map at a different path.
                    Some(_) if name == "rack_map" => "set",
                    value => value.map_or("not set", String::as_str),
                };
                values.entry(value).or_default().push(address);
            }
            if values.len() > 1 {
                let values = values.iter().map(|(value, nodes)| format!("{value} on {}", nodes.join(", ")));
                let description = format!("namenodes differ in {name}: {}", values.collect::<Vec<_>>().join("; "));
                let remedy =
                    "the leader's value applies: set the same value in [namenode] on all, and restart them one by one";
                findings.push(HealthFinding::notice(Cause::DifferentSettings, description, remedy));
            }
        }
    }
}
