//! `ashlar fs getfacl` and `ashlar fs setfacl`: show and change POSIX ACLs.

mod spec;

use client::{Attributes, Client, Kind};
use types::acl::{Acl, AclEntries, Permissions};

use self::spec::AclSpec;
use super::walk::{self, VisitedEntry};
use crate::base::accounts::{gid, group, load_sign_on_names, uid, user};
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{CommandOutput, escape_name};
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct GetfaclArgs {
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// List directories recursively
    #[arg(short = 'R', long)]
    recursive: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SetfaclArgs {
    /// Entries to set, separated by commas: u:NAME:rwx, g:NAME:rx, u::rwx, g::rx, m::rx, o::-; the prefix d: selects the default ACL
    #[arg(
        short,
        long,
        value_name = "ENTRIES",
        value_parser = AclSpec::modify,
        required_unless_present_any = ["remove", "remove_all", "remove_default"]
    )]
    modify: Option<AclSpec<String>>,
    /// Entries to remove: u:NAME, g:NAME, m; the prefix d: selects the default ACL
    #[arg(short = 'x', long, value_name = "ENTRIES", value_parser = AclSpec::remove)]
    remove: Option<AclSpec<String>>,
    /// Remove the access and default ACLs; the permissions of owner, group and others are kept
    #[arg(short = 'b', long)]
    remove_all: bool,
    /// Remove the default ACL
    #[arg(short = 'k', long)]
    remove_default: bool,
    /// Apply all entries to the default ACL of directories
    #[arg(short, long)]
    default: bool,
    /// Change directories and their contents recursively
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
}

pub(crate) async fn get(client: &Client, args: GetfaclArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let mut out = CommandOutput::stdout();
    let roots = remote::expand_all(client, &args.paths, &mut failures).await?;
    let print = async |entry: &VisitedEntry| {
        if entry.attributes.kind == Kind::Symlink {
            return Err(CliError::Failed(format!("{}: a symbolic link has no access control list", entry.path)));
        }
        let with_path = |error: client::Error| error.about(&entry.path);
        let acl = client.acl(&entry.place).await.map_err(with_path)?;
        let default = match entry.attributes.default_acl {
            true => client.default_acl(&entry.place).await.map_err(with_path)?,
            false => None,
        };
        let acls = || [&acl].into_iter().chain(&default);
        let uids = acls().flat_map(Acl::users).map(|named| named.id).chain([entry.attributes.uid]).collect();
        let gids = acls().flat_map(Acl::groups).map(|named| named.id).chain([entry.attributes.gid]).collect();
        load_sign_on_names(client, uids, gids).await?;
        let path = escape_name(entry.path.as_bytes(), out.is_terminal());
        out.line([b"# file: ".to_vec(), path].concat())?;
        format_acls(&entry.attributes, &acl, default.as_ref()).iter().try_for_each(|line| out.line(line))
    };
    walk::for_each_entry(client, roots, args.recursive, &mut failures, print).await?;
    out.flush()?;
    failures.result()
}

/// Formats ACLs like getfacl(1), without the leading `# file:` line.
fn format_acls(attributes: &Attributes, acl: &Acl, default: Option<&Acl>) -> Vec<String> {
    let mut lines = vec![format!("# owner: {}", user(attributes.uid)), format!("# group: {}", group(attributes.gid))];
    if attributes.mode & 0o7000 != 0 {
        let flag = |bit, letter| if attributes.mode & bit == 0 { '-' } else { letter };
        lines.push(format!("# flags: {}{}{}", flag(0o4000, 's'), flag(0o2000, 's'), flag(0o1000, 't')));
    }
    lines.extend(format_entries(acl));
    lines.extend(default.into_iter().flat_map(format_entries).map(|entry| format!("default:{entry}")));
    lines.push(String::new());
    lines
}

