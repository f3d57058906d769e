//! `ashlar object presign`: creates a presigned URL.

use std::time::{Duration, SystemTime};

use s3_gateway::Presign;

use super::name::ObjectName;
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

#[derive(Debug, clap::Args)]
pub(super) struct PresignArgs {
    /// Object that the URL refers to
    #[arg(value_name = "BUCKET/KEY")]
    object: ObjectName,
    /// HTTP method that the URL allows
    #[arg(long, default_value = "GET", value_parser = ["GET", "HEAD", "PUT", "DELETE"])]
    method: String,
    /// Validity of the URL, at most 7 days
    #[arg(long, default_value = "1h", value_parser = types::duration::parse)]
    expires: Duration,
    /// URL of an S3 gateway
    #[arg(long, value_name = "URL", env = "AWS_ENDPOINT_URL", hide_env_values = true)]
    endpoint: String,
    /// Region to sign the URL for
    #[arg(long, value_name = "NAME", env = "AWS_REGION", hide_env_values = true, default_value = "us-east-1")]
    region: String,
    /// Access key that signs the URL
    #[arg(long, value_name = "ID", env = "AWS_ACCESS_KEY_ID", hide_env_values = true)]
    access_key: String,
}

/// The variable that holds the secret key. There is no flag for it, because other processes can read the command line.
const SECRET_VARIABLE: &str = "AWS_SECRET_ACCESS_KEY";
/// The variable that holds the token of temporary credentials.
const TOKEN_VARIABLE: &str = "AWS_SESSION_TOKEN";

pub(super) fn run(args: &PresignArgs) -> Result<(), CliError> {
    let secret = std::env::var(SECRET_VARIABLE)
        .map_err(|_| CliError::Usage(format!("the secret of {} is expected in {SECRET_VARIABLE}", args.access_key)))?;
    let token = std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.trim().is_empty());
    let query = Vec::from_iter(token.as_deref().map(|token| ("X-Amz-Security-Token", token.trim())));
    // Variables that are read from a file with CRLF keep the carriage return.
    let presign = Presign {
        endpoint: args.endpoint.trim(),
        region: args.region.trim(),
        access_key: args.access_key.trim(),
        secret: secret.trim_end_matches(['\r', '\n']),
        method: &args.method,
        bucket: &args.object.bucket,
        key: &args.object.key,
        query: &query,
        now: SystemTime::now(),
        lifetime: args.expires,
    };
    let url = presign.url().map_err(|error| CliError::Usage(error.to_string()))?;
    let mut out = CommandOutput::stdout();
    out.line(url)?;
    out.flush()
}
