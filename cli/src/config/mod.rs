//! The configuration of a node or a client: a TOML file, the environment over it, flags over both.
//!
//! A file serves one process; it holds `cluster` and `namenodes`, and a section for each part that reads it. A key that
//! nobody knows is an error, never ignored.

mod credentials;
mod edit;
mod environment;
mod explain;

use std::path::{Path, PathBuf};

use access_keys::SealingKey;
use client::{Credentials, KeyPair, PublicKey};
use config_tree::Value;
use serde::{Deserialize, Serialize};
use tls::NodeAddress;
use types::ClusterId;
use types::text::{self, TextError};

use crate::base::exit::Failure;
use crate::base::logging::LogFormat;

pub(crate) use config_tree::{Node, Origin, Problem};
pub(crate) use edit::{ConfigEditor, write_key_like};
pub(crate) use explain::{Explained, explain};

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    #[error("{}: no such file; `ashlar init` and `ashlar quickstart` write one", .0.display())]
    Missing(PathBuf),
    #[error("{}: cannot be read: {}", .path.display(), crate::base::exit::reason(.reason))]
    Unreadable { path: PathBuf, reason: std::io::Error },
    #[error("{}: {reason}", .path.display())]
    NotText { path: PathBuf, reason: TextError },
    #[error(transparent)]
    Wrong(#[from] Problem),
    #[error("{}: has no [{section}] section: it is not the file of a {section}{}", .path.display(), .is.map(|is| format!(" but of a {is}")).unwrap_or_default())]
    OtherRole { path: PathBuf, section: &'static str, is: Option<&'static str> },
    #[error("{}: namenodes: {text:?} is not an address; write HOST:PORT, such as 127.0.0.1:8020", .path.display())]
    Address { path: PathBuf, text: String },
    #[error("{}: {key:?} is missing; write {example}", .path.display())]
    Needed { path: PathBuf, key: &'static str, example: &'static str },
    #[error("{}: [credentials] has both `key` and `key_file`; remove one of them", .path.display())]
    TwoKeys { path: PathBuf },
    #[error(transparent)]
    Key(#[from] tls::KeyFileError),
}

/// Sections of servers, which a file has or not.
const OF_SERVERS: [&str; 4] = ["namenode", "datanode", "s3", "http"];

/// Everything that a file may say. Sections of roles stay unread until a role asks for its own.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct File {
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) namenodes: Vec<String>,
    /// Of a cluster that requires keys: the public key of its namenodes.
    pub(crate) cluster_key: Option<PublicKey>,
    pub(crate) credentials: credentials::Section,
    pub(crate) namenode: Option<namenode::Settings>,
    pub(crate) datanode: Option<datanode::Settings>,
    pub(crate) s3: Option<s3_gateway::Settings>,
    pub(crate) http: web::Settings,
    pub(crate) client: client::Config,
    pub(crate) log: Log,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Log {
    /// What is logged, in the syntax of `RUST_LOG`: a level, or levels by module.
    pub(crate) level: Option<String>,
    pub(crate) format: LogFormat,
}

/// `--set SECTION.KEY=VALUE`
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Setting {
    keys: Vec<String>,
    value: String,
}

impl std::str::FromStr for Setting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || "write SECTION.KEY=VALUE, such as datanode.rack=r1".to_owned();
        let (keys, value) = text.split_once('=').ok_or_else(wrong)?;
        let keys: Vec<_> = keys.split('.').map(|key| key.trim().to_owned()).collect();
        match keys.iter().any(String::is_empty) {
            true => Err(wrong()),
            false => Ok(Self { keys, value: value.to_owned() }),
        }
    }
}

/// Reads a file, and what the environment and the flags put over it.
pub(crate) fn load(path: &Path, flags: &[Setting]) -> Result<File, ConfigError> {
    load_with(path, environment::variables(std::env::vars_os()), flags)
}

/// Reads a file as it is, whatever the environment says.
pub(crate) fn load_as_written(path: &Path) -> Result<File, ConfigError> {
    load_with(path, Vec::new(), &[])
}

fn load_with(path: &Path, variables: Vec<environment::Variable>, flags: &[Setting]) -> Result<File, ConfigError> {
    Ok(read_tree(&load_tree(path, variables, flags)?, path)?)
}

/// Parses the addresses of the namenodes.
pub(crate) fn addresses(path: &Path, texts: &[String]) -> Result<Vec<NodeAddress>, ConfigError> {
    let parse =
        |text: &String| text.parse().map_err(|_| ConfigError::Address { path: path.to_owned(), text: text.clone() });
    texts.iter().map(parse).collect()
}

