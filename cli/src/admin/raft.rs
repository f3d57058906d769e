//! `ashlar admin raft`: the Raft group of the namenodes.

use std::time::{Duration, Instant};

use client::health::{Answer, Facts};
use client::{Admin, Config, MemberStatus};
use serde::Serialize;
use types::NodeId;

use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table, thousands};

#[derive(Debug, clap::Args)]
pub(crate) struct RaftArgs {
    #[command(subcommand)]
    command: RaftCommand,
}

#[derive(Debug, clap::Subcommand)]
enum RaftCommand {
    /// Show the leader and the log position of each member
    Status {
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Transfer leadership to another namenode
    Transfer {
        /// ID of the new leader; by default the most up-to-date namenode
        node: Option<u64>,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Add a running namenode that was created with `ashlar init --join`, and wait until it is a voter
    Add {
        /// Address of the namenode
        #[arg(value_name = "HOST:PORT")]
        address: String,
    },
    /// Remove a namenode permanently; its ID is not reused
    Remove {
        /// ID of the namenode
        node: u64,
    },
    /// Flush the state of every namenode to disk and compact its Raft log
    Snapshot,
}

/// How long `add` waits for a new member to catch up. The member keeps catching up afterwards.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval at which `add` polls the new member's status.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn run(config: Config, args: RaftArgs) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    match args.command {
        RaftCommand::Status { json } => {
            let group = RaftGroupJson::new(&Facts::ask_namenodes(&config).await);
            if json { out.json(&group)? } else { group.print(&mut out)? }
        }
        RaftCommand::Transfer { node, json } => {
            let (leader, term) =
                Admin::unconnected(&with_all_members(&config).await).transfer(node.map(NodeId::new)).await?;
            let leader = leader.get();
            if json {
                out.json(&LeadershipJson { leader: Some(leader), term })?;
            } else {
                out.line(format!("namenode {leader} leads, term {term}"))?;
            }
        }
        RaftCommand::Add { address } => add(&config, &address, &mut out).await?,
        RaftCommand::Remove { node } => {
            Admin::unconnected(&with_all_members(&config).await).remove_member(NodeId::new(node)).await?;
            out.line(format!("namenode {node} is removed; its directory can be deleted"))?;
            advise_clients(&config, &mut out).await?;
        }
        RaftCommand::Snapshot => snapshot(&config, &mut out).await?,
    }
    out.flush()
}

/// Returns the configuration with the addresses of all members, including those that it does not list.
async fn with_all_members(config: &Config) -> Config {
    let facts = Facts::ask_namenodes(config).await;
    let namenodes = facts.namenodes.into_iter().map(|reply| reply.address).collect();
    Config { namenodes, ..config.clone() }
}

/// Prints the member addresses if they differ from the configured ones, which are a client's only way to find the
/// cluster.
async fn advise_clients(config: &Config, out: &mut CommandOutput) -> Result<(), CliError> {
    let facts = Facts::ask_namenodes(config).await;
    let Some(leader) = facts.leader() else { return Ok(()) };
    let mut members: Vec<&str> = leader.members.iter().map(|member| member.address.as_str()).collect();
    members.sort_unstable();
    let mut configured_addresses: Vec<&str> = config.namenodes.iter().map(String::as_str).collect();
    configured_addresses.sort_unstable();
    if configured_addresses == members || members.contains(&"") {
        return Ok(());
    }
    out.line(format!("set this in the client.toml of every client: namenodes = {members:?}"))
}

