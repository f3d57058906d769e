//! The flags that select the cluster for a command.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::TypedValueParser as _;
use client::{Admin, Client, Login, LoginError, ReadFrom};
use client_config::{ClientIdentity, parse_read_from, select_file, select_namenodes};
use tls::Credentials;
use types::shell_word;

use super::address_source::{AddressSource, SOURCE};
use super::session;
use crate::base::exit::CliError;
use crate::config;

/// Selects the cluster. `--cluster` takes precedence over `ASHLAR_CLUSTER`, and both over a configuration file.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Cluster")]
pub(crate) struct ClusterArgs {
    /// Namenode addresses; one reachable namenode is enough
    #[arg(long, value_name = "HOST:PORT,...", env = "ASHLAR_CLUSTER", hide_env_values = true, global = true)]
    cluster: Option<String>,
    /// Client configuration file; by default client.toml in ~/.config/ashlar, /etc/ashlar or /var/lib/ashlar
    #[arg(long, value_name = "FILE", env = "ASHLAR_CONFIG", hide_env_values = true, global = true)]
    // The parser for paths would refuse an empty variable, which counts as unset.
    #[arg(value_parser = clap::builder::OsStringValueParser::new().map(PathBuf::from))]
    config: Option<PathBuf>,
    /// Namenodes that answer queries: the leader, or any; the results are the same
    #[arg(long, value_name = "leader|any", env = "ASHLAR_READ_FROM", hide_env_values = true, global = true)]
    #[arg(value_parser = parse_read_from)]
    read_from: Option<ReadFrom>,
}

const NO_CLUSTER: &str = "no cluster is named; specify one with `--cluster HOST:PORT,...`, with the environment variable \
                 ASHLAR_CLUSTER, or with `--config FILE` (or ASHLAR_CONFIG) and the client.toml that `ashlar \
                 quickstart` wrote";

impl ClusterArgs {
    /// Sets the namenode addresses, unless a flag or the environment has already set them.
    pub(crate) fn set_default_addresses(&mut self, addresses: &str) {
        self.cluster.get_or_insert_with(|| addresses.to_owned());
    }

    /// Replaces the configuration file.
    pub(crate) fn use_file(&mut self, path: PathBuf) {
        self.config = Some(path);
    }

    /// Loads the client configuration, and installs its credentials for the whole process.
    pub(crate) fn client_config(&self) -> Result<client::Config, CliError> {
        Ok(self.install()?.0)
    }

    /// Like [`Self::client_config`], but fails without a valid login. Commands that query each namenode would otherwise
    /// report all of them as unreachable.
    pub(crate) async fn verified_config(&self) -> Result<client::Config, CliError> {
        let (config, login) = self.install()?;
        if let Some(login) = login
            && Admin::unconnected(&config).status().await.iter().all(|(_, status)| status.is_err())
            && let Some(failure @ (LoginError::Ended(_) | LoginError::Failed(_))) = login.failure()
        {
            return Err(CliError::Failed(failure.to_string()));
        }
        Ok(config)
    }

    fn install(&self) -> Result<(client::Config, Option<Login>), CliError> {
        let (mut config, settings) = self.load(|file, path| match file.identity(path)? {
            ClientIdentity::Login(settings) => Ok(Some(settings)),
            ClientIdentity::Local | ClientIdentity::Key(_) => file.use_credentials(path).map(|_| None),
        })?;
        let Some(settings) = settings else { return Ok((config, None)) };
        let login = config::logins::shared(&settings, &config);
        client::use_login(&login);
        config.user = login.user().unwrap_or(config.user);
        Ok((config, Some(login)))
    }

    /// Like [`Self::client_config`], but requires a key instead of a login, and returns it instead of installing it.
    pub(crate) fn config_and_credentials(&self) -> Result<(client::Config, Option<Credentials>), CliError> {
        self.load(config::ConfigFile::credentials)
    }

    /// Like [`Self::client_config`], but returns the identity instead of installing it.
    pub(crate) fn config_and_identity(&self) -> Result<(client::Config, ClientIdentity), CliError> {
        let (config, identity) = self.load(|file, path| file.identity(path).map(Some))?;
        Ok((config, identity.unwrap_or(ClientIdentity::Local)))
    }

    /// Loads the client configuration, and the result of `read_credentials` if there is a file.
    pub(crate) fn load<T>(
        &self,
        read_credentials: impl FnOnce(&config::ConfigFile, &Path) -> Result<Option<T>, config::ConfigError>,
    ) -> Result<(client::Config, Option<T>), CliError> {
        let mut credentials = None;
        let path = self.file();
        let (mut settings, file_namenodes) = match &path {
            Some(path) => {
                let file = config::load(path, &[])?;
                credentials = read_credentials(&file, path)?;
                (file.client, file.namenodes)
            }
            None => (client::Config::default(), Vec::new()),
        };
        settings.read_from = self.read_from.unwrap_or(settings.read_from);
        SOURCE.get_or_init(|| self.source());
        settings.namenodes = match select_namenodes(self.cluster.as_deref(), file_namenodes, &settings, path.as_deref())
        {
            Err(config::ConfigError::NoCluster) => return Err(CliError::Usage(NO_CLUSTER.to_owned())),
            result => result?,
        };
        Ok((settings, credentials))
    }

