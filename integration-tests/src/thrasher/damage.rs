//! The choice of replicas that can be damaged without losing data.

use std::collections::{BTreeMap, BTreeSet};

use super::ThrasherRng;
use super::coding::{Stripes, parity_names};

/// The number of complete replicas that a block needs before one is damaged.
const MIN_REPLICAS: usize = 3;

/// A finalized replica, identified by its file name and datanode.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskReplica {
    /// The block's inode and number, as in the file name.
    pub block: String,
    pub generation: u64,
    pub datanode: usize,
}

impl DiskReplica {
    /// Parses the file name of a replica. Returns `None` for other files.
    pub fn from_file_name(name: &str, datanode: usize) -> Option<Self> {
        let (block, generation) = name.rsplit_once('-')?;
        let generation = u64::from_str_radix(generation, 16).ok()?;
        Some(Self { block: block.to_owned(), generation, datanode })
    }
}

/// The replicas on the disks, with their paths.
pub type Replicas = BTreeMap<DiskReplica, std::path::PathBuf>;

/// The blocks and stripes that have already been damaged.
#[derive(Debug, Default)]
pub struct DamageTracker {
    damaged_blocks: BTreeSet<String>,
    /// The stripes with a damaged block. That block is not listed any more once its file is removed.
    stripes: BTreeSet<u64>,
}

impl DamageTracker {
    /// Chooses a replica of a block that was never damaged and has three replicas of its newest generation. Returns
    /// `None` if there is none. Pending deletions are not visible on disk, but at least one of three replicas is not
    /// about to be deleted.
    ///
    /// A block of a stripe needs only one replica, and no block of that stripe may have been damaged.
    pub fn choose(&mut self, replicas: &Replicas, stripes: &Stripes, rng: &mut ThrasherRng) -> Option<DiskReplica> {
        let mut may_damage_coded: BTreeMap<String, bool> = BTreeMap::new();
        for (id, stripe) in stripes {
            let blocks: Vec<String> = stripe.members.keys().cloned().chain(parity_names(*id, stripe)).collect();
            if blocks.iter().any(|block| self.damaged_blocks.contains(block)) {
                self.stripes.insert(*id);
            }
            may_damage_coded.extend(blocks.into_iter().map(|block| (block, !self.stripes.contains(id))));
        }
        let mut blocks: BTreeMap<&str, (u64, Vec<&DiskReplica>)> = BTreeMap::new();
        for replica in replicas.keys() {
            let (max_generation, newest_replicas) = blocks.entry(&replica.block).or_default();
            if replica.generation > *max_generation {
                *max_generation = replica.generation;
                *newest_replicas = Vec::new();
            }
            if replica.generation == *max_generation {
                newest_replicas.push(replica);
            }
        }
        blocks.retain(|block, (_, newest_replicas)| {
            may_damage_coded.get(*block).copied().unwrap_or(newest_replicas.len() >= MIN_REPLICAS)
                && !self.damaged_blocks.contains(*block)
        });
        let candidates: Vec<&DiskReplica> =
            blocks.into_values().flat_map(|(_, newest_replicas)| newest_replicas).collect();
        let victim = (*rng.pick(&candidates)?).clone();
        self.damaged_blocks.insert(victim.block.clone());
        let owner = stripes.iter().find(|(_, stripe)| stripe.members.contains_key(&victim.block));
        self.stripes.extend(owner.map(|(id, _)| id));
        Some(victim)
    }
}

#[cfg(test)]
mod tests {
    use super::super::coding::ListedStripe;
    use super::*;

    fn on_disk(names: &[(&str, usize)]) -> Replicas {
        let to_entry = |(name, node): &(&str, usize)| {
            (DiskReplica::from_file_name(name, *node).expect("the replica name is valid"), "x".into())
        };
        names.iter().map(to_entry).collect()
    }

    /// A block is damaged at most once, and only if it has three replicas (invariant 5).
    #[test]
    fn only_one_of_three_replicas_is_damaged() {
        let disks = on_disk(&[("01-02-03", 0), ("01-02-03", 1), ("01-02-03", 4), ("01-03-01", 0), ("01-03-01", 1)]);
        let mut damage = DamageTracker::default();
        let mut rng = ThrasherRng::new(1);
        let victim = damage.choose(&disks, &Stripes::new(), &mut rng).expect("one block has three replicas");
        assert_eq!((victim.block.as_str(), victim.generation), ("01-02", 3));
        assert_eq!(damage.choose(&disks, &Stripes::new(), &mut rng), None);
    }

    /// A stripe is damaged at most once (invariant 5).
    #[test]
    fn one_block_of_a_stripe_is_damaged() {
        let disks = on_disk(&[("01-00-01", 0), ("02-00-01", 1), ("0000000000000009-00000000-01", 2)]);
        let members = ["01-00", "02-00"].map(|block| (block.to_owned(), BTreeSet::new())).into();
        let stripes = Stripes::from([(9, ListedStripe { data: 2, parity: 1, members })]);
        let mut datanodes = BTreeSet::new();
        for seed in 0..30 {
            let mut damage = DamageTracker::default();
            let mut rng = ThrasherRng::new(seed);
            datanodes.insert(damage.choose(&disks, &stripes, &mut rng).expect("the stripe is intact").datanode);
            assert_eq!(damage.choose(&disks, &stripes, &mut rng), None);
        }
        assert_eq!(datanodes.len(), 3, "members and parity are chosen");
    }

    #[test]
    fn replicas_of_an_older_generation_do_not_count() {
        let disks = on_disk(&[("01-02-01", 0), ("01-02-02", 1), ("01-02-02", 2)]);
        assert_eq!(DamageTracker::default().choose(&disks, &Stripes::new(), &mut ThrasherRng::new(1)), None);
        assert_eq!(DiskReplica::from_file_name("volume.toml", 0), None);
    }
}
