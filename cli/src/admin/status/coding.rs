//! The rows of `ashlar admin status` for erasure coding and media. A cluster that uses neither has none.

use client::health::MediumSpace;
use client::{CodingBacklog, StripeCount, StripeSummary};
use types::storage_class::Medium;

use crate::base::output::{SizeFormat, count, thousands};

/// Returns one line for each medium, unless all volumes have the default one.
pub(super) fn media(media: &[MediumSpace], summary: Option<&StripeSummary>, sizes: SizeFormat) -> Vec<String> {
    let misplaced = summary.map_or(0, |summary| summary.misplaced_bytes);
    if misplaced == 0 && media.iter().all(|space| space.medium == Medium::default()) {
        return Vec::new();
    }
    let line = |MediumSpace { medium, hosts, space, .. }: &MediumSpace| {
        let [used, free, capacity] = [space.used, space.free, space.capacity].map(|bytes| sizes.show(bytes));
        format!("{medium}: {used} used, {free} free of {capacity} on {}", count(*hosts, "host", "hosts"))
    };
    let misplaced = (misplaced > 0).then(|| format!("{} on other media than requested", sizes.show(misplaced)));
    media.iter().map(line).chain(misplaced).collect()
}

/// Returns one line for each code and margin, and one for the stripes that are retiring or stuck.
pub(super) fn stripes(summary: &StripeSummary) -> Vec<String> {
    let line = |stripes: &StripeCount| {
        let state = match stripes.margin {
            ..0 => "too few columns to decode".to_owned(),
            margin if stripes.is_degraded() => format!("margin {margin}, degraded"),
            margin => format!("margin {margin}"),
        };
        format!("{} of {}+{}: {state}", thousands(stripes.count), stripes.data, stripes.parity)
    };
    let has_work = summary.retiring > 0 || summary.stuck > 0;
    let work =
        has_work.then(|| format!("{} retiring, {} stuck", thousands(summary.retiring), thousands(summary.stuck)));
    summary.stripes.iter().map(line).chain(work).collect()
}

pub(super) fn coded_bytes(summary: &StripeSummary, sizes: SizeFormat) -> Vec<String> {
    if summary.total() == 0 {
        return Vec::new();
    }
    let [live, dead, parity] =
        [summary.referenced_bytes(), summary.dead_bytes, summary.parity_bytes].map(|bytes| sizes.show(bytes));
    let mut line = format!("{live} live, {dead} dead, {parity} parity");
    if summary.unused_bytes > 0 {
        line += &format!(", {} overwritten", sizes.show(summary.unused_bytes));
    }
    if summary.surplus_bytes > 0 {
        line += &format!(", {} in surplus replicas", sizes.show(summary.surplus_bytes));
    }
    let ratio = summary.raw_per_live_byte().map(|ratio| format!("{ratio:.2} raw bytes for each live byte"));
    [line].into_iter().chain(ratio).collect()
}

pub(super) fn backlog(summary: &StripeSummary, sizes: SizeFormat) -> Vec<String> {
    let line = |CodingBacklog { class, reason, blocks, bytes, .. }: &CodingBacklog| {
        let blocks = count(*blocks, "block", "blocks");
        format!("{} in {blocks} of class {class}: {}", sizes.show(*bytes), reason.description())
    };
    summary.waiting.iter().map(line).collect()
}