    fn source(&self) -> AddressSource {
        let cluster = self.cluster.clone().filter(|text| !text.is_empty()).map(OsString::from);
        let named_file = self.config.clone().filter(|path| !path.as_os_str().is_empty()).map(OsString::from);
        let values = [("--cluster", "ASHLAR_CLUSTER", &cluster), ("--config", "ASHLAR_CONFIG", &named_file)];
        let flags = values.into_iter().filter_map(|(flag, variable, value)| {
            let value = value.as_ref().filter(|value| std::env::var_os(variable).as_ref() != Some(value))?;
            Some(format!(" {flag} {}", shell_word(&value.to_string_lossy())))
        });
        let has_config_flag = named_file.is_some() && std::env::var_os("ASHLAR_CONFIG") != named_file;
        AddressSource { flags: flags.collect(), has_config_flag, file: self.file().filter(|_| cluster.is_none()) }
    }

    /// Returns the configuration file that is named, or else a default one.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        select_file(self.cluster.as_deref(), self.config.as_deref())
    }

    /// Returns the configuration file that a flag or the environment names.
    pub(crate) fn named_file(&self) -> Option<&Path> {
        self.config.as_deref().filter(|path| !path.as_os_str().is_empty())
    }

    /// Returns the addresses that a flag or the environment names.
    pub(crate) fn named_addresses(&self) -> Option<&str> {
        self.cluster.as_deref().filter(|text| !text.is_empty())
    }

    /// Like [`Self::client_config`], but returns `None` if neither a flag nor the environment selects a cluster.
    pub(crate) fn explicit_config(&self) -> Result<Option<client::Config>, CliError> {
        match self.named_addresses().is_some() || self.named_file().is_some() {
            true => self.client_config().map(Some),
            false => Ok(None),
        }
    }

    pub(crate) async fn connect(&self) -> Result<Client, CliError> {
        session::connect(self.client_config()?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(cluster: Option<&str>, config: Option<PathBuf>) -> ClusterArgs {
        ClusterArgs { cluster: cluster.map(str::to_owned), config, read_from: None }
    }

    #[test]
    fn missing_cluster_error_lists_all_options() {
        // An empty list of addresses keeps the default files of this machine out of the test.
        let failure = args(Some(","), None).client_config().expect_err("no cluster is configured");
        assert!(matches!(&failure, CliError::Usage(line) if line == NO_CLUSTER), "{failure}");
        for option in ["--cluster", "ASHLAR_CLUSTER", "--config", "ASHLAR_CONFIG"] {
            assert!(NO_CLUSTER.contains(option), "{option}");
        }
    }

    #[test]
    fn cluster_flag_overrides_only_the_addresses() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("client.toml");
        std::fs::write(&path, "namenodes = [\"127.0.0.1:1\"]\n[client]\nhost = \"h1\"\n").expect("written");
        let config = args(None, Some(path.clone())).client_config().expect("valid configuration");
        assert_eq!((config.namenodes, config.host.as_str()), (vec!["127.0.0.1:1".to_owned()], "h1"));
        let config = args(Some("a:1, b:2"), Some(path)).client_config().expect("valid configuration");
        assert_eq!((config.namenodes, config.host.as_str()), (vec!["a:1".to_owned(), "b:2".to_owned()], "h1"));
    }

    #[test]
    fn read_from_flag_overrides_the_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("client.toml");
        std::fs::write(&path, "namenodes = [\"127.0.0.1:1\"]\n[client]\nread_from = \"any\"\n").expect("written");
        let read_from_of = |args: ClusterArgs| args.client_config().expect("valid configuration").read_from;
        assert_eq!(read_from_of(args(Some("a:1"), None)), ReadFrom::Leader);
        assert_eq!(read_from_of(args(None, Some(path.clone()))), ReadFrom::Any);
        assert_eq!(
            read_from_of(ClusterArgs { read_from: Some(ReadFrom::Leader), ..args(None, Some(path)) }),
            ReadFrom::Leader
        );
        assert_eq!((parse_read_from("any").ok(), parse_read_from("Any").ok()), (Some(ReadFrom::Any), None));
    }

    #[test]
    fn source_records_cluster_flags() {
        let file_source = args(None, Some("/a b/client.toml".into())).source();
        assert_eq!(
            (file_source.to_string().as_str(), file_source.flags.as_str()),
            ("/a b/client.toml", " --config '/a b/client.toml'")
        );
        let flag_source = args(Some("a:1"), None).source();
        assert_eq!((flag_source.file.as_ref(), flag_source.flags.as_str()), (None, " --cluster a:1"));
    }

    #[test]
    fn invalid_address_is_named_in_the_error() {
        let failure = args(Some("127.0.0.1"), None).client_config().expect_err("no port");
        assert_eq!(failure.to_string(), "\"127.0.0.1\" is not an address; write HOST:PORT, such as 127.0.0.1:8020");
    }
}
