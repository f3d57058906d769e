//! `ashlar admin apply`: makes the cluster match a file.

use std::path::PathBuf;

use client::Config;

use super::secrets_key::SecretsKeyArgs;
use super::with_user_name;
use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, count};
use crate::cluster::session;
use crate::provision::{Declaration, Provisioner};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Nothing changes unless the whole file is valid. What the file omits stays as it is, and nothing is deleted."
)]
pub(crate) struct ApplyArgs {
    /// TOML file with the declarations
    #[arg(id = "declarations", value_name = "FILE")]
    file: PathBuf,
    /// Print the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Directory in which buckets are created
    #[arg(long, value_name = "PATH", default_value = s3_gateway::DEFAULT_ROOT)]
    root: String,
    #[command(flatten)]
    secrets_key: SecretsKeyArgs,
    /// Print the changes as a JSON array
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(config: Config, config_file: Option<PathBuf>, args: ApplyArgs) -> Result<(), CliError> {
    let declaration = Declaration::load(&args.file)?;
    session::run(config.clone(), async |client| {
        let sealing_key = match declaration.has_secrets() {
            true => Some(args.secrets_key.load(client, config_file.as_deref()).await?),
            false => None,
        };
        let provisioner = Provisioner::new(client, with_user_name(client.admin(), &config), sealing_key, &args.root)?;
        let changes = provisioner.plan(&declaration).await?;
        let mut out = CommandOutput::stdout();
        for change in &changes {
            if !args.dry_run {
                provisioner.execute(change).await?;
            }
            if !args.json {
                // A closed pipe must not end the command halfway with exit code 0.
                drop(out.line(change.to_string()).and_then(|()| out.flush()));
            }
        }
        let total = count(changes.len() as u64, "change", "changes");
        match (args.json, args.dry_run) {
            (true, _) => out.json(&changes)?,
            _ if changes.is_empty() => out.line("nothing to change")?,
            (false, true) => out.line(format!("would make {total}"))?,
            (false, false) => out.line(format!("made {total}"))?,
        }
        out.flush()
    })
    .await
}
