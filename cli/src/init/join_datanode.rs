//! `ashlar init --join .. --datanode`: the directory of one more datanode of a running cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use client::{Admin, Config, Credentials, Invitation, KeyPair};
use datanode::IdentityError;
use tls::{NodeAddress, key_file};
use types::{ClusterId, Code};

use super::join::{http_address, listen_address};
use super::{hosts, keys, layout};
use crate::base::exit::Failure;
use crate::base::output::Output;

/// What is said of the new datanode.
#[derive(Debug)]
pub(super) struct NewDatanode<'a> {
    pub(super) seed: &'a str,
    pub(super) name: &'a str,
    pub(super) listen: Option<&'a NodeAddress>,
    pub(super) http_port: Option<u16>,
    pub(super) rack: Option<&'a str>,
    /// Absolute, or below the directory; none: one with the name of the node.
    pub(super) volumes: &'a [PathBuf],
    /// To a cluster with keys.
    pub(super) invitation: Option<Invitation>,
    /// Of an operator, who needs no invitation.
    pub(super) credentials: Option<Credentials>,
}

/// What the configuration of the new datanode says of its cluster.
struct JoinedCluster {
    id: ClusterId,
    namenodes: Vec<String>,
    /// The lines about keys, if it has any.
    credentials: String,
}

impl JoinedCluster {
    /// A cluster without keys tells everybody on its machine.
    async fn without_keys(seed: &str, config: &Config) -> Result<Self, Failure> {
        let mut statuses = Admin::unconnected(config).status().await;
        let status = match statuses.pop() {
            Some((_, status)) => status?,
            None => unreachable!("one address is asked"),
        };
        let id = status.cluster.ok_or_else(|| Failure::Failed(format!("{seed}: has no cluster yet")))?;
        let namenodes = status.members.iter().map(|member| member.address.clone()).collect();
        Ok(Self { id, namenodes, credentials: String::new() })
    }

    /// Registers the key of the datanode. After an interruption the one that is there is registered again.
    async fn with_keys(dir: &Path, seed: &str, name: &str, invitation: &Invitation) -> Result<Self, Failure> {
        let file = format!("{name}.key");
        let path = dir.join(&file);
        if !path.exists() {
            keys::write(&path, &KeyPair::generate())?;
        }
        let pair = key_file::read(&path).map_err(|error| Failure::Failed(error.to_string()))?;
        let joined = invitation.join(seed, pair.public()).await?;
        if joined.name != name {
            let text = format!("the invitation is for {0}; run the same command with --datanode {0}", joined.name);
            std::fs::rename(&path, dir.join(format!("{}.key", joined.name)))
                .map_err(|error| Failure::local(&path, &error))?;
            return Err(Failure::Failed(text));
        }
        let credentials = keys::credentials(invitation.cluster_key, &file);
        Ok(Self { id: joined.cluster, namenodes: joined.namenodes, credentials })
    }
}

/// Returns the path of the configuration file, and the address of the metrics.
pub(super) async fn create(dir: &Path, wanted: &NewDatanode<'_>) -> Result<(PathBuf, SocketAddr), Failure> {
    let NewDatanode { seed, name, .. } = *wanted;
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(plain) {
        return Err(Failure::Usage(format!("{name:?}: a datanode name may contain letters, digits, and - . _")));
    }
    // Its key would have the name of a file that namenodes and clients keep.
    if ["cluster", "secrets"].contains(&name) {
        return Err(Failure::Usage(format!(
            "{name}: is not a valid name for a datanode, since {name}.key is another file"
        )));
    }
    if wanted.rack.is_some_and(|rack| !rack.starts_with('/') || !rack.chars().all(|at| plain(at) || at == '/')) {
        return Err(Failure::Usage("invalid rack; write a path such as /room1/rack7".to_owned()));
    }
    let listen = listen_address(wanted.listen, seed)?;
    let config = Config { namenodes: vec![seed.to_owned()], ..Config::default() };
    let (dir, _lock) = (layout::make(dir)?, layout::lock(dir)?);
    let file = layout::node_file(&dir, name);
    if file.exists() {
        return Err(Failure::Failed(format!("{}: already exists; choose another name or directory", file.display())));
    }
    let invitation = match (&wanted.invitation, &wanted.credentials) {
        (Some(invitation), _) => Some(invitation.clone()),
        (None, Some(credentials)) => {
            let invitation = Invitation { cluster_key: credentials.cluster_key, key_pair: KeyPair::generate() };
            let admin = Admin::unconnected(&config);
            if let Err(error) = admin.invite_node(name, &invitation, false).await {
                // A key without a configuration file is left of an interruption, and the cluster knows it.
                let key = dir.join(format!("{name}.key"));
                if error.code() != Code::Exists || !key.exists() {
                    return Err(error.into());
                }
                // In this order, an interruption between the two leaves what this looks for.
                admin.invite_node(name, &invitation, true).await?;
                std::fs::remove_file(&key).map_err(|error| Failure::local(&key, &error))?;
            }
            Some(invitation)
        }
        (None, None) => None,
    };
    let cluster = match &invitation {
        Some(invitation) => JoinedCluster::with_keys(&dir, seed, name, invitation).await?,
        None => JoinedCluster::without_keys(seed, &config).await?,
    };
    let http = http_address(&listen, hosts::DATANODE_HTTP, wanted.http_port)?;
    let own = [PathBuf::from(name)];
    let volumes = if wanted.volumes.is_empty() { &own[..] } else { wanted.volumes };
    for volume in volumes {
        let path = dir.join(volume);
        match datanode::format(&path, cluster.id) {
            Ok(_) => {}
            // The disks of a node that was installed anew belong to its key, which keeps others from them.
            Err(IdentityError::Formatted { cluster: found, .. }) if found == cluster.id && invitation.is_some() => {}
            Err(error) => return Err(Failure::Failed(error.to_string())),
        }
    }
    let quoted = |text: &str| toml::Value::String(text.to_owned()).to_string();
    let list = |texts: Vec<String>| texts.iter().map(|text| quoted(text)).collect::<Vec<_>>().join(", ");
    let JoinedCluster { id, namenodes, credentials } = cluster;
    let namenodes = list(namenodes);
    let volumes = list(volumes.iter().map(|volume| volume.display().to_string()).collect());
    let rack = wanted.rack.map_or_else(String::new, |rack| format!("rack = {}\n", quoted(rack)));
    let text = format!(
        "# Datanode {name}. Run it: ashlar datanode -c node-{name}.toml\n# Relative paths are seen from the directory of this \
         file.\ncluster = \"{id}\"\nnamenodes = [{namenodes}]\n{credentials}\n[datanode]\nhost = {}\n{rack}listen = \
         \"{listen}\"\nvolumes = [{volumes}]\n\n[http]\nlisten = \"{http}\"\n",
        quoted(name),
    );
    layout::write(&file, &text).map_err(|error| Failure::local(&file, &error))?;
    Ok((file, http))
}

pub(super) async fn run(dir: &Path, wanted: &NewDatanode<'_>) -> Result<(), Failure> {
    let (file, http) = create(dir, wanted).await?;
    let name = wanted.name;
    let mut out = Output::stdout();
    out.line(format!("created the directory of datanode {name}; start it to join the cluster:"))?;
    out.line(format!("  ashlar datanode -c {}", file.display()))?;
    out.line(format!("    metrics and health: http://{http}/"))?;
    out.line("then move existing data to it:")?;
    out.line("  ashlar admin balance")?;
    out.flush()
}
