//! `ashlar admin raft`: the Raft group of the namenodes.

use std::time::{Duration, Instant};

use client::health::{Answer, Facts};
use client::{Admin, Config, MemberStatus};
use serde::Serialize;
use types::NodeId;

use crate::base::exit::Failure;
use crate::base::output::{Align, Output, Table, thousands};

#[derive(Debug, clap::Args)]
pub(crate) struct RaftArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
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

/// How long a new member may take to get the log before `add` stops waiting for it. It goes on without.
const JOINING: Duration = Duration::from_secs(120);
/// Between two looks at it.
const LOOK: Duration = Duration::from_millis(200);

pub(crate) async fn run(config: Config, args: RaftArgs) -> Result<(), Failure> {
    let mut out = Output::stdout();
    match args.command {
        Command::Status { json } => {
            let group = Group::of(&Facts::ask_namenodes(&config).await);
            if json { out.json(&group)? } else { group.print(&mut out)? }
        }
        Command::Transfer { node, json } => {
            let (leader, term) = Admin::unconnected(&known(&config).await).transfer(node.map(NodeId::new)).await?;
            let leader = leader.get();
            if json {
                out.json(&Lead { leader: Some(leader), term })?;
            } else {
                out.line(format!("namenode {leader} leads, term {term}"))?;
            }
        }
        Command::Add { address } => add(&config, &address, &mut out).await?,
        Command::Remove { node } => {
            Admin::unconnected(&known(&config).await).remove_member(NodeId::new(node)).await?;
            out.line(format!("namenode {node} is removed; its directory can be deleted"))?;
            advise_clients(&config, &mut out).await?;
        }
        Command::Snapshot => snapshot(&config, &mut out).await?,
    }
    out.flush()
}

/// The configuration with the addresses of all members, also of those that the file does not list.
async fn known(config: &Config) -> Config {
    let facts = Facts::ask_namenodes(config).await;
    let namenodes = facts.namenodes.into_iter().map(|answer| answer.address).collect();
    Config { namenodes, ..config.clone() }
}

/// Clients find the cluster through the addresses in their configuration alone.
async fn advise_clients(config: &Config, out: &mut Output) -> Result<(), Failure> {
    let facts = Facts::ask_namenodes(config).await;
    let Some(leader) = facts.leader() else { return Ok(()) };
    let mut members: Vec<&str> = leader.members.iter().map(|member| member.address.as_str()).collect();
    members.sort_unstable();
    let mut configured: Vec<&str> = config.namenodes.iter().map(String::as_str).collect();
    configured.sort_unstable();
    if configured == members || members.contains(&"") {
        return Ok(());
    }
    out.line(format!("set this in the client.toml of every client: namenodes = {members:?}"))
}

async fn add(config: &Config, address: &str, out: &mut Output) -> Result<(), Failure> {
    let node = Admin::unconnected(&known(config).await).add_member(address).await?.get();
    out.line(format!("namenode {node} at {address} is receiving the log"))?;
    out.flush()?;
    let start = Instant::now();
    while start.elapsed() < JOINING {
        let facts = Facts::ask_namenodes(config).await;
        let members = facts.leader().map_or(&[][..], |leader| &leader.members);
        if members.iter().any(|member| member.node.get() == node && member.voter) {
            out.line(format!("namenode {node} votes"))?;
            return advise_clients(config, out).await;
        }
        tokio::time::sleep(LOOK).await;
    }
    Err(Failure::Failed(format!(
        "namenode {node} is not a voter after {JOINING:?}; it becomes one when it has caught up: see \
         ashlar admin raft status"
    )))
}

async fn snapshot(config: &Config, out: &mut Output) -> Result<(), Failure> {
    let config = known(config).await;
    let mut failed = Vec::new();
    for address in &config.namenodes {
        match Admin::unconnected(&config).snapshot_member(address).await {
            Ok(index) => out.line(format!("{address}: the state is on disk up to log index {index}"))?,
            Err(error) => failed.push(error.to_string()),
        }
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(Failure::Failed(failed.join("; "))),
    }
}

/// The keys of all of these are an interface.
#[derive(Debug, Serialize)]
struct Lead {
    leader: Option<u64>,
    term: u64,
}

