//! `ashlar init --add-keys`: adds keys to a single-machine cluster, and optionally moves it to a network address.
//!
//! Every step is idempotent and `client.toml` changes last, so repeating the command completes an interrupted run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use client::{Admin, Config, KeyPair, PublicKey};
use tls::{NodeAddress, key_file};
use toml_edit::Array;
use types::ClusterLevel;
use walkdir::WalkDir;

use super::keys::CLUSTER_KEY;
use super::{hosts, layout, s3_files};
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;
use crate::config::{ConfigEditor, ConfigError, addresses, write_key_with_owner_of};

/// The first cluster level that supports keys.
const MIN_LEVEL: ClusterLevel = ClusterLevel::new(2);

pub(super) async fn run(dir: &Path, host: Option<&NodeAddress>) -> Result<(), CliError> {
    let client = ConfigEditor::open(&layout::client_file(dir))?;
    if client.file.cluster_key.is_some() {
        return Err(CliError::Failed(format!("{}: the cluster already has keys", dir.display())));
    }
    let mut files = other_files(dir, &client)?;
    check(&Config { namenodes: client.file.namenodes.clone(), ..Config::default() }, &files, host).await?;
    files.push(client);

    let cluster = read_or_generate(&dir.join(CLUSTER_KEY))?;
    let mut node_keys = BTreeMap::new();
    // Start with the client's file, so that a repeated run finds the cluster key next to it.
    for editor in files.iter_mut().rev() {
        node_keys.extend(install_key(editor, &cluster)?);
    }
    for editor in &mut files {
        if editor.file.namenode.is_some() {
            editor.set(&["namenode"], "local_access", "keys");
            for (name, key) in &node_keys {
                editor.set(&["namenode", "node_keys"], name, key.to_string());
            }
        }
        host.into_iter().try_for_each(|host| move_to(editor, host))?;
    }
    files.iter().try_for_each(ConfigEditor::save)?;

    let mut out = CommandOutput::stdout();
    out.line(format!("{} configuration files in {} have keys", files.len(), dir.display()))?;
    out.line("stop all nodes, gateways and mounts now, and then start them again")?;
    out.line(format!("{} grants all rights: store it safely", dir.join(CLUSTER_KEY).display()))?;
    out.line("other users need files of their own: ashlar admin key create --user NAME --client-file FILE")?;
    out.flush()
}

/// Opens the cluster's other configuration files in `dir` and its direct subdirectories.
fn other_files(dir: &Path, client: &ConfigEditor) -> Result<Vec<ConfigEditor>, CliError> {
    // Unreadable directories hold data, so skip them. `check` detects a missing node file.
    let paths = WalkDir::new(dir).max_depth(2).sort_by_file_name().into_iter().flatten().map(|entry| entry.into_path());
    let is_config =
        |path: &PathBuf| node_name(path).is_some() || (path.ends_with("client.toml") && *path != client.path);
    let mut files = paths.filter(is_config).map(|path| ConfigEditor::open(&path)).collect::<Result<Vec<_>, _>>()?;
    files.retain(|editor| editor.file.cluster == client.file.cluster);
    Ok(files)
}

fn node_name(path: &Path) -> Option<&str> {
    path.file_name()?.to_str()?.strip_prefix("node-")?.strip_suffix(".toml")
}

