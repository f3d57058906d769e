//! Turns on erasure coding in a cluster, and lists its stripes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::cluster::{ClusterOptions, TestCluster};

/// The stripes that files refer to, by id.
pub type Stripes = BTreeMap<u64, ListedStripe>;

/// A stripe as `admin fsck` reports it. Dead blocks and those that only snapshots hold are not listed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ListedStripe {
    pub data: usize,
    pub parity: usize,
    /// The ids of the datanodes that have a replica of each member, by the member's name on disk.
    pub members: BTreeMap<String, BTreeSet<u64>>,
}

/// Adds the settings with which stripes are created, rebuilt and retired, and blocks are compacted, within seconds.
pub fn fast_coding(options: ClusterOptions) -> ClusterOptions {
    options
        .with("ASHLAR_NAMENODE__CODING_INTERVAL", "1s")
        .with("ASHLAR_NAMENODE__COMPACTION_INTERVAL", "3s")
        .with("ASHLAR_NAMENODE__REBUILD_DELAY", "6s")
        .with("ASHLAR_NAMENODE__STRIPE_DEAD_AGE", "15s")
}

/// Makes a class with one stage the default of the cluster. `ASHLAR_THRASHER_STAGE` overrides the stage.
///
/// Returns whether the class requests a code.
pub fn set_default_stage(cluster: &TestCluster, stage: &str) -> Result<bool> {
    let stage = std::env::var("ASHLAR_THRASHER_STAGE").unwrap_or_else(|_| stage.to_owned());
    cluster.ashlar(&["admin", "class", "set", "THRASHED", &stage])?;
    cluster.ashlar(&["admin", "policy", "set", "class", "THRASHED"])?;
    Ok(stage.contains(':'))
}

/// Returns the stripes in the output of `admin fsck --blocks --json`.
pub fn stripes_in(findings: &[Value]) -> Result<Stripes> {
    let mut stripes = Stripes::new();
    for block in findings.iter().map(|finding| &finding["block"]).filter(|block| !block["stripe"].is_null()) {
        let number = |key: &str| block["stripe"][key].as_u64().with_context(|| format!("no {key} in {block}"));
        let stripe = stripes.entry(number("id")?).or_default();
        stripe.data = number("data")? as usize;
        stripe.parity = number("parity")? as usize;
        let nodes = block["replicas"].as_array().context("expected an array")?.iter().filter_map(Value::as_u64);
        stripe.members.insert(name_on_disk(block)?, nodes.collect());
    }
    Ok(stripes)
}

/// Returns the name of the replica files of a block that `admin fsck` has reported, without the generation.
pub fn name_on_disk(block: &Value) -> Result<String> {
    let id: types::BlockId = block["block"].as_str().context("an id")?.parse()?;
    Ok(format!("{:016x}-{:08x}", id.inode().get(), id.number()))
}

/// Returns the names of the replica files of a stripe's parity blocks, without the generation.
pub fn parity_names(id: u64, stripe: &ListedStripe) -> impl Iterator<Item = String> + use<> {
    (0..stripe.parity).map(move |index| format!("{id:016x}-{index:08x}"))
}
