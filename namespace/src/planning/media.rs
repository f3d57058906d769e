//! Plans the moves that bring the replicas of a block to the medium of its class.

use types::BlockId;

use crate::model::BlockRow;
use crate::planning::balance::{self, BalanceMove};
use crate::planning::placement::{self, Candidate};
use crate::planning::repair::{self, ClusterFacts};
use crate::planning::sampler::SampleScope;

/// Returns the next move for a healthy replicated block, if it needs one and a volume has room. It obeys the rules of a balance.
pub fn plan(block: BlockId, row: &BlockRow, facts: &ClusterFacts, seed: u64) -> Option<BalanceMove> {
    let medium = facts.goal(row).stage.medium?;
    if !balance::is_movable(row, facts) {
        return None;
    }
    let seed = repair::block_seed(block, seed);
    let target_for = |source: &Candidate| {
        let fits = |target: &Candidate| {
            target.medium == medium
                && balance::room(target) >= row.length.get()
                && balance::respects_placement(row, source.location, target.location, facts)
        };
        // A move is not urgent enough for a search of a large cluster. The next scan draws again.
        match facts.sampler(None) {
            Some(_) => [SampleScope::Host(&source.host), SampleScope::ANYWHERE]
                .iter()
                .find_map(|scope| facts.sample(Some(medium), scope, seed ^ facts.now.nanos(), fits)),
            None => facts.available().filter(|target| fits(target)).min_by_key(|target| cost(source, target, seed)),
        }
    };
    let (source, target) = facts
        .misplaced(row, Some(medium))
        .filter_map(|location| facts.live(location).filter(|member| balance::participates(member, facts)))
        .filter_map(|member| Some((&member.candidate, target_for(&member.candidate)?)))
        .min_by_key(|(source, target)| cost(source, target, seed))?;
    Some(BalanceMove {
        block,
        generation: row.generation,
        length: row.length,
        source: source.location,
        target: target.location,
    })
}

/// A move within a host needs no network.
fn cost(source: &Candidate, target: &Candidate, seed: u64) -> (bool, u64) {
    (source.host != target.host, placement::draw(target, seed))
}
