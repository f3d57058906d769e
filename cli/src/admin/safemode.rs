//! `ashlar admin safemode`: makes the cluster read-only until an operator leaves safe mode.

use client::Config;
use client::health::{Facts, leader_first};
use serde::Serialize;

use super::admin;
use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, rfc3339};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "In safe mode the cluster is read-only: changes are rejected, no replica is copied or deleted, sessions do not expire, and \
                  the trash is not emptied. Safe mode persists across leader changes and restarts."
)]
pub(crate) struct SafemodeArgs {
    #[command(subcommand)]
    command: SafemodeCommand,
}

#[derive(Debug, clap::Subcommand)]
enum SafemodeCommand {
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

/// The `--json` output of `safemode get`. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct SafeModeJson {
    safe_mode: bool,
    since: Option<String>,
    by: Option<String>,
}

/// The name of the policy that stores the mode.
const POLICY_NAME: &str = "safe_mode";

pub(crate) async fn run(config: Config, args: SafemodeArgs) -> Result<(), CliError> {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    let admin = admin(&leader_first(&config, leader));
    let mut out = CommandOutput::stdout();
    match args.command {
        SafemodeCommand::Enter => admin.set_policy(POLICY_NAME, Some(1)).await?,
        SafemodeCommand::Leave => admin.set_policy(POLICY_NAME, None).await?,
        SafemodeCommand::Get { .. } => {}
    }
    let policies = admin.policies().await?;
    let is_enabled =
        policies.iter().any(|policy| policy.name == POLICY_NAME && policy.set.is_some_and(|value| value != 0));
    let facts = Facts::ask_namenodes(&config).await;
    let details = facts.state().and_then(|member| member.safe_mode.as_ref()).filter(|_| is_enabled);
    if matches!(args.command, SafemodeCommand::Get { json: true }) {
        let since = details.and_then(|details| details.since).map(rfc3339);
        out.json(&SafeModeJson { safe_mode: is_enabled, since, by: details.and_then(|details| details.by.clone()) })?;
        return out.flush();
    }
    out.line(match details {
        Some(safe_mode) => format!("{safe_mode}: nothing is changed"),
        // The member that answered last may not have applied the change yet.
        None if is_enabled => "safe mode is on: nothing is changed".to_owned(),
        _ => "safe mode is off".to_owned(),
    })?;
    out.flush()
}
