//! Computes the margin and the stripe state for the findings of blocks.

use std::collections::{BTreeMap, BTreeSet};

use namespace::availability;
use namespace::fsck::{FindingKind, PathFinding};
use namespace::margin::Margin;
use namespace::repair::{self, ClusterFacts};
use namespace::row::{BlockRow, BlockState};
use namespace::stripe::Stripe;
use namespace::stripes::{self, Erasures};
use namespace::view::{View, ViewError};
use proto::v1;
use types::{BlockId, StripeId};

/// The maximum number of cached stripes. Neighboring files tend to share a few stripes.
const MAX_CACHED: usize = 1024;

/// The protection of a committed block.
#[derive(Debug, Clone, Copy)]
pub(super) struct BlockProtection {
    pub(super) margin: Margin,
    /// Whether all replicas or columns exist, but on a hung volume or in too few racks.
    pub(super) is_exposed: bool,
    pub(super) stripe: Option<v1::FsckStripe>,
}

pub(super) struct ProtectionCache<'a> {
    state: &'a dyn View,
    facts: &'a ClusterFacts,
    cached: BTreeMap<StripeId, (BlockProtection, Erasures)>,
    /// The stripes whose other blocks were returned by [`Self::unreferenced`].
    visited: BTreeSet<StripeId>,
}

impl<'a> ProtectionCache<'a> {
    pub(super) const fn new(state: &'a dyn View, facts: &'a ClusterFacts) -> Self {
        Self { state, facts, cached: BTreeMap::new(), visited: BTreeSet::new() }
    }

    pub(super) fn lookup(&mut self, finding: &PathFinding) -> Result<Option<BlockProtection>, ViewError> {
        let FindingKind::Block { block, row, .. } = &finding.kind else { return Ok(None) };
        let margin = availability::margin(row, self.facts);
        match row.stripe {
            _ if row.state != BlockState::Committed || is_unreferenced(*block, row) => Ok(None),
            None => Ok(Some(BlockProtection { margin, is_exposed: self.is_exposed(row), stripe: None })),
            Some(id) => Ok(self.lookup_stripe(id)?.map(|(coded, erasures)| {
                let decodable = erasures.contains(*block) && !erasures.is_lost(*block);
                let stripe = coded.stripe.map(|stripe| v1::FsckStripe { decodable, ..stripe });
                BlockProtection { margin: margin.most(coded.margin), stripe, ..*coded }
            })),
        }
    }

    fn is_exposed(&self, row: &BlockRow) -> bool {
        let working = row.replicas.iter().filter(|location| !self.facts.hung_volumes.contains(&location.storage));
        let has_hung = working.count() < row.replicas.len().min(self.facts.copies(row));
        let is_default_policy = row.spread.is_none() && self.facts.policy == Default::default();
        // A cluster with too few racks is reported by `doctor`, not as a defect of the file.
        has_hung || (is_default_policy && repair::is_crowded(row, self.facts))
    }

    fn lookup_stripe(&mut self, id: StripeId) -> Result<Option<&(BlockProtection, Erasures)>, ViewError> {
        if !self.cached.contains_key(&id) {
            let Some(stripe) = Stripe::load(self.state, id)? else { return Ok(None) };
            if self.cached.len() == MAX_CACHED {
                self.cached.clear();
            }
            let margin = stripes::margin(&stripe, self.facts);
            let full = stripes::full_margin(&stripe, self.facts);
            let data = stripe.code.data() as u32;
            let parity = stripe.code.parity() as u32;
            let wire = v1::FsckStripe { id: id.get(), data, parity, margin: margin.hosts.into(), decodable: false };
            let is_exposed = margin.hosts >= full.hosts && margin.racks < full.racks;
            let protection = BlockProtection { margin, is_exposed, stripe: Some(wire) };
            self.cached.insert(id, (protection, Erasures::of(&stripe, self.facts)));
        }
        Ok(self.cached.get(&id))
    }

    /// Returns the parity blocks and dead members of a finding's stripe, which no file references. Each stripe is
    /// returned only once.
    pub(super) fn unreferenced(&mut self, finding: &PathFinding) -> Result<Vec<PathFinding>, ViewError> {
        let FindingKind::Block { row: BlockRow { stripe: Some(id), .. }, .. } = finding.kind else {
            return Ok(Vec::new());
        };
        let stripe = if self.visited.insert(id) { Stripe::load(self.state, id)? } else { None };
        let blocks = stripe.iter().flat_map(Stripe::blocks).filter(|(block, row)| is_unreferenced(*block, row));
        let findings = blocks.map(|(block, row)| {
            let role = if id.has_parity(*block) { "parity" } else { "a dead block" };
            let path = [format!("({role} of {id}, which protects ").as_bytes(), &finding.path, b")"].concat();
            let health = repair::health(row, self.facts);
            let kind = FindingKind::Block { offset: 0, length: row.length, block: *block, row: row.clone(), health };
            PathFinding { path, inode: block.inode(), kind }
        });
        Ok(findings.collect())
    }
}

/// Returns whether a block is parity or a dead member.
pub(super) fn is_unreferenced(block: BlockId, row: &BlockRow) -> bool {
    row.stripe.is_some_and(|stripe| stripe.has_parity(block) || row.dead_at.is_some())
}
