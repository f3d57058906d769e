//! Cuts and joins inline content without a key.
//!
//! Segments list the ranges that are ciphertext. All other bytes are stored as they are, so the zeros of a hole or an
//! extension never decrypt to key stream.

use std::ops::Range;

use minicbor::{Decode, Encode};

use crate::model::ciphertext::StreamPosition;

/// The maximum number of segments of a file. A file that needs more moves to a block.
pub(crate) const MAX_SEGMENTS: usize = 32;

/// A non-empty range of inline content that one command has encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct InlineSegment {
    #[n(0)]
    pub(crate) start: usize,
    #[n(1)]
    pub(crate) end: usize,
    #[n(2)]
    pub(crate) stream: StreamPosition,
}

impl InlineSegment {
    fn clipped(&self, range: &Range<usize>) -> Option<Self> {
        let start = self.start.max(range.start);
        let end = self.end.min(range.end);
        (start < end).then(|| Self { start, end, stream: self.stream.advanced(start - self.start) })
    }
}

/// The inline content of a file, or a part of it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct InlineContent {
    pub(crate) bytes: Vec<u8>,
    /// Sorted, disjoint, and within `bytes`.
    pub(crate) segments: Vec<InlineSegment>,
}

impl InlineContent {
    /// Returns bytes that are encrypted from `stream` on, or are plaintext.
    pub(crate) fn new(bytes: Vec<u8>, stream: Option<StreamPosition>) -> Self {
        let end = bytes.len();
        let segment = stream.filter(|_| end > 0).map(|stream| InlineSegment { start: 0, end, stream });
        Self { bytes, segments: segment.into_iter().collect() }
    }

    pub(crate) fn slice(&self, range: Range<usize>) -> Self {
        let shift = |segment: InlineSegment| InlineSegment {
            start: segment.start - range.start,
            end: segment.end - range.start,
            ..segment
        };
        let segments = self.segments_in(range.clone()).map(shift).collect();
        Self { bytes: self.bytes[range].to_vec(), segments }
    }

    /// Truncates the content, or extends it with zeros.
    pub(crate) fn resize(&mut self, length: usize) {
        self.bytes.resize(length, 0);
        self.segments = self.segments_in(0..length).collect();
    }

    /// Replaces the bytes from `start` on. They must exist.
    pub(crate) fn overwrite(&mut self, start: usize, new: &Self) {
        if new.bytes.is_empty() {
            return;
        }
        let end = start + new.bytes.len();
        self.bytes[start..end].copy_from_slice(&new.bytes);
        let shift = |segment: &InlineSegment| InlineSegment {
            start: start + segment.start,
            end: start + segment.end,
            ..*segment
        };
        let inserted = new.segments.iter().map(shift);
        self.segments = self.segments_in(0..start).chain(inserted).chain(self.segments_in(end..usize::MAX)).collect();
    }

    /// Returns whether a byte other than zero lies outside the segments.
    pub(crate) fn has_plaintext(&self) -> bool {
        let is_encrypted = |index| self.segments.iter().any(|segment| (segment.start..segment.end).contains(&index));
        self.bytes.iter().enumerate().any(|(index, byte)| *byte != 0 && !is_encrypted(index))
    }

    fn segments_in(&self, range: Range<usize>) -> impl Iterator<Item = InlineSegment> {
        self.segments.iter().filter_map(move |segment| segment.clipped(&range))
    }
}
