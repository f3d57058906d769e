//! The pass over the writes of a background step that refuses it if it lowers a margin (invariant 15).

use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, NodeId, StripeId, Timestamp};

use crate::model::class::ClassTable;
use crate::model::margin::{FailureDomain, Margin, Outages};
use crate::model::stripe::Stripe;
use crate::model::{
    BlockLocation, BlockRow, Error, NodeRow, Outcome, Rows, SpreadRule, StripeError, View, ViewError, key,
};
use crate::rules::transaction::Transaction;

/// A block that a step has made of the bytes of others.
pub(crate) struct Rewrite {
    pub(crate) block: BlockId,
    pub(crate) sources: BTreeSet<BlockId>,
}

/// Compares the margins before and after the writes of a transaction. `rule` applies to blocks without one of their own.
pub(crate) fn check_writes(
    txn: &Transaction<'_>,
    (outages, rule): (&Outages, SpreadRule),
    rewrite: Option<&Rewrite>,
) -> Outcome<()> {
    let mut before = MarginReader::new(txn.rows.base(), outages);
    let mut after = MarginReader::new(&txn.rows, outages);
    let wanted = WantedMargins { classes: ClassTable::load(&txn.rows)?, rule, now: txn.now };
    let mut old_margins = BTreeMap::new();
    for block in affected_blocks(txn)? {
        old_margins.extend(before.margin_of(block)?.map(|(_, margin)| (block, margin)));
    }
    if let Some(Rewrite { block, sources }) = rewrite {
        let mut best = Margin::LOST;
        for source in sources {
            best = before.margin_of(*source)?.map_or(best, |(_, margin)| margin.most(best));
        }
        old_margins.insert(*block, best);
    }
    for (block, old) in old_margins {
        let Some((row, new)) = after.margin_of(block)? else { continue };
        if gives_up_last_resort(txn, (block, &row), new)? || !new.keeps(old, wanted.margin_of(&row)) {
            return Err(Error::from(StripeError::LowersMargin(block)).into());
        }
    }
    Ok(())
}

/// Returns whether a step has removed something that no margin counts, and that the block may still need at its new `margin`.
fn gives_up_last_resort(
    txn: &Transaction<'_>,
    (block, new): (BlockId, &BlockRow),
    margin: Margin,
) -> Result<bool, ViewError> {
    if i16::from(margin.hosts) + 1 >= i16::from(new.wanted.max(1)) {
        return Ok(false);
    }
    let old = txn.rows.base().block(block)?;
    let drops_former = old.as_ref().is_some_and(|old| old.former().len() > new.former().len());
    // A block that is unreadable for the moment has no margin to compare. Anything that it gives up may be its way back.
    Ok(drops_former || (margin == Margin::LOST && old.is_none_or(|old| has_given_up(&old, new))))
}

fn has_given_up(old: &BlockRow, new: &BlockRow) -> bool {
    (old.stripe.is_some() && old.stripe != new.stripe)
        || old.replicas.iter().any(|location| !new.replicas.contains(location))
}

/// Returns the blocks that existed and were written, and all members of their stripes.
fn affected_blocks(txn: &Transaction<'_>) -> Result<BTreeSet<BlockId>, ViewError> {
    let before = txn.rows.base();
    let mut blocks = BTreeSet::new();
    let mut stripes = BTreeSet::new();
    for (key, _) in txn.rows.writes_of(b'b') {
        if let Some(row) = before.row::<BlockRow>(key)? {
            blocks.insert(key::block_of(key)?);
            stripes.extend(row.stripe);
        }
    }
    for id in stripes {
        blocks.extend(Stripe::load(before, id)?.iter().flat_map(Stripe::members).map(|(block, _)| *block));
    }
    Ok(blocks)
}

struct WantedMargins {
    classes: ClassTable,
    rule: SpreadRule,
    now: Timestamp,
}

impl WantedMargins {
    fn margin_of(&self, row: &BlockRow) -> Margin {
        Margin::requirements(row, &self.classes.goal(row, self.now), row.spread.unwrap_or(self.rule))
    }
}

/// Computes margins in one state, and caches its datanodes and stripes.
struct MarginReader<'a> {
    view: &'a dyn View,
    outages: &'a Outages,
    nodes: BTreeMap<NodeId, Option<NodeRow>>,
    stripes: BTreeMap<StripeId, Margin>,
}

impl<'a> MarginReader<'a> {
    const fn new(view: &'a dyn View, outages: &'a Outages) -> Self {
        Self { view, outages, nodes: BTreeMap::new(), stripes: BTreeMap::new() }
    }

    /// Returns the row and the margin of a block that a file or a snapshot holds.
    fn margin_of(&mut self, block: BlockId) -> Result<Option<(BlockRow, Margin)>, ViewError> {
        let is_held = |row: &BlockRow| row.live.get() > 0 || row.preserved.is_some();
        let Some(row) = self.view.block(block)?.filter(is_held) else { return Ok(None) };
        self.load_nodes(&row)?;
        let coded = row.stripe.map_or(Ok(Margin::LOST), |id| self.of_stripe(id))?;
        let margin = Margin::of_replicas(&row, |location| self.locate(location)).most(coded);
        Ok(Some((row, margin)))
    }

    fn of_stripe(&mut self, id: StripeId) -> Result<Margin, ViewError> {
        if let Some(margin) = self.stripes.get(&id) {
            return Ok(*margin);
        }
        let Some(stripe) = Stripe::load(self.view, id)? else { return Ok(Margin::LOST) };
        stripe.blocks().try_for_each(|(_, row)| self.load_nodes(row))?;
        let margin = Margin::of_stripe(&stripe, |location| self.locate(location));
        self.stripes.insert(id, margin);
        Ok(margin)
    }

    fn load_nodes(&mut self, row: &BlockRow) -> Result<(), ViewError> {
        for BlockLocation { node, .. } in &row.replicas {
            if !self.nodes.contains_key(node) {
                self.nodes.insert(*node, self.view.row(&key::node(*node))?);
            }
        }
        Ok(())
    }

    fn locate(&self, location: &BlockLocation) -> Option<FailureDomain<'_>> {
        let node = self.nodes.get(&location.node)?.as_ref()?;
        let is_available = node.storages.contains(&location.storage) && !self.outages.contains(location);
        is_available.then_some(FailureDomain { host: &node.host, rack: &node.rack })
    }
}
