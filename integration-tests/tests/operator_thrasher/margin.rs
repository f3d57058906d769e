//! Check 8: the files survive the worst loss that their reported margin allows.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use integration_tests::thrasher::{name_on_disk, parity_names, stripes_in};
use serde_json::Value;

use crate::checks::{items, settled};
use crate::world::OperatorState;

type Hosts = BTreeSet<&'static str>;

/// The blocks of the stored files: what `fsck` reports about them, and where they are on the disks.
struct MarginSurvey {
    /// The minimum margin of all blocks, in hosts.
    hosts: i64,
    racks: i64,
    blocks: Vec<BlockLayout>,
}

struct BlockLayout {
    holders: Hosts,
    /// The number of parity columns of its stripe, and the holders of each block of that stripe.
    stripe: Option<(usize, BTreeSet<Hosts>)>,
}

impl MarginSurvey {
    fn take(world: &OperatorState) -> Result<Self> {
        let mut on_disk: BTreeMap<String, Hosts> = BTreeMap::new();
        for (datanode, _) in &world.datanodes {
            for replica in world.cluster.replicas(datanode)? {
                let name = replica.file_name().unwrap_or_default().to_string_lossy();
                let (block, _generation) = name.rsplit_once('-').context("malformed replica name")?;
                on_disk.entry(block.to_owned()).or_default().insert(datanode);
            }
        }
        let holders = |name: &String| on_disk.get(name).cloned().unwrap_or_default();
        let lines = world.admin(&["fsck", "--blocks"])?;
        let stripes = stripes_in(items(&lines))?;
        let is_stored = |line: &&Value| line["path"].as_str().is_some_and(|path| world.stored.contains_key(path));
        let mut survey = Self { hosts: i64::MAX, racks: i64::MAX, blocks: Vec::new() };
        // Plaintext below a key has a line of its own, without a block.
        let block_lines = items(&lines).iter().filter(is_stored).filter(|line| line["encryption"].is_null());
        for block in block_lines.map(|line| &line["block"]) {
            // Releases up to 0.3.0 report only the margin of a stripe, and the replicas.
            let hosts = block["margin"]["hosts"].as_i64().or_else(|| block["stripe"]["margin"].as_i64());
            survey.hosts = survey.hosts.min(hosts.unwrap_or_else(|| items(&block["replicas"]).len() as i64 - 1));
            survey.racks = survey.racks.min(block["margin"]["racks"].as_i64().unwrap_or(0));
            let stripe = block["stripe"]["id"].as_u64().map(|id| {
                let stripe = &stripes[&id];
                let names = stripe.members.keys().cloned().chain(parity_names(id, stripe));
                (stripe.parity, names.map(|name| holders(&name)).collect())
            });
            survey.blocks.push(BlockLayout { holders: holders(&name_on_disk(block)?), stripe });
        }
        ensure!(!survey.blocks.is_empty(), "fsck lists no block of {:?}: {lines}", world.stored.keys());
        Ok(survey)
    }

    /// Returns the number of blocks that the disks cannot provide without `lost`, and the number that have no replica then.
    fn count_losses(&self, lost: &Hosts) -> (usize, usize) {
        let is_undecodable = |block: &&&BlockLayout| {
            let has_lost_too_much = |(parity, columns): &(usize, BTreeSet<Hosts>)| {
                columns.iter().filter(|holders| holders.is_subset(lost)).count() > *parity
            };
            block.stripe.as_ref().is_none_or(has_lost_too_much)
        };
        let absent: Vec<&BlockLayout> = self.blocks.iter().filter(|block| block.holders.is_subset(lost)).collect();
        (absent.iter().filter(is_undecodable).count(), absent.len())
    }
}

/// Returns all unions of `count` of the groups.
fn unions(groups: &[Hosts], count: i64) -> impl Iterator<Item = Hosts> {
    let choices = (0..1_u32 << groups.len()).filter(move |choice| i64::from(choice.count_ones()) == count);
    choices.map(move |choice| {
        (0..).zip(groups).filter(|(bit, _)| choice >> bit & 1 == 1).flat_map(|(_, group)| group.clone()).collect()
    })
}

/// Waits until the margin is at least `min_hosts`, kills the worst set of datanodes that it allows, reads all files,
/// and restarts the datanodes.
///
/// The datanodes in `faulty` are left alone: the margin has counted them as lost.
pub(crate) async fn verify(world: &mut OperatorState, min_hosts: u64, faulty: &[&'static str]) -> Result<()> {
    settled(&format!("check 8: the margin is at least {min_hosts}"), async || {
        let hosts = MarginSurvey::take(world)?.hosts;
        ensure!(hosts >= min_hosts as i64, "the margin is {hosts}");
        Ok(())
    })
    .await?;
    // Repair would hide a margin that is too high.
    world.cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    let survey = settled("check 8: status reports no more than fsck", async || {
        let survey = MarginSurvey::take(world)?;
        let status = world.admin(&["status"])?;
        let margin = &status["margin"];
        ensure!(
            margin["hosts"].as_i64() <= Some(survey.hosts) && margin["racks"].as_i64() <= Some(survey.racks),
            "{margin}"
        );
        Ok(survey)
    })
    .await?;
    let mut hosts = Vec::new();
    let mut racks: BTreeMap<u8, Hosts> = BTreeMap::new();
    for datanode in world.shuffled_datanodes().into_iter().filter(|datanode| !faulty.contains(datanode)) {
        hosts.push(Hosts::from([datanode]));
        racks.entry(world.racks[datanode]).or_default().insert(datanode);
    }
    let racks: Vec<Hosts> = racks.into_values().collect();
    let allowed = unions(&hosts, survey.hosts).chain(unions(&racks, survey.racks));
    let worst =
        allowed.max_by_key(|set| survey.count_losses(&set.iter().chain(faulty).copied().collect())).unwrap_or_default();
    worst.iter().try_for_each(|datanode| world.cluster.kill(datanode))?;
    let description =
        format!("check 8: a margin of {} hosts or {} racks allows the loss of {worst:?}", survey.hosts, survey.racks);
    settled(&description, async || world.try_read_all()).await?;
    worst.iter().try_for_each(|datanode| world.cluster.spawn(datanode))?;
    world.cluster.ashlar(&["admin", "job", "resume", "repair"]).map(drop)
}

/// Kills as many datanodes of a healthy cluster as its margin allows.
pub(crate) async fn spend_margin(world: &mut OperatorState) -> Result<()> {
    verify(world, world.replication - 1, &[]).await
}