async fn add(config: &Config, address: &str, out: &mut CommandOutput) -> Result<(), CliError> {
    let node = Admin::unconnected(&with_all_members(config).await).add_member(address).await?.get();
    out.line(format!("namenode {node} at {address} is receiving the log"))?;
    out.flush()?;
    let start = Instant::now();
    while start.elapsed() < JOIN_TIMEOUT {
        let facts = Facts::ask_namenodes(config).await;
        let members = facts.leader().map_or(&[][..], |leader| &leader.members);
        if members.iter().any(|member| member.node.get() == node && member.voter) {
            out.line(format!("namenode {node} votes"))?;
            return advise_clients(config, out).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(CliError::Failed(format!(
        "namenode {node} is not a voter after {JOIN_TIMEOUT:?}; it becomes one when it has caught up: see \
         ashlar admin raft status"
    )))
}

async fn snapshot(config: &Config, out: &mut CommandOutput) -> Result<(), CliError> {
    let config = with_all_members(config).await;
    let mut errors = Vec::new();
    for address in &config.namenodes {
        match Admin::unconnected(&config).snapshot_member(address).await {
            Ok(index) => out.line(format!("{address}: the state is on disk up to log index {index}"))?,
            Err(error) => errors.push(error.to_string()),
        }
    }
    match errors.is_empty() {
        true => Ok(()),
        false => Err(CliError::Failed(errors.join("; "))),
    }
}

/// The leader and its term in the `--json` output. The keys of this and the following types are a stable interface.
#[derive(Debug, Serialize)]
struct LeadershipJson {
    leader: Option<u64>,
    term: u64,
}

#[derive(Debug, Serialize)]
struct RaftGroupJson {
    #[serde(flatten)]
    leadership: LeadershipJson,
    #[serde(skip)]
    claimed_leader: Option<u64>,
    members: Vec<RaftMemberJson>,
}

#[derive(Debug, Serialize)]
struct RaftMemberJson {
    node: Option<u64>,
    address: String,
    leads: bool,
    voter: bool,
    stalled: bool,
    /// The number of log entries that the member is behind, according to the leader.
    lag: Option<u64>,
    term: Option<u64>,
    commit: Option<u64>,
    applied: Option<u64>,
    last_index: Option<u64>,
    matched: Option<u64>,
    error: Option<String>,
}

impl RaftGroupJson {
    fn new(facts: &Facts) -> Self {
        let leader = facts.leader();
        let leadership = LeadershipJson {
            leader: leader.map(|leader| leader.node.get()),
            term: leader.map_or(0, |leader| leader.term),
        };
        let mut members: Vec<RaftMemberJson> =
            facts.namenodes.iter().map(|reply| RaftMemberJson::new(reply, leader, facts.state())).collect();
        members.sort_by_key(|member| (member.node.is_none(), member.node));
        Self { leadership, claimed_leader: facts.claimed_leader().map(|leader| leader.node.get()), members }
    }

    fn print(&self, out: &mut CommandOutput) -> Result<(), CliError> {
        use Align::{Left, Right};
        match (self.leadership.leader, self.claimed_leader) {
            (Some(_), _) => {}
            (None, Some(node)) => {
                out.line(format!("namenode {node} reports that it leads, but no majority confirms it"))?
            }
            (None, None) => out.line("no namenode leads: a majority of the voters must be running")?,
        }
        let mut table = Table::new(&[Right, Left, Left, Right, Right, Right, Right, Right]);
        table.row(["NODE", "ADDRESS", "ROLE", "TERM", "COMMIT", "APPLIED", "LAST", "MATCHED"]);
        for member in &self.members {
            let format_cell = |value: Option<u64>| value.map_or_else(|| "-".to_owned(), thousands);
            let role = match (&member.error, member.node == self.claimed_leader) {
                (Some(_), _) => "unreachable",
                (None, true) => "leader",
                (None, false) if member.stalled => "stalled",
                (None, false) if !member.voter => "learner",
                (None, false) => "follower",
            };
            table.row([
                format_cell(member.node),
                member.address.clone(),
                role.to_owned(),
                format_cell(member.term),
                format_cell(member.commit),
                format_cell(member.applied),
                format_cell(member.last_index),
                format_cell(member.matched),
            ]);
        }
        table.print(out)
    }
}

impl RaftMemberJson {
    /// Describes one member. `state` is the status of the leader, or of the most up-to-date member if there is no
    /// leader.
    fn new(reply: &Answer, leader: Option<&MemberStatus>, state: Option<&MemberStatus>) -> Self {
        let membership = state.map_or(&[][..], |state| &state.members).iter();
        let membership = membership.clone().find(|member| member.address == reply.address);
        let status = reply.status.as_ref().ok();
        let node = status.map(|status| status.node).or(membership.map(|member| member.node));
        Self {
            node: node.map(NodeId::get),
            address: reply.address.clone(),
            leads: node.is_some() && node == leader.map(|leader| leader.node),
            voter: membership.is_some_and(|member| member.voter),
            stalled: status.is_some_and(|status| status.stalled),
            lag: membership.zip(leader).map(|(member, leader)| leader.last_index.saturating_sub(member.matched)),
            term: status.map(|status| status.term),
            commit: status.map(|status| status.commit),
            applied: status.map(|status| status.applied),
            last_index: status.map(|status| status.last_index),
            matched: membership.filter(|_| leader.is_some()).map(|member| member.matched),
            error: reply.status.as_ref().err().cloned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::health::sample::healthy;

    #[test]
    fn unreachable_member_is_still_listed() {
        let mut facts = healthy();
        let group = RaftGroupJson::new(&facts);
        assert!(group.leadership.leader.is_some());
        assert_eq!(group.members.iter().filter(|member| member.leads).count(), 1);
        let follower = facts.namenodes.iter().position(|reply| {
            reply.status.as_ref().is_ok_and(|status| Some(status.node.get()) != group.leadership.leader)
        });
        facts.namenodes[follower.expect("a follower")].status = Err("silent".to_owned());
        let group = RaftGroupJson::new(&facts);
        let member =
            group.members.iter().find(|member| member.error.is_some()).expect("the unreachable member is listed");
        assert_eq!((member.leads, member.applied), (false, None));
    }
}
