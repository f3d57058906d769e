//! The invariants of stripes.

use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, StripeId};

use super::decoded_rows::leading_number;
use crate::model::stripe::{Stripe, padded, parity_length};
use crate::model::{BlockRow, BlockState, MemoryView};

/// Checks the stripes, and returns the blocks that only they hold: parity and dead members.
pub(super) fn check(state: &MemoryView, blocks: &BTreeMap<BlockId, BlockRow>) -> BTreeSet<BlockId> {
    let mut listed = BTreeMap::new();
    let mut unheld = BTreeSet::new();
    for (key, _) in state.rows().range(vec![b'1']..vec![b'2']) {
        let id = StripeId::new(leading_number(key));
        let stripe = Stripe::load(state, id).expect("all its blocks exist").expect("the stripe exists");
        let nodes: BTreeSet<_> = stripe.columns.iter().map(|column| column.home.node).collect();
        assert_eq!(nodes.len(), stripe.code.width(), "homes of {id} share a datanode");
        for column in stripe.data() {
            let length: u64 = column.blocks.iter().map(|(_, row)| padded(row.length)).sum();
            assert!(length <= stripe.column_length.get(), "a column of {id} is too long");
        }
        for (block, row) in stripe.blocks() {
            assert_eq!(listed.insert(*block, id), None, "{block} is listed twice");
            assert_eq!(row.state, BlockState::Committed, "{block}");
            if id.has_parity(*block) {
                assert_eq!(row.length, parity_length(stripe.code, stripe.column_length), "{block}");
            }
            if id.has_parity(*block) || row.dead_at.is_some() {
                assert_eq!((row.live.get(), row.preserved), (0, None), "dead block {block} is still referenced");
                unheld.insert(*block);
            }
        }
    }
    for (block, row) in blocks {
        assert_eq!(row.stripe, listed.get(block).copied(), "wrong stripe of {block}");
        assert!(row.dead_at.is_none() || row.stripe.is_some(), "{block} is dead outside a stripe");
    }
    unheld
}
