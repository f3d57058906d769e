//! `ashlar admin upgrade`: shows and raises the cluster level.

use std::io::IsTerminal as _;

use client::{Admin, Config, NodeLevel, UpgradeStatus};
use serde::Serialize;
use types::reserve;

use super::admin;
use crate::base::confirm::confirm;
use crate::base::exit::{CliError, print_error};
use crate::base::output::{Align, CommandOutput, Table, count};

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
                lines(&status)
                    .into_iter()
                    .chain(reserve_warning(&admin, &status).await)
                    .try_for_each(|line| out.line(line))?;
            }
        }
        UpgradeCommand::Finalize => {
            if let Some(status) = admin.upgrade().await.ok().filter(UpgradeStatus::is_ready)
                && let Some(warning) = reserve_warning(&admin, &status).await
            {
                // Scripts of earlier releases cannot answer a question.
                if std::io::stdin().is_terminal() {
                    confirm(&warning, "the upgrade was not finalized")?;
                } else {
                    print_error(&warning);
                }
            }
            let level = admin.finalize_upgrade().await?;
            out.line(format!("the cluster has level {level}"))?;
        }
    }
    out.flush()
}

/// Returns a warning if the work reserve of the next level would take all the free space of some volumes.
async fn reserve_warning(admin: &Admin, status: &UpgradeStatus) -> Option<String> {
    if !(status.level..=status.highest).contains(&reserve::SINCE) || status.level == reserve::SINCE {
        return None;
    }
    let datanodes = admin.report().await.ok()?;
    let volumes = datanodes.iter().flat_map(|datanode| &datanode.storages).filter(|volume| !volume.failed);
    let closing = volumes.filter(|volume| is_closed_by_reserve(volume.used.get(), volume.free.get())).count();
    let volumes = count(closing as u64, "volume", "volumes");
    (closing > 0).then(|| {
        format!("after finalize, the work reserve leaves no room for new files on {volumes}; free some space or add disks first")
    })
}

fn is_closed_by_reserve(used: u64, free: u64) -> bool {
    free > 0 && free <= reserve::work_reserve(used.saturating_add(free))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_volumes_that_lose_their_last_room_are_reported() {
        let is_closed = |free_mib: u64| is_closed_by_reserve(100 << 30, free_mib << 20);
        assert_eq!([0, 1, 1024, 1025].map(is_closed), [false, true, true, false]);
    }
}
