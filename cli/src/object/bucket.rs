//! `ashlar object mb` and `rb`: create and remove buckets.

use client::Client;
use s3_gateway::BucketPlace;
use types::{Code, Path};

use super::name;
use crate::base::exit::{CliError, with_advice};
use crate::base::failures::FailureTracker;

/// The directory in which gateways create buckets by default.
const ROOT: &str = s3_gateway::DEFAULT_ROOT;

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
        let place =
            BucketPlace::new(&root, bucket).map_err(|problem| CliError::Usage(format!("{}: {problem}", args.root)))?;
        if let Err(error) = place.create_own(client).await {
            failures.add(error.into())?;
        }
    }
    failures.result()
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
