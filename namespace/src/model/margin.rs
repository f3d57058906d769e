//! The margin of a block: the number of hosts, and of racks, that may still be lost.
//!
//! Every statement on protection and every removal of redundancy uses these functions. They take a function `locate`, which returns the
//! failure domain of a replica, or `None` if readers cannot rely on that replica.

use std::collections::{BTreeMap, BTreeSet};

use minicbor::{Decode, Encode};
use types::storage_class::CodeChoice;
use types::{ClusterLevel, NodeId, StorageId, StripeId};

use crate::model::block::{BlockLocation, BlockRow};
use crate::model::class::StorageGoal;
use crate::model::erasures::Erasures;
use crate::model::spread::SpreadRule;
use crate::model::stripe::Stripe;

/// The cluster level from which `apply` checks margins, and parity describes its stripe.
pub const SINCE: ClusterLevel = ClusterLevel::new(4);
/// The least parity of the codes that `auto` chooses.
pub(crate) const AUTO_PARITY: usize = 2;

/// The further losses that data is certain to survive: any `hosts` hosts, or any `racks` racks. Both are -1 for unreadable data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Margin {
    pub hosts: i8,
    pub racks: i8,
}

/// The host and the rack of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FailureDomain<'a> {
    pub host: &'a str,
    pub rack: &'a str,
}

/// The datanodes and the single volumes that readers cannot rely on: silent, hung, failed or in maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Outages {
    #[n(0)]
    pub nodes: BTreeSet<NodeId>,
    #[n(1)]
    pub volumes: BTreeSet<StorageId>,
}

impl Outages {
    pub fn contains(&self, location: &BlockLocation) -> bool {
        self.nodes.contains(&location.node) || self.volumes.contains(&location.storage)
    }
}

impl Margin {
    pub const LOST: Self = Self { hosts: -1, racks: -1 };
    /// The margin of data that is readable now, and may not survive any loss.
    pub const NONE: Self = Self { hosts: 0, racks: 0 };

    /// Returns the margin of data that is in so many hosts and racks.
    fn of_copies(hosts: usize, racks: usize) -> Self {
        let spare = |count: usize| i8::try_from(count).unwrap_or(i8::MAX) - 1;
        Self { hosts: spare(hosts), racks: spare(racks) }
    }

    /// Returns the margin that its replicas alone give a block.
    pub fn of_replicas<'a>(row: &BlockRow, locate: impl Fn(&BlockLocation) -> Option<FailureDomain<'a>>) -> Self {
        let domains: Vec<FailureDomain<'a>> = row.replicas.iter().filter_map(locate).collect();
        let distinct = |name: fn(&FailureDomain<'a>) -> &'a str| {
            let is_first = |at: &usize| domains[..*at].iter().all(|other| name(other) != name(&domains[*at]));
            (0..domains.len()).filter(is_first).count()
        };
        Self::of_copies(distinct(|domain| domain.host), distinct(|domain| domain.rack))
    }

    /// Returns the margin that a stripe gives all its live members.
    pub fn of_stripe<'a>(stripe: &Stripe, locate: impl Fn(&BlockLocation) -> Option<FailureDomain<'a>>) -> Self {
        let erasures = Erasures::new(stripe, |location| locate(location).is_some());
        if erasures.lost_members(stripe).next().is_some() {
            return Self::LOST;
        }
        Self {
            hosts: survived_losses(stripe, &erasures, |location| Some(locate(location)?.host)),
            racks: survived_losses(stripe, &erasures, |location| Some(locate(location)?.rack)),
        }
    }

    /// Returns the margin that the files and the class of a block request. A cluster may have too few racks for it.
    ///
    /// The code of the class counts from the first time that the block is in a stripe. Until then the block has the replicas of its files.
    pub fn requirements(row: &BlockRow, goal: &StorageGoal, rule: SpreadRule) -> Self {
        let parity = match goal.stage.code.filter(|_| row.has_been_coded()) {
            Some(CodeChoice::Fixed(code)) => code.parity(),
            Some(CodeChoice::Auto) => AUTO_PARITY,
            None => 0,
        };
        let copies = usize::from(row.wanted).max(parity + 1);
        let racks = match row.stripe {
            Some(_) if goal.ignores_racks => 1,
            _ => rule.racks(row.wanted.into()).max(copies.min(2)),
        };
        Self::of_copies(copies, racks)
    }

    /// Returns the margin that a block will request once it is stored according to `goal`.
    pub fn eventual_requirements(row: &BlockRow, goal: &StorageGoal, rule: SpreadRule) -> Self {
        // Only the presence of a stripe matters, and not its id.
        let stripe = goal.stage.code.map(|_| StripeId::default());
        Self::requirements(&BlockRow { stripe, ..row.clone() }, goal, rule)
    }

    /// Returns the lower number of hosts, and the lower number of racks.
    #[must_use]
    pub fn least(self, other: Self) -> Self {
        Self { hosts: self.hosts.min(other.hosts), racks: self.racks.min(other.racks) }
    }

    /// Returns the margin of data that has both kinds of protection.
    #[must_use]
    pub fn most(self, other: Self) -> Self {
        Self { hosts: self.hosts.max(other.hosts), racks: self.racks.max(other.racks) }
    }

    /// Returns whether background work may change a margin from `before` to this one.
    pub fn keeps(self, before: Self, wanted: Self) -> bool {
        self.most(before.least(wanted)) == self
    }
}

