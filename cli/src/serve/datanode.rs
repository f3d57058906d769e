//! `ashlar datanode`: runs a datanode, or adds a volume to one.

use std::path::{Path, PathBuf};
use std::time::Duration;

use datanode::{Datanode, DatanodeConfig};
use futures::TryFutureExt as _;
use prometheus_client::registry::Registry;

use super::{ServerArgs, http};
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;
use crate::base::readiness;
use crate::base::stop::ShutdownSignal;
use crate::config::{ConfigFile, addresses};

/// How long a failed datanode may take to shut down gracefully.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(crate) struct DatanodeArgs {
    #[command(flatten)]
    server: ServerArgs,
    #[command(subcommand)]
    command: Option<VolumeCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum VolumeCommand {
    /// Format a directory as a new, empty volume of this datanode, for an added or replaced disk
    Format {
        /// Mount point of the disk
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Take over a disk of a dead datanode, with its replicas
    Adopt {
        /// Mount point of the disk
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}

pub(crate) async fn run(DatanodeArgs { server: args, command }: DatanodeArgs) -> Result<(), CliError> {
    let (file, path) = args.load("datanode")?;
    if let Some(command) = command {
        return add_volume(&file, &path, &command);
    }
    let (cluster, address_list) = file.membership(&path)?;
    let namenodes = addresses(&path, &address_list)?;
    let credentials = file.credentials(&path)?;
    let Some(settings) = file.datanode.clone() else { return Err(file.wrong_role_error(&path, "datanode").into()) };
    let name = match settings.host.as_str() {
        "" => settings.listen.to_string(),
        host => host.to_owned(),
    };

    let start_error = |error: datanode::DatanodeStartError| CliError::Failed(format!("datanode {name}: {error}"));
    let mut registry = Registry::default();
    let mut stop = ShutdownSignal::listen()?;
    let startup = Datanode::start(DatanodeConfig { cluster, namenodes, credentials, settings }, &mut registry)
        .map_err(start_error);
    let server = stop.run_startup(startup).await?;
    let client = client::Config { namenodes: address_list, ..file.client };
    let web = match http::datanode(&file.http, registry, &server, &client).await {
        Ok(web) => web,
        Err(failure) => {
            server.shutdown().await;
            return Err(failure);
        }
    };
    readiness::announce("datanode", &name, server.address())?;
    tokio::select! {
        failure = server.failed() => {
            tracing::error!(%failure, "the datanode failed");
            // The shutdown notifies the namenodes. The timeout keeps a hung disk from blocking the exit.
            tokio::time::timeout(SHUTDOWN_TIMEOUT, server.shutdown()).await.ok();
            return Err(CliError::Failed(format!("datanode {name}: {failure}")));
        }
        reason = stop.recv() => tracing::info!(reason, "stopping"),
    }
    if let Some(web) = web {
        web.close().await;
    }
    server.shutdown().await;
    Ok(())
}

fn add_volume(file: &ConfigFile, config: &Path, command: &VolumeCommand) -> Result<(), CliError> {
    let (VolumeCommand::Format { directory } | VolumeCommand::Adopt { directory }) = command;
    let (cluster, _) = file.membership(config)?;
    let Some(settings) = &file.datanode else { return Err(file.wrong_role_error(config, "datanode").into()) };
    let directory = std::path::absolute(directory).map_err(|error| CliError::local(directory, &error))?;
    let volumes: Vec<_> = settings.volumes.iter().map(|volume| volume.path.clone()).collect();
    let result = match command {
        VolumeCommand::Format { .. } => datanode::format(&directory, cluster).map(|_| "a new, empty volume"),
        VolumeCommand::Adopt { .. } => {
            datanode::adopt(&directory, cluster, &volumes).map(|_| "adopted, with its replicas")
        }
    };
    let result = result.map_err(|error| CliError::Failed(error.to_string()))?;
    let mut out = CommandOutput::stdout();
    out.line(format!("{} is {result}", directory.display()))?;
    if rustix::process::geteuid().is_root() {
        out.line(format!(
            "if the datanode runs as another user, such as ashlar: chown -R ashlar: {}",
            directory.display()
        ))?;
    }
    out.line(match volumes.contains(&directory) {
        true => "restart the datanode to use it".to_owned(),
        false => format!("to use it, add it to `volumes` in {}, and restart the datanode", config.display()),
    })?;
    out.flush()
}
