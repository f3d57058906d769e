//! `ashlar init --join`: creates the directory of a new namenode for a running cluster.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use access_keys::SealingKey;
use client::{Admin, Config, Credentials, MemberStatus};
use tls::NodeAddress;
use types::DiskId;

use super::keys::{self, CLUSTER_KEY};
use super::{hosts, layout, s3_files};
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

/// Returns the listen address of a new node: the requested one, or a free port if the cluster is on this machine.
pub(super) fn listen_address(requested_address: Option<&NodeAddress>, seed: &str) -> Result<NodeAddress, CliError> {
    match requested_address {
        Some(NodeAddress::Ip(listen)) if listen.ip().is_unspecified() => {
            let ip = listen.ip();
            return Err(CliError::Usage(format!(
                "{ip} is not the address of a host; you can set `listen` to {ip} in the node's file later"
            )));
        }
        Some(listen) => return Ok(listen.clone()),
        None => {}
    }
    if !seed.starts_with("localhost:") && seed.parse().is_ok_and(|seed: NodeAddress| !seed.is_loopback()) {
        let text =
            format!("{seed} is another machine; specify the address at which it reaches this one: --listen HOST:PORT");
        return Err(CliError::Usage(text));
    }
    let free_address = TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
    free_address.map(Into::into).map_err(|error| CliError::Failed(format!("no free port: {error}")))
}

/// Returns the HTTP address of a new node. Uses `port` if given, else the default port, or a free one if that is in use
/// locally.
pub(super) fn http_address(node: &NodeAddress, offset: i16, port: Option<u16>) -> Result<SocketAddr, CliError> {
    let default_address = hosts::http_address(node, offset, port);
    if port.is_some() || !node.is_loopback() || TcpListener::bind(default_address).is_ok() {
        return Ok(default_address);
    }
    let free_address = TcpListener::bind((default_address.ip(), 0)).and_then(|listener| listener.local_addr());
    free_address.map_err(|error| CliError::Failed(format!("{}: no free port: {error}", default_address.ip())))
}

/// The options for a new namenode.
#[derive(Debug)]
pub(super) struct NewNamenode<'a> {
    pub(super) seed: &'a str,
    pub(super) listen: Option<&'a NodeAddress>,
    pub(super) http_port: Option<u16>,
    pub(super) secrets_key: Option<&'a Path>,
    /// The operator's credentials, if the cluster has keys.
    pub(super) credentials: Option<&'a Credentials>,
}

/// Writes the cluster's key pair into `dir`, and returns the configuration lines that refer to it.
fn install_cluster_key(dir: &Path, credentials: &Credentials) -> Result<String, CliError> {
    let Credentials { cluster_key, key_pair } = credentials;
    if key_pair.public() != *cluster_key {
        let text = "a namenode needs the key of the cluster, and this configuration has another one; set ASHLAR_CONFIG to the \
                    client.toml that ashlar init wrote, or to the file of another namenode";
        return Err(CliError::Failed(text.to_owned()));
    }
    let path = dir.join(CLUSTER_KEY);
    if !path.exists() {
        keys::write(&path, key_pair)?;
    }
    Ok(keys::credentials(*cluster_key, CLUSTER_KEY))
}

/// Copies the sealing key into `dir`, and returns whether `dir` has one. It must come from a file: namenodes never
/// serve it over the network, where anyone could request it.
fn install_sealing_key(dir: &Path, from: Option<&Path>) -> Result<bool, CliError> {
    let path = s3_files::secrets_file(dir);
    if let Some(from) = from.filter(|_| !path.exists()) {
        SealingKey::load(from).map_err(|error| CliError::Failed(error.to_string()))?;
        // The copy keeps the private mode of the original.
        fs::copy(from, &path).map_err(|error| CliError::local(&path, &error))?;
    }
    Ok(path.exists())
}

/// A namenode whose directory is complete.
#[derive(Debug)]
pub(super) struct CreatedNamenode {
    node: u64,
    file: PathBuf,
    listen: NodeAddress,
    http: SocketAddr,
    has_web_ui: bool,
    needs_master_key: bool,
}

