//! `ashlar fs chown`

use client::{AttrChange, Client};

use super::walk;
use crate::base::accounts::{gid, uid};
use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct ChownArgs {
    /// OWNER, OWNER:GROUP or :GROUP, as local names or numeric IDs; the owner may also be a cluster user
    #[arg(value_parser = Ownership::parse)]
    ownership: Ownership,
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Change directories and their contents recursively
    #[arg(short = 'R', long)]
    recursive: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Ownership {
    owner: Option<String>,
    gid: Option<u32>,
}

impl Ownership {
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

pub(crate) async fn run(client: &Client, args: ChownArgs) -> Result<(), Failure> {
    let mut failures = Failures::default();
    let found = remote::expand_all(client, &args.paths, &mut failures).await?;
    let uid = match &args.ownership.owner {
        Some(owner) => Some(uid(client, owner).await?),
        None => None,
    };
    let gid = args.ownership.gid;
    let change = async |visited: &walk::Visited| {
        let changed = client.set_attr(&visited.place, AttrChange { uid, gid, ..AttrChange::default() }).await;
        changed.map_err(|error| error.about(&visited.path))?;
        Ok(())
    };
    walk::each(client, found, args.recursive, &mut failures, change).await?;
    failures.result()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_read_as_with_chown() {
        assert_eq!(Ownership::parse("root"), Ok(Ownership { owner: Some("root".to_owned()), gid: None }));
        assert_eq!(Ownership::parse("12:34"), Ok(Ownership { owner: Some("12".to_owned()), gid: Some(34) }));
        assert_eq!(Ownership::parse(":root"), Ok(Ownership { owner: None, gid: Some(0) }));
        assert!(Ownership::parse(":").is_err());
        assert!(Ownership::parse("root:no such group").is_err());
    }
}
