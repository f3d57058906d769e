//! `ashlar admin expel`: revokes the key of a node that is no longer trusted.

use client::{Admin, Config};

use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Namenodes reject the key of the node from now on, and other datanodes reject its block tokens. To retire a working node, \
                  use `ashlar admin decommission`, which copies its replicas first."
)]
pub(crate) struct ExpelArgs {
    /// Name of the node in its invitation, or its datanode ID from `admin report`
    node: String,
    /// Expel the node even if it holds the only replicas of some blocks; those blocks are lost
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(config: Config, args: ExpelArgs) -> Result<(), CliError> {
    let expelled_node = Admin::unconnected(&config).expel_node(&args.node, args.force).await?;
    let name = &expelled_node.name;
    let mut out = CommandOutput::stdout();
    match expelled_node.datanode.map(client::NodeId::get) {
        None => out.line(format!("{name} is expelled; it had stored nothing"))?,
        Some(datanode) => {
            out.line(format!("{name} is expelled; its blocks are copied from other replicas"))?;
            out.line("wait until they are, and remove it from the lists:")?;
            out.line(format!("  ashlar admin decommission {datanode} && ashlar admin forget {datanode}"))?;
        }
    }
    out.flush()
}