/// Checks that the cluster will still work after the keys are added.
async fn check(config: &Config, files: &[ConfigEditor], host: Option<&NodeAddress>) -> Result<(), CliError> {
    let admin = Admin::unconnected(config);
    let not_running = |error| CliError::Failed(format!("{error}; --add-keys needs a running cluster"));
    if admin.upgrade().await.map_err(not_running)?.level < MIN_LEVEL {
        return Err(CliError::Failed(
            "keys need a finalized upgrade; run first: ashlar admin upgrade finalize".to_owned(),
        ));
    }
    let statuses = admin.status().await.into_iter().filter_map(|(_, status)| status.ok());
    let members: BTreeSet<_> = statuses.flat_map(|status| status.members).map(|member| member.address).collect();
    let active_nodes = admin.report().await?.into_iter().filter(|node| node.service != client::Service::Decommissioned);
    let datanodes: Vec<_> = active_nodes.map(|node| node.transfer).collect();
    let datanode_files = files.iter().filter(|editor| editor.file.datanode.is_some());
    let names: Vec<_> = datanode_files.filter_map(|editor| node_name(&editor.path)).collect();
    let file_counts = (files.iter().filter(|editor| editor.file.namenode.is_some()).count(), names.len());
    if file_counts.0 < members.len() || file_counts.1 < datanodes.len() {
        return Err(CliError::Failed(format!(
            "the directory has files node-NAME.toml for {} of {} namenodes and {} of {} datanodes; move the directories of the \
             others into it",
            file_counts.0,
            members.len(),
            file_counts.1,
            datanodes.len()
        )));
    }
    let mut used_names = BTreeSet::from(["cluster", "secrets"]);
    if let Some(name) = names.into_iter().find(|name| !hosts::is_key_name(name) || !used_names.insert(name)) {
        return Err(CliError::Failed(format!(
            "{name:?} cannot be the name of a datanode's key; rename node-{name}.toml"
        )));
    }
    let Some(host) = host else { return Ok(()) };
    let listener = host.resolve_own().await.and_then(std::net::TcpListener::bind);
    listener.map_err(|error| CliError::Failed(format!("--host is not an address of this machine: {error}")))?;
    let mut ports = BTreeSet::new();
    match members.iter().chain(&datanodes).find(|address| !ports.insert(address.rsplit(':').next())) {
        Some(address) => Err(CliError::Failed(format!("another node uses the port of {address}; leave out --host"))),
        None => Ok(()),
    }
}

fn read_or_generate(path: &Path) -> Result<KeyPair, ConfigError> {
    Ok(if path.exists() { key_file::read(path)? } else { KeyPair::generate() })
}

/// Writes a key file next to a configuration file and refers to it there. For a datanode, returns its name and public
/// key.
fn install_key(editor: &mut ConfigEditor, cluster: &KeyPair) -> Result<Option<(String, PublicKey)>, CliError> {
    let datanode = node_name(&editor.path).filter(|_| editor.file.datanode.is_some()).map(str::to_owned);
    let name = datanode.as_ref().map_or_else(|| CLUSTER_KEY.to_owned(), |name| format!("{name}.key"));
    let path = editor.path.with_file_name(&name);
    let pair = if datanode.is_some() { read_or_generate(&path)? } else { cluster.clone() };
    let secrets = editor.path.parent().map(s3_files::secrets_file).filter(|secrets| secrets.exists());
    write_key_with_owner_of(&path, &pair, secrets.as_ref().unwrap_or(&editor.path))?;
    editor.set(&[], "cluster_key", cluster.public().to_string());
    editor.set(&["credentials"], "key_file", name);
    Ok(datanode.map(|name| (name, pair.public())))
}

/// Replaces the host in all node addresses. HTTP servers stay on loopback, because they have no certificates.
fn move_to(editor: &mut ConfigEditor, host: &NodeAddress) -> Result<(), CliError> {
    let with_new_host = |address: &NodeAddress| host.with_port(address.port()).to_string();
    let namenodes: Array = addresses(&editor.path, &editor.file.namenodes)?.iter().map(with_new_host).collect();
    editor.set(&[], "namenodes", namenodes);
    let namenode = editor.file.namenode.as_ref();
    let datanode = editor.file.datanode.as_ref();
    let listeners = [
        ("namenode", namenode.and_then(|settings| settings.member.listen.as_ref()).map(with_new_host)),
        ("datanode", datanode.map(|settings| with_new_host(&settings.listen))),
    ];
    for (section, listen) in listeners {
        if let Some(listen) = listen {
            editor.set(&[section], "listen", listen);
            editor.remove(&[section], "advertise");
        }
    }
    Ok(())
}
