//! `ashlar init --namenode-at .. --datanode-at ..`: lays out a multi-host cluster. Each host gets one directory, to be
//! copied there, with its configuration, identity and data directories.
//!
//! ```text
//! D/nn1/node-nn1.toml, client.toml, nn1/    D/dn1/node-dn1.toml, client.toml, dn1/
//! D/client.toml                             the last file to be written
//! D/cluster.key, D/nn1/cluster.key, D/dn1/node.key    only with keys; datanodes then have no client.toml
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use tls::NodeAddress;

use super::keys::{self, CLUSTER_KEY, ClusterKeys};
use super::layout::{self, ClusterLayout};
use super::ports::ListenAddresses;
use super::{hdfs_files, s3_files};
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

/// The file with the key pair of a datanode, on its host.
const NODE_KEY: &str = "node.key";
/// The default port of a namenode.
const NAMENODE_PORT: u16 = 8020;
/// The default port of a datanode.
const DATANODE_PORT: u16 = 9866;
/// The offset of a node's HTTP port from its main port.
pub(super) const NAMENODE_HTTP_OFFSET: i16 = 10;
pub(super) const DATANODE_HTTP_OFFSET: i16 = -100;

/// Returns the HTTP address of a node. It is on loopback, because the server has no certificate yet.
pub(super) fn http_address(node: &NodeAddress, offset: i16, port: Option<u16>) -> SocketAddr {
    let ip = node.socket().filter(|_| node.is_loopback()).map_or(Ipv4Addr::LOCALHOST.into(), |node| node.ip());
    SocketAddr::from((ip, port.unwrap_or(node.port().wrapping_add_signed(offset))))
}

/// A host argument: `[NAME=]HOST[:PORT][,RACK]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostSpec {
    name: Option<String>,
    /// The address of the node. Port 0 selects the default.
    address: NodeAddress,
    rack: Option<String>,
}

impl FromStr for HostSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, rest) = match text.split_once('=') {
            Some((name, rest)) => (Some(name.to_owned()), rest),
            None => (None, text),
        };
        let is_name_char = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter);
        if name.as_ref().is_some_and(|name| name.is_empty() || !name.chars().all(is_name_char) || name.starts_with('.'))
        {
            return Err(format!("{text:?}: a host name may contain letters, digits, and - . _"));
        }
        let (address, rack) = match rest.split_once(',') {
            Some((address, rack)) => (address, Some(rack.to_owned())),
            None => (rest, None),
        };
        // The rack is written to the configuration file without escaping.
        let is_rack =
            |rack: &str| rack.starts_with('/') && rack.chars().all(|letter| is_name_char(letter) || letter == '/');
        if rack.as_ref().is_some_and(|rack| !is_rack(rack)) {
            return Err(format!("{text:?}: invalid rack; write a path such as /room1/rack7"));
        }
        let syntax_error = || format!("{text:?} is not [NAME=]HOST[:PORT][,RACK], such as dn1=127.0.2.1,/rack1");
        let address = NodeAddress::parse_with_default_port(address, 0).map_err(|_| syntax_error())?;
        if let Some(ip) = address.socket().map(|address| address.ip()).filter(|ip| ip.is_unspecified()) {
            return Err(format!(
                "{ip} is not the address of a host; you can set `listen` to {ip} in the node's file later"
            ));
        }
        Ok(Self { name, address, rack })
    }
}

/// The validated layout of a multi-host cluster, with a name for each node.
#[derive(Debug)]
struct MultiHostPlan {
    layout: ClusterLayout,
    namenodes: Vec<String>,
    datanodes: Vec<(String, Option<String>)>,
    /// The generated keys, or `None` if all hosts are on loopback and `--keys` was not given.
    keys: Option<ClusterKeys>,
}

