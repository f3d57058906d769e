//! `ashlar admin upgrade`: the level of the cluster.

use client::{Config, NodeLevel, UpgradeStatus};
use serde::Serialize;

use super::admin;
use crate::base::exit::Failure;
use crate::base::output::{Align, Output, Table};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Until an upgrade is finalized, the cluster keeps the formats and commands of its current level, and any node can be \
                  rolled back. Finalize when all nodes run the new version and you no longer need to roll back."
)]
pub(crate) struct UpgradeArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Show the cluster level and the version of each node
    Status {
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Raise the cluster level to that of the new version; nodes cannot be downgraded afterwards
    Finalize,
}

pub(crate) async fn run(config: Config, args: UpgradeArgs) -> Result<(), Failure> {
    let admin = admin(&config);
    let mut out = Output::stdout();
    match args.command {
        Command::Status { json } => {
            let status = admin.upgrade().await?;
            if json {
                out.json(&Report::of(&status))?;
            } else {
                lines(&status).into_iter().try_for_each(|line| out.line(line))?;
            }
        }
        Command::Finalize => {
            let level = admin.finalize_upgrade().await?;
            out.line(format!("the cluster has level {level}"))?;
        }
    }
    out.flush()
}

/// What `admin status` adds while the last step of an upgrade is left; nothing where the cluster cannot say.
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
            kind(node).to_owned() + " " + &node.node.get().to_string(),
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

fn kind(node: &NodeLevel) -> &'static str {
    if node.is_datanode { "datanode" } else { "namenode" }
}

/// The keys are an interface.
#[derive(Debug, Serialize)]
struct Report {
    level: u32,
    highest: u32,
    ready: bool,
    nodes: Vec<Line>,
}

#[derive(Debug, Serialize)]
struct Line {
    kind: &'static str,
    node: u64,
    name: String,
    level: Option<u32>,
    version: String,
    obstacle: Option<String>,
}

impl Report {
    fn of(status: &UpgradeStatus) -> Self {
        let line = |node: &NodeLevel| Line {
            kind: kind(node),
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
            nodes: status.nodes.iter().map(line).collect(),
        }
    }
}
