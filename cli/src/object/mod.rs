//! `ashlar object`: buckets and the objects in them, through the library and not over HTTP.

mod bucket;
mod cp;
mod get;
mod ls;
mod multipart;
mod mv;
mod name;
mod presign;
mod put;
mod restore;
mod rm;
mod stat;
mod versions;

use crate::base::exit::Failure;
use crate::cluster::args::ClusterArgs;
use crate::cluster::session;

const NAMES: &str = "\
Objects are named BUCKET/KEY, or s3://BUCKET/KEY. They are stored as files below /s3/BUCKET, unless the bucket was created elsewhere.";

#[derive(Debug, clap::Args)]
pub(crate) struct ObjectArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Subcommand)]
#[command(after_help = NAMES)]
enum Command {
    /// Create buckets
    Mb(bucket::MakeArgs),
    /// Remove empty buckets
    Rb(bucket::RemoveArgs),
    /// List buckets, or the objects in a bucket
    Ls(ls::LsArgs),
    /// Upload a local file or standard input as an object
    Put(put::PutArgs),
    /// Download an object to a local file or standard output
    Get(get::GetArgs),
    /// Show the attributes of objects
    #[command(visible_alias = "head")]
    Stat(stat::StatArgs),
    /// Copy an object within the cluster, without transferring its data
    Cp(cp::CpArgs),
    /// Atomically rename an object within its bucket
    Mv(mv::MvArgs),
    /// Make an earlier version of an object the current one
    Restore(restore::RestoreArgs),
    /// Remove objects
    Rm(rm::RmArgs),
    /// Manage incomplete multipart uploads
    Multipart(multipart::MultipartArgs),
    /// Create a presigned URL that grants temporary access to an object
    Presign(presign::PresignArgs),
}

pub(crate) async fn run(args: ObjectArgs) -> Result<(), Failure> {
    let command = match args.command {
        // The cluster is not asked for it.
        Command::Presign(args) => return presign::run(&args),
        command => command,
    };
    session::run(args.cluster.client_config()?, async |client| match command {
        Command::Mb(args) => bucket::make(client, args).await,
        Command::Rb(args) => bucket::remove(client, args).await,
        Command::Ls(args) => ls::run(client, args).await,
        Command::Put(args) => put::run(client, args).await,
        Command::Get(args) => get::run(client, args).await,
        Command::Stat(args) => stat::run(client, args).await,
        Command::Cp(args) => cp::run(client, args).await,
        Command::Mv(args) => mv::run(client, args).await,
        Command::Restore(args) => restore::run(client, args).await,
        Command::Rm(args) => rm::run(client, args).await,
        Command::Multipart(args) => multipart::run(client, args).await,
        Command::Presign(_) => unreachable!("done above"),
    })
    .await
}
