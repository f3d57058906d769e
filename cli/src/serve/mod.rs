//! The servers: every role in one process, or each in its own.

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
mod superuser;

use std::path::{Path, PathBuf};

use crate::base::exit::Failure;
use crate::base::logging::{self, LogFormat};
use crate::config::{self, File, Setting};

/// Ours, and of the libraries below what a person may have to look at.
const LOG_DEFAULT: &str = "info,raft_engine=warn,raft=warn,s3s=off";

#[derive(Debug, clap::Args)]
pub(crate) struct ServerArgs {
    /// Configuration file of this node, as written by `ashlar init` [default: the node-NAME.toml of this role in /etc/ashlar or /var/lib/ashlar]
    #[arg(short, long, value_name = "FILE", env = "ASHLAR_CONFIG", hide_env_values = true)]
    config: Option<PathBuf>,
    /// Use node-NAME.toml in one of the default directories, instead of --config
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Override one configuration value, such as datanode.rack=r1
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<Setting>,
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
    /// Reads the configuration of a role and starts the log. Returns the path of the file too.
    fn load(&self, role: &str) -> Result<(File, PathBuf), Failure> {
        let path = match (&self.config, self.node.as_deref()) {
            (Some(path), None) => path.clone(),
            (_, name) => config_search::find(&client_config::SYSTEM_DIRECTORIES.map(Path::new), role, name)?,
        };
        let file = config::load(&path, &self.set)?;
        let filter = logging::filter(self.log.log_level.as_deref(), file.log.level.as_deref(), LOG_DEFAULT)?;
        logging::to_stderr(filter, self.log.log_format.unwrap_or(file.log.format));
        file.use_credentials(&path)?;
        Ok((file, path))
    }
}
