//! `ashlar admin safemode`: nothing is changed until an operator says so.

use client::Config;
use client::health::{Facts, leader_first};
use serde::Serialize;

use super::admin;
use crate::base::exit::Failure;
use crate::base::output::{Output, rfc3339};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "In safe mode the cluster is read-only: changes are rejected, no replica is copied or deleted, sessions do not expire, and \
                  the trash is not emptied. Safe mode persists across leader changes and restarts."
)]
pub(crate) struct SafemodeArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Make the cluster read-only
    Enter,
    /// Make the cluster writable again
    Leave,
    /// Show whether the cluster is in safe mode
    Get {
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
}

/// The keys are an interface.
#[derive(Debug, Serialize)]
struct Shown {
    safe_mode: bool,
    since: Option<String>,
    by: Option<String>,
}

/// As the policy is called.
const NAME: &str = "safe_mode";

pub(crate) async fn run(config: Config, args: SafemodeArgs) -> Result<(), Failure> {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    let admin = admin(&leader_first(&config, leader));
    let mut out = Output::stdout();
    match args.command {
        Command::Enter => admin.set_policy(NAME, Some(1)).await?,
        Command::Leave => admin.set_policy(NAME, None).await?,
        Command::Get { .. } => {}
    }
    let policies = admin.policies().await?;
    let on = policies.iter().any(|policy| policy.name == NAME && policy.set.is_some_and(|on| on != 0));
    let facts = Facts::ask_namenodes(&config).await;
    let begun = facts.state().and_then(|member| member.safe_mode.as_ref()).filter(|_| on);
    if matches!(args.command, Command::Get { json: true }) {
        let since = begun.and_then(|begun| begun.since).map(rfc3339);
        out.json(&Shown { safe_mode: on, since, by: begun.and_then(|begun| begun.by.clone()) })?;
        return out.flush();
    }
    out.line(match begun {
        Some(safe_mode) => format!("{safe_mode}: nothing is changed"),
        // Whoever was asked last may not have heard of it yet.
        None if on => "safe mode is on: nothing is changed".to_owned(),
        _ => "safe mode is off".to_owned(),
    })?;
    out.flush()
}
