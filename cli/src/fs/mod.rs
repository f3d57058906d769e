//! `ashlar fs`: file and directory commands that follow the conventions of coreutils and `hdfs dfs`.

mod acl;
mod append;
mod cat;
mod chmod;
mod chown;
mod cp;
mod df;
mod du;
mod encrypt;
mod feed;
mod get;
mod ln;
mod ls;
mod mkdir;
mod mv;
mod object;
mod put;
mod quota;
mod recover;
mod rm;
mod setclass;
mod setrep;
mod snapshot;
mod stat;
mod touch;
pub(crate) mod trash;
mod truncate;
mod ttl;
mod walk;
mod watch;
mod xattr;

use crate::base::exit::CliError;
use crate::cluster::args::ClusterArgs;
use crate::cluster::session;

const PATTERNS: &str = "\
Paths in the cluster start with a slash. They may contain the patterns * ? [a-z] {one,two}; quote them so that the shell \
    does not expand them. Unlike in a shell, * also matches names that start with a dot.";

#[derive(Debug, clap::Args)]
pub(crate) struct FsArgs {
    #[command(subcommand)]
    command: FsCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Subcommand)]
#[command(after_help = PATTERNS)]
enum FsCommand {
    /// List directories
    Ls(ls::LsArgs),
    /// Print files
    Cat(cat::CatArgs),
    /// Copy local files and directories into the cluster
    Put(put::PutArgs),
    /// Append local files to a file in the cluster
    Append(append::AppendArgs),
    /// Copy files and directories from the cluster to this machine
    Get(get::GetArgs),
    /// Copy files and directories within the cluster
    Cp(cp::CpArgs),
    /// Move or rename files and directories
    Mv(mv::MvArgs),
    /// Create a hard or symbolic link
    Ln(ln::LnArgs),
    /// Move files and directories to the trash, or delete them
    Rm(rm::RmArgs),
    /// List, restore or permanently delete items in the trash
    Trash(trash::TrashArgs),
    /// Take, compare, restore and schedule snapshots of directories
    Snapshot(snapshot::SnapshotArgs),
    /// Enable, disable or list the change feeds of directories
    Feed(feed::FeedArgs),
    /// Print the changes below a directory as they happen
    Watch(watch::WatchArgs),
    /// Create directories
    Mkdir(mkdir::MkdirArgs),
    /// Show the attributes of files and directories
    Stat(stat::StatArgs),
    /// Show the space used by files and directories
    Du(du::DuArgs),
    /// Show the capacity of the cluster, and the space that files, snapshots and the trash use
    Df(df::DfArgs),
    /// Show or set quotas
    Quota(quota::QuotaArgs),
    /// Show, set or clear the time to live of a directory
    Ttl(ttl::TtlArgs),
    /// Show extended attributes
    Getfattr(xattr::GetfattrArgs),
    /// Set or remove an extended attribute
    Setfattr(xattr::SetfattrArgs),
    /// Show access control lists
    Getfacl(acl::GetfaclArgs),
    /// Change access control lists
    Setfacl(acl::SetfaclArgs),
    /// Change permission bits
    Chmod(chmod::ChmodArgs),
    /// Change owner and group
    Chown(chown::ChownArgs),
    /// Change the number of replicas of files
    Setrep(setrep::SetrepArgs),
    /// Change the storage class of files
    Setclass(setclass::SetclassArgs),
    /// Encrypt existing files, or move them to another key
    Encrypt(encrypt::EncryptArgs),
    /// Update timestamps, and create missing files
    Touch(touch::TouchArgs),
    /// Shrink or extend files
    Truncate(truncate::TruncateArgs),
    /// Recover the lease of an open file, and close it
    Recover(recover::RecoverArgs),
}

pub(crate) async fn run(args: FsArgs) -> Result<(), CliError> {
    let FsArgs { command, cluster } = args;
    let config = cluster.client_config()?;
    session::run(config.clone(), async |client| match command {
        FsCommand::Ls(args) => ls::run(client, args).await,
        FsCommand::Cat(args) => cat::run(client, args).await,
        FsCommand::Put(args) => put::run(client, args).await,
        FsCommand::Append(args) => append::run(client, args).await,
        FsCommand::Get(args) => get::run(client, args).await,
        FsCommand::Cp(args) => cp::run(client, args).await,
        FsCommand::Mv(args) => mv::run(client, args).await,
        FsCommand::Ln(args) => ln::run(client, args).await,
        FsCommand::Rm(args) => rm::run(client, args).await,
        FsCommand::Trash(args) => trash::run(client, args).await,
        FsCommand::Snapshot(args) => snapshot::run(client, args).await,
        FsCommand::Feed(args) => feed::run(client, args).await,
        FsCommand::Watch(args) => watch::run(client, args).await,
        FsCommand::Mkdir(args) => mkdir::run(client, args).await,
        FsCommand::Stat(args) => stat::run(client, args).await,
        FsCommand::Du(args) => du::run(client, args).await,
        FsCommand::Df(args) => df::run(&config, args).await,
        FsCommand::Quota(args) => quota::run(client, args).await,
        FsCommand::Ttl(args) => ttl::run(client, args).await,
        FsCommand::Getfattr(args) => xattr::get(client, args).await,
        FsCommand::Setfattr(args) => xattr::set(client, args).await,
        FsCommand::Getfacl(args) => acl::get(client, args).await,
        FsCommand::Setfacl(args) => acl::set(client, args).await,
        FsCommand::Chmod(args) => chmod::run(client, args).await,
        FsCommand::Chown(args) => chown::run(client, args).await,
        FsCommand::Setrep(args) => setrep::run(client, &cluster, args).await,
        FsCommand::Setclass(args) => setclass::run(client, &config, args).await,
        FsCommand::Encrypt(args) => encrypt::run(client, &config, args).await,
        FsCommand::Touch(args) => touch::run(client, args).await,
        FsCommand::Truncate(args) => truncate::run(client, args).await,
        FsCommand::Recover(args) => recover::run(client, args).await,
    })
    .await
}
