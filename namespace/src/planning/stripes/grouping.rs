//! Groups blocks into stripes without moving them: an existing replica of each block becomes its home.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use types::storage_class::ErasureCode;
use types::{BlockId, ByteSize, StorageId};

use super::topology::{CodingObstacle, Occupancy, rack_limit};
use crate::model::class::StorageGoal;
use crate::model::stripe::{MAX_COLUMN, MAX_MEMBERS, padded, parity_length};
use crate::model::{BlockLocation, BlockRow};
use crate::planning::placement::{self, Candidate};
use crate::planning::repair::{self, ClusterFacts, Purpose};

/// Short blocks are added to a column up to this length, or less on small volumes.
const PACKED_COLUMN: u64 = 128 << 20;
/// The least share of the data columns that blocks must fill, in percent.
const MIN_FILL: u64 = 95;
/// The blocks that are examined to find the first block of each column.
const SEARCH: usize = 1024;

/// A block that is due to be coded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CodingCandidate {
    pub block: BlockId,
    pub length: ByteSize,
    /// The replicas that could become its home.
    volumes: Vec<BlockLocation>,
}

impl CodingCandidate {
    /// Examines a committed block that is not in a stripe.
    pub fn new(
        block: BlockId,
        row: &BlockRow,
        code: ErasureCode,
        facts: &ClusterFacts,
    ) -> Result<Self, CodingObstacle> {
        if row.length > MAX_COLUMN {
            return Err(CodingObstacle::TooLong);
        }
        if !row.is_protected_by(code) {
            return Err(CodingObstacle::TooManyReplicas);
        }
        let medium = facts.goal(row).stage.medium;
        let is_suitable = |location: &&BlockLocation| {
            facts
                .members
                .get(&location.storage)
                .is_some_and(|member| facts.is_available(member) && member.candidate.has_medium(medium))
        };
        let volumes: Vec<BlockLocation> = row.replicas.iter().filter(is_suitable).copied().collect();
        // A block that lacks replicas is still coded if it has no other remedy, for example because the disks are full.
        let is_being_repaired = repair::health(row, facts).short() && repair::plan(block, row, facts, 0).is_some();
        if volumes.is_empty() || is_being_repaired {
            return Err(CodingObstacle::NotInPlace);
        }
        Ok(Self { block, length: row.length, volumes })
    }
}

/// The data columns of a stripe that does not exist yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StripePlan {
    pub goal: StorageGoal,
    pub code: ErasureCode,
    pub column_length: ByteSize,
    pub homes: Vec<BlockLocation>,
    pub members: Vec<Vec<BlockId>>,
    /// The sum of the lengths of the members.
    pub bytes: u64,
}

/// Returns stripes for blocks with the same goal, and the blocks that fit into none.
pub fn group(
    candidates: Vec<CodingCandidate>,
    (goal, code): (StorageGoal, ErasureCode),
    facts: &ClusterFacts,
    seed: u64,
) -> (Vec<StripePlan>, Vec<CodingCandidate>) {
    let mut pool = Pool::new(&candidates);
    let rack_limit = rack_limit(facts, &goal, code.parity());
    let packed = packed_length(code, facts);
    let mut plans = Vec::new();
    let mut left = Vec::new();
    while let Some(&longest) = pool.all.first() {
        let Some(columns) =
            pool.begin(code, Occupancy::new([], rack_limit), facts, seed).and_then(|first| pool.fill(first, packed))
        else {
            pool.remove(longest);
            left.push(candidates[longest.1].clone());
            continue;
        };
        let entries = || columns.iter().flat_map(|column| &column.entries);
        plans.push(StripePlan {
            goal,
            code,
            column_length: ByteSize::new(longest_of(&columns)),
            homes: columns.iter().map(|column| column.home).collect(),
            members: columns
                .iter()
                .map(|column| column.entries.iter().map(|entry| candidates[entry.1].block).collect())
                .collect(),
            bytes: entries().map(|entry| candidates[entry.1].length.get()).sum(),
        });
    }
    (plans, left)
}

/// Returns the length up to which columns are packed, such that a full cluster can still retire the stripe.
///
/// A retirement makes M copies of at most K columns. If each work reserve holds M + 1 columns, these copies fill fewer than K hosts, and
/// M others remain for every block. The median ignores single volumes whose reserve is in use.
fn packed_length(code: ErasureCode, facts: &ClusterFacts) -> u64 {
    let mut reserves: Vec<u64> = facts.reserves.values().copied().filter(|reserve| *reserve > 0).collect();
    reserves.sort_unstable();
    let median = reserves.get(reserves.len() / 2);
    median.map_or(PACKED_COLUMN, |reserve| PACKED_COLUMN.min(reserve / (code.parity() as u64 + 1)))
}

