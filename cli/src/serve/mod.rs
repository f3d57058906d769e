//! The commands that run servers, either all roles in one process or one role per process.

mod certificate;
mod config_search;
pub(crate) mod datanode;
pub(crate) mod hdfs;
mod http;
pub(crate) mod namenode;
pub(crate) mod quickstart;
pub(crate) mod ready;
pub(crate) mod restore;
pub(crate) mod s3;
pub(crate) mod server;
mod server_environment;
mod superuser;

use std::path::{Path, PathBuf};

use crate::base::exit::CliError;
use crate::base::logging::{self, LogFormat};
use crate::config::{self, ConfigFile, SettingOverride};

/// The default log filter: `info`, with noisy libraries limited to warnings or turned off.
const LOG_DEFAULT: &str = "info,raft_engine=warn,raft=warn,rskafka=off,s3s=off";

#[derive(Debug, clap::Args)]
pub(crate) struct ServerArgs {
    /// Configuration file of this node, as written by `ashlar init` [default: the node-NAME.toml of this role in /etc/ashlar or /var/lib/ashlar]
    #[arg(short, long, value_name = "FILE", env = "ASHLAR_CONFIG", hide_env_values = true)]
    config: Option<PathBuf>,
    /// Use node-NAME.toml in one of the default directories, instead of --config
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Override one configuration value, such as datanode.rack=/r1
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<SettingOverride>,
    #[command(flatten)]
    log: LogArgs,
}

#[derive(Debug, clap::Args)]
struct LogArgs {
    /// Log level: error, warn, info, debug, trace, or levels by module [default: RUST_LOG, or info]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Log format [default: auto]
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<LogFormat>,
}

impl ServerArgs {
    /// Loads the configuration of a role, sets up logging and installs the credentials. Returns the file and its path.
    fn load(&self, role: &str) -> Result<(ConfigFile, PathBuf), CliError> {
        let path = match (&self.config, self.node.as_deref()) {
            (Some(path), None) => path.clone(),
            (_, name) => config_search::find(&client_config::SYSTEM_DIRECTORIES.map(Path::new), role, name)?,
        };
        let file = config::load(&path, &self.set)?;
        let filter = logging::filter(self.log.log_level.as_deref(), file.log.level.as_deref(), LOG_DEFAULT)?;
        logging::to_stderr(filter, self.log.log_format.unwrap_or(file.log.format));
        file.use_server_credentials(&path)?;
        Ok((file, path))
    }
}
