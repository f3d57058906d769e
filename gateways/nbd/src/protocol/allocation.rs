//! The metadata context `base:allocation`, which reports the holes of a disk.

use std::ops::Range;

pub(super) const CONTEXT_NAME: &[u8] = b"base:allocation";
pub(super) const CONTEXT_ID: u32 = 1;
/// The maximum number of extents in one reply.
pub(super) const MAX_EXTENTS: usize = 4096;

/// Holes consist of whole sectors, because QEMU takes the state of a sector from its first byte.
const SECTOR: u64 = 512;

/// A run of data or a hole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AllocationExtent {
    pub(super) length: u32,
    is_hole: bool,
}

impl AllocationExtent {
    /// Returns the flags "hole" and "reads as zeros" for a hole.
    pub(super) fn flags(self) -> u32 {
        if self.is_hole { 0b11 } else { 0 }
    }
}

/// Describes a prefix of `range`, which is shorter than 4 GiB.
///
/// `data` has the offsets and lengths of the ranges with data, in order. Unless it `is_complete`, the state after its end is unknown.
pub(crate) fn describe(range: Range<u64>, data: &[(u64, u64)], is_complete: bool) -> Vec<AllocationExtent> {
    let boundaries = data.iter().flat_map(|&(offset, length)| {
        let end = offset.saturating_add(length).checked_next_multiple_of(SECTOR).unwrap_or(u64::MAX);
        [(offset - offset % SECTOR, true), (end, false)]
    });
    let mut extents: Vec<AllocationExtent> = Vec::new();
    let mut position = range.start;
    for (end, is_hole) in boundaries.chain(is_complete.then_some((range.end, true))) {
        let end = end.clamp(position, range.end);
        let length = u32::try_from(end - position).expect("the range is shorter than 4 GiB");
        position = end;
        match extents.last_mut() {
            Some(last) if last.is_hole == is_hole => last.length += length,
            _ if length > 0 => extents.push(AllocationExtent { length, is_hole }),
            _ => {}
        }
    }
    extents
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(range: Range<u64>, data: &[(u64, u64)], is_complete: bool) -> Vec<(u32, bool)> {
        describe(range, data, is_complete).iter().map(|extent| (extent.length, extent.is_hole)).collect()
    }

    #[test]
    fn extents_are_clipped_and_merged() {
        let data = [(0, 512), (512, 512), (4096, 8192)];
        assert_eq!(runs(24..5000, &data, true), [(1000, false), (3072, true), (904, false)]);
        assert_eq!(runs(5..50, &[], true), [(45, true)]);
        assert_eq!(runs(5..50, &[(512, 1)], false), [(45, true)]);
    }

    #[test]
    fn sector_with_any_data_is_not_a_hole() {
        let data = [(1000, 1), (1030, 1), (2047, 2)];
        assert_eq!(runs(0..4096, &data, true), [(512, true), (2048, false), (1536, true)]);
    }

    #[test]
    fn unknown_rest_is_not_reported_as_a_hole() {
        assert_eq!(runs(0..4096, &[(512, 512)], false), [(512, true), (512, false)]);
    }
}
