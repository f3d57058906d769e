//! A model of file content as spans of seeded patterns. It needs almost no memory, and truncated or overwritten data
//! never equals the expected data.

use crate::Pattern;

/// The expected content of a file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ExpectedContent(Vec<Span>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Span {
    /// The seed of the pattern and the offset in it, or `None` for zeros.
    source: Option<(u64, u64)>,
    length: u64,
}

impl ExpectedContent {
    pub fn length(&self) -> u64 {
        self.0.iter().map(|span| span.length).sum()
    }

    /// Appends the first `length` bytes of a pattern. Each write must use a new seed.
    pub fn append(&mut self, seed: u64, length: u64) {
        self.push(Some((seed, 0)), length);
    }

    /// Shortens the content to `length`, or extends it with zeros.
    pub fn truncate(&mut self, length: u64) {
        let mut remaining = length;
        self.0.retain_mut(|span| {
            span.length = span.length.min(remaining);
            remaining -= span.length;
            span.length > 0
        });
        self.push(None, remaining);
    }

    /// Writes the first `length` bytes of a pattern at `offset`. Panics if `offset` is past the end.
    pub fn write_at(&mut self, offset: u64, seed: u64, length: u64) {
        assert!(offset <= self.length(), "the offset is past the end");
        let mut content = self.clone();
        let tail = self.spans_from(offset + length);
        content.truncate(offset);
        content.push(Some((seed, 0)), length);
        content.0.extend(tail);
        *self = content;
    }

    /// Returns up to `length` bytes at `offset`.
    pub fn bytes(&self, offset: u64, length: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(length);
        for span in self.spans_from(offset) {
            let count = (length - bytes.len()).min(span.length as usize);
            match span.source {
                None => bytes.resize(bytes.len() + count, 0),
                Some((seed, pattern_offset)) => {
                    let padding = (pattern_offset % 8) as usize;
                    let aligned = Pattern(seed).bytes(pattern_offset - padding as u64, padding + count);
                    bytes.extend_from_slice(&aligned[padding..]);
                }
            }
        }
        bytes
    }

    /// Returns whether the content has `bytes` at `offset`.
    pub fn holds(&self, offset: u64, bytes: &[u8]) -> bool {
        self.bytes(offset, bytes.len()) == bytes
    }

    fn push(&mut self, source: Option<(u64, u64)>, length: u64) {
        if length > 0 {
            self.0.push(Span { source, length });
        }
    }

    /// Returns the spans from `offset` to the end.
    fn spans_from(&self, offset: u64) -> Vec<Span> {
        let mut skip = offset;
        let mut spans = Vec::new();
        for span in &self.0 {
            let trim = skip.min(span.length);
            skip -= trim;
            if trim < span.length {
                let source = span.source.map(|(seed, pattern_offset)| (seed, pattern_offset + trim));
                spans.push(Span { source, length: span.length - trim });
            }
        }
        spans
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Debug, Clone)]
    enum ContentEdit {
        Append(u64),
        Truncate(u64),
        WriteAt(u64, u64),
    }

    fn changes() -> impl Strategy<Value = Vec<ContentEdit>> {
        let change = prop_oneof![
            (0..300_u64).prop_map(ContentEdit::Append),
            (0..600_u64).prop_map(ContentEdit::Truncate),
            (0..600_u64, 0..300_u64).prop_map(|(offset, length)| ContentEdit::WriteAt(offset, length)),
        ];
        proptest::collection::vec(change, 0..12)
    }

    proptest! {
        #[test]
        fn model_matches_byte_vector(changes in changes(), offset in 0..900_u64, length in 0..900_usize) {
            let mut content = ExpectedContent::default();
            let mut bytes = Vec::new();
            for (seed, change) in changes.into_iter().enumerate() {
                let seed = seed as u64;
                match change {
                    ContentEdit::Append(length) => {
                        content.append(seed, length);
                        bytes.extend_from_slice(&Pattern(seed).bytes(0, length as usize));
                    }
                    ContentEdit::Truncate(length) => {
                        content.truncate(length);
                        bytes.resize(length as usize, 0);
                    }
                    ContentEdit::WriteAt(offset, length) => {
                        let offset = offset.min(bytes.len() as u64);
                        content.write_at(offset, seed, length);
                        let start = offset as usize;
                        let end = (offset + length) as usize;
                        bytes.resize(bytes.len().max(end), 0);
                        bytes[start..end].copy_from_slice(&Pattern(seed).bytes(0, length as usize));
                    }
                }
            }
            prop_assert_eq!(content.length(), bytes.len() as u64);
            let start = (offset as usize).min(bytes.len());
            let end = (start + length).min(bytes.len());
            prop_assert_eq!(content.bytes(offset, length), &bytes[start..end]);
        }
    }

    #[test]
    fn bytes_of_other_write_or_offset_do_not_match() {
        let mut content = ExpectedContent::default();
        content.append(1, 4096);
        content.append(2, 100);
        assert!(content.holds(4096, &Pattern(2).bytes(0, 100)));
        assert!(!content.holds(4096, &Pattern(1).bytes(4096, 100)) && !content.holds(0, &Pattern(2).bytes(0, 100)));
        assert!(!content.holds(4096, &Pattern(2).bytes(0, 101)), "the range extends past the end");
    }
}