/// Chooses the volumes for the parity of a stripe.
pub fn parity_homes(plan: &StripePlan, facts: &ClusterFacts, seed: u64) -> Result<Vec<BlockLocation>, CodingObstacle> {
    let mut occupancy = Occupancy::new([], rack_limit(facts, &plan.goal, plan.code.parity()));
    for home in &plan.homes {
        let member = facts.members.get(&home.storage).filter(|member| facts.is_available(member));
        occupancy.add(&member.ok_or(CodingObstacle::NotInPlace)?.candidate);
    }
    let length = parity_length(plan.code, plan.column_length);
    let medium = plan.goal.stage.medium;
    let has_room = |volume: &Candidate| facts.usable_space(volume, Purpose::FreeingSpace) >= length;
    let choose = |index: usize| {
        let is_free = |volume: &Candidate| volume.has_medium(medium) && occupancy.admits(volume);
        let search = || {
            let free = || facts.available().filter(|volume| is_free(volume));
            free().next().ok_or(CodingObstacle::TooFewHosts)?;
            let roomy = free().filter(|volume| has_room(volume));
            roomy.min_by_key(|volume| placement::draw(volume, seed)).ok_or(CodingObstacle::NoSpace)
        };
        let fits = |volume: &Candidate| is_free(volume) && has_room(volume);
        let sampled = facts.sample(medium, &occupancy.best_racks(facts), placement::mix(seed) ^ index as u64, fits);
        let home = sampled.map_or_else(search, Ok)?;
        occupancy.add(home);
        Ok(home.location)
    };
    (0..plan.code.parity()).map(choose).collect()
}

/// The padded length of a block and its index among the candidates. Equal lengths stay in the order of their ids, so blocks that are
/// deleted together share stripes.
type Entry = (Reverse<u64>, usize);

struct ColumnDraft {
    home: BlockLocation,
    entries: Vec<Entry>,
    length: u64,
    is_closed: bool,
}

fn longest_of(columns: &[ColumnDraft]) -> u64 {
    columns.iter().map(|column| column.length).max().unwrap_or(0)
}

/// The blocks that are in no stripe yet, longest first.
struct Pool<'a> {
    candidates: &'a [CodingCandidate],
    all: BTreeSet<Entry>,
    by_volume: BTreeMap<StorageId, BTreeSet<Entry>>,
}

impl<'a> Pool<'a> {
    fn new(candidates: &'a [CodingCandidate]) -> Self {
        let mut pool = Self { candidates, all: BTreeSet::new(), by_volume: BTreeMap::new() };
        for (index, candidate) in candidates.iter().enumerate() {
            pool.insert((Reverse(padded(candidate.length)), index));
        }
        pool
    }

    fn insert(&mut self, entry: Entry) {
        self.all.insert(entry);
        for volume in &self.candidates[entry.1].volumes {
            self.by_volume.entry(volume.storage).or_default().insert(entry);
        }
    }

    fn remove(&mut self, entry: Entry) {
        self.all.remove(&entry);
        for volume in &self.candidates[entry.1].volumes {
            self.by_volume.entry(volume.storage).or_default().remove(&entry);
        }
    }

    /// Begins the columns with the longest blocks that have replicas on different hosts.
    fn begin<'f>(
        &self,
        code: ErasureCode,
        mut occupancy: Occupancy<'f>,
        facts: &'f ClusterFacts,
        seed: u64,
    ) -> Option<Vec<ColumnDraft>> {
        let mut columns = Vec::new();
        for entry in self.all.iter().take(SEARCH) {
            let CodingCandidate { block, volumes, .. } = &self.candidates[entry.1];
            let volumes =
                volumes.iter().filter_map(|at| facts.members.get(&at.storage)).map(|member| &member.candidate);
            let admitted = volumes.filter(|volume| occupancy.admits(volume));
            let Some(home) = admitted
                .min_by_key(|volume| placement::location_hash(volume.location, repair::block_seed(*block, seed)))
            else {
                continue;
            };
            occupancy.add(home);
            columns.push(ColumnDraft {
                home: home.location,
                entries: vec![*entry],
                length: entry.0.0,
                is_closed: false,
            });
            if columns.len() == code.data() {
                return Some(columns);
            }
        }
        None
    }

    /// Extends the shortest column again and again, and returns the last state in which the columns were full enough. The blocks of
    /// that state leave the pool.
    fn fill(&mut self, mut columns: Vec<ColumnDraft>, packed: u64) -> Option<Vec<ColumnDraft>> {
        let is_full = |columns: &[ColumnDraft]| {
            let filled: u64 = columns.iter().map(|column| column.length).sum();
            filled * 100 >= MIN_FILL * longest_of(columns) * columns.len() as u64
        };
        columns.iter().for_each(|column| self.remove(column.entries[0]));
        let mut extended = Vec::new();
        let mut best = is_full(&columns).then_some(0);
        while columns.len() + extended.len() < MAX_MEMBERS {
            let longest = longest_of(&columns);
            let limit = if columns.iter().any(|column| column.is_closed) { longest } else { longest.max(packed) };
            let open = columns.iter_mut().enumerate().filter(|(_, column)| !column.is_closed);
            let Some((index, column)) = open.min_by_key(|(_, column)| column.length) else { break };
            let fitting =
                |end: u64| self.by_volume[&column.home.storage].range((Reverse(end - column.length), 0)..).next();
            let Some(&entry) = fitting(longest).or_else(|| fitting(limit)) else {
                column.is_closed = true;
                continue;
            };
            self.remove(entry);
            column.entries.push(entry);
            column.length += entry.0.0;
            extended.push(index);
            if is_full(&columns) {
                best = Some(extended.len());
            }
        }
        for index in extended.split_off(best.unwrap_or(0)).into_iter().rev() {
            let entry = columns[index].entries.pop().expect("the entry was pushed above");
            columns[index].length -= entry.0.0;
            self.insert(entry);
        }
        if best.is_none() {
            columns.iter().for_each(|column| self.insert(column.entries[0]));
        }
        best.map(|_| columns)
    }
}
