//! Adds the state of its stripe to the finding of an erasure-coded block.

use std::collections::BTreeMap;

use namespace::fsck::{FindingKind, PathFinding};
use namespace::repair::Facts;
use namespace::stripe::Stripe;
use namespace::stripes::{self, Erasures};
use namespace::view::{View, ViewError};
use proto::v1;
use types::StripeId;

/// The blocks of neighboring files share few stripes.
const MAX_CACHED: usize = 1024;

pub(super) struct StripeStates<'a, V> {
    state: &'a V,
    facts: &'a Facts,
    cached: BTreeMap<StripeId, (v1::FsckStripe, Erasures)>,
}

impl<'a, V: View> StripeStates<'a, V> {
    pub(super) const fn new(state: &'a V, facts: &'a Facts) -> Self {
        Self { state, facts, cached: BTreeMap::new() }
    }

    pub(super) fn of(&mut self, finding: &PathFinding) -> Result<Option<v1::FsckStripe>, ViewError> {
        let FindingKind::Block { block, row, .. } = &finding.what else { return Ok(None) };
        let Some(id) = row.stripe else { return Ok(None) };
        if !self.cached.contains_key(&id) {
            let Some(stripe) = Stripe::load(self.state, id)? else { return Ok(None) };
            if self.cached.len() == MAX_CACHED {
                self.cached.clear();
            }
            let margin = stripes::margin(&stripe, self.facts, |location| self.facts.live(location).is_some()).into();
            let (data, parity) = (stripe.code.data() as u32, stripe.code.parity() as u32);
            let wire = v1::FsckStripe { id: id.get(), data, parity, margin, decodable: false };
            self.cached.insert(id, (wire, Erasures::of(&stripe, self.facts)));
        }
        let (wire, erasures) = &self.cached[&id];
        Ok(Some(v1::FsckStripe { decodable: erasures.contains(*block) && !erasures.is_lost(*block), ..*wire }))
    }
}
