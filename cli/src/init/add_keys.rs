//! `ashlar init --add-keys`: gives a cluster on one machine keys, and an address on a network.
//!
//! Every step can be repeated, and `client.toml` changes last: after an interruption, the same command finishes the work.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use client::{Admin, Config, KeyPair, PublicKey};
use tls::{NodeAddress, key_file};
use toml_edit::Array;
use types::ClusterLevel;
use walkdir::WalkDir;

use super::keys::CLUSTER_KEY;
use super::{hosts, layout, s3_files};
use crate::base::exit::Failure;
use crate::base::output::Output;
use crate::config::{ConfigEditor, ConfigError, addresses, write_key_like};

/// The first level whose state has keys.
const LEVEL: ClusterLevel = ClusterLevel::new(2);

pub(super) async fn run(dir: &Path, host: Option<&NodeAddress>) -> Result<(), Failure> {
    let client = ConfigEditor::open(&layout::client_file(dir))?;
    if client.file.cluster_key.is_some() {
        return Err(Failure::Failed(format!("{}: the cluster has keys already", dir.display())));
    }
    let mut files = other_files(dir, &client)?;
    check(&Config { namenodes: client.file.namenodes.clone(), ..Config::default() }, &files, host).await?;
    files.push(client);

    let cluster = existing_or_new(&dir.join(CLUSTER_KEY))?;
    let mut node_keys = BTreeMap::new();
    // The client's first: a repetition finds the key of the cluster beside it.
    for editor in files.iter_mut().rev() {
        node_keys.extend(give_key(editor, &cluster)?);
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

    let mut out = Output::stdout();
    out.line(format!("{} configuration files in {} have keys", files.len(), dir.display()))?;
    out.line("stop all nodes, gateways and mounts now, and then start them again")?;
    out.line(format!("{} grants all rights: store it safely", dir.join(CLUSTER_KEY).display()))?;
    out.line("other users need files of their own: ashlar admin key create --user NAME --client-file FILE")?;
    out.flush()
}

/// Opens the files of the same cluster in the directory and in those of its hosts.
fn other_files(dir: &Path, client: &ConfigEditor) -> Result<Vec<ConfigEditor>, Failure> {
    // Directories that cannot be read have data; `check` finds a node whose file is missing.
    let paths = WalkDir::new(dir).max_depth(2).sort_by_file_name().into_iter().flatten().map(|entry| entry.into_path());
    let is_ours = |path: &PathBuf| node_name(path).is_some() || (path.ends_with("client.toml") && *path != client.path);
    let mut files = paths.filter(is_ours).map(|path| ConfigEditor::open(&path)).collect::<Result<Vec<_>, _>>()?;
    files.retain(|editor| editor.file.cluster == client.file.cluster);
    Ok(files)
}

fn node_name(path: &Path) -> Option<&str> {
    path.file_name()?.to_str()?.strip_prefix("node-")?.strip_suffix(".toml")
}

/// Refuses a change after which the cluster would not work.
async fn check(config: &Config, files: &[ConfigEditor], host: Option<&NodeAddress>) -> Result<(), Failure> {
    let admin = Admin::unconnected(config);
    let not_running = |error| Failure::Failed(format!("{error}; --add-keys needs a running cluster"));
    if admin.upgrade().await.map_err(not_running)?.level < LEVEL {
        return Err(Failure::Failed(
            "keys need a finalized upgrade; run first: ashlar admin upgrade finalize".to_owned(),
        ));
    }
    let statuses = admin.status().await.into_iter().filter_map(|(_, status)| status.ok());
    let members: BTreeSet<_> = statuses.flat_map(|status| status.members).map(|member| member.address).collect();
    let in_use = admin.report().await?.into_iter().filter(|node| node.service != client::Service::Decommissioned);
    let datanodes: Vec<_> = in_use.map(|node| node.transfer).collect();
    let of_datanodes = files.iter().filter(|editor| editor.file.datanode.is_some());
    let names: Vec<_> = of_datanodes.filter_map(|editor| node_name(&editor.path)).collect();
    let found = (files.iter().filter(|editor| editor.file.namenode.is_some()).count(), names.len());
    if found.0 < members.len() || found.1 < datanodes.len() {
        return Err(Failure::Failed(format!(
            "the directory has files node-NAME.toml for {} of {} namenodes and {} of {} datanodes; move the directories of the \
             others into it",
            found.0,
            members.len(),
            found.1,
            datanodes.len()
        )));
    }
    let mut taken = BTreeSet::from(["cluster", "secrets"]);
    if let Some(name) = names.into_iter().find(|name| !hosts::is_key_name(name) || !taken.insert(name)) {
        return Err(Failure::Failed(format!(
            "{name:?} cannot be the name of a datanode's key; rename node-{name}.toml"
        )));
    }
    let Some(host) = host else { return Ok(()) };
    let bound = host.resolve_own().await.and_then(std::net::TcpListener::bind);
    bound.map_err(|error| Failure::Failed(format!("--host is not an address of this machine: {error}")))?;
    let mut ports = BTreeSet::new();
    match members.iter().chain(&datanodes).find(|address| !ports.insert(address.rsplit(':').next())) {
        Some(address) => Err(Failure::Failed(format!("another node has the port of {address}; leave out --host"))),
        None => Ok(()),
    }
}

fn existing_or_new(path: &Path) -> Result<KeyPair, ConfigError> {
    Ok(if path.exists() { key_file::read(path)? } else { KeyPair::generate() })
}

/// Writes the key beside a file, and names it there. Returns the name and the public key of a datanode.
fn give_key(editor: &mut ConfigEditor, cluster: &KeyPair) -> Result<Option<(String, PublicKey)>, Failure> {
    let datanode = node_name(&editor.path).filter(|_| editor.file.datanode.is_some()).map(str::to_owned);
    let name = datanode.as_ref().map_or_else(|| CLUSTER_KEY.to_owned(), |name| format!("{name}.key"));
    let path = editor.path.with_file_name(&name);
    let pair = if datanode.is_some() { existing_or_new(&path)? } else { cluster.clone() };
    let secrets = editor.path.parent().map(s3_files::secrets_file).filter(|secrets| secrets.exists());
    write_key_like(&path, &pair, secrets.as_ref().unwrap_or(&editor.path))?;
    editor.set(&[], "cluster_key", cluster.public().to_string());
    editor.set(&["credentials"], "key_file", name);
    Ok(datanode.map(|name| (name, pair.public())))
}

/// Gives all addresses of nodes another host. HTTP servers stay on loopback, because they have no certificates.
fn move_to(editor: &mut ConfigEditor, host: &NodeAddress) -> Result<(), Failure> {
    let moved = |address: &NodeAddress| host.with_port(address.port()).to_string();
    let namenodes: Array = addresses(&editor.path, &editor.file.namenodes)?.iter().map(moved).collect();
    editor.set(&[], "namenodes", namenodes);
    let namenode = editor.file.namenode.as_ref();
    let datanode = editor.file.datanode.as_ref();
    let own = [
        ("namenode", namenode.and_then(|settings| settings.member.listen.as_ref()).map(moved)),
        ("datanode", datanode.map(|settings| moved(&settings.listen))),
    ];
    for (section, listen) in own {
        if let Some(listen) = listen {
            editor.set(&[section], "listen", listen);
            editor.remove(&[section], "advertise");
        }
    }
    Ok(())
}
