//! Compares the space on the disks with what the files need, and with what the cluster reports.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::TestCluster;
use crate::containers;

/// The header and the checksums of a replica, and the rounding of its length to pages.
const OVERHEAD: u64 = 12 << 10;

/// Checks a cluster at rest. Apart from what `status` attributes to a holder, its disks hold at most twice the space that the files need with
/// `replication` replicas, and `status` reports that space.
pub fn check_space(cluster: &TestCluster, replication: u64) -> Result<()> {
    let status: Value = serde_json::from_slice(&cluster.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
    let number = |pointer: &str| {
        status.pointer(pointer).and_then(Value::as_u64).with_context(|| format!("no {pointer} in {status}"))
    };
    let (measured, replicas) = measure(cluster)?;
    let reported = number("/space/used")?;
    let slack = replicas * OVERHEAD + measured / 100;
    ensure!(measured.abs_diff(reported) <= slack, "the replicas take {measured} bytes, and status reports {reported}");
    // Releases up to 0.3.0 do not report all holders.
    let holders = ["trash", "snapshots", "uploads", "retained"];
    let held: u64 = holders.iter().filter_map(|holder| status["occupancy"][holder].as_u64()).sum();
    let bound = 2 * (replication * number("/bytes")? + held) + slack;
    ensure!(measured <= bound, "the replicas take {measured} bytes, and may take {bound}: {status}");
    Ok(())
}

/// Returns the allocated bytes of all replicas, and their number.
fn measure(cluster: &TestCluster) -> Result<(u64, u64)> {
    let mut files = Vec::new();
    for datanode in cluster.names().iter().filter(|name| name.starts_with("dn")) {
        files.extend(cluster.replicas(datanode)?.iter().map(|replica| containers::locate(replica).0.to_owned()));
    }
    let replicas = files.len() as u64;
    files.dedup();
    let mut bytes = 0;
    for file in files {
        bytes += match fs::metadata(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => 0,
            metadata => metadata?.blocks() * 512,
        };
    }
    Ok((bytes, replicas))
}