impl MultiHostPlan {
    fn new(
        namenodes: &[HostSpec],
        datanodes: &[HostSpec],
        http_port: Option<u16>,
        keys: bool,
    ) -> Result<Self, CliError> {
        if ![1, 3, 5].contains(&namenodes.len()) {
            return Err(CliError::Usage(format!("{} namenodes: a cluster has 1, 3 or 5 of them", namenodes.len())));
        }
        let address = |host: &HostSpec, port| match host.address.port() {
            0 => host.address.with_port(port),
            _ => host.address.clone(),
        };
        let addresses = |hosts: &[HostSpec], port| hosts.iter().map(|host| address(host, port)).collect::<Vec<_>>();
        let namenode_addresses = addresses(namenodes, NAMENODE_PORT);
        let datanode_addresses = addresses(datanodes, DATANODE_PORT);
        let all_addresses = || namenode_addresses.iter().chain(&datanode_addresses);
        let remote = all_addresses().find(|address| !address.is_loopback());
        if let (Some(loopback), Some(remote)) = (all_addresses().find(|address| address.is_loopback()), remote) {
            return Err(CliError::Usage(format!(
                "{loopback} is a loopback address, so {remote} cannot reach it; give each host its network address"
            )));
        }
        let http = namenode_addresses
            .iter()
            .map(|address| http_address(address, NAMENODE_HTTP_OFFSET, http_port))
            .collect::<Vec<_>>();
        let http = http
            .into_iter()
            .chain(datanode_addresses.iter().map(|address| http_address(address, DATANODE_HTTP_OFFSET, http_port)))
            .collect();
        let name =
            |host: &HostSpec, prefix: &str, index: usize| host.name.clone().unwrap_or(format!("{prefix}{}", index + 1));
        let keys = (keys || remote.is_some())
            .then(|| ClusterKeys::generate(datanodes.iter().enumerate().map(|(index, host)| name(host, "dn", index))));
        let addresses = ListenAddresses { namenodes: namenode_addresses, datanodes: datanode_addresses, http };
        let plan = Self {
            layout: ClusterLayout::generate(addresses, keys.as_ref())?,
            keys,
            namenodes: namenodes.iter().enumerate().map(|(index, host)| name(host, "nn", index)).collect(),
            datanodes: datanodes
                .iter()
                .enumerate()
                .map(|(index, host)| (name(host, "dn", index), host.rack.clone()))
                .collect(),
        };
        let mut used_addresses = BTreeSet::new();
        let nodes = || plan.layout.namenodes.iter().chain(&plan.layout.datanodes).cloned();
        // Compare HTTP ports per host, because every machine uses the same loopback address.
        let servers = nodes().zip(plan.layout.http.iter().flatten());
        let servers = servers.map(|(node, http)| node.with_port(http.port()));
        for address in nodes().chain(servers) {
            if !used_addresses.insert(address.clone()) {
                return Err(CliError::Usage(format!("{address} is listed twice; give each node its own address")));
            }
        }
        let mut names = BTreeSet::new();
        for name in plan.names() {
            if !names.insert(name) {
                return Err(CliError::Usage(format!("two nodes are called {name}; give each its own name")));
            }
        }
        if let Some((name, _)) = plan.keys.iter().flat_map(|keys| &keys.datanodes).find(|(name, _)| !is_key_name(name))
        {
            let text = "in a cluster with keys, the name of a datanode has up to 64 letters, digits and - . _, begins with a \
                        letter or a digit, and is not a number";
            return Err(CliError::Usage(format!("{name:?}: {text}")));
        }
        Ok(plan)
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        self.namenodes.iter().chain(self.datanodes.iter().map(|(name, _)| name))
    }

    /// Creates the directories of all hosts.
    fn create(&self, dir: &Path) -> Result<(), CliError> {
        let data_dir = |name: &String| dir.join(name).join(name);
        self.names().try_for_each(|name| layout::create_dir(&dir.join(name)).map(drop))?;
        let data_dirs: Vec<PathBuf> = self.namenodes.iter().map(data_dir).collect();
        namenode::found(&data_dirs, self.layout.cluster).map_err(|error| CliError::Failed(error.to_string()))?;
        for (name, _) in &self.datanodes {
            datanode::format(&data_dir(name), self.layout.cluster)
                .map_err(|error| CliError::Failed(error.to_string()))?;
        }
        let client = self.layout.client_text();
        let keys = self.keys.as_ref();
        s3_files::ensure_sealing_key(dir)?;
        let secrets = s3_files::secrets_file(dir);
        for (name, node) in self.namenodes.iter().zip(1..) {
            // Each namenode's web page decrypts the secrets of access keys. The copy keeps the private mode.
            let copy = s3_files::secrets_file(&dir.join(name));
            fs::copy(&secrets, &copy).map_err(|error| CliError::local(&copy, &error))?;
            if let Some(keys) = keys {
                keys::write(&dir.join(name).join(CLUSTER_KEY), &keys.cluster)?;
            }
            let preamble = self.layout.preamble(&file_heading("namenode", name), CLUSTER_KEY);
            write_node(
                &dir.join(name),
                name,
                &(preamble + &self.layout.namenode_section(node, name, keys)),
                Some(&client),
            )?;
        }
        for (index, ((name, rack), listen)) in self.datanodes.iter().zip(&self.layout.datanodes).enumerate() {
            let server = self.layout.http_section(self.namenodes.len() + index, "");
            let rack = rack.as_ref().map_or_else(String::new, |rack| format!("rack = \"{rack}\"\n"));
            let section = format!(
                "\n[datanode]\nhost = \"{name}\"\n{rack}listen = \"{listen}\"\nvolumes = [\"{name}\"]\n{server}"
            );
            if let Some(keys) = keys {
                keys::write(&dir.join(name).join(NODE_KEY), &keys.datanodes[index].1)?;
            }
            let preamble = self.layout.preamble(&file_heading("datanode", name), NODE_KEY);
            // Clients cannot use a datanode's key, so a cluster with keys gets no `client.toml` here.
            write_node(&dir.join(name), name, &(preamble + &section), keys.is_none().then_some(&client))?;
        }
        if let Some(keys) = keys {
            keys::write(&dir.join(CLUSTER_KEY), &keys.cluster)?;
        }
        s3_files::prepare(dir, &self.layout.preamble(s3_files::FILE_HEADING, CLUSTER_KEY))?;
        hdfs_files::prepare(dir, &self.layout.preamble(hdfs_files::FILE_HEADING, CLUSTER_KEY))?;
        let client_file = layout::client_file(dir);
        layout::write(&client_file, &client).map_err(|error| CliError::local(&client_file, &error))
    }
}

