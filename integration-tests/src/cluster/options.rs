//! The options with which a test cluster starts.

use std::path::PathBuf;
use std::sync::Arc;

use crate::network::VirtualNetwork;

/// The topology and configuration of a test cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    pub namenodes: usize,
    pub datanodes: usize,
    /// Whether each node has its own host, which is a separate directory and address.
    pub hosts: bool,
    /// The network of these hosts. It has an additional host named `client`, on which all other programs run.
    pub network: Option<Arc<VirtualNetwork>>,
    /// Additional arguments of `ashlar init`.
    pub init: Vec<&'static str>,
    /// The environment variables of every process, which override its configuration.
    pub environment: Vec<(&'static str, String)>,
    /// Pairs of a process name and a value for its `--set` option.
    pub settings: Vec<(&'static str, String)>,
    /// Sections that are appended to the configuration file of each namenode.
    pub namenode_sections: String,
    /// The processes whose directory is on a dedicated disk, with its size in MiB.
    pub disks: Vec<(&'static str, u64)>,
    /// The binary that initializes the cluster and runs its nodes, unless [`TestCluster::install`](crate::TestCluster::install) overrides it. Defaults
    /// to [`binary`](crate::binary).
    pub program: Option<PathBuf>,
    /// Whether commands and clients act as uid 0 even if an ordinary user runs the test, as the owner of a cluster may.
    pub superuser: bool,
    /// Whether the namenodes have a master key, in [`TestCluster::master_key_file`](crate::TestCluster::master_key_file).
    pub master_key: bool,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            namenodes: 3,
            datanodes: 3,
            hosts: false,
            network: None,
            init: Vec::new(),
            environment: Vec::new(),
            settings: Vec::new(),
            namenode_sections: String::new(),
            disks: Vec::new(),
            program: None,
            superuser: false,
            master_key: false,
        }
    }
}

impl ClusterOptions {
    pub fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.environment.push((name, value.into()));
        self
    }

    /// Overrides a setting for one process, given as `section.key=value`.
    pub fn set(mut self, process: &'static str, setting: impl Into<String>) -> Self {
        self.settings.push((process, setting.into()));
        self
    }

    /// Puts the directory of a process on a dedicated disk; see [`crate::no_disks_here`].
    pub fn on_disk(mut self, process: &'static str, mib: u64) -> Self {
        self.disks.push((process, mib));
        self
    }

    /// Shortens the timeouts, so that a dead datanode is detected and its replicas are repaired within seconds.
    ///
    /// A heartbeat can be two seconds late on a busy machine before its datanode becomes suspect. With a longer
    /// `suspect_after`, a short suspension would cause the finding `slow-datanode`, which lasts a minute.
    pub fn fast_repair(self) -> Self {
        self.with("ASHLAR_DATANODE__HEARTBEAT", "500ms")
            .with("ASHLAR_NAMENODE__SUSPECT_AFTER", "2500ms")
            .with("ASHLAR_NAMENODE__DEAD_AFTER", "3s")
            .with("ASHLAR_NAMENODE__REPAIR_AFTER", "4s")
            .with("ASHLAR_NAMENODE__SCAN_INTERVAL", "500ms")
            .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s")
            .with("ASHLAR_NAMENODE__DELETE_GRACE", "1s")
    }
}
