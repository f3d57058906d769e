//! `ashlar fs df`: shows the capacity and usage of the cluster.

use client::Config;
use client::health::Assessment;
use serde::Serialize;
use types::ByteSize;

use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "All sizes include replicas, except WRITABLE: the total length of the new files that still fit. REMOVED is the part of USED that \
                  was deleted or overwritten."
)]
pub(crate) struct DfArgs {
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

/// The space of the cluster in bytes. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct ClusterSpace {
    capacity: u64,
    used: u64,
    snapshots: u64,
    removed: u64,
    free: u64,
    writable: u64,
}

impl ClusterSpace {
    /// Summarizes the space of the cluster. Returns `None` if any figure is unknown, because reporting zero would
    /// mislead.
    fn new(cluster: &Assessment) -> Option<Self> {
        let space = cluster.overview().space?;
        let removed = cluster.removed.unwrap_or_default();
        let unused = [removed.trash, removed.deleted, removed.in_stripes, removed.overwritten];
        Some(Self {
            capacity: space.capacity,
            used: space.used,
            snapshots: cluster.snapshots.as_ref()?.space.get(),
            removed: unused.into_iter().map(ByteSize::get).fold(0, u64::saturating_add),
            free: space.free,
            writable: cluster.writable.as_ref()?.free.get(),
        })
    }

    fn table(&self, sizes: SizeFormat, heading: bool) -> Table {
        let mut table = Table::new(&[Align::Right; 6]);
        if heading {
            table.row(["CAPACITY", "USED", "SNAPSHOTS", "REMOVED", "FREE", "WRITABLE"]);
        }
        let Self { capacity, used, snapshots, removed, free, writable } = *self;
        table.row([capacity, used, snapshots, removed, free, writable].map(|bytes| sizes.show(bytes)));
        table
    }
}

pub(crate) async fn run(config: &Config, args: DfArgs) -> Result<(), CliError> {
    let unknown = || CliError::Failed("the leader did not report the space; run `ashlar admin doctor`".to_owned());
    let space = ClusterSpace::new(&Assessment::ask(config).await).ok_or_else(unknown)?;
    let mut out = CommandOutput::stdout();
    if args.json {
        out.json(&space)?;
    } else {
        space.table(SizeFormat::exact(args.bytes), out.is_terminal()).print(&mut out)?;
    }
    out.flush()
}