#[derive(Debug, Serialize)]
struct Group {
    #[serde(flatten)]
    lead: Lead,
    #[serde(skip)]
    claimed_leader: Option<u64>,
    members: Vec<Line>,
}

#[derive(Debug, Serialize)]
struct Line {
    node: Option<u64>,
    address: String,
    leads: bool,
    voter: bool,
    stalled: bool,
    /// Entries that it lacks; told by the leader.
    lag: Option<u64>,
    term: Option<u64>,
    commit: Option<u64>,
    applied: Option<u64>,
    last_index: Option<u64>,
    matched: Option<u64>,
    error: Option<String>,
}

impl Group {
    fn of(facts: &Facts) -> Self {
        let leader = facts.leader();
        let lead =
            Lead { leader: leader.map(|leader| leader.node.get()), term: leader.map_or(0, |leader| leader.term) };
        let mut members: Vec<Line> =
            facts.namenodes.iter().map(|answer| Line::of(answer, leader, facts.state())).collect();
        members.sort_by_key(|line| (line.node.is_none(), line.node));
        Self { lead, claimed_leader: facts.claimed_leader().map(|leader| leader.node.get()), members }
    }

    fn print(&self, out: &mut Output) -> Result<(), Failure> {
        use Align::{Left, Right};
        match (self.lead.leader, self.claimed_leader) {
            (Some(_), _) => {}
            (None, Some(node)) => {
                out.line(format!("namenode {node} reports that it leads, but no majority confirms it"))?
            }
            (None, None) => out.line("no namenode leads: a majority of the voters must run")?,
        }
        let mut table = Table::new(&[Right, Left, Left, Right, Right, Right, Right, Right]);
        table.row(["NODE", "ADDRESS", "ROLE", "TERM", "COMMIT", "APPLIED", "LAST", "MATCHED"]);
        for member in &self.members {
            let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), thousands);
            let role = match (&member.error, member.node == self.claimed_leader) {
                (Some(_), _) => "unreachable",
                (None, true) => "leader",
                (None, false) if member.stalled => "stalled",
                (None, false) if !member.voter => "learner",
                (None, false) => "follower",
            };
            table.row([
                number(member.node),
                member.address.clone(),
                role.to_owned(),
                number(member.term),
                number(member.commit),
                number(member.applied),
                number(member.last_index),
                number(member.matched),
            ]);
        }
        table.print(out)
    }
}

impl Line {
    /// Without a leader, `state` is of the member that knows most.
    fn of(answer: &Answer, leader: Option<&MemberStatus>, state: Option<&MemberStatus>) -> Self {
        let known = state.map_or(&[][..], |state| &state.members).iter();
        let known = known.clone().find(|member| member.address == answer.address);
        let status = answer.status.as_ref().ok();
        let node = status.map(|status| status.node).or(known.map(|member| member.node));
        Self {
            node: node.map(NodeId::get),
            address: answer.address.clone(),
            leads: node.is_some() && node == leader.map(|leader| leader.node),
            voter: known.is_some_and(|member| member.voter),
            stalled: status.is_some_and(|status| status.stalled),
            lag: known.zip(leader).map(|(member, leader)| leader.last_index.saturating_sub(member.matched)),
            term: status.map(|status| status.term),
            commit: status.map(|status| status.commit),
            applied: status.map(|status| status.applied),
            last_index: status.map(|status| status.last_index),
            matched: known.filter(|_| leader.is_some()).map(|member| member.matched),
            error: answer.status.as_ref().err().cloned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::health::sample::healthy;

    #[test]
    fn a_silent_member_is_listed_with_what_the_leader_knows_of_it() {
        let mut facts = healthy();
        let group = Group::of(&facts);
        assert!(group.lead.leader.is_some());
        assert_eq!(group.members.iter().filter(|member| member.leads).count(), 1);
        let silent = facts
            .namenodes
            .iter()
            .position(|answer| answer.status.as_ref().is_ok_and(|status| Some(status.node.get()) != group.lead.leader));
        facts.namenodes[silent.expect("a follower")].status = Err("silent".to_owned());
        let group = Group::of(&facts);
        let line = group.members.iter().find(|member| member.error.is_some()).expect("listed");
        assert_eq!((line.leads, line.applied), (false, None));
    }
}
