//! `ashlar csi`: a driver for the Container Storage Interface.

use std::io;
use std::path::{Path, PathBuf};

use client::Client;
use csi_driver::{ControllerService, NodePaths, NodeService};
use fuse_mount::Keeper;

use crate::base::exit::CliError;
use crate::base::logging::{self, LogFormat};
use crate::base::readiness;
use crate::base::stop::ShutdownSignal;
use crate::cluster::args::ClusterArgs;
use crate::cluster::remote::{self, RemotePath};
use crate::cluster::session;

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("services").args(["controller", "node_id"]).multiple(true).required(true)))]
pub(crate) struct CsiArgs {
    /// Unix socket to listen on
    #[arg(long, value_name = "SOCKET")]
    endpoint: PathBuf,
    /// Name of the driver
    #[arg(long, default_value = "csi.ashlar", value_parser = driver_name)]
    name: String,
    /// Run the controller service, with its volumes below this directory of the cluster; requires the superuser
    #[arg(long, value_name = "PATH", value_parser = remote::argument())]
    controller: Option<RemotePath>,
    /// Run the node service, for the node of this name; requires root
    #[arg(long, value_name = "NAME", requires = "volumes")]
    node_id: Option<String>,
    /// Local directory on which `ashlar csi-mounts` mounts PATH/volumes
    #[arg(long, value_name = "DIR", requires = "node_id")]
    volumes: Option<PathBuf>,
    /// Log level: error, warn, info, debug, trace, or levels by module [default: RUST_LOG, or info]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

fn driver_name(text: &str) -> Result<String, &'static str> {
    let is_alphanumeric = |letter: char| letter.is_ascii_alphanumeric();
    let has_valid_letters = text.chars().all(|letter| is_alphanumeric(letter) || letter == '-' || letter == '.');
    if has_valid_letters && text.len() <= 63 && text.starts_with(is_alphanumeric) && text.ends_with(is_alphanumeric) {
        Ok(text.to_owned())
    } else {
        Err("write a domain name of at most 63 characters")
    }
}

pub(crate) async fn run(args: CsiArgs) -> Result<(), CliError> {
    logging::to_stderr(logging::filter(args.log_level.as_deref(), None, "info")?, LogFormat::Auto);
    let mut stop = ShutdownSignal::listen()?;
    let client = match args.controller {
        Some(_) => Some(stop.run_startup(args.cluster.connect()).await?),
        None => None,
    };
    let served = tokio::select! {
        served = serve(args, client.clone()) => served,
        _ = stop.recv() => Ok(()),
    };
    if let Some(client) = client {
        session::close(&client).await;
    }
    served
}

async fn serve(args: CsiArgs, client: Option<Client>) -> Result<(), CliError> {
    let controller = match client.zip(args.controller) {
        Some((client, root)) => Some(
            ControllerService::open(client, root.path)
                .await
                .map_err(|status| CliError::Failed(status.message().to_owned()))?,
        ),
        None => None,
    };
    let paths = NodePaths::beside(&args.endpoint);
    // The keeper is optional. It can fail to start, for example, if its path is too long for a socket address.
    if args.node_id.is_some()
        && let Err(error) = start_keeper(&paths.keeper()).await
    {
        tracing::warn!(socket = %paths.keeper().display(), %error, "volumes will not survive a restart of their mount");
    }
    let node = args.node_id.zip(args.volumes);
    let node = node.map(|(node_id, volumes)| NodeService::new(node_id, volumes, paths));
    let listener =
        csi_driver::listen_privately(&args.endpoint).await.map_err(|error| CliError::local(&args.endpoint, &error))?;
    readiness::announce("csi", &args.name, args.endpoint.display())?;
    let served = csi_driver::serve(listener, args.name, controller, node).await;
    served.map_err(|error| CliError::Failed(format!("{}: {error}", args.endpoint.display())))
}

async fn start_keeper(socket: &Path) -> io::Result<()> {
    Keeper::start(csi_driver::listen_privately(socket).await?.into_std()?)
}
