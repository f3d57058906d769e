//! The configuration file of an HDFS gateway, and the key that signs its tokens.

use std::fs;
use std::path::{Path, PathBuf};

use hdfs_gateway::SigningKey;

use crate::base::exit::CliError;

/// The first line of the file.
pub(crate) const FILE_HEADING: &str = "An HDFS gateway. Run it: ashlar hdfs -c node-hdfs.toml";

const SECTIONS: &str = r#"
[hdfs]
listen = "127.0.0.1:9820"
key_file = "hdfs.key"
# Behave as HDFS does.
hadoop_permissions = true
redirect_reads = true
token_renew_interval = "1d"
trash_interval = "1d"

# The gateway acts for its clients as this user.
[client.user]
uid = 0
gid = 0
"#;

pub(crate) fn node_file(dir: &Path) -> PathBuf {
    dir.join("node-hdfs.toml")
}

/// Writes any missing files of the gateway. `preamble` is the text that all configuration files start with.
pub(crate) fn prepare(dir: &Path, preamble: &str) -> Result<(), CliError> {
    let key = dir.join("hdfs.key");
    let path = node_file(dir);
    if !key.exists() {
        SigningKey::create(&key).map_err(|error| CliError::Failed(error.to_string()))?;
    }
    if !path.exists() {
        fs::write(&path, format!("{preamble}{SECTIONS}")).map_err(|error| CliError::local(&path, &error))?;
    }
    Ok(())
}
