//! `ashlar object cp`: copies an object within the cluster.

use client::Client;
use client::objects::Condition;
use types::Code;

use super::name::{ObjectName, Prefix};
use crate::base::exit::{CliError, with_advice};

#[derive(Debug, clap::Args)]
pub(super) struct ObjectCpArgs {
    /// Source object
    #[arg(value_name = "BUCKET/KEY")]
    from: ObjectName,
    /// Destination; the last component of the source is appended to a bucket or to a key that ends with a slash
    #[arg(value_name = "BUCKET/KEY")]
    to: Prefix,
    /// Fail if the key exists
    #[arg(long)]
    if_absent: bool,
}

/// Copies an object by sharing its blocks, unless the copy gets another encryption key.
pub(super) async fn run(client: &Client, args: ObjectCpArgs) -> Result<(), CliError> {
    let ObjectCpArgs { from, to, if_absent } = args;
    let key = target_key(&from.key, &to.prefix);
    let condition = if_absent.then_some(Condition::Absent);
    let source = (from.bucket.as_str(), from.key.as_bytes());
    let target = (to.bucket.as_str(), key.as_bytes());
    let result = client.objects().duplicate(source, target, condition).await;
    result.map(drop).map_err(|error| {
        with_advice(
            &error,
            &[
                (Code::NoSuchBucket, "create it first, with object mb"),
                (Code::PreconditionFailed, "the key already exists"),
            ],
        )
    })
}

fn target_key(from: &str, to: &str) -> String {
    if to.is_empty() || to.ends_with('/') {
        format!("{to}{}", from.trim_end_matches('/').rsplit('/').next().unwrap_or_default())
    } else {
        to.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_target_gets_last_component_of_source() {
        for (to, key) in [("", "c"), ("d/", "d/c"), ("d", "d"), ("d/e", "d/e")] {
            assert_eq!(target_key("a/b/c", to), key, "{to}");
        }
    }
}
