//! The command line.

use clap::{Parser, Subcommand};

use crate::cluster::args::ClusterArgs;
use crate::{admin, bench, fs, init, manual, mount, object, serve};

const EXAMPLES: &str = "\
Try it:
  ashlar quickstart --dir /tmp/ashlar        a whole cluster on this machine
  export ASHLAR_CONFIG=/tmp/ashlar/client.toml
  ashlar fs put -r ./photos /photos          store a directory
  ashlar fs ls -l /photos
  ashlar admin status

Exit codes: 0 done, 1 failed, 2 wrong usage or configuration, 3 the cluster is not healthy.";

/// Ashlar, a distributed file and object store.
#[derive(Debug, Parser)]
#[command(name = "ashlar", version, after_help = EXAMPLES, max_term_width = 110)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a whole cluster in one process, on this machine
    Quickstart(serve::quickstart::QuickstartArgs),
    /// Create the configuration files and directories of a cluster whose nodes run as separate processes
    Init(init::command::InitArgs),
    /// Run a namenode
    Namenode(serve::ServerArgs),
    /// Run a datanode
    Datanode(serve::datanode::DatanodeArgs),
    /// Restore a namenode from a metadata backup after all namenodes are lost
    Restore(serve::restore::RestoreArgs),
    /// Run an S3 gateway
    S3(serve::ServerArgs),
    /// Mount a directory of the cluster on this machine
    Mount(mount::MountArgs),
    /// Manage files and directories
    Fs(fs::FsArgs),
    /// Manage buckets and objects
    Object(object::ObjectArgs),
    /// Administer the cluster
    Admin(admin::AdminArgs),
    /// Run benchmarks of this machine and the cluster
    Bench(BenchCommand),
    /// Print a shell completion script
    Completions(manual::CompletionsArgs),
    /// Generate the manual pages
    Man(manual::ManArgs),
}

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

#[cfg(test)]
mod tests;
