//! `ashlar admin expel`: a node that is not to be trusted any more.

use client::{Admin, Config};

use crate::exit::Failure;
use crate::output::Output;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "For a node that was stolen or broken into: its key opens no connection to a namenode from then on. The keys of \
block tokens that it has open nothing on other datanodes. To retire a node that works, use `ashlar admin decommission`, \
which also copies what only that node has."
)]
pub(crate) struct ExpelArgs {
    /// Name of the node as in its invitation, or number of its datanode as `admin report` shows it
    node: String,
    /// Also if it has the only replicas of some blocks, which are lost then
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(config: Config, args: ExpelArgs) -> Result<(), Failure> {
    let expelled = Admin::unconnected(&config).expel_node(&args.node, args.force).await?;
    let name = &expelled.name;
    let mut out = Output::stdout();
    match expelled.datanode.map(client::NodeId::get) {
        None => out.line(format!("{name} is expelled; it had stored nothing"))?,
        Some(datanode) => {
            out.line(format!("{name} is expelled; its blocks are copied from other replicas"))?;
            out.line("wait until they are, and remove it from the lists:")?;
            out.line(format!("  ashlar admin decommission {datanode} && ashlar admin forget {datanode}"))?;
        }
    }
    out.flush()
}
