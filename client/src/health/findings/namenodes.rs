//! Findings about lost or unhealthy namenodes, and about configured addresses without a namenode.

use std::time::Duration;

use types::count;

use super::{Assessment, Cause, CommandKind, HealthFinding, MIN_FREE_PERCENT, seconds};
use crate::admin::status::{Member, MemberStatus};
use crate::health::{AddressOrigin, Answer};

/// The number of log entries by which a member may lag before it is reported.
const MAX_LAG: u64 = 10_000;
/// The time without a commit after which the log counts as stalled. Proposals time out then.
const MAX_COMMIT_WAIT: Duration = Duration::from_secs(10);

impl Assessment {
    pub(super) fn check_namenodes(&self, findings: &mut Vec<HealthFinding>) {
        let namenode_count = self.facts.namenodes.len();
        let responding_count = self.members().count();
        if responding_count == 0 {
            return findings.push(self.no_answer_finding());
        }
        let has_leader = self.facts.leader().is_some();
        for namenode in &self.facts.namenodes {
            if let Err(reason) = &namenode.status {
                let mut finding = self.lost_namenode_finding(&namenode.address, reason);
                finding.explains.extend(has_leader.then(
                    || match responding_count.saturating_sub(namenode_count / 2 + 1) {
                        0 => "one more lost namenode stops the cluster".to_owned(),
                        margin => format!("the cluster survives the loss of {margin} more"),
                    },
                ));
                findings.push(finding);
            }
        }
        if !has_leader {
            findings.push(self.no_majority_finding(responding_count));
        }
        if let Err(reason) = &self.facts.datanodes {
            let description = format!("the state of the datanodes is unknown: {reason}");
            findings.push(HealthFinding::unavailable(
                Cause::NoAnswer,
                description,
                "try again, and read the log of the leader",
            ));
        }
        for (address, details) in &self.namenodes {
            let free = details.free;
            let capacity = details.capacity;
            if free.get() < capacity.get() / 100 * MIN_FREE_PERCENT {
                let description =
                    format!("the disk of namenode {address} has {} of {} left", free.human(), capacity.human());
                let remedy =
                    "remove other files from it, or put `dir` on a disk of its own; the namenode stops when it is full";
                findings.push(HealthFinding::degraded(Cause::FullNamenode, description, remedy));
            }
        }
        findings.extend(self.members().filter_map(|(address, member)| self.raft_problem(address, member)));
        for (address, member) in self.members() {
            let Some(condition) = self.conditions.get(&member.node) else { continue };
            findings.extend(
                condition.state_damage.iter().map(|damage| self.damaged_state_finding(address, member, damage)),
            );
            if condition.commit_wait >= MAX_COMMIT_WAIT {
                let description = format!(
                    "the leader has committed nothing for {}, although changes wait",
                    seconds(condition.commit_wait)
                );
                let remedy = "check the disks of the other namenodes, and the network to them; if they are fine, restart the leader";
                let finding = HealthFinding::unavailable(Cause::StalledLog, description, remedy);
                findings.push(finding.caused_by(&[Cause::StalledNamenode, Cause::IsolatedNamenode]));
            }
        }
    }

    fn damaged_state_finding(&self, address: &str, member: &MemberStatus, damage: &str) -> HealthFinding {
        let node = member.node.get();
        let description = format!("the state of namenode {node} ({address}) is damaged: {damage}");
        let is_intact =
            |other: &&Member| self.conditions.get(&other.node).is_none_or(|condition| condition.state_damage.is_none());
        let finding = match member.members.iter().find(is_intact) {
            Some(seed) => {
                let remedy = "check its disk, and replace it: make a namenode with a new directory, do what that command prints, \
                              and remove the old one";
                with_replacement(HealthFinding::degraded(Cause::DamagedState, description, remedy), node, &seed.address)
            }
            None => {
                let remedy = "no namenode has an intact state: copy out the files that are newer than your last backup, stop the \
                              namenodes, move the directory of one away, and restore BACKUP with its configuration FILE";
                HealthFinding::degraded(Cause::DamagedState, description, remedy)
                    .with_command_kind(CommandKind::Node, "ashlar restore -c FILE BACKUP")
            }
        };
        finding.with_consequence("it makes no backups, and stops when it reads the damaged part")
    }

    fn no_majority_finding(&self, responding_count: usize) -> HealthFinding {
        const REMEDY: &str = "start the others until a majority runs; if a majority has lost its directories, continue with the metadata \
                               that is left: copy BACKUP to the host of a lost namenode, run the second command there with its \
                               configuration FILE, and do what it prints";
        let responses = format!(
            "{responding_count} of {} answer",
            count(self.facts.namenodes.len() as u64, "namenode", "namenodes")
        );
        let finding = match self.facts.claimed_leader() {
            Some(leader) => {
                let description = format!(
                    "namenode {} reports that it leads, but no majority confirms it: {responses}",
                    leader.node.get()
                );
                let remedy = format!(
                    "check the names and the ports of the others from this machine; if they are down, {REMEDY}"
                );
                HealthFinding::unavailable(Cause::NoMajority, description, remedy)
                    .with_consequence("the state of the cluster is unknown")
            }
            None => HealthFinding::unavailable(Cause::NoMajority, format!("no leader: {responses}"), REMEDY)
                .with_consequence("nothing can be written, and nothing is repaired"),
        };
        finding
            .with_command("ashlar admin backup --without-leader BACKUP")
            .with_command_kind(CommandKind::Node, "ashlar restore -c FILE BACKUP")
    }

