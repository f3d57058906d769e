//! What all nodes should have in common: the time, the version, the settings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Liveness;

use super::{Assessment, Cause, HealthFinding, name};

/// Clocks that are further apart than this make times of files and of leases wrong.
const SKEW: Duration = Duration::from_secs(2);

impl Assessment {
    /// Everybody is compared with the middle one, so that the odd one is found whoever leads.
    pub(super) fn check_clocks(&self, found: &mut Vec<HealthFinding>) {
        let members = self.facts.namenodes.iter().filter_map(|answer| {
            let examined = self.examined.get(&answer.address)?;
            Some((format!("namenode {}", answer.address), examined.skew, examined.took / 2))
        });
        let observed = self.observer().map(|observer| observer.skew);
        let datanodes =
            self.datanodes().filter(|datanode| datanode.liveness != Liveness::Dead).filter_map(|datanode| {
                let skew = self.signs(datanode.node)?.skew?;
                Some((name(datanode), skew.saturating_add(observed?), Duration::ZERO))
            });
        let mut clocks: Vec<(String, i64, Duration)> = members.collect();
        let namenodes = clocks.len();
        clocks.extend(datanodes);
        let mut skews: Vec<i64> = clocks.iter().map(|(_, skew, _)| *skew).collect();
        skews.sort_unstable();
        let Some(middle) = skews.get(skews.len() / 2) else { return };
        for (at, (who, skew, doubt)) in clocks.iter().enumerate() {
            let apart = Duration::from_nanos(skew.abs_diff(*middle));
            if apart > SKEW + *doubt {
                let way = if skew > middle { "ahead of" } else { "behind" };
                let apart = humantime::format_duration(Duration::from_secs_f64(apart.as_secs_f64().round()));
                let what = format!("the clock of {who} is {apart} {way} the others");
                let mut finding = HealthFinding::notice(
                    Cause::ClockSkew,
                    what,
                    "synchronize its clock with NTP, as on the other hosts",
                );
                if at < namenodes {
                    finding.explains.push(
                        "if it becomes the leader, file times jump and data expires too early or too late".to_owned(),
                    );
                }
                found.push(finding);
            }
        }
    }

    pub(super) fn check_versions(&self, found: &mut Vec<HealthFinding>) {
        let members = self.facts.namenodes.iter().filter_map(|answer| {
            let examined = self.examined.get(&answer.address)?;
            Some((format!("namenode {}", answer.address), examined.version.clone()))
        });
        let datanodes = self
            .datanodes()
            .filter(|datanode| datanode.liveness != Liveness::Dead)
            .filter_map(|datanode| Some((name(datanode), self.signs(datanode.node)?.version.clone())));
        let mut versions: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (who, version) in members.chain(datanodes) {
            versions.entry(version).or_default().push(who);
        }
        let Some((most, _)) = versions.iter().max_by_key(|(version, who)| (who.len(), (*version).clone())) else {
            return;
        };
        let most = most.clone();
        for (version, who) in versions.iter().filter(|(version, _)| **version != most) {
            let version = if version.is_empty() { "an unknown version" } else { version };
            let what = format!(
                "{} {} {version}, the others {most}",
                super::list(who),
                if who.len() == 1 { "runs" } else { "run" }
            );
            found.push(HealthFinding::notice(Cause::VersionSkew, what, "upgrade all nodes to the same version"));
        }
    }

    /// Another leader would have other rules.
    pub(super) fn check_settings(&self, found: &mut Vec<HealthFinding>) {
        let names: BTreeSet<&String> = self.namenodes.values().flat_map(|details| details.settings.keys()).collect();
        for name in names {
            let mut values: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (address, details) in &self.namenodes {
                let value = match details.settings.get(name) {
                    // Each may have a copy of its own.
                    Some(_) if name == "rack_map" => "set",
                    value => value.map_or("not set", String::as_str),
                };
                values.entry(value).or_default().push(address);
            }
            if values.len() > 1 {
                let values = values.iter().map(|(value, who)| format!("{value} on {}", who.join(", ")));
                let what = format!("namenodes differ in {name}: {}", values.collect::<Vec<_>>().join("; "));
                let way_out =
                    "the leader's value applies: set the same value in [namenode] on all, and restart them one by one";
                found.push(HealthFinding::notice(Cause::DifferentSettings, what, way_out));
            }
        }
    }
}
