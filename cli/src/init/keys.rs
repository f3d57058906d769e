//! The key pairs of a cluster that `ashlar init` makes.
//!
//! ```text
//! D/cluster.key    of the cluster: its namenodes have it, and clients with all rights
//! D/dn1.key ..     of each datanode; on a host of its own D/dn1/node.key
//! ```

use std::fmt::Write as _;
use std::path::Path;

use client::{KeyPair, PublicKey};
use tls::key_file;

use crate::base::exit::Failure;

/// The file with the key pair of the cluster, in the directory of each configuration that needs it.
pub(crate) const CLUSTER_KEY: &str = "cluster.key";

/// The key pair of a new cluster and those of its datanodes.
#[derive(Debug)]
pub(crate) struct ClusterKeys {
    pub(super) cluster: KeyPair,
    /// In the order of the datanodes, with their names.
    pub(super) datanodes: Vec<(String, KeyPair)>,
}

impl ClusterKeys {
    pub(super) fn generate(datanodes: impl IntoIterator<Item = String>) -> Self {
        let datanodes = datanodes.into_iter().map(|name| (name, KeyPair::generate())).collect();
        Self { cluster: KeyPair::generate(), datanodes }
    }

    /// What the file of a namenode says of the datanodes with which the cluster begins.
    pub(super) fn section(&self) -> String {
        let mut text = "\n[namenode.node_keys]\n".to_owned();
        for (name, pair) in &self.datanodes {
            writeln!(text, "\"{name}\" = \"{}\"", pair.public()).expect("a String takes everything");
        }
        text
    }
}

/// What a configuration file says of the keys: the public one of the cluster, and where the secret one of its user is.
pub(super) fn credentials(cluster: PublicKey, key_file: &str) -> String {
    format!("cluster_key = \"{cluster}\"\n\n[credentials]\nkey_file = \"{key_file}\"\n")
}

pub(super) fn write(path: &Path, pair: &KeyPair) -> Result<(), Failure> {
    key_file::write_new(path, pair).map_err(|error| Failure::Failed(error.to_string()))
}
