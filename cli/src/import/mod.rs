//! `ashlar import`: copies another store into the cluster.

mod accounts;
mod objects;

use std::io::Read as _;
use std::path::{Path, PathBuf};

use s3_import::ImportError;
use s3_import::minio::MAX_ARCHIVE;

use crate::base::exit::CliError;
use crate::cluster::args::ClusterArgs;

#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    #[command(subcommand)]
    command: ImportCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Subcommand)]
enum ImportCommand {
    /// Import from MinIO or another S3 store; exit code 1 if anything is omitted
    S3(S3ImportArgs),
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The source is read with the key in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without --check, --accounts or --finish, \
                        the command copies what has changed since its last run. It can be interrupted and repeated at any time."
)]
struct S3ImportArgs {
    #[command(flatten)]
    objects: objects::ObjectImportArgs,
    /// Translate the result of `mc admin cluster iam export` into files for `admin apply`, instead of copying
    #[arg(long, value_name = "ZIP", requires = "output", conflicts_with_all = ["check", "finish"])]
    accounts: Option<PathBuf>,
    /// New directory for these files, which include the secrets
    #[arg(long, value_name = "DIR", requires = "accounts")]
    output: Option<PathBuf>,
    /// Name of MinIO's root user, which the archive lacks [default: AWS_ACCESS_KEY_ID]
    #[arg(long, value_name = "NAME", requires = "accounts")]
    root_user: Option<String>,
}

pub(crate) async fn run(args: ImportArgs) -> Result<(), CliError> {
    let ImportCommand::S3(S3ImportArgs { objects, accounts, output, root_user }) = args.command;
    let config = args.cluster.verified_config().await?;
    let Some((archive, output)) = accounts.zip(output) else {
        let quotas =
            objects.settings.as_deref().map(|path| parse_archive(path, s3_import::minio::read_quotas)).transpose()?;
        return objects::run(config, objects, quotas).await;
    };
    let root_user = root_user.or_else(|| std::env::var("AWS_ACCESS_KEY_ID").ok());
    let files =
        parse_archive(&archive, |bytes| s3_import::minio::AccountFiles::translate(bytes, root_user.as_deref()))?;
    accounts::run(config, &files, &output).await
}

fn parse_archive<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, ImportError>) -> Result<T, CliError> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(MAX_ARCHIVE + 1).read_to_end(&mut bytes));
    if read.map_err(|error| CliError::local(path, &error))? as u64 > MAX_ARCHIVE {
        return Err(CliError::Usage(format!("{}: larger than 256 MiB", path.display())));
    }
    parse(&bytes).map_err(|error| CliError::Usage(format!("{}: {error}", path.display())))
}
