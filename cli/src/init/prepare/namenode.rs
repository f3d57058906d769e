//! `ashlar prepare namenode`: prepares a namenode's volume before each start.

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use client::health::Facts;

use super::{NodeArgs, OperatorAccess, exists, ignore_missing, needs_operator};
use crate::base::exit::CliError;
use crate::config::ConfigEditor;
use crate::init::join::{self, NewNamenode};
use crate::init::keys::CLUSTER_KEY;
use crate::init::s3_files;

const MAX_NAMENODES: u64 = 5;

#[derive(Debug, clap::Args)]
pub(super) struct NamenodeArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Position among the namenodes, from 1 to 5; it keeps the numbers of simultaneous replacements apart
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=MAX_NAMENODES))]
    position: u64,
    /// The identity.toml of this founder, used if it exists; remove it once the cluster has started
    #[arg(long, value_name = "FILE")]
    founder: PathBuf,
}

pub(super) async fn prepare(args: &NamenodeArgs, operator: &OperatorAccess) -> Result<(), CliError> {
    let founder = args.node.volume.join("founder");
    let replacement = args.node.volume.join("replacement");
    if exists(&founder)? {
        return Ok(());
    }
    if !exists(&replacement)? {
        let staging = args.node.clear_staging()?;
        if exists(&args.founder)? {
            copy_identity(&args.founder, &staging)?;
            return args.node.publish(&founder);
        }
        create_replacement(args, operator, &staging).await?;
        args.node.publish(&replacement)?;
    }
    sync_key_files(&replacement, operator)
}

fn copy_identity(source: &Path, directory: &Path) -> Result<(), CliError> {
    let target = directory.join("identity.toml");
    let copy = || {
        DirBuilder::new().mode(0o700).create(directory)?;
        fs::copy(source, &target)?;
        fs::set_permissions(&target, Permissions::from_mode(0o600))
    };
    copy().map_err(|error| CliError::local(&target, &error))
}

/// Creates a namenode that is not a member yet. Fails unless an operator has removed the member that it replaces.
async fn create_replacement(args: &NamenodeArgs, operator: &OperatorAccess, directory: &Path) -> Result<(), CliError> {
    let facts = Facts::ask_namenodes(&operator.config).await;
    let (leader, seed) = facts.leader().zip(facts.leader_address()).ok_or_else(|| {
        needs_operator(
            "the volume is empty, and no namenode leads; start the others, attach this node's disk, or restore a backup",
        )
    })?;
    let address = args.node.listen.to_string();
    if let Some(member) = leader.members.iter().find(|member| member.address == address) {
        return Err(needs_operator(&format!(
            "the volume is empty, but {address} is a member; attach its disk, or remove it: ashlar admin raft remove {}",
            member.node.get()
        )));
    }
    let secrets_key = s3_files::secrets_file(operator.file.parent().unwrap_or(Path::new("")));
    let request = NewNamenode {
        seed: &seed,
        listen: Some(&args.node.listen),
        http_port: None,
        secrets_key: Some(&secrets_key),
        credentials: Some(&operator.credentials),
    };
    join::create(directory, &request, |first_unused| node_id_for_position(first_unused, args.position)).await?;
    // Remove the copied keys, and refer to the keys in the operator's configuration instead.
    let cluster_key = directory.join(CLUSTER_KEY);
    let link = s3_files::secrets_file(directory);
    [&cluster_key, &link].into_iter().try_for_each(|copy| ignore_missing(copy, fs::remove_file(copy)))?;
    let linked = std::path::absolute(&secrets_key).and_then(|target| std::os::unix::fs::symlink(target, &link));
    linked.map_err(|error| CliError::local(&link, &error))
}

/// Returns the lowest node ID, starting at `first_unused`, that is reserved for `position`.
const fn node_id_for_position(first_unused: u64, position: u64) -> u64 {
    first_unused + (position + MAX_NAMENODES - first_unused % MAX_NAMENODES) % MAX_NAMENODES
}

/// Updates the configuration of a replacement to use the operator's key files.
fn sync_key_files(directory: &Path, operator: &OperatorAccess) -> Result<(), CliError> {
    let failed = |error| CliError::local(directory, &error);
    let keys = ConfigEditor::open(&operator.file)?.file.credentials;
    for entry in fs::read_dir(directory).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.extension().is_none_or(|extension| extension != "toml") {
            continue;
        }
        let mut editor = operator.edit(&path)?;
        for (key, file) in [("key_file", &keys.key_file), ("old_key_file", &keys.old_key_file)] {
            match file.as_deref().map(std::path::absolute).transpose().map_err(failed)? {
                Some(file) => drop(editor.set(&["credentials"], key, file.display().to_string())),
                None => editor.remove(&["credentials"], key),
            }
        }
        editor.save_if_changed()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_get_distinct_node_ids() {
        assert_eq!([1, 2, 3, 4, 5].map(|position| node_id_for_position(4, position)), [6, 7, 8, 4, 5]);
        assert_eq!([1, 2, 3, 4, 5].map(|position| node_id_for_position(8, position)), [11, 12, 8, 9, 10]);
    }
}
