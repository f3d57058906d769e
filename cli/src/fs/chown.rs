//! `ashlar fs chown`: changes the owner and group of files.

use client::{AttrChange, Client};

use super::walk;
use crate::base::accounts::{gid, uid};
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct ChownArgs {
    /// OWNER, OWNER:GROUP or :GROUP, as local names or numeric IDs; the owner may also be a cluster user
    #[arg(value_parser = ChownSpec::parse)]
    ownership: ChownSpec,
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Change directories and their contents recursively
    #[arg(short = 'R', long)]
    recursive: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ChownSpec {
    owner: Option<String>,
    gid: Option<u32>,
}

impl ChownSpec {
    fn parse(text: &str) -> Result<Self, String> {
        let (owner, group) = text.split_once(':').unwrap_or((text, ""));
        if owner.is_empty() && group.is_empty() {
            return Err("write OWNER, OWNER:GROUP or :GROUP".to_owned());
        }
        let owner = (!owner.is_empty()).then(|| owner.to_owned());
        let gid = if group.is_empty() { None } else { Some(gid(group)?) };
        Ok(Self { owner, gid })
    }
}

pub(crate) async fn run(client: &Client, args: ChownArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let found = remote::expand_all(client, &args.paths, &mut failures).await?;
    let uid = match &args.ownership.owner {
        Some(owner) => Some(uid(client, owner).await?),
        None => None,
    };
    let gid = args.ownership.gid;
    let change = async |visited: &walk::VisitedEntry| {
        let changed = client.set_attr(&visited.place, AttrChange { uid, gid, ..AttrChange::default() }).await;
        changed.map_err(|error| error.about(&visited.path))?;
        Ok(())
    };
    walk::for_each_entry(client, found, args.recursive, &mut failures, change).await?;
    failures.result()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_syntax_matches_chown() {
        assert_eq!(ChownSpec::parse("root"), Ok(ChownSpec { owner: Some("root".to_owned()), gid: None }));
        assert_eq!(ChownSpec::parse("12:34"), Ok(ChownSpec { owner: Some("12".to_owned()), gid: Some(34) }));
        assert_eq!(ChownSpec::parse(":root"), Ok(ChownSpec { owner: None, gid: Some(0) }));
        assert!(ChownSpec::parse(":").is_err());
        assert!(ChownSpec::parse("root:no such group").is_err());
    }
}
