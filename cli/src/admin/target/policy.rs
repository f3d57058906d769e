//! The options of `admin target add` that the namenodes know.

use client::objects::notification::{MAX_OWNERS, TargetPolicy};
use client::{Client, MkdirOptions, Path};

use crate::admin::key::find_owner;
use crate::base::exit::CliError;

#[derive(Debug, clap::Args)]
pub(super) struct PolicyOptions {
    /// Admit only the buckets of this user, by name or uid; repeatable [default: all]
    #[arg(long, value_name = "USER")]
    owner: Vec<String>,
    /// Keep records that the target refuses in this directory of the cluster, and continue with the next ones
    #[arg(long, value_name = "DIR", value_parser = |text: &str| Path::parse(text.as_bytes()))]
    refused_to: Option<Path>,
    /// Send a record for each object in a directory that is moved in, after the record for the directory
    #[arg(long)]
    expand_trees: bool,
}

impl PolicyOptions {
    /// Looks up the users, and creates a missing directory.
    pub(super) async fn into_policy(self, client: &Client) -> Result<TargetPolicy, CliError> {
        if self.owner.len() > MAX_OWNERS {
            return Err(CliError::Usage(format!("a target can be limited to at most {MAX_OWNERS} owners")));
        }
        let mut policy = TargetPolicy::default();
        policy.expands_trees = self.expand_trees;
        for owner in &self.owner {
            policy.owners.push(find_owner(client, owner).await?.0.uid);
        }
        if let Some(path) = self.refused_to {
            let options = MkdirOptions { parents: true, mode: 0o700, ..MkdirOptions::default() };
            policy.refused_to = Some(client.mkdir(path, options).await?.inode);
        }
        Ok(policy)
    }
}
