//! The cards of the overview page for erasure coding and media.

use client::health::MediumSpace;
use client::{CodingBacklog, StripeCount, StripeSummary};
use types::storage_class::Medium;
use types::{count, thousands};

use super::page::{percent, size};

/// The card for erasure coding.
pub(super) struct CodingCard {
    pub(super) ratio: Option<String>,
    /// The name and the value of each figure.
    pub(super) numbers: Vec<(&'static str, String)>,
    pub(super) stripes: Vec<StripeLine>,
    pub(super) backlog: Vec<String>,
}

/// The stripes that have the same code and margin.
pub(super) struct StripeLine {
    pub(super) text: String,
    pub(super) margin: String,
    pub(super) tone: &'static str,
}

/// The card for the media of the volumes.
pub(super) struct MediaCard {
    pub(super) media: Vec<MediumLine>,
    pub(super) misplaced: Option<String>,
}

/// The space of one medium.
pub(super) struct MediumLine {
    pub(super) name: &'static str,
    pub(super) text: String,
    pub(super) used_percent: u64,
    pub(super) taken_percent: u64,
}

impl CodingCard {
    /// Builds the card. Returns `None` if no block is erasure-coded or waiting to be.
    pub(super) fn new(summary: &StripeSummary) -> Option<Self> {
        if summary.total() == 0 && summary.waiting.is_empty() {
            return None;
        }
        let mut numbers = vec![
            ("live", size(summary.referenced_bytes())),
            ("dead", size(summary.dead_bytes)),
            ("parity", size(summary.parity_bytes)),
        ];
        numbers.extend((summary.unused_bytes > 0).then(|| ("overwritten", size(summary.unused_bytes))));
        numbers.extend((summary.surplus_bytes > 0).then(|| ("surplus replicas", size(summary.surplus_bytes))));
        numbers.extend((summary.retiring > 0).then(|| ("retiring stripes", thousands(summary.retiring))));
        numbers.extend((summary.stuck > 0).then(|| ("stuck stripes", thousands(summary.stuck))));
        let backlog = |CodingBacklog { class, reason, bytes, .. }: &CodingBacklog| {
            format!("{} of class {class} not coded yet: {}", size(*bytes), reason.description())
        };
        Some(Self {
            ratio: summary.raw_per_live_byte().map(|ratio| format!("{ratio:.2}")),
            numbers,
            stripes: summary.stripes.iter().map(StripeLine::new).collect(),
            backlog: summary.waiting.iter().map(backlog).collect(),
        })
    }
}

impl StripeLine {
    fn new(stripes: &StripeCount) -> Self {
        let (margin, tone) = match stripes.margin {
            ..0 => ("cannot be decoded".to_owned(), "bad"),
            0 => ("no margin".to_owned(), "bad"),
            margin => (format!("margin {margin}"), if stripes.is_degraded() { "warn" } else { "good" }),
        };
        let text = format!("{} of {}+{}", count(stripes.count, "stripe", "stripes"), stripes.data, stripes.parity);
        Self { text, margin, tone }
    }
}

impl MediaCard {
    /// Builds the card. Returns `None` if all volumes have the default medium and no class requests another.
    pub(super) fn new(media: &[MediumSpace], summary: Option<&StripeSummary>) -> Option<Self> {
        let misplaced = summary.map(|summary| summary.misplaced_bytes).filter(|bytes| *bytes > 0).map(size);
        let is_used = misplaced.is_some() || media.iter().any(|space| space.medium != Medium::default());
        is_used.then(|| Self { media: media.iter().map(MediumLine::new).collect(), misplaced })
    }
}

impl MediumLine {
    fn new(MediumSpace { medium, hosts, space, .. }: &MediumSpace) -> Self {
        let used_percent = percent(space.used, space.capacity);
        let hosts = count(*hosts, "host", "hosts");
        Self {
            name: medium.name(),
            text: format!("{} used, {} free on {hosts}", size(space.used), size(space.free)),
            used_percent,
            taken_percent: percent(space.capacity.saturating_sub(space.free), space.capacity).max(used_percent),
        }
    }
}

#[cfg(test)]
mod tests {
    use client::health::sample::coded;

    use super::*;

    #[test]
    fn cards_are_absent_without_stripes_and_media() {
        assert!(CodingCard::new(&StripeSummary::default()).is_none());
        assert!(MediaCard::new(&coded(&[]).detailed_overview().media, None).is_none());
    }

    #[test]
    fn tone_follows_the_margin() {
        let summary = coded(&[(-1, 1), (0, 1), (2, 1), (3, 1)]).stripes.expect("the sample has stripes");
        let card = CodingCard::new(&summary).expect("the summary has stripes");
        let lines: Vec<_> = card.stripes.iter().map(|line| (line.margin.as_str(), line.tone)).collect();
        assert_eq!(
            lines,
            [("cannot be decoded", "bad"), ("no margin", "bad"), ("margin 2", "warn"), ("margin 3", "good")]
        );
    }
}
