//! `ashlar object mv`: renames an object within its bucket.

use client::Client;
use client::objects::{Condition, RenameConditions};
use types::Code;

use super::name::ObjectName;
use crate::base::exit::{CliError, with_advice};

#[derive(Debug, clap::Args)]
pub(super) struct ObjectMvArgs {
    /// Object to rename
    #[arg(value_name = "BUCKET/KEY")]
    from: ObjectName,
    /// Destination in the same bucket
    #[arg(value_name = "BUCKET/KEY")]
    to: ObjectName,
    /// Fail if the new key exists
    #[arg(long)]
    if_absent: bool,
}

pub(super) async fn run(client: &Client, args: ObjectMvArgs) -> Result<(), CliError> {
    let ObjectMvArgs { from, to, if_absent } = args;
    if from.bucket != to.bucket {
        let message =
            format!("{} and {} are different buckets: copy the object, and remove it", from.bucket, to.bucket);
        return Err(CliError::Usage(message));
    }
    let conditions = RenameConditions { from: None, to: if_absent.then_some(Condition::Absent) };
    let moved = client.objects().rename(&from.bucket, from.key.as_bytes(), to.key.as_bytes(), conditions).await;
    moved.map_err(|error| with_advice(&error, &[(Code::PreconditionFailed, "the new key already exists")]))
}