fn format_entries(acl: &Acl) -> Vec<String> {
    let mask = acl.mask().unwrap_or(Permissions::ALL);
    // Show the effective permissions if the mask restricts an entry.
    let format_masked = |entry: String, permissions: Permissions| match mask.contain(permissions) {
        true => format!("{entry}:{permissions}"),
        false => format!("{entry}:{permissions}\t#effective:{}", permissions.and(mask)),
    };
    let mut lines = vec![format!("user::{}", acl.owner())];
    lines.extend(acl.users().iter().map(|named| format_masked(format!("user:{}", user(named.id)), named.permissions)));
    lines.push(format_masked("group:".to_owned(), acl.group()));
    lines.extend(
        acl.groups().iter().map(|named| format_masked(format!("group:{}", group(named.id)), named.permissions)),
    );
    lines.extend(acl.mask().map(|mask| format!("mask::{mask}")));
    lines.push(format!("other::{}", acl.others()));
    lines
}

pub(crate) async fn set(client: &Client, mut args: SetfaclArgs) -> Result<(), CliError> {
    let resolve = async |spec: Option<AclSpec<String>>| {
        spec.unwrap_or_default()
            .resolve(async |name| uid(client, name).await, async |name| gid(client, name).await)
            .await
    };
    let modify = resolve(args.modify.take()).await?;
    let remove = resolve(args.remove.take()).await?;
    let mut failures = FailureTracker::default();
    let roots = remote::expand_all(client, &args.paths, &mut failures).await?;
    let change = async |entry: &VisitedEntry| set_one(client, &args, &modify, &remove, entry).await;
    walk::for_each_entry(client, roots, args.recursive, &mut failures, change).await?;
    failures.result()
}

async fn set_one(
    client: &Client,
    args: &SetfaclArgs,
    modify: &AclSpec,
    remove: &AclSpec,
    entry: &VisitedEntry,
) -> Result<(), CliError> {
    let place = &entry.place;
    let attributes = &entry.attributes;
    let with_path = |error: client::Error| error.about(&entry.path);
    let is_directory = attributes.is_directory();
    let edits = |default: bool| (modify.select(args.default, default), remove.select(args.default, default));
    let access = edits(false);
    let default = edits(true);
    let changes_default = !(default.0.is_empty() && default.1.is_empty());
    if changes_default && !is_directory && !args.recursive {
        return Err(CliError::Failed(format!("{}: only a directory has a default list", entry.path)));
    }
    let invalid_acl = |reason| CliError::Failed(format!("{}: invalid access control list: {reason}", entry.path));
    let edit = |old: &Acl| {
        let entries = if args.remove_all { base_entries(old) } else { old.clone().into_entries() };
        spec::apply_edits(entries, &access.0, &access.1, is_directory).map_err(invalid_acl)
    };
    let mut acl = client.acl(place).await.map_err(with_path)?;
    if edit(&acl)? != acl {
        acl = client.update_acl(attributes.inode, acl, edit).await.map_err(with_path)??;
    }
    if !is_directory {
        return Ok(());
    }
    let keeps_default = !(args.remove_all || args.remove_default);
    if changes_default {
        let edit = |old: Option<&Acl>| {
            // A new default ACL takes its base entries from the access ACL.
            let entries = old.filter(|_| keeps_default).cloned().map_or_else(|| base_entries(&acl), Acl::into_entries);
            spec::apply_edits(entries, &default.0, &default.1, true).map(Some).map_err(invalid_acl)
        };
        let old = if attributes.default_acl { client.default_acl(place).await.map_err(with_path)? } else { None };
        client.update_default_acl(attributes.inode, old, edit).await.map_err(with_path)??;
    } else if attributes.default_acl && !keeps_default {
        client.set_default_acl(place, None).await.map_err(with_path)?;
    }
    Ok(())
}

/// Returns only the entries for the owner, the group and others.
fn base_entries(acl: &Acl) -> AclEntries {
    let owner = Some(acl.owner());
    let group = Some(acl.group());
    let others = Some(acl.others());
    AclEntries { owner, group, others, ..AclEntries::default() }
}
