//! The configuration sections of the server roles.

use std::path::{Path, PathBuf};

use access_keys::SealingKey;
use client::{Credentials, KeyPair};
use tls::NodeAddress;
use types::ClusterId;
use types::text::{self, resolve_file};

use super::{ConfigError, ConfigFile};

pub(super) type NamenodeSection = namenode::NamenodeSettings;
pub(super) type DatanodeSection = datanode::DatanodeSettings;
pub(super) type S3Section = s3_gateway::S3Settings;
pub(super) type HdfsSection = hdfs_gateway::HdfsSettings;
pub(super) type HttpSection = web::HttpSettings;

/// Parses the addresses of the namenodes.
pub(crate) fn addresses(path: &Path, texts: &[String]) -> Result<Vec<NodeAddress>, ConfigError> {
    let parse =
        |text: &String| text.parse().map_err(|_| ConfigError::Address { path: path.to_owned(), text: text.clone() });
    texts.iter().map(parse).collect()
}

impl ConfigFile {
    /// Resolves relative paths from `base`, the directory of the file.
    pub(super) fn resolve_server_paths(&mut self, base: &Path) {
        if let Some(settings) = &mut self.namenode {
            settings.member.dir = base.join(&settings.member.dir);
            settings.audit.audit_log = settings.audit.audit_log.take().map(|path| base.join(path));
            settings.sign_on.resolve_paths(base);
            settings.keys.encryption.iter_mut().for_each(|encryption| encryption.resolve_paths(base));
            // Releases before 0.2 resolved these from the working directory, which remains the fallback.
            let resolve =
                |path: PathBuf| if !base.join(&path).exists() && path.exists() { path } else { base.join(path) };
            settings.datanodes.rack_map = settings.datanodes.rack_map.take().map(resolve);
            settings.datanodes.rack_script = settings.datanodes.rack_script.take().map(resolve);
        }
        self.http.secrets_key = self.http.secrets_key.take().map(|path| resolve_file(base, &path));
        self.http.tls.iter_mut().for_each(|tls| tls.resolve(base));
        if let Some(settings) = &mut self.s3 {
            settings.secrets_key = resolve_file(base, &settings.secrets_key);
            settings.access_log = settings.access_log.take().map(|path| base.join(path));
            settings.tls.iter_mut().for_each(|tls| tls.resolve(base));
        }
        self.hdfs.iter_mut().for_each(|settings| settings.resolve(base));
        if let Some(settings) = &mut self.datanode {
            for volume in &mut settings.volumes {
                // Make the path absolute: it is shown to operators, who do not know this process's working directory.
                let path = base.join(&volume.path);
                volume.path = std::path::absolute(&path).unwrap_or(path);
            }
            if !settings.local_socket.as_os_str().is_empty() {
                // Releases before 0.2 resolved it from the working directory.
                let legacy_path = settings.local_socket.clone();
                let resolved_path = base.join(&settings.local_socket);
                let has_directory = |path: &Path| path.parent().is_some_and(Path::is_dir);
                settings.local_socket = if !has_directory(&resolved_path) && has_directory(&legacy_path) {
                    legacy_path
                } else {
                    resolved_path
                };
            }
        }
    }

    /// Returns the cluster ID and the namenode addresses. Fails if either is missing.
    pub(crate) fn membership(&self, path: &Path) -> Result<(ClusterId, Vec<String>), ConfigError> {
        let missing_key = |key, example| ConfigError::MissingSetting { path: path.to_owned(), key, example };
        let cluster = self.cluster.ok_or_else(|| {
            missing_key("cluster", "the id that `ashlar init` generated: cluster = \"<32 hexadecimal digits>\"")
        })?;
        Ok((cluster, self.required_namenodes(path)?))
    }

    pub(crate) fn required_namenodes(&self, path: &Path) -> Result<Vec<String>, ConfigError> {
        if self.namenodes.is_empty() {
            let example = "the addresses of all namenodes: namenodes = [\"127.0.0.1:8020\"]";
            return Err(ConfigError::MissingSetting { path: path.to_owned(), key: "namenodes", example });
        }
        Ok(self.namenodes.clone())
    }

    /// Checks the values of the server sections together.
    pub(super) fn check_servers(
        &self,
        path: &Path,
        credentials: Option<Credentials>,
        old_key: Option<KeyPair>,
    ) -> Result<(), String> {
        let to_message = |error: ConfigError| error.to_string();
        let membership = || -> Result<_, String> {
            let (cluster, texts) = self.membership(path).map_err(to_message)?;
            let namenodes: Result<Vec<NodeAddress>, _> = texts.iter().map(|address| address.parse()).collect();
            Ok((cluster, namenodes.map_err(|_| "an address of a namenode is not HOST:PORT".to_owned())?))
        };
        if let Some(settings) = self.namenode.clone() {
            let (cluster, namenodes) = membership()?;
            namenode::NamenodeConfig { cluster, namenodes, credentials: credentials.clone(), old_key, settings }
                .check()?;
        }
        if let Some(settings) = self.datanode.clone() {
            let (cluster, namenodes) = membership()?;
            datanode::DatanodeConfig { cluster, namenodes, credentials, settings }.check()?;
        }
        self.http.check()?;
        if self.namenode.is_none() && self.hdfs.as_ref().is_some_and(|settings| settings.in_namenode) {
            return Err("hdfs: in_namenode needs a [namenode] section in the same file".to_owned());
        }
        self.hdfs
            .as_ref()
            .map_or(Ok(()), hdfs_gateway::HdfsSettings::check)
            .map_err(|error| format!("hdfs: {error}"))?;
        self.s3.as_ref().map_or(Ok(()), s3_gateway::S3Settings::check).map_err(|error| format!("s3: {error}"))
    }