    /// Returns a finding if a responding namenode is stalled, isolated or lagging, and so does not count toward a
    /// majority.
    pub(in crate::health) fn raft_problem(&self, address: &str, member: &MemberStatus) -> Option<HealthFinding> {
        let name = format!("namenode {} ({address})", member.node.get());
        if member.stalled {
            let description = format!("{name} has a stalled disk write");
            return Some(HealthFinding::degraded(
                Cause::StalledNamenode,
                description,
                "check its disk; it cannot be the leader until then",
            ));
        }
        // A removed namenode may still run, and so may a namenode that is not added yet.
        let leader =
            self.facts.leader().filter(|leader| leader.members.iter().any(|other| other.node == member.node))?;
        let is_silent = self.namenodes.values().any(|details| details.silent_members.contains(&member.node));
        if is_silent || member.leader != Some(leader.node) {
            let description = format!("{name} runs, but has no contact with the leader");
            let remedy = "open the ports of the namenodes in the firewalls between them, and check that they have the same cluster key";
            return Some(
                HealthFinding::degraded(Cause::IsolatedNamenode, description, remedy)
                    .with_consequence("it cannot vote"),
            );
        }
        let lag = leader.commit.saturating_sub(member.applied);
        (lag > MAX_LAG).then(|| {
            let description = format!("{name} is {} behind", count(lag, "entry", "entries"));
            HealthFinding::degraded(
                Cause::StalledNamenode,
                description,
                "if it does not catch up, check the load of its disk and its CPU",
            )
        })
    }

    /// Returns the finding for a cluster where no namenode replies: all are down, or the addresses are wrong.
    fn no_answer_finding(&self) -> HealthFinding {
        let failures = self.facts.namenodes.iter().map(|Answer { address, status }| {
            let reason = status.as_ref().err().map_or("", String::as_str);
            format!("{address}: {reason}")
        });
        let description = format!("no namenode answers: {}", failures.collect::<Vec<_>>().join(", "));
        let remedy = format!(
            "compare the addresses in {} with `listen` or `namenodes` in the configuration of a namenode; if they are right, \
             start the namenodes",
            self.origin
        );
        HealthFinding::unavailable(Cause::NoAnswer, description, remedy)
    }

    fn lost_namenode_finding(&self, address: &str, reason: &str) -> HealthFinding {
        let mut description = format!("namenode {address} does not answer: {reason}");
        if let Some(notice) = self.stop_notice(address) {
            description = format!("{description}; {notice}");
        }
        // Without a leader nothing can be replaced.
        let leader = self.facts.leader().zip(self.facts.leader_address());
        let member = leader.and_then(|(leader, seed)| {
            let member = leader.members.iter().find(|member| member.address == address)?;
            Some((member.node.get(), seed))
        });
        let Some((node, seed)) = member else {
            return HealthFinding::degraded(Cause::LostNamenode, description, "start it again");
        };
        let remedy = "start it again; if its directory is lost or quarantined, replace it: make a namenode with a new \
                       directory, do what that command prints, and remove the old one";
        with_replacement(HealthFinding::degraded(Cause::LostNamenode, description, remedy), node, &seed)
    }

    /// Reports configured addresses that belong to no member.
    pub(super) fn check_addresses(&self, findings: &mut Vec<HealthFinding>) {
        let Some(leader) = self.facts.leader().filter(|_| !self.strangers.is_empty()) else { return };
        let non_members = self.strangers.iter().map(|Answer { address, status }| match status {
            Ok(_) => address.clone(),
            Err(reason) => format!("{address} ({reason})"),
        });
        let non_members = non_members.collect::<Vec<_>>().join(", ");
        let description = format!("{} names {non_members}, where no namenode of this cluster listens", self.origin);
        let members: Vec<&str> = leader.members.iter().map(|member| member.address.as_str()).collect();
        let remedy = match self.origin {
            AddressOrigin::CommandLine => format!("replace it with: --cluster {}", members.join(",")),
            AddressOrigin::Configuration | AddressOrigin::File(_) => {
                format!("replace it with: namenodes = {members:?}")
            }
        };
        let mut finding = HealthFinding::notice(Cause::WrongAddress, description, remedy);
        finding
            .explains
            .push("clients with these addresses find the cluster only while the other ones answer".to_owned());
        findings.push(finding);
    }
}

/// Adds the commands that replace a namenode. `seed` is the address of another member.
fn with_replacement(finding: HealthFinding, node: u64, seed: &str) -> HealthFinding {
    let is_local =
        seed.starts_with("localhost:") || seed.parse().is_ok_and(|seed: tls::NodeAddress| seed.is_loopback());
    finding
        .with_command_kind(
            CommandKind::Join,
            format!("ashlar init NEWDIR --join {seed}{}", if is_local { "" } else { " --listen HOST:PORT" }),
        )
        .with_command(format!("ashlar admin raft remove {node}"))
}