/// Finds what programs accept and nobody means: a file without settings, or an empty path for a directory.
pub(crate) fn find_blank(path: &Path, flags: &[Setting]) -> Result<Option<&'static str>, ConfigError> {
    fn child<'a>(node: &'a Node, key: &str) -> Option<&'a Node> {
        if let Value::Table(table) = &node.value { table.get(key) } else { None }
    }
    fn is_blank(node: &Node) -> bool {
        match &node.value {
            Value::String(text) | Value::Text(text) => text.is_empty(),
            Value::Array(items) => items.iter().any(is_blank),
            Value::Table(table) => table.is_empty(),
            Value::Boolean(_) | Value::Integer(_) | Value::Float(_) => false,
        }
    }
    let tree = load_tree(path, Vec::new(), flags)?;
    let setting = |section, key| child(&tree, section).and_then(|section| child(section, key));
    let candidates = [
        (Some(&tree), "has no settings"),
        (setting("namenode", "dir"), "namenode.dir is empty; name a directory"),
        (setting("datanode", "volumes"), "datanode.volumes has an empty path; name a directory"),
    ];
    Ok(candidates.into_iter().find(|(node, _)| node.is_some_and(is_blank)).map(|(_, problem)| problem))
}

/// A file with what was put over it.
fn load_tree(path: &Path, variables: Vec<environment::Variable>, flags: &[Setting]) -> Result<Node, ConfigError> {
    Ok(tree_of(&read_text(path)?, path, variables, flags)?)
}

fn read_text(path: &Path) -> Result<String, ConfigError> {
    let bytes = std::fs::read(path).map_err(|reason| match reason.kind() {
        std::io::ErrorKind::NotFound => ConfigError::Missing(path.to_owned()),
        _ => ConfigError::Unreadable { path: path.to_owned(), reason },
    })?;
    text::decode(&bytes).map_err(|reason| ConfigError::NotText { path: path.to_owned(), reason })
}

fn tree_of(text: &str, path: &Path, variables: Vec<environment::Variable>, flags: &[Setting]) -> Result<Node, Problem> {
    let mut tree = Node::parse(text, path)?;
    for variable in variables {
        // The environment is shared by all roles of a machine: a file without the section is none of its business.
        if !OF_SERVERS.contains(&variable.keys[0].as_str()) || tree.has(&variable.keys[0]) {
            tree.set(&variable.keys, variable.value, Origin::Environment(variable.name));
        }
    }
    for Setting { keys, value } in flags {
        tree.set(keys, value.clone(), Origin::Flag(format!("--set {}", keys.join("."))));
    }
    Ok(tree)
}

#[cfg(test)]
fn read(text: &str, path: &Path, variables: Vec<environment::Variable>, flags: &[Setting]) -> Result<File, Problem> {
    read_tree(&tree_of(text, path, variables, flags)?, path)
}

fn read_tree(tree: &Node, path: &Path) -> Result<File, Problem> {
    let mut file: File = tree.read()?;
    let base = path.parent().unwrap_or(Path::new(""));
    if let Some(settings) = &mut file.namenode {
        settings.member.dir = base.join(&settings.member.dir);
        settings.audit.audit_log = settings.audit.audit_log.take().map(|path| base.join(path));
        // Releases before 0.2 saw these from the working directory: what is found only there still is.
        let found = |path: PathBuf| if !base.join(&path).exists() && path.exists() { path } else { base.join(path) };
        settings.datanodes.rack_map = settings.datanodes.rack_map.take().map(found);
        settings.datanodes.rack_script = settings.datanodes.rack_script.take().map(found);
    }
    file.credentials.key_file = file.credentials.key_file.take().map(|path| base.join(path));
    file.credentials.old_key_file = file.credentials.old_key_file.take().map(|path| base.join(path));
    file.http.secrets_key = file.http.secrets_key.take().map(|path| base.join(path));
    file.http.tls.iter_mut().for_each(|tls| tls.resolve(base));
    if let Some(settings) = &mut file.s3 {
        settings.secrets_key = base.join(&settings.secrets_key);
        settings.access_log = settings.access_log.take().map(|path| base.join(path));
        settings.tls.iter_mut().for_each(|tls| tls.resolve(base));
    }
    if let Some(settings) = &mut file.datanode {
        for volume in &mut settings.volumes {
            // Namenodes report these to people who do not know the working directory of this process.
            let path = base.join(&*volume);
            *volume = std::path::absolute(&path).unwrap_or(path);
        }
        if !settings.local_socket.as_os_str().is_empty() {
            // Releases before 0.2 resolved it from the working directory.
            let (old, new) = (settings.local_socket.clone(), base.join(&settings.local_socket));
            let has_directory = |path: &Path| path.parent().is_some_and(Path::is_dir);
            settings.local_socket = if !has_directory(&new) && has_directory(&old) { old } else { new };
        }
    }
    Ok(file)
}

