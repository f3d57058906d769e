//! `ashlar admin rewind-time`: sets the time of the cluster back to its clocks.

use client::Config;

use super::admin;
use crate::base::confirm::confirm;
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The time of a cluster never runs backwards by itself. After most clocks were ahead together, it stands still until \
                  they catch up. Correct the clocks first; this command then sets the time to theirs."
)]
pub(crate) struct RewindTimeArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn run(config: Config, args: RewindTimeArgs) -> Result<(), CliError> {
    if !args.yes {
        confirm(
            "this ends all invitations, and the logins that began while the time was ahead",
            "nothing was changed",
        )?;
    }
    let difference = admin(&config).rewind_time().await?;
    let mut out = CommandOutput::stdout();
    if difference.is_zero() {
        out.line("the time of the cluster is not ahead; nothing was changed")?;
    } else {
        out.line(format!("the time of the cluster was set back by {}", humantime::format_duration(difference)))?;
        out.line("files that changed meanwhile keep their dates, and objects their retentions")?;
    }
    out.flush()
}
