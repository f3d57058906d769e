//! `ashlar prepare`: gives the volume of a container its identity in the cluster.
//!
//! An empty volume can mean a new node, a lost volume or an unmounted disk. An identity that may own data is never
//! discarded without an operator's decision. A directory is renamed into place only when it is complete, so every step
//! is idempotent.

mod datanode;
mod namenode;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use client::{Config, Credentials};
use tls::NodeAddress;

use crate::base::exit::{self, CliError};
use crate::cluster::args::ClusterArgs;
use crate::config::ConfigEditor;

/// The directory that is being prepared.
const STAGING: &str = "new";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "It needs a configuration with the cluster key. Exit code 3 if the volume is empty and an operator must decide; the message says how."
)]
pub(crate) struct PrepareArgs {
    #[command(subcommand)]
    role: PrepareRole,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Subcommand)]
enum PrepareRole {
    /// Create VOLUME/founder for a new cluster, or VOLUME/replacement for a running one
    Namenode(namenode::NamenodeArgs),
    /// Create VOLUME/node
    Datanode(datanode::PrepareDatanodeArgs),
}

/// The arguments of both roles.
#[derive(Debug, clap::Args)]
struct NodeArgs {
    /// Directory that keeps its content between starts
    volume: PathBuf,
    /// Address at which other nodes reach this one
    #[arg(long, value_name = "HOST:PORT")]
    listen: NodeAddress,
}

/// The configuration of the operator.
struct OperatorAccess {
    file: PathBuf,
    config: Config,
    credentials: Credentials,
}

pub(crate) async fn run(args: PrepareArgs) -> Result<(), CliError> {
    let (config, credentials) = args.cluster.config_and_credentials()?;
    let (file, credentials) = args.cluster.file().zip(credentials).ok_or_else(|| {
        CliError::Usage("the configuration has no keys; name the client.toml of the cluster with --config".to_owned())
    })?;
    // This also lets the process use the old key while the key of the cluster is being replaced.
    args.cluster.client_config()?;
    let operator = OperatorAccess { file, config, credentials };
    match args.role {
        PrepareRole::Namenode(args) => namenode::prepare(&args, &operator).await,
        PrepareRole::Datanode(args) => datanode::prepare(&args, &operator).await,
    }
}

fn needs_operator(message: &str) -> CliError {
    exit::print_error(message);
    CliError::Unhealthy
}

fn exists(path: &Path) -> Result<bool, CliError> {
    path.try_exists().map_err(|error| CliError::local(path, &error))
}

fn ignore_missing(path: &Path, removed: io::Result<()>) -> Result<(), CliError> {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(CliError::local(path, &error)),
        _ => Ok(()),
    }
}

impl NodeArgs {
    /// Removes the staging directory of an interrupted attempt, and returns its path.
    fn clear_staging(&self) -> Result<PathBuf, CliError> {
        let staging = self.volume.join(STAGING);
        ignore_missing(&staging, fs::remove_dir_all(&staging)).map(|()| staging)
    }

    /// Gives the prepared directory its final path, durably.
    fn publish(&self, target: &Path) -> Result<(), CliError> {
        let publish = || {
            let volume = File::open(&self.volume)?;
            rustix::fs::syncfs(&volume)?;
            fs::rename(self.volume.join(STAGING), target)?;
            volume.sync_all()
        };
        publish().map_err(|error| CliError::local(target, &error))
    }
}

impl OperatorAccess {
    /// Opens the configuration of a node, and updates its cluster key to the current one.
    fn edit(&self, node_file: &Path) -> Result<ConfigEditor, CliError> {
        let mut editor = ConfigEditor::open(node_file)?;
        if editor.file.cluster != ConfigEditor::open(&self.file)?.file.cluster {
            let files = format!("{} and {}", node_file.display(), self.file.display());
            return Err(CliError::Failed(format!(
                "{files} belong to different clusters; attach this cluster's volume"
            )));
        }
        editor.set(&[], "cluster_key", self.credentials.cluster_key.to_string());
        Ok(editor)
    }
}