impl File {
    /// The cluster's id and the addresses, which namenodes and datanodes need.
    pub(crate) fn membership(&self, path: &Path) -> Result<(ClusterId, Vec<String>), ConfigError> {
        let needed = |key, example| ConfigError::Needed { path: path.to_owned(), key, example };
        let cluster = self.cluster.ok_or_else(|| {
            needed("cluster", "the id that `ashlar init` drew: cluster = \"<32 hexadecimal digits>\"")
        })?;
        Ok((cluster, self.required_namenodes(path)?))
    }

    pub(crate) fn required_namenodes(&self, path: &Path) -> Result<Vec<String>, ConfigError> {
        if self.namenodes.is_empty() {
            let example = "the addresses of all namenodes: namenodes = [\"127.0.0.1:8020\"]";
            return Err(ConfigError::Needed { path: path.to_owned(), key: "namenodes", example });
        }
        Ok(self.namenodes.clone())
    }

    /// What is wrong with the values together, if anything is, as the server would find out.
    pub(crate) fn check(&self, path: &Path) -> Result<(), String> {
        let text = |error: ConfigError| error.to_string();
        self.check_with(path, self.credentials(path).map_err(text)?, self.old_key().map_err(text)?)
    }

    /// As [`Self::check`], with arbitrary keys in place of those in other files.
    pub(crate) fn check_without_files(&self, path: &Path) -> Result<(), String> {
        let (None, Some(_), Some(cluster_key)) = (&self.credentials.key, &self.credentials.key_file, self.cluster_key)
        else {
            return self.check(path);
        };
        let key_pair = KeyPair::generate();
        let cluster_key = if self.namenode.is_some() { key_pair.public() } else { cluster_key };
        let old_key = self.credentials.old_key_file.as_ref().map(|_| KeyPair::generate());
        self.check_with(path, Some(Credentials { cluster_key, key_pair }), old_key)
    }

    fn check_with(
        &self,
        path: &Path,
        credentials: Option<Credentials>,
        old_key: Option<KeyPair>,
    ) -> Result<(), String> {
        let text = |error: ConfigError| error.to_string();
        let membership = || -> Result<_, String> {
            let (cluster, texts) = self.membership(path).map_err(text)?;
            let namenodes: Result<Vec<NodeAddress>, _> = texts.iter().map(|address| address.parse()).collect();
            Ok((cluster, namenodes.map_err(|_| "an address of a namenode is not HOST:PORT".to_owned())?))
        };
        if let Some(settings) = self.namenode.clone() {
            let (cluster, namenodes) = membership()?;
            namenode::Config { cluster, namenodes, credentials: credentials.clone(), old_key, settings }.check()?;
        }
        if let Some(settings) = self.datanode.clone() {
            let (cluster, namenodes) = membership()?;
            datanode::Config { cluster, namenodes, credentials, settings }.check()?;
        }
        self.http.check()?;
        self.s3.as_ref().map_or(Ok(()), s3_gateway::Settings::check).map_err(|error| format!("s3: {error}"))
    }

    /// What is wrong with the files and directories that are named, as a server would find out.
    pub(crate) fn check_files(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let namenodes: Vec<NodeAddress> = self.namenodes.iter().filter_map(|address| address.parse().ok()).collect();
        if let (Some(cluster), Some(settings)) = (self.cluster, self.namenode.clone()) {
            problems.extend(
                namenode::Config { cluster, namenodes: namenodes.clone(), credentials: None, old_key: None, settings }
                    .check_files(),
            );
        }
        if let (Some(cluster), Some(settings)) = (self.cluster, self.datanode.clone()) {
            problems.extend(datanode::Config { cluster, namenodes, credentials: None, settings }.check_files());
        }
        let keys = self.http.secrets_key.iter().chain(self.s3.iter().map(|settings| &settings.secrets_key));
        problems.extend(keys.filter_map(|path| SealingKey::load(path).err()).map(|error| error.to_string()));
        problems.extend(self.certificates().filter_map(|tls| tls.check_files().err()).map(|error| error.to_string()));
        problems
    }

    /// Of its HTTP servers.
    fn certificates(&self) -> impl Iterator<Item = &s3_gateway::TlsSettings> {
        self.http.tls.iter().chain(self.s3.iter().flat_map(|settings| &settings.tls))
    }

    /// What a server accepts, and an operator should change.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.certificates().filter_map(|tls| tls.check_files().ok()).flatten().collect()
    }

    /// What the file is for, to tell a mix-up.
    fn role(&self) -> Option<&'static str> {
        match (&self.namenode, &self.datanode, &self.s3) {
            (Some(_), None, None) => Some("namenode"),
            (None, Some(_), None) => Some("datanode"),
            (None, None, Some(_)) => Some("s3 gateway"),
            (None, None, None) => Some("client"),
            (_, _, _) => None,
        }
    }

    pub(crate) fn other_role(&self, path: &Path, section: &'static str) -> ConfigError {
        ConfigError::OtherRole { path: path.to_owned(), section, is: self.role() }
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self::Usage(error.to_string())
    }
}

#[cfg(test)]
mod tests;
