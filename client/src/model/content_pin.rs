//! Detects changes to a file's content during a multi-step operation.

use proto::v1;

/// The counters of a file at the time when it was opened. Appends leave the pinned content intact; all other changes end it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ContentPin {
    /// The number of content changes; `None` if the namenode is too old to report it.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) changes: Option<u64>,
    /// The number of content changes other than appends; `None` below cluster level 4.
    #[prost(uint64, optional, tag = "2")]
    pub(crate) rewrites: Option<u64>,
    /// The committed length.
    #[prost(uint64, tag = "3")]
    pub(crate) length: u64,
}

impl ContentPin {
    pub(crate) fn from_opened(opened: &v1::Opened) -> Self {
        let length = opened.attributes.as_ref().map_or(0, |attributes| attributes.length);
        Self { changes: opened.changes, rewrites: opened.rewrites, length }
    }

    /// Returns a stricter pin that an append also invalidates.
    pub(crate) const fn without_appends(self) -> Self {
        Self { rewrites: None, length: u64::MAX, ..self }
    }

    /// Returns whether a later state of the file is known to begin with the pinned content.
    pub(crate) fn is_kept_in(&self, later: &Self) -> bool {
        match self.rewrites.zip(later.rewrites) {
            Some((pinned, found)) => pinned == found,
            None => self.changes.zip(later.changes).is_none_or(|(pinned, found)| pinned == found),
        }
    }

    /// Like [`Self::is_kept_in`], but without a rewrite count it treats growth as an append, so that logs stay
    /// readable.
    pub(crate) fn is_readable_in(&self, later: &Self) -> bool {
        self.is_kept_in(later) || (self.rewrites.is_none() && later.length > self.length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pin(changes: u64, rewrites: Option<u64>, length: u64) -> ContentPin {
        ContentPin { changes: Some(changes), rewrites, length }
    }

    fn verdicts(pinned: ContentPin, later: ContentPin) -> (bool, bool) {
        (pinned.is_kept_in(&later), pinned.is_readable_in(&later))
    }

    #[test]
    fn only_a_rewrite_ends_a_pin() {
        let pinned = pin(5, Some(1), 100);
        assert_eq!(verdicts(pinned, pin(9, Some(1), 200)), (true, true));
        assert_eq!(verdicts(pinned, pin(7, Some(2), 200)), (false, false));
        assert_eq!(verdicts(pinned.without_appends(), pin(6, Some(1), 200)), (false, false));
    }

    #[test]
    fn only_readers_accept_growth_below_level_4() {
        let pinned = pin(5, None, 100);
        assert_eq!(verdicts(pinned, pinned), (true, true));
        assert_eq!(verdicts(pinned, pin(6, None, 200)), (false, true));
        assert_eq!(verdicts(pinned, pin(7, None, 100)), (false, false));
    }
}
