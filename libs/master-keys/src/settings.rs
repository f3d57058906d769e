//! The table `[namenode.encryption]`. It holds only the paths of secrets, because namenodes report their settings to users.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

const MAX_PREVIOUS: usize = 8;
const MAX_ADDRESSES: usize = 8;
const MAX_PATH: usize = 128;

/// The master keys of a namenode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EncryptionSettings {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub master_key_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vault: Option<VaultSettings>,
    /// The master keys that only unwrap.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub previous: Vec<MasterKeySettings>,
    /// The interval at which all secrets are unwrapped again, so that a revocation takes effect.
    #[serde(with = "types::duration")]
    pub refresh_interval: Duration,
    /// Whether clients without support for encryption are also refused plaintext files.
    pub refuse_older_clients: bool,
}

/// The location of one master key. Exactly one field must be set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MasterKeySettings {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub master_key_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vault: Option<VaultSettings>,
}

/// A key in the transit engine of Vault or OpenBao.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VaultSettings {
    pub address: VaultAddresses,
    /// The name of the transit key.
    pub key: String,
    /// The file with the token, which is read for each request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// The method with which the namenode logs in, instead of reading a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<VaultAuth>,
    /// The role id of AppRole, or the name of the role for Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_role: Option<String>,
    /// The file with the secret id, or with the token of the service account. It is read for each login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_secret_file: Option<PathBuf>,
    /// The path of the method, if it differs from its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_mount: Option<String>,
    /// The path of the transit engine.
    #[serde(default = "default_mount")]
    pub mount: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The authorities of the server's certificate in PEM, instead of those of the system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// The timeout of one request.
    #[serde(default = "default_timeout", with = "types::duration")]
    pub timeout: Duration,
}

/// The URL of a server, or those of the servers of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "a URL or a list of URLs")]
pub enum VaultAddresses {
    One(String),
    Several(Vec<String>),
}

impl VaultAddresses {
    pub(crate) fn as_slice(&self) -> &[String] {
        match self {
            Self::One(address) => std::slice::from_ref(address),
            Self::Several(addresses) => addresses,
        }
    }
}

/// A method of logging in to Vault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VaultAuth {
    Approle,
    Kubernetes,
}

impl VaultAuth {
    pub(crate) const fn default_mount(self) -> &'static str {
        match self {
            Self::Approle => "approle",
            Self::Kubernetes => "kubernetes",
        }
    }
}

fn default_mount() -> String {
    "transit".to_owned()
}

const fn default_timeout() -> Duration {
    Duration::from_secs(5)
}

impl Default for EncryptionSettings {
    fn default() -> Self {
        Self {
            master_key_file: None,
            vault: None,
            previous: Vec::new(),
            refresh_interval: Duration::from_secs(300),
            refuse_older_clients: false,
        }
    }
}

impl EncryptionSettings {
    /// Makes relative paths relative to `base`, the directory of the configuration file.
    pub fn resolve_paths(&mut self, base: &Path) {
        let previous = self.previous.iter_mut().map(|key| (&mut key.master_key_file, &mut key.vault));
        for (file, vault) in previous.chain([(&mut self.master_key_file, &mut self.vault)]) {
            let of_vault = vault
                .iter_mut()
                .flat_map(|vault| [&mut vault.ca_file, &mut vault.token_file, &mut vault.auth_secret_file])
                .flatten();
            for path in file.iter_mut().chain(of_vault) {
                *path = types::text::resolve_file(base, path);
            }
        }
    }

    /// Checks the values, without reading any file.
    pub fn check(&self) -> Result<(), String> {
        if !(Duration::from_millis(100)..=Duration::from_secs(24 * 3600)).contains(&self.refresh_interval) {
            return Err("encryption: refresh_interval must be from 100ms to 24h".to_owned());
        }
        if self.previous.len() > MAX_PREVIOUS {
            return Err(format!("encryption: previous has more than {MAX_PREVIOUS} master keys"));
        }
        self.keys().try_for_each(|key| match (key.master_key_file, key.vault) {
            (Some(_), None) => Ok(()),
            (None, Some(vault)) => vault.check().map_err(|error| format!("encryption: vault: {error}")),
            _ => {
                Err("encryption: set exactly one of master_key_file and vault, also in each entry of previous"
                    .to_owned())
            }
        })
    }

    /// Returns all master keys, the current one first.
    pub(crate) fn keys(&self) -> impl Iterator<Item = MasterKeySettings> {
        let current = MasterKeySettings { master_key_file: self.master_key_file.clone(), vault: self.vault.clone() };
        std::iter::once(current).chain(self.previous.iter().cloned())
    }
}

impl VaultSettings {
    /// The highest `timeout`.
    pub const MAX_TIMEOUT: Duration = Duration::from_secs(30);

    fn check(&self) -> Result<(), String> {
        let addresses = self.address.as_slice();
        if !(1..=MAX_ADDRESSES).contains(&addresses.len()) {
            return Err(format!("address must have 1 to {MAX_ADDRESSES} URLs"));
        }
        let login = [self.auth.is_some(), self.auth_role.is_some(), self.auth_secret_file.is_some()];
        if login != [self.token_file.is_none(); 3] {
            return Err("set either token_file, or auth with auth_role and auth_secret_file".to_owned());
        }
        if !addresses
            .iter()
            .all(|address| http_client::parse_url(address, address).is_ok_and(|url| url.query().is_none()))
        {
            return Err(
                "address must be a URL such as https://vault.example.com:8200; http:// needs a loopback address"
                    .to_owned(),
            );
        }
        if self.timeout.is_zero() || self.timeout > Self::MAX_TIMEOUT {
            return Err(format!("timeout must be more than zero, and at most {:?}", Self::MAX_TIMEOUT));
        }
        if self.key.contains('/') {
            return Err("key must be a name; the path of the engine belongs in mount".to_owned());
        }
        let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        let is_name = |name: &str| !matches!(name, "" | "." | "..") && name.bytes().all(is_name_byte);
        for (setting, path) in [
            ("key", Some(&self.key)),
            ("mount", Some(&self.mount)),
            ("namespace", self.namespace.as_ref()),
            ("auth_mount", self.auth_mount.as_ref()),
        ] {
            if path.is_some_and(|path| path.len() > MAX_PATH || !path.trim_matches('/').split('/').all(is_name)) {
                return Err(format!("{setting} must have 1 to {MAX_PATH} letters, digits, `_`, `-` or `.`"));
            }
        }
        Ok(())
    }
}
