//! `ashlar admin upgrade`: shows and raises the cluster level.

use client::{Config, NodeLevel, UpgradeStatus};
use serde::Serialize;

use super::admin;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Until an upgrade is finalized, the cluster keeps the formats and commands of its current level, and any node can be \
                  rolled back. Finalize when all nodes run the new version and you no longer need to roll back."
)]
pub(crate) struct UpgradeArgs {
    #[command(subcommand)]
    command: UpgradeCommand,
}

#[derive(Debug, clap::Subcommand)]
enum UpgradeCommand {
    /// Show the cluster level and the version of each node
    Status {
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Raise the cluster level to that of the new version; nodes cannot be downgraded afterwards
    Finalize,
}

pub(crate) async fn run(config: Config, args: UpgradeArgs) -> Result<(), CliError> {
    let admin = admin(&config);
    let mut out = CommandOutput::stdout();
    match args.command {
        UpgradeCommand::Status { json } => {
            let status = admin.upgrade().await?;
            if json {
                out.json(&UpgradeStatusJson::new(&status))?;
            } else {
                lines(&status).into_iter().try_for_each(|line| out.line(line))?;
            }
        }
        UpgradeCommand::Finalize => {
            let level = admin.finalize_upgrade().await?;
            out.line(format!("the cluster has level {level}"))?;
        }
    }
    out.flush()
}

/// Returns the reminder that `admin status` prints if an upgrade is ready to be finalized. Returns `None` otherwise, or
/// if the query fails.
pub(crate) async fn reminder(config: &Config) -> Option<String> {
    let status = admin(config).upgrade().await.ok().filter(UpgradeStatus::is_ready)?;
    let UpgradeStatus { level, highest, .. } = status;
    Some(format!("level {level}, all nodes support {highest}: ashlar admin upgrade finalize"))
}

fn lines(status: &UpgradeStatus) -> Vec<String> {
    let mut table = Table::new(&[Align::Left; 5]);
    for node in &status.nodes {
        let level = node.level.map_or_else(|| "-".to_owned(), |level| format!("level {level}"));
        let obstacle = node.obstacle.clone().unwrap_or_default();
        table.row([
            role_name(node).to_owned() + " " + &node.node.get().to_string(),
            node.name.clone(),
            level,
            node.version.clone(),
            obstacle,
        ]);
    }
    let UpgradeStatus { level, highest, .. } = status;
    let summary = if level >= highest {
        format!("the cluster has level {level}, the highest that its version supports")
    } else if status.is_ready() {
        format!("the cluster has level {level}, and all nodes support {highest}: ashlar admin upgrade finalize")
    } else {
        format!("the cluster has level {level}; it can have {highest} when all nodes support that")
    };
    let mut lines = vec![summary];
    lines.extend(table.lines());
    lines
}

fn role_name(node: &NodeLevel) -> &'static str {
    if node.is_datanode { "datanode" } else { "namenode" }
}

/// The `--json` output of `upgrade status`. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct UpgradeStatusJson {
    level: u32,
    highest: u32,
    ready: bool,
    nodes: Vec<NodeLevelJson>,
}

#[derive(Debug, Serialize)]
struct NodeLevelJson {
    kind: &'static str,
    node: u64,
    name: String,
    level: Option<u32>,
    version: String,
    obstacle: Option<String>,
}

impl UpgradeStatusJson {
    fn new(status: &UpgradeStatus) -> Self {
        let to_json = |node: &NodeLevel| NodeLevelJson {
            kind: role_name(node),
            node: node.node.get(),
            name: node.name.clone(),
            level: node.level.map(types::ClusterLevel::get),
            version: node.version.clone(),
            obstacle: node.obstacle.clone(),
        };
        Self {
            level: status.level.get(),
            highest: status.highest.get(),
            ready: status.is_ready(),
            nodes: status.nodes.iter().map(to_json).collect(),
        }
    }
}
