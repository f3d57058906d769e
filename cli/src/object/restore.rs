//! `ashlar object restore`: makes an earlier version of an object current.

use client::Client;
use types::VersionId;

use super::name::ObjectName;
use super::versions;
use crate::base::exit::{CliError, to_stderr};

#[derive(Debug, clap::Args)]
pub(super) struct ObjectRestoreArgs {
    /// Object to restore
    #[arg(value_name = "BUCKET/KEY")]
    object: ObjectName,
    /// Version to restore; by default the newest one that is not current
    #[arg(long, value_name = "ID", value_parser = versions::parse_id)]
    version_id: Option<VersionId>,
}

pub(super) async fn run(client: &Client, args: ObjectRestoreArgs) -> Result<(), CliError> {
    let ObjectName { bucket, key } = args.object;
    let (original, copy) = client.objects().restore_version(&bucket, key.as_bytes(), args.version_id).await?;
    let current = copy.version.map_or(VersionId::NULL, |version| version.id);
    to_stderr(&format!("restored the version {} as {}\n", original.label(), current.label()));
    Ok(())
}
