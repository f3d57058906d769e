//! Media that storage classes request, and that are missing or full.

use std::collections::BTreeSet;

use types::storage_class::{ClassStage, Medium, StorageClass};
use types::{ByteSize, count};

use super::symptoms::LOSSES;
use super::{Assessment, Cause, HealthFinding, MIN_FREE_PERCENT};
use crate::admin::status::{StorageReport, is_serving};

impl Assessment {
    /// Reports why replicas cannot move to their requested medium. Replicas that are merely being moved cause no
    /// finding.
    pub(super) fn check_media(&self, findings: &mut Vec<HealthFinding>) {
        let misplaced = self.stripes.as_ref().map_or(0, |summary| summary.misplaced_bytes);
        if misplaced == 0 || self.facts.datanodes.is_err() {
            return;
        }
        let consequence = format!("{} of replicas are on other media than requested", ByteSize::new(misplaced).human());
        let unavailable = Medium::ALL.into_iter().filter_map(|medium| self.unavailable_medium(medium));
        findings.extend(unavailable.map(|finding| finding.with_consequence(&consequence)));
    }

    fn unavailable_medium(&self, medium: Medium) -> Option<HealthFinding> {
        let is_requested = |stage: &&ClassStage| stage.medium == Some(medium);
        let requests = |class: &&StorageClass| class.stages.iter().any(|stage| is_requested(&stage));
        let names: Vec<_> = self.classes.iter().filter(requests).map(|class| class.name.as_str()).collect();
        let stages = self.classes.iter().flat_map(|class| &class.stages).filter(is_requested);
        // A coded stage counts as one host here, because the coding backlog reports too few hosts for a code.
        let replication = usize::from(self.facts.replication.unwrap_or(1));
        let required = stages.map(|stage| if stage.code.is_some() { 1 } else { replication }).max()?;
        let hosts = self.hosts_with(medium, |_| true);
        let with_space =
            self.hosts_with(medium, |volume| volume.free.get() >= volume.capacity.get() / 100 * MIN_FREE_PERCENT);
        let host_count = count(hosts as u64, "host in service has", "hosts in service have");
        let add =
            format!("add volumes with the medium {medium} to `volumes` in [datanode], and restart these datanodes");
        let (problem, remedy) = match hosts {
            0 => ("no volume in service has it".to_owned(), add),
            _ if hosts < required => (format!("only {host_count} it, and files need {required} replicas"), add),
            _ if with_space < required => {
                (format!("it is full on {} of {hosts} hosts", hosts - with_space), format!("remove data, or {add}"))
            }
            _ => return None,
        };
        let description = format!("medium {medium} is requested by class {}, but {problem}", names.join(", "));
        let remedy = format!("{remedy}; or redefine the class with another medium");
        let finding = HealthFinding::notice(Cause::UnavailableMedium, description, remedy);
        let finding = finding.with_command("ashlar admin class ls").with_command("ashlar admin class set NAME STAGES");
        let has_medium = |volume: &StorageReport| self.medium_of(volume) == medium;
        let has_absent =
            self.datanodes().filter(|node| !is_serving(node)).flat_map(|node| &node.storages).any(has_medium);
        Some(if has_absent { finding.caused_by(&LOSSES) } else { finding })
    }

    /// Returns the number of hosts in service with a working volume of a medium that meets a condition.
    fn hosts_with(&self, medium: Medium, condition: impl Fn(&StorageReport) -> bool) -> usize {
        let is_suitable = |volume: &StorageReport| {
            let is_drained = self.details(volume).is_some_and(|details| details.drain.is_some());
            self.medium_of(volume) == medium && self.can_store(volume) && !is_drained && condition(volume)
        };
        let datanodes = self.datanodes().filter(|node| is_serving(node) && node.storages.iter().any(is_suitable));
        datanodes.map(|datanode| &datanode.host).collect::<BTreeSet<_>>().len()
    }
}
