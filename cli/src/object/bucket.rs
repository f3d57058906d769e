//! `ashlar object mb` and `rb`: create and remove buckets.

use client::{Client, MkdirOptions};
use types::{Code, Name, Path};

use super::name;
use crate::base::exit::{CliError, with_advice};
use crate::base::failures::FailureTracker;

/// The directory in which gateways create buckets by default.
const ROOT: &str = s3_gateway::DEFAULT_ROOT;
/// The mode of the root: all users may create buckets, but remove only their own.
const ROOT_MODE: u32 = 0o1777;
/// The mode of a new bucket. Other users have no access until the owner grants it by mode or policy.
const BUCKET_MODE: u32 = 0o700;

#[derive(Debug, clap::Args)]
pub(super) struct MakeBucketArgs {
    /// Bucket names
    #[arg(required = true, value_name = "BUCKET", value_parser = name::bucket)]
    buckets: Vec<String>,
    /// Directory in which buckets are created
    #[arg(long, value_name = "PATH", default_value = ROOT)]
    root: String,
}

#[derive(Debug, clap::Args)]
pub(super) struct RemoveBucketArgs {
    /// Bucket names
    #[arg(required = true, value_name = "BUCKET", value_parser = name::bucket)]
    buckets: Vec<String>,
}

pub(super) async fn make(client: &Client, args: MakeBucketArgs) -> Result<(), CliError> {
    let usage_error = |error: types::PathError| CliError::Usage(format!("{}: {error}", args.root));
    let root = Path::parse(args.root.as_bytes()).map_err(usage_error)?;
    let mut failures = FailureTracker::default();
    for bucket in &args.buckets {
        let path = Name::new(bucket.as_bytes()).and_then(|name| root.join(name)).map_err(usage_error)?;
        if let Err(failure) = create_bucket(client, bucket, &root, &path).await {
            failures.add(failure)?;
        }
    }
    failures.result()
}

async fn create_bucket(client: &Client, bucket: &str, root: &Path, path: &Path) -> Result<(), CliError> {
    let objects = client.objects();
    let result = match objects.create_bucket(bucket, path, BUCKET_MODE).await {
        // The root does not exist until the first gateway has started.
        Err(error) if error.code() == Code::NotFound => {
            let options = MkdirOptions { parents: true, mode: ROOT_MODE, ..MkdirOptions::default() };
            client.mkdir(root, options).await?;
            objects.create_bucket(bucket, path, BUCKET_MODE).await
        }
        result => result,
    };
    result.map(|_| ()).map_err(CliError::from)
}

pub(super) async fn remove(client: &Client, args: RemoveBucketArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for bucket in &args.buckets {
        if let Err(error) = client.objects().delete_bucket(bucket).await {
            failures.add(with_advice(&error, &[(Code::NotEmpty, "remove its objects first, with object rm -r")]))?;
        }
    }
    failures.result()
}
