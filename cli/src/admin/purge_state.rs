//! `ashlar admin purge-state`: erases replaced and deleted metadata from the disks of the namenodes.

use std::time::Duration;

use client::Config;

use super::admin;
use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, count};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Namenodes keep old values in their files for a while, such as destroyed keys and the plaintext of small files that \
                  were encrypted since. All namenodes must be running; they serve requests meanwhile."
)]
pub(crate) struct PurgeStateArgs {
    /// Maximum time to wait, such as 90s or 10min
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = types::duration::parse)]
    timeout: Duration,
}

pub(crate) async fn run(config: Config, args: PurgeStateArgs) -> Result<(), CliError> {
    let namenodes = admin(&config).purge_state(args.timeout).await?;
    let mut out = CommandOutput::stdout();
    let namenodes = count(namenodes.len() as u64, "namenode", "namenodes");
    out.line(format!("purged {namenodes}; earlier backups and freed sectors may still contain old values"))?;
    out.flush()
}
