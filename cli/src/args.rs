//! The top-level command-line parser.

use clap::{Parser, Subcommand};

use crate::{admin, csi, csi_mounts, fs, import, login, manual, mirror, mount, nbd, object};
#[cfg(feature = "servers")]
use crate::{bench, cluster::args::ClusterArgs, init, serve};

#[cfg(feature = "servers")]
const EXAMPLES: &str = "\
Try it:
  ashlar quickstart --dir /tmp/ashlar        a whole cluster on this machine
  export ASHLAR_CONFIG=/tmp/ashlar/client.toml
  ashlar fs put -r ./photos /photos          store a directory
  ashlar fs ls -l /photos
  ashlar admin status";
#[cfg(not(feature = "servers"))]
const EXAMPLES: &str = "This build has the client commands only. Servers, `init` and `bench` need a full build.";

const EXIT_CODES: &str = "Exit codes: 0 done, 1 failed, 2 wrong usage or configuration, 3 the cluster is not healthy.";

/// Ashlar, a distributed file and object store.
#[derive(Debug, Parser)]
#[command(name = "ashlar", version, after_help = format!("{EXAMPLES}\n\n{EXIT_CODES}"), max_term_width = 110)]
pub(crate) struct CliArgs {
    #[command(subcommand)]
    pub(crate) command: CliCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CliCommand {
    /// Run a whole cluster in one process, on this machine
    #[cfg(feature = "servers")]
    Quickstart(serve::quickstart::QuickstartArgs),
    /// Run an S3 store on this machine, with keys and buckets from variables, as in a container of MinIO
    #[cfg(feature = "servers")]
    Server(serve::server::SingleServerArgs),
    /// Create the configuration files and directories of a cluster whose nodes run as separate processes
    #[cfg(feature = "servers")]
    Init(init::command::InitArgs),
    /// Prepare the volume of a node before each start, in a container
    #[cfg(feature = "servers")]
    Prepare(init::prepare::PrepareArgs),
    /// Run a namenode
    #[cfg(feature = "servers")]
    Namenode(serve::ServerArgs),
    /// Run a datanode
    #[cfg(feature = "servers")]
    Datanode(serve::datanode::DatanodeArgs),
    /// Restore a namenode from a metadata backup after all namenodes are lost
    #[cfg(feature = "servers")]
    Restore(serve::restore::RestoreArgs),
    /// Run an S3 gateway
    #[cfg(feature = "servers")]
    S3(serve::ServerArgs),
    /// Run an HDFS gateway, for hdfs:// and WebHDFS
    #[cfg(feature = "servers")]
    Hdfs(serve::ServerArgs),
    /// Mount a directory of the cluster on this machine
    Mount(mount::MountArgs),
    /// Serve files as block devices over NBD
    Nbd(nbd::NbdArgs),
    /// Run a CSI driver, which provides volumes to Kubernetes
    Csi(csi::CsiArgs),
    /// Run the mounts of a node for the CSI driver
    CsiMounts(csi_mounts::CsiMountsArgs),
    /// Sign in to the cluster through its identity provider
    Login(login::LoginArgs),
    /// End the login of this user on this machine
    Logout(login::LogoutArgs),
    /// Show the user as whom the cluster sees this client
    Whoami(login::WhoamiArgs),
    /// Print credentials of the logged-in user for S3 and Hadoop clients
    Credentials(login::CredentialsArgs),
    /// Manage files and directories
    Fs(fs::FsArgs),
    /// Manage buckets and objects
    Object(object::ObjectArgs),
    /// Keep a copy of a directory in another cluster
    Mirror(mirror::MirrorArgs),
    /// Copy the accounts, buckets and versions of another store into the cluster
    Import(import::ImportArgs),
    /// Administer the cluster
    Admin(admin::AdminArgs),
    /// Run benchmarks of this machine and the cluster
    #[cfg(feature = "servers")]
    Bench(BenchCommand),
    /// Print a shell completion script
    Completions(manual::CompletionsArgs),
    /// Generate the manual pages
    Man(manual::ManArgs),
}

#[cfg(feature = "servers")]
#[derive(Debug, clap::Args)]
pub(crate) struct BenchCommand {
    #[command(flatten)]
    pub(crate) bench: bench::BenchArgs,
    /// Print one JSON object per line
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[cfg(feature = "servers")]
#[cfg(test)]
mod tests;
