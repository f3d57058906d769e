//! `ashlar object`: bucket and object commands, which use the client library instead of an S3 gateway.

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

use crate::base::exit::CliError;
use crate::cluster::args::ClusterArgs;
use crate::cluster::session;

const NAMES: &str = "\
Objects are named BUCKET/KEY, or s3://BUCKET/KEY. They are stored as files below /s3/BUCKET, unless the bucket was created elsewhere.";

#[derive(Debug, clap::Args)]
pub(crate) struct ObjectArgs {
    #[command(subcommand)]
    command: ObjectCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Subcommand)]
#[command(after_help = NAMES)]
enum ObjectCommand {
    /// Create buckets
    Mb(bucket::MakeBucketArgs),
    /// Remove empty buckets
    Rb(bucket::RemoveBucketArgs),
    /// List buckets, or the objects in a bucket
    Ls(ls::ObjectLsArgs),
    /// Upload a local file or standard input as an object
    Put(put::ObjectPutArgs),
    /// Download an object to a local file or standard output
    Get(get::ObjectGetArgs),
    /// Show the attributes of objects
    #[command(visible_alias = "head")]
    Stat(stat::ObjectStatArgs),
    /// Copy an object within the cluster, without transferring its data
    Cp(cp::ObjectCpArgs),
    /// Atomically rename an object within its bucket
    Mv(mv::ObjectMvArgs),
    /// Make an earlier version of an object the current one
    Restore(restore::ObjectRestoreArgs),
    /// Remove objects
    Rm(rm::ObjectRmArgs),
    /// Manage incomplete multipart uploads
    Multipart(multipart::MultipartArgs),
    /// Create a presigned URL that grants temporary access to an object
    Presign(presign::PresignArgs),
}

pub(crate) async fn run(args: ObjectArgs) -> Result<(), CliError> {
    let command = match args.command {
        // Presigning needs no connection to the cluster.
        ObjectCommand::Presign(args) => return presign::run(&args),
        command => command,
    };
    session::run(args.cluster.client_config()?, async |client| match command {
        ObjectCommand::Mb(args) => bucket::make(client, args).await,
        ObjectCommand::Rb(args) => bucket::remove(client, args).await,
        ObjectCommand::Ls(args) => ls::run(client, args).await,
        ObjectCommand::Put(args) => put::run(client, args).await,
        ObjectCommand::Get(args) => get::run(client, args).await,
        ObjectCommand::Stat(args) => stat::run(client, args).await,
        ObjectCommand::Cp(args) => cp::run(client, args).await,
        ObjectCommand::Mv(args) => mv::run(client, args).await,
        ObjectCommand::Restore(args) => restore::run(client, args).await,
        ObjectCommand::Rm(args) => rm::run(client, args).await,
        ObjectCommand::Multipart(args) => multipart::run(client, args).await,
        ObjectCommand::Presign(_) => unreachable!("handled before connecting"),
    })
    .await
}
