//! The shape of a simulated site.

use std::path::PathBuf;

/// The program and the size of a fleet.
#[derive(Debug, Clone, clap::Parser)]
pub struct FleetOptions {
    /// The `ashlar` program for the namenodes and the commands
    pub program: PathBuf,
    /// An earlier release that formats the cluster, which then stays at the level of that release
    #[arg(long, value_name = "PROGRAM")]
    pub formatted_by: Option<PathBuf>,
    #[arg(long, default_value_t = 1)]
    pub namenodes: usize,
    #[arg(long, default_value_t = 1000)]
    pub datanodes: usize,
    /// Datanodes in each rack
    #[arg(long, default_value_t = 20)]
    pub rack: usize,
    /// Volumes of each datanode
    #[arg(long, default_value_t = 12)]
    pub volumes: usize,
    /// Blocks with three replicas
    #[arg(long, default_value_t = 200_000)]
    pub blocks: usize,
    /// Further blocks, which are written directly into the state of a single namenode
    #[arg(long, default_value_t = 0)]
    pub old_blocks: usize,
    /// Blocks in each new file
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u8).range(1..=64))]
    pub file_blocks: u8,
    /// Further blocks, which are coded 6+3
    #[arg(long, default_value_t = 0)]
    pub coded_blocks: usize,
    /// Client sessions, each with one operation in ten seconds, of which 95 % are reads
    #[arg(long, default_value_t = 0)]
    pub sessions: usize,
    /// Mounts of the scenario `probes`
    #[arg(long, default_value_t = 10_000)]
    pub mounts: usize,
    /// Seconds between two heartbeats of an idle datanode
    #[arg(long, default_value_t = 1)]
    pub heartbeat: u64,
    /// Seconds of silence after which a datanode is dead and repaired
    #[arg(long, default_value_t = 15)]
    pub dead_after: u64,
    /// Multiplies the speeds of disks (200 MB/s) and links (10 Gbit/s)
    #[arg(long, default_value_t = 1)]
    pub speedup: u32,
    /// Kill and restart the leader during each scenario
    #[arg(long)]
    pub leader_changes: bool,
    /// Selects the volumes, datanodes and racks of the scenarios
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Seconds after which a wait fails
    #[arg(long, default_value_t = 300)]
    pub timeout: u64,
    /// A setting of the namenodes
    #[arg(long, value_name = "NAME=VALUE")]
    pub set: Vec<String>,
}

impl FleetOptions {
    /// Returns the default options for a program.
    pub fn new(program: impl Into<PathBuf>) -> Self {
        clap::Parser::parse_from([PathBuf::from("fleet"), program.into()])
    }
}
