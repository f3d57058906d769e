//! `ashlar init --join .. --datanode`: creates the directory of a new datanode for a running cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use client::{Admin, Config, Credentials, Invitation, KeyPair};
use datanode::IdentityError;
use tls::{NodeAddress, key_file};
use types::{ClusterId, Reason};

use super::join::{http_address, listen_address};
use super::{hosts, keys, layout};
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

/// The options for a new datanode.
#[derive(Debug)]
pub(super) struct NewDatanode<'a> {
    pub(super) seed: &'a str,
    pub(super) name: &'a str,
    pub(super) listen: Option<&'a NodeAddress>,
    pub(super) http_port: Option<u16>,
    pub(super) rack: Option<&'a str>,
    /// The volume directories, absolute or relative to the node's directory. If empty, one is named after the node.
    pub(super) volumes: &'a [PathBuf],
    /// The invitation to a cluster with keys.
    pub(super) invitation: Option<Invitation>,
    /// The credentials of an operator, which replace an invitation.
    pub(super) credentials: Option<Credentials>,
}

/// The facts about the cluster that go into the new datanode's configuration.
struct JoinedCluster {
    id: ClusterId,
    namenodes: Vec<String>,
    /// The configuration lines for the keys. Empty if the cluster has none.
    credentials: String,
}

impl JoinedCluster {
    /// Queries a cluster without keys, which answers any client on its machine.
    async fn without_keys(seed: &str, config: &Config) -> Result<Self, CliError> {
        let mut statuses = Admin::unconnected(config).status().await;
        let status = match statuses.pop() {
            Some((_, status)) => status?,
            None => unreachable!("one address is queried"),
        };
        let id = status.cluster.ok_or_else(|| CliError::Failed(format!("{seed}: has no cluster yet")))?;
        let namenodes = status.members.iter().map(|member| member.address.clone()).collect();
        Ok(Self { id, namenodes, credentials: String::new() })
    }

    /// Registers the datanode's key. A key file left by an interrupted run is reused.
    async fn with_keys(dir: &Path, seed: &str, name: &str, invitation: &Invitation) -> Result<Self, CliError> {
        let file = format!("{name}.key");
        let path = dir.join(&file);
        if !path.exists() {
            keys::write(&path, &KeyPair::generate())?;
        }
        let pair = key_file::read(&path).map_err(|error| CliError::Failed(error.to_string()))?;
        let membership = invitation.join(seed, pair.public()).await?;
        if membership.name != name {
            let text = format!("the invitation is for {0}; run the same command with --datanode {0}", membership.name);
            std::fs::rename(&path, dir.join(format!("{}.key", membership.name)))
                .map_err(|error| CliError::local(&path, &error))?;
            return Err(CliError::Failed(text));
        }
        let credentials = keys::credentials(invitation.cluster_key, &file);
        Ok(Self { id: membership.cluster, namenodes: membership.namenodes, credentials })
    }
}

