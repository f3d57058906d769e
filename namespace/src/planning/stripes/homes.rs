//! Finds the columns of a stripe that need another home, and chooses it.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::retirement;
use super::topology::{Occupancy, rack_limit};
use crate::model::BlockLocation;
use crate::model::class::StorageGoal;
use crate::model::stripe::{Column, Stripe};
use crate::planning::placement::{self, Candidate};
use crate::planning::repair::ClusterFacts;

/// The result of examining the homes of a stripe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HomeVerdict {
    Keep,
    Move {
        from: BlockLocation,
        to: BlockLocation,
        is_urgent: bool,
    },
    /// A column cannot stay where it is, and no other host can take it.
    NoHost,
}

/// Returns the most urgent move. A move for the sake of racks or media waits until all columns are at their homes.
pub(super) fn examine(stripe: &Stripe, facts: &ClusterFacts, seed: u64) -> HomeVerdict {
    let goal = retirement::goal(stripe, facts);
    let mut verdict = HomeVerdict::Keep;
    let is_settled = is_settled(stripe, facts);
    let is_complete = stripe.columns.iter().all(|column| {
        facts.live(&column.home).is_some() && column.blocks.iter().all(|(_, row)| row.replicas.contains(&column.home))
    });
    for column in &stripe.columns {
        let others = others(stripe, column, &goal, facts);
        let fits = |volume: &Candidate| can_take(volume, column, &others);
        let penalty = |volume: &Candidate| (others.is_rack_full(volume), !volume.has_medium(goal.stage.medium));
        let cost =
            |volume: &&Candidate| (penalty(volume), Reverse(bytes_on(column, volume)), placement::draw(volume, seed));
        let best = || match facts.sample(goal.stage.medium, &others.best_racks(facts), seed, fits) {
            Some(sampled) => holders(column, facts).filter(|volume| fits(volume)).chain([sampled]).min_by_key(cost),
            None => facts.available().filter(|volume| fits(volume)).min_by_key(cost),
        };
        let home = facts.counted(&column.home).map(|member| &member.candidate);
        let from = column.home;
        match home.filter(|home| !others.has_host(home) && has_room(home, column)) {
            None => match best() {
                Some(to) => return HomeVerdict::Move { from, to: to.location, is_urgent: true },
                None => verdict = HomeVerdict::NoHost,
            },
            Some(home) if is_complete && verdict == HomeVerdict::Keep && penalty(home) != (false, false) => {
                // A better volume that still has the column, such as its old home, takes it before those replicas are trimmed.
                let is_due = |to: &Candidate| is_settled || bytes_on(column, to) == column.bytes();
                if let Some(to) = best().filter(|to| penalty(to) < penalty(home) && is_due(to)) {
                    verdict = HomeVerdict::Move { from, to: to.location, is_urgent: false };
                }
            }
            Some(_) => {}
        }
    }
    verdict
}

/// Returns whether all homes are in service, and each block has exactly its one good replica there.
pub fn is_settled(stripe: &Stripe, facts: &ClusterFacts) -> bool {
    stripe.columns.iter().all(|column| {
        facts.members.get(&column.home.storage).is_some_and(|member| facts.is_available(member))
            && column.blocks.iter().all(|(_, row)| row.replicas == [column.home] && row.bad.is_empty())
    })
}

/// Returns whether a balance may move a column to a volume (invariant 1).
pub fn may_move(stripe: &Stripe, column: &Column, to: BlockLocation, facts: &ClusterFacts) -> bool {
    let Some(member) = facts.members.get(&to.storage).filter(|member| facts.is_available(member)) else {
        return false;
    };
    let others = others(stripe, column, &retirement::goal(stripe, facts), facts);
    can_take(&member.candidate, column, &others)
        && !others.is_rack_full(&member.candidate)
        && column.blocks.iter().all(|(_, row)| !row.is_listed_on(to.storage))
}

/// Returns the homes of the other columns. A failed volume is not among the facts, but its datanode remains occupied.
fn others<'a>(stripe: &Stripe, column: &Column, goal: &StorageGoal, facts: &'a ClusterFacts) -> Occupancy<'a> {
    let volume = |home: BlockLocation| {
        let of_node = || facts.volume_of_node(home.node);
        facts.members.get(&home.storage).or_else(of_node).map(|member| &member.candidate)
    };
    let homes = stripe.columns.iter().map(|other| other.home).filter(|home| *home != column.home);
    Occupancy::new(homes.filter_map(volume), rack_limit(facts, goal, stripe.code.parity()))
}

/// Returns the available volumes that have a part of a column.
fn holders<'a>(column: &Column, facts: &'a ClusterFacts) -> impl Iterator<Item = &'a Candidate> + use<'a> {
    let volumes: BTreeSet<_> = column.blocks.iter().flat_map(|(_, row)| &row.replicas).map(|at| at.storage).collect();
    let members = volumes.into_iter().filter_map(|storage| facts.members.get(&storage));
    members.filter(|member| facts.is_available(member)).map(|member| &member.candidate)
}

fn can_take(volume: &Candidate, column: &Column, others: &Occupancy<'_>) -> bool {
    volume.location != column.home && !others.has_host(volume) && has_room(volume, column)
}

fn has_room(volume: &Candidate, column: &Column) -> bool {
    // A volume that has not reported yet has no capacity.
    volume.capacity.get() == 0 || volume.free.get() >= column.bytes() - bytes_on(column, volume)
}

fn bytes_on(column: &Column, volume: &Candidate) -> u64 {
    let on_volume = column.blocks.iter().filter(|(_, row)| row.replicas.contains(&volume.location));
    on_volume.map(|(_, row)| row.length.get()).sum()
}
