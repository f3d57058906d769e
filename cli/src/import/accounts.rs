//! `ashlar import s3 --accounts`: writes the files that declare the accounts of MinIO.

use std::collections::{HashMap, HashSet};
use std::fs::{DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use client::{Account, AccountSource, Client, Config};
use s3_import::FindingKind;
use s3_import::minio::AccountFiles;

use crate::base::exit::{CliError, print_error};
use crate::base::output::{CommandOutput, count};
use crate::cluster::session;

pub(super) async fn run(config: Config, files: &AccountFiles, output: &Path) -> Result<(), CliError> {
    session::run(config, async |client| check_namesakes(client, files).await).await?;
    write(files, output).map_err(|error| CliError::local(output, &error))?;
    let mut out = CommandOutput::stdout();
    files.findings.iter().try_for_each(|finding| out.line(finding.to_string()))?;
    let counts = [
        count(files.users().count() as u64, "user", "users"),
        count(files.groups().count() as u64, "group", "groups"),
        count(files.policies().count() as u64, "policy", "policies"),
        count(files.keys().count() as u64, "key", "keys"),
    ];
    out.line(format!("wrote {}; review the files, and then run", counts.join(", ")))?;
    out.line(format!(
        "  ashlar admin apply {}",
        types::shell_word(&output.join(AccountFiles::DECLARATION).display().to_string())
    ))?;
    out.flush()?;
    if files.findings.iter().all(|finding| finding.kind == FindingKind::Note) {
        Ok(())
    } else {
        Err(CliError::Reported)
    }
}

/// Fails if the files would change the rights of an account that no earlier import has created.
async fn check_namesakes(client: &Client, files: &AccountFiles) -> Result<(), CliError> {
    client.check_policy_support().await?;
    let (users, groups) = (client.accounts().await?, client.groups().await?);
    let names: HashSet<_> = files.users().collect();
    // An interrupted `apply` may have added a user without limiting it, but then it has no key yet.
    let key_holders: HashSet<_> =
        client.objects().access_keys().await?.into_iter().filter_map(|key| key.name).collect();
    let is_unused = |user: &Account| {
        user.source == AccountSource::Operator && user.subjects.is_empty() && !key_holders.contains(&user.name)
    };
    let is_imported = |user: &Account| user.is_s3_only() || (names.contains(user.name.as_str()) && is_unused(user));
    let gids: HashMap<_, _> = groups.iter().map(|group| (group.name.as_str(), group.gid)).collect();
    let supergroup = client.supergroup().await?;
    let mut problems = Vec::new();
    let foreign_users: Vec<_> = users.iter().filter(|user| !is_imported(user)).collect();
    problems.extend(
        foreign_users
            .iter()
            .filter(|user| names.contains(user.name.as_str()))
            .map(|user| format!("user {}", user.name)),
    );
    let foreign_gids: HashSet<u32> = foreign_users
        .iter()
        .flat_map(|user| user.user.groups.iter().chain([&user.user.gid]))
        .copied()
        .chain(supergroup)
        .collect();
    problems.extend(
        files
            .groups()
            .filter(|name| gids.get(name).is_some_and(|gid| foreign_gids.contains(gid)))
            .map(|name| format!("group {name}")),
    );
    let foreign_groups = groups.iter().filter(|group| foreign_gids.contains(&group.gid));
    let used: HashSet<_> = foreign_users
        .iter()
        .flat_map(|user| user.policies())
        .chain(foreign_groups.flat_map(|group| group.policies()))
        .map(String::as_str)
        .collect();
    problems.extend(files.policies().filter(|name| used.contains(name)).map(|name| format!("policy {name}")));
    problems
        .iter()
        .for_each(|subject| print_error(&format!("the {subject} is in use in this cluster, beyond imported accounts")));
    if problems.is_empty() {
        Ok(())
    } else {
        Err(CliError::Failed("rename these in one of the stores; nothing was written".to_owned()))
    }
}

/// Writes all files into a new, private directory. The declaration is last, so that an incomplete directory has none.
fn write(files: &AccountFiles, output: &Path) -> std::io::Result<()> {
    let mut private = DirBuilder::new();
    private.mode(0o700).create(output)?;
    private.recursive(true);
    let (declaration, others): (Vec<_>, Vec<_>) =
        files.files.iter().partition(|(name, _)| *name == AccountFiles::DECLARATION);
    for (name, content) in others.into_iter().chain(declaration) {
        let path = output.join(name);
        private.create(path.parent().unwrap_or(output))?;
        File::options().write(true).create_new(true).mode(0o600).open(path)?.write_all(content.as_bytes())?;
    }
    Ok(())
}