    /// Returns the problems that a server would have with the configured files and directories.
    pub(crate) fn check_files(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let namenodes: Vec<NodeAddress> = self.namenodes.iter().filter_map(|address| address.parse().ok()).collect();
        if let (Some(cluster), Some(settings)) = (self.cluster, self.namenode.clone()) {
            problems.extend(
                namenode::NamenodeConfig {
                    cluster,
                    namenodes: namenodes.clone(),
                    credentials: None,
                    old_key: None,
                    settings,
                }
                .check_files(),
            );
        }
        if let (Some(cluster), Some(settings)) = (self.cluster, self.datanode.clone()) {
            problems.extend(datanode::DatanodeConfig { cluster, namenodes, credentials: None, settings }.check_files());
        }
        let keys = self.http.secrets_key.iter().chain(self.s3.iter().map(|settings| &settings.secrets_key));
        problems.extend(keys.filter_map(|path| SealingKey::load(path).err()).map(|error| error.to_string()));
        let hdfs_key = self.hdfs.as_ref().and_then(|settings| hdfs_gateway::KeyRing::load(settings).err());
        problems.extend(hdfs_key.map(|error| error.to_string()));
        problems.extend(self.certificates().filter_map(|tls| tls.check_files().err()).map(|error| error.to_string()));
        problems
    }

    /// Returns the TLS settings of all configured HTTP servers.
    fn certificates(&self) -> impl Iterator<Item = &s3_gateway::TlsSettings> {
        let of_s3 = self.s3.iter().flat_map(|settings| &settings.tls);
        self.http.tls.iter().chain(of_s3).chain(self.hdfs.iter().flat_map(|settings| &settings.tls))
    }

    /// Returns warnings about settings that a server accepts but an operator should change.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let of_certificates = self.certificates().filter_map(|tls| tls.check_files().ok()).flatten();
        of_certificates.chain(self.misread_keys()).chain(self.missing_files()).collect()
    }

    /// Describes keys that are text, but are used as raw bytes. They keep that meaning, because a cluster may depend on it.
    fn misread_keys(&self) -> impl Iterator<Item = String> {
        let text_of = |path: &PathBuf| tls::key_file::read_bytes(path).ok().filter(|bytes| text::decode(bytes).is_ok());
        let master_keys = self.namenode.iter().flat_map(|settings| &settings.keys.encryption);
        let master_keys = master_keys.flat_map(|encryption| &encryption.master_key_file);
        let passwords =
            master_keys.filter(move |path| text_of(path).is_some_and(|bytes| bytes.len() == 32 && !bytes.is_ascii()));
        let hdfs_keys =
            self.hdfs.iter().flat_map(|settings| settings.accepted_key_files.iter().chain([&settings.key_file]));
        let wide_keys = hdfs_keys.filter(move |path| text_of(path).is_some_and(|bytes| bytes.contains(&0)));
        let warning = |problem| move |path: &PathBuf| format!("{}: {problem}", path.display());
        passwords
            .map(warning(
                "this master key seems to be a short password; replace it with one from `openssl rand -hex 32`",
            ))
            .chain(
                wide_keys
                    .map(warning("this key is in UTF-16, so it differs from the same key in UTF-8 on other gateways")),
            )
    }

    /// Describes the files that a server needs only after its start.
    fn missing_files(&self) -> impl Iterator<Item = String> {
        let key_sets = self.namenode.iter().flat_map(|settings| settings.sign_on.oidc.iter().flatten());
        let keytabs = self.hdfs.iter().flat_map(|settings| &settings.kerberos).map(|kerberos| &kerberos.keytab);
        key_sets.flat_map(|provider| &provider.jwks_file).chain(keytabs).filter_map(|path| {
            let error = std::fs::File::open(path).err()?;
            Some(format!("cannot read {}: {}", path.display(), text::io_reason(&error)))
        })
    }

    /// Returns the role that the file configures, for the error about a file of another role.
    fn role(&self) -> Option<&'static str> {
        match (&self.namenode, &self.datanode, &self.s3, &self.hdfs) {
            (Some(_), None, None, None) => Some("namenode"),
            (None, Some(_), None, None) => Some("datanode"),
            (None, None, Some(_), None) => Some("s3 gateway"),
            (None, None, None, Some(_)) => Some("hdfs gateway"),
            (None, None, None, None) => Some("client"),
            _ => None,
        }
    }

    pub(crate) fn wrong_role_error(&self, path: &Path, section: &'static str) -> ConfigError {
        ConfigError::WrongRole { path: path.to_owned(), section, is: self.role() }
    }
}