/// Creates the directory and the configuration of a new namenode. `choose_id` picks its ID, given the lowest one
/// above all that the cluster has used.
pub(super) async fn create(
    dir: &Path,
    request: &NewNamenode<'_>,
    choose_id: impl FnOnce(u64) -> u64,
) -> Result<CreatedNamenode, CliError> {
    let seed = request.seed;
    let listen = listen_address(request.listen, seed)?;
    let config = Config { namenodes: vec![seed.to_owned()], ..Config::default() };
    let mut statuses = Admin::unconnected(&config).status().await;
    let status = match statuses.pop() {
        Some((_, status)) => status?,
        None => unreachable!("one address is queried"),
    };
    let canonical_dir = layout::create_dir(dir)?;
    let _lock = layout::lock(dir)?;
    let dir = canonical_dir;
    let cluster = status.cluster.ok_or_else(|| CliError::Failed(format!("{seed}: has no cluster yet")))?;
    let founders: Vec<(u64, DiskId)> = status.founders.iter().map(|(node, disk)| (node.get(), *disk)).collect();
    if founders.is_empty() {
        let text = "the directories of its namenodes were created by an older version; its members cannot change";
        return Err(CliError::Failed(format!("{seed}: {text}")));
    }
    let node = choose_id(next_node_id(&status));
    let name = format!("nn{node}");
    let file = layout::node_file(&dir, &name);
    if file.exists() {
        return Err(CliError::Failed(format!("{}: already exists; choose another directory", file.display())));
    }
    let http = http_address(&listen, hosts::NAMENODE_HTTP_OFFSET, request.http_port)?;
    let credentials = request.credentials.map(|credentials| install_cluster_key(&dir, credentials)).transpose()?;
    let credentials = credentials.unwrap_or_default();
    let has_web_ui = install_sealing_key(&dir, request.secrets_key)?;
    let secrets_key = if has_web_ui { "secrets_key = \"secrets.key\"\n" } else { "" };
    let founders: Vec<_> = founders.into_iter().map(|(node, disk)| namenode::Founder { node, disk }).collect();
    namenode::join(&dir.join(&name), cluster, node, &founders).map_err(|error| CliError::Failed(error.to_string()))?;
    let settings = shared_settings(&config).await;
    let needs_master_key = settings.lines().any(|line| line.starts_with("encryption = "));
    let mut namenodes: Vec<String> = status.members.iter().map(|member| format!("\"{}\"", member.address)).collect();
    namenodes.push(format!("\"{listen}\""));
    let preamble = format!(
        "# Relative paths are seen from the directory of this file.\ncluster = \"{cluster}\"\nnamenodes = [{}]\n{credentials}",
        namenodes.join(", "),
    );
    let text = format!(
        "# Namenode {name}. Run it: ashlar namenode -c node-{name}.toml\n{preamble}\n[namenode]\nnode = {node}\nlisten = \
         \"{listen}\"\ndir = \"{name}\"\n{settings}\n[http]\nlisten = \"{http}\"\n{secrets_key}",
    );
    layout::write(&file, &text).map_err(|error| CliError::local(&file, &error))?;
    let client = layout::client_file(&dir);
    if !client.exists() {
        let text = format!("# For commands on this host: ASHLAR_CONFIG=client.toml\n{preamble}");
        layout::write(&client, &text).map_err(|error| CliError::local(&client, &error))?;
    }
    Ok(CreatedNamenode { node, file, listen, http, has_web_ui, needs_master_key })
}

pub(super) async fn run(dir: &Path, request: &NewNamenode<'_>) -> Result<(), CliError> {
    let CreatedNamenode { node, file, listen, http, has_web_ui, needs_master_key } =
        create(dir, request, |next_id| next_id).await?;
    let mut out = CommandOutput::stdout();
    out.line(format!("created the directory of namenode {node}; start it:"))?;
    out.line(format!("  ashlar namenode -c {}", file.display()))?;
    let page = if has_web_ui { "web page, metrics and health" } else { "metrics and health" };
    out.line(format!("    {page}: http://{http}/"))?;
    if !has_web_ui {
        out.line(
            "    for a web page, copy the secrets.key of another namenode beside this file, and write in [http]:",
        )?;
        out.line("    secrets_key = \"secrets.key\"")?;
    }
    if needs_master_key {
        out.line("    first provide the files that `encryption` names in it; no master key or token is copied")?;
    }
    out.line("then, with the configuration of a client, make it a member:")?;
    out.line(format!("  ashlar admin raft add {listen}"))?;
    out.flush()
}

/// Returns configuration lines for the cluster's non-default shared settings, which must not depend on which member
/// leads.
async fn shared_settings(config: &Config) -> String {
    let defaults = namenode::NamenodeSettings::default().shared();
    // Older namenodes do not report their settings.
    let description = Admin::unconnected(config).describe().await.into_iter().find_map(|(_, details)| details.ok());
    let settings =
        description.unwrap_or_default().settings.into_iter().filter(|(name, value)| defaults.get(name) != Some(value));
    settings.map(|(name, value)| format!("{name} = {value}\n")).collect()
}

/// Returns the lowest ID that is greater than every current and removed member's ID.
fn next_node_id(status: &MemberStatus) -> u64 {
    let members = status.members.iter().map(|member| member.node);
    members.chain(status.removed.iter().copied()).map(|node| node.get()).max().unwrap_or(0) + 1
}