/// Returns whether `name` is valid as the name of a node's key.
pub(super) fn is_key_name(name: &str) -> bool {
    let is_number = name.bytes().all(|byte| byte.is_ascii_digit());
    let has_valid_chars = name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter));
    name.len() <= 64 && has_valid_chars && !is_number && name.starts_with(|first: char| first.is_ascii_alphanumeric())
}

fn file_heading(role: &str, name: &str) -> String {
    format!("Run it on its host: ashlar {role} -c node-{name}.toml")
}

/// Writes the files of a host.
fn write_node(host: &Path, name: &str, node: &str, client: Option<&String>) -> Result<(), CliError> {
    let client = client.map(|text| (layout::client_file(host), text.as_str()));
    for (path, text) in [(layout::node_file(host, name), node)].into_iter().chain(client) {
        layout::write(&path, text).map_err(|error| CliError::local(&path, &error))?;
    }
    let sync = fs::File::open(host).and_then(|host| host.sync_all());
    sync.map_err(|error| CliError::local(host, &error))
}

pub(super) fn run(
    dir: &Path,
    namenodes: &[HostSpec],
    datanodes: &[HostSpec],
    http_port: Option<u16>,
    keys: bool,
) -> Result<(), CliError> {
    let plan = MultiHostPlan::new(namenodes, datanodes, http_port, keys)?;
    let dir = layout::create_dir(dir)?;
    let _lock = layout::lock(&dir)?;
    let exists = |name: &String| dir.join(name).exists();
    if layout::client_file(&dir).exists() || plan.names().any(exists) {
        let text = "already contains a cluster, or part of one; \
                    choose another directory, or remove this one with all its data";
        return Err(CliError::Failed(format!("{}: {text}", dir.display())));
    }
    plan.create(&dir)?;
    let mut out = CommandOutput::stdout();
    out.line(format!("created the directories of {} hosts in {}", plan.names().count(), dir.display()))?;
    out.line("copy each to its host, and start its node there:")?;
    for (name, page) in plan.namenodes.iter().zip(&plan.layout.http) {
        out.line(format!("  ashlar namenode -c {}", layout::node_file(&dir.join(name), name).display()))?;
        if let Some(page) = page {
            out.line(format!("    web page, metrics and health: http://{page}/"))?;
        }
    }
    for ((name, _), metrics) in plan.datanodes.iter().zip(plan.layout.http.iter().skip(plan.namenodes.len())) {
        out.line(format!("  ashlar datanode -c {}", layout::node_file(&dir.join(name), name).display()))?;
        if let Some(metrics) = metrics {
            out.line(format!("    metrics and health: http://{metrics}/"))?;
        }
    }
    if plan.keys.is_some() {
        let key = dir.join(CLUSTER_KEY);
        out.line(format!("{} grants all rights, on any host: store it safely", key.display()))?;
    }
    let files = if plan.keys.is_some() { "this file, and cluster.key beside it" } else { "this file" };
    out.line(format!("then use it, from any host that has {files}:"))?;
    out.line(format!("  export ASHLAR_CONFIG={}", layout::client_file(&dir).display()))?;
    out.line("  ashlar admin status")?;
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config;

    fn address(text: &str) -> NodeAddress {
        text.parse().expect("an address")
    }

    fn host(text: &str) -> HostSpec {
        text.parse().expect("valid input")
    }

    #[test]
    fn host_argument_has_name_address_and_rack() {
        let full =
            HostSpec { name: Some("dn1".to_owned()), address: address("127.0.2.1:99"), rack: Some("/r1".to_owned()) };
        assert_eq!(host("dn1=127.0.2.1:99,/r1"), full);
        let minimal = HostSpec { name: None, address: address("127.0.2.1:0"), rack: None };
        assert_eq!(host("127.0.2.1"), minimal);
        let parse_error = |text: &str| text.parse::<HostSpec>().expect_err("invalid input");
        for text in ["", "dn1=", "=127.0.0.1", "../x=127.0.0.1", "a/b=127.0.0.1", "127.0.0.1,r1", "127.0.0.1,/r\"1"] {
            parse_error(text);
        }
        assert!(parse_error("0.0.0.0").contains("not the address of a host"));
    }

    #[test]
    fn invalid_or_duplicate_hosts_are_rejected() {
        let three_hosts = || ["127.0.1.1", "127.0.1.2", "127.0.1.3"].map(host);
        let plan_error = |namenodes: &[HostSpec], datanodes: &[HostSpec]| {
            MultiHostPlan::new(namenodes, datanodes, None, false).expect_err("invalid input").to_string()
        };
        assert!(plan_error(&three_hosts()[..2], &[]).contains("1, 3 or 5"));
        assert!(plan_error(&three_hosts(), &[host("127.0.1.1:8020")]).contains("listed twice"));
        assert!(plan_error(&three_hosts(), &[host("nn1=127.0.2.1")]).contains("called nn1"));
        // The name of a datanode is also the name of its key.
        assert!(plan_error(&[host("10.0.1.1")], &[host("7=10.0.2.1")]).contains("is not a number"));
        assert!(plan_error(&three_hosts(), &[host("10.0.2.1")]).contains("10.0.2.1:9866 cannot reach it"));
    }

    #[test]
    fn each_host_gets_a_loadable_directory() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let namenodes = [host("meta=127.0.1.1")];
        let datanodes = [host("127.0.2.1,/r1"), host("127.0.2.2:9000")];
        let plan = MultiHostPlan::new(&namenodes, &datanodes, None, false).expect("valid input");
        plan.create(dir.path()).expect("created");
        let load = |name: &str| {
            config::load_as_written(&layout::node_file(&dir.path().join(name), name)).expect("valid configuration")
        };
        let settings = load("meta").namenode.expect("a namenode section");
        assert_eq!(
            (settings.member.node, settings.member.dir, settings.files.replication),
            (1, dir.path().join("meta/meta"), 2)
        );
        let settings = load("dn1").datanode.expect("a datanode section");
        assert_eq!((settings.rack.as_str(), settings.listen), ("/r1", address("127.0.2.1:9866")));
        assert_eq!(settings.volumes, [dir.path().join("dn1/dn1").into()]);
        assert_eq!(load("dn1").http.listen, Some(([127, 0, 2, 1], 9766).into()));
        let page = load("meta").http;
        let secrets = dir.path().join("meta/secrets.key");
        assert_eq!((page.listen, page.secrets_key), (Some(([127, 0, 1, 1], 8030).into()), Some(secrets.clone())));
        access_keys::SealingKey::load(&secrets).expect("the key file is private");
        assert_eq!(load("dn2").namenodes, ["127.0.1.1:8020"]);
        assert!(layout::client_file(&dir.path().join("dn2")).exists() && layout::client_file(dir.path()).exists());
        assert!(!dir.path().join(CLUSTER_KEY).exists());
    }

    #[test]
    fn network_hosts_get_keys() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let namenodes = [host("10.0.0.1")];
        let datanodes = [host("10.0.1.1,/r1"), host("10.0.1.2")];
        let plan = MultiHostPlan::new(&namenodes, &datanodes, None, false).expect("valid input");
        plan.create(dir.path()).expect("created");
        let load = |file: PathBuf| {
            let config_file = config::load_as_written(&file).expect("valid configuration");
            assert_eq!(config_file.check(&file), Ok(()));
            let credentials = config_file.credentials(&file).expect("readable").expect("the file has credentials");
            (config_file, credentials.key_pair)
        };
        let keys = plan.keys.expect("generated");
        assert_eq!(load(layout::client_file(dir.path())).1, keys.cluster);
        let (file, pair) = load(layout::node_file(&dir.path().join("nn1"), "nn1"));
        assert_eq!(pair, keys.cluster);
        assert_eq!(file.http.listen, Some(([127, 0, 0, 1], 8030).into()), "HTTP without TLS must stay on loopback");
        let (file, pair) = load(layout::node_file(&dir.path().join("dn2"), "dn2"));
        assert_eq!(
            (file.datanode.expect("a datanode section").listen, &pair),
            (address("10.0.1.2:9866"), &keys.datanodes[1].1)
        );
        let datanode_files: Vec<_> = fs::read_dir(dir.path().join("dn2")).expect("a directory").collect();
        assert_eq!(datanode_files.len(), 3, "a datanode must not get client credentials: {datanode_files:?}");
    }
}