/// Formats the volumes and writes the configuration. Returns the path of the configuration file and the HTTP address.
pub(super) async fn create(dir: &Path, request: &NewDatanode<'_>) -> Result<(PathBuf, SocketAddr), CliError> {
    let NewDatanode { seed, name, .. } = *request;
    let is_name_char = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_name_char) {
        return Err(CliError::Usage(format!("{name:?}: a datanode name may contain letters, digits, and - . _")));
    }
    // The key file would collide with a file that namenodes and clients use.
    if ["cluster", "secrets"].contains(&name) {
        return Err(CliError::Usage(format!(
            "{name}: is not a valid name for a datanode, since {name}.key is another file"
        )));
    }
    if request
        .rack
        .is_some_and(|rack| !rack.starts_with('/') || !rack.chars().all(|letter| is_name_char(letter) || letter == '/'))
    {
        return Err(CliError::Usage("invalid rack; write a path such as /room1/rack7".to_owned()));
    }
    let listen = listen_address(request.listen, seed)?;
    let config = Config { namenodes: vec![seed.to_owned()], ..Config::default() };
    let canonical_dir = layout::create_dir(dir)?;
    let _lock = layout::lock(dir)?;
    let dir = canonical_dir;
    let file = layout::node_file(&dir, name);
    if file.exists() {
        return Err(CliError::Failed(format!("{}: already exists; choose another name or directory", file.display())));
    }
    let invitation = match (&request.invitation, &request.credentials) {
        (Some(invitation), _) => Some(invitation.clone()),
        (None, Some(credentials)) => {
            let invitation = Invitation { cluster_key: credentials.cluster_key, key_pair: KeyPair::generate() };
            let admin = Admin::unconnected(&config);
            if let Err(error) = admin.invite_node(name, &invitation, false).await {
                // A key file without a configuration comes from an interrupted run that already registered it.
                let key = dir.join(format!("{name}.key"));
                if error.reason() != Some(Reason::AdminConflict) || !key.exists() {
                    return Err(error.into());
                }
                // Invite before removing the key, so that an interruption in between leads back to this branch.
                admin.invite_node(name, &invitation, true).await?;
                std::fs::remove_file(&key).map_err(|error| CliError::local(&key, &error))?;
            }
            Some(invitation)
        }
        (None, None) => None,
    };
    let cluster = match &invitation {
        Some(invitation) => JoinedCluster::with_keys(&dir, seed, name, invitation).await?,
        None => JoinedCluster::without_keys(seed, &config).await?,
    };
    let http = http_address(&listen, hosts::DATANODE_HTTP_OFFSET, request.http_port)?;
    let default_volumes = [PathBuf::from(name)];
    let volumes = if request.volumes.is_empty() { &default_volumes[..] } else { request.volumes };
    for volume in volumes {
        let path = dir.join(volume);
        match datanode::format(&path, cluster.id) {
            Ok(_) => {}
            // A reinstalled node keeps its disks. They are bound to its key, so no other node can claim them.
            Err(IdentityError::Formatted { cluster: id, .. }) if id == cluster.id && invitation.is_some() => {}
            Err(error) => return Err(CliError::Failed(error.to_string())),
        }
    }
    let quote = |text: &str| toml::Value::String(text.to_owned()).to_string();
    let quote_list = |texts: Vec<String>| texts.iter().map(|text| quote(text)).collect::<Vec<_>>().join(", ");
    let JoinedCluster { id, namenodes, credentials } = cluster;
    let namenodes = quote_list(namenodes);
    let volumes = quote_list(volumes.iter().map(|volume| volume.display().to_string()).collect());
    let rack = request.rack.map_or_else(String::new, |rack| format!("rack = {}\n", quote(rack)));
    let text = format!(
        "# Datanode {name}. Run it: ashlar datanode -c node-{name}.toml\n# Relative paths are seen from the directory of this \
         file.\ncluster = \"{id}\"\nnamenodes = [{namenodes}]\n{credentials}\n[datanode]\nhost = {}\n{rack}listen = \
         \"{listen}\"\nvolumes = [{volumes}]\n\n[http]\nlisten = \"{http}\"\n",
        quote(name),
    );
    layout::write(&file, &text).map_err(|error| CliError::local(&file, &error))?;
    Ok((file, http))
}

pub(super) async fn run(dir: &Path, request: &NewDatanode<'_>) -> Result<(), CliError> {
    let (file, http) = create(dir, request).await?;
    let name = request.name;
    let mut out = CommandOutput::stdout();
    out.line(format!("created the directory of datanode {name}; start it to join the cluster:"))?;
    out.line(format!("  ashlar datanode -c {}", file.display()))?;
    out.line(format!("    metrics and health: http://{http}/"))?;
    out.line("then move existing data to it:")?;
    out.line("  ashlar admin balance")?;
    out.flush()
}