/// Returns the number of further hosts or racks whose loss leaves enough complete columns, up to the number of spare columns.
fn survived_losses<'a>(stripe: &Stripe, erasures: &Erasures, domain: impl Fn(&BlockLocation) -> Option<&'a str>) -> i8 {
    let mut spare = stripe.code.parity();
    // The columns in each domain if every block is read from its home.
    let mut preferred: BTreeMap<&str, BTreeSet<usize>> = BTreeMap::new();
    let mut weak_points = WeakPoints::new();
    for (index, column) in stripe.columns.iter().enumerate() {
        if column.blocks.iter().any(|(block, _)| erasures.contains(*block)) {
            spare = spare.saturating_sub(1);
            continue;
        }
        for (_, row) in &column.blocks {
            let domains: BTreeSet<&str> = row.replicas.iter().filter_map(&domain).collect();
            let home = row.replicas.iter().find(|at| **at == column.home).and_then(&domain);
            let Some(first) = home.or_else(|| domains.first().copied()) else { continue };
            preferred.entry(first).or_default().insert(index);
            *weak_points.entry(domains).or_default() |= 1 << index;
        }
    }
    let mut losses: Vec<usize> = preferred.values().map(BTreeSet::len).collect();
    losses.sort_unstable();
    let mut lost = 0;
    let is_survived = |columns: &&usize| {
        lost += **columns;
        lost <= spare
    };
    let at_least = losses.iter().rev().take_while(is_survived).count();
    // The bound is exact if each column lies in one domain, as in a settled stripe.
    let in_one_domain = weak_points.keys().all(|domains| domains.len() == 1);
    if in_one_domain && losses.iter().sum::<usize>() == stripe.code.data() + spare {
        return at_least as i8;
    }
    let is_survived = |count: &usize| !has_fatal_loss(&weak_points, (0, &BTreeSet::new()), *count, spare);
    (at_least + (at_least + 1..=spare).take_while(is_survived).count()) as i8
}

/// The sets of domains that have all replicas of some block, and for each a bit mask of the columns that its loss breaks.
type WeakPoints<'a> = BTreeMap<BTreeSet<&'a str>, u32>;

/// Returns whether the loss of at most `count` domains breaks more than `spare` columns. It extends `lost` by weak points from `next` on.
fn has_fatal_loss<'a>(
    weak_points: &WeakPoints<'a>,
    (next, lost): (usize, &BTreeSet<&'a str>),
    count: usize,
    spare: usize,
) -> bool {
    let broken =
        weak_points.iter().filter(|(domains, _)| domains.is_subset(lost)).fold(0, |all, (_, columns)| all | columns);
    broken.count_ones() as usize > spare
        || weak_points.keys().enumerate().skip(next).any(|(index, domains)| {
            let added = domains.difference(lost).count();
            added > 0
                && lost.len() + added <= count
                && has_fatal_loss(weak_points, (index + 1, &(lost | domains)), count, spare)
        })
}
