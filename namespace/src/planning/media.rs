//! Plans the moves that bring the replicas of a block to the medium of its class.

use types::BlockId;

use crate::model::BlockRow;
use crate::planning::balance::{self, Move};
use crate::planning::placement;
use crate::planning::repair::{self, Facts};

/// Returns the next move for a healthy replicated block, if it needs one and a volume has room. It obeys the rules of a balance.
pub fn plan(block: BlockId, row: &BlockRow, facts: &Facts, seed: u64) -> Option<Move> {
    let medium = facts.goal(row).stage.medium?;
    if !balance::is_well(row, facts) {
        return None;
    }
    let volumes =
        || facts.members.values().filter(|member| balance::takes_part(member, facts)).map(|member| &member.candidate);
    let sources = volumes().filter(|volume| volume.medium != medium && row.replicas.contains(&volume.location));
    let targets = || volumes().filter(|volume| volume.medium == medium && balance::room(volume) >= row.length.get());
    let (source, target) = sources
        .flat_map(|source| targets().map(move |target| (source, target)))
        .filter(|(source, target)| balance::keeps_the_rules(row, source.location, target.location, facts))
        // A move within a host needs no network.
        .min_by_key(|(source, target)| {
            (source.host != target.host, placement::draw(target, repair::turns(block, seed)))
        })?;
    Some(Move {
        block,
        generation: row.generation,
        length: row.length,
        source: source.location,
        target: target.location,
    })
}
