//! The key pairs that `ashlar init` generates for a cluster.
//!
//! ```text
//! D/cluster.key    the cluster key, held by namenodes and by clients with full rights
//! D/dn1.key ..     one key per datanode; in a multi-host cluster, D/dn1/node.key
//! ```

use std::fmt::Write as _;
use std::path::Path;

use client::{KeyPair, PublicKey};
use tls::key_file;

use crate::base::exit::CliError;

/// The file with the key pair of the cluster, in the directory of each configuration that needs it.
pub(crate) const CLUSTER_KEY: &str = "cluster.key";

/// The key pairs of a new cluster and of its datanodes.
#[derive(Debug)]
pub(crate) struct ClusterKeys {
    pub(super) cluster: KeyPair,
    /// The name and key pair of each datanode, in the order of the datanodes.
    pub(super) datanodes: Vec<(String, KeyPair)>,
}

impl ClusterKeys {
    pub(super) fn generate(datanodes: impl IntoIterator<Item = String>) -> Self {
        let datanodes = datanodes.into_iter().map(|name| (name, KeyPair::generate())).collect();
        Self { cluster: KeyPair::generate(), datanodes }
    }

    /// Returns the section of a namenode's configuration that lists the keys of the initial datanodes.
    pub(super) fn section(&self) -> String {
        let mut text = "\n[namenode.node_keys]\n".to_owned();
        for (name, pair) in &self.datanodes {
            writeln!(text, "\"{name}\" = \"{}\"", pair.public()).expect("writing to a String cannot fail");
        }
        text
    }
}

/// Returns the configuration lines with the cluster's public key and the path of the holder's secret key.
pub(super) fn credentials(cluster: PublicKey, key_file: &str) -> String {
    format!("cluster_key = \"{cluster}\"\n\n[credentials]\nkey_file = \"{key_file}\"\n")
}

pub(super) fn write(path: &Path, pair: &KeyPair) -> Result<(), CliError> {
    key_file::write_new(path, pair).map_err(|error| CliError::Failed(error.to_string()))
}
