//! Pending writes layered over a state, so that many requests share one write batch of the store.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::model::ancestry::AncestryCache;
use crate::model::view::{Page, Row, RowWrite, View, ViewError};

/// A view of `base` with the pending writes applied.
#[derive(Debug)]
pub struct Overlay<'a> {
    base: &'a dyn View,
    writes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl<'a> Overlay<'a> {
    pub const fn new(base: &'a dyn View) -> Self {
        Self { base, writes: BTreeMap::new() }
    }

    /// Returns the underlying state, without the pending writes.
    pub(crate) const fn base(&self) -> &'a dyn View {
        self.base
    }

    /// Adds the writes of one command, in order.
    pub fn absorb(&mut self, writes: Vec<RowWrite>) {
        self.writes.extend(writes.into_iter().map(|write| (write.key, write.value)));
    }

    /// Returns the last write to each key, in key order.
    pub fn into_writes(self) -> Vec<RowWrite> {
        self.writes.into_iter().map(|(key, value)| RowWrite { key, value }).collect()
    }

    /// Returns the writes to the keys with a tag, in key order.
    pub(crate) fn writes_of(&self, tag: u8) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let from = [tag];
        let to = [tag + 1];
        let range = (Bound::Included(&from[..]), Bound::Excluded(&to[..]));
        self.writes.range::<[u8], _>(range).map(|(key, value)| (key.as_slice(), value.as_deref()))
    }

    /// Returns the number of keys with a pending write.
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(crate) fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.writes.insert(key, Some(value));
    }

    pub(crate) fn remove(&mut self, key: Vec<u8>) {
        self.writes.insert(key, None);
    }
}

impl View for Overlay<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        match self.writes.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.base.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        if from >= to || limit == 0 {
            return Ok(Page::new());
        }
        let range = (Bound::Included(from), Bound::Excluded(to));
        let mut pending_writes = self.writes.range::<[u8], _>(range).peekable();
        if pending_writes.peek().is_none() {
            return self.base.scan(from, to, limit);
        }
        let mut page = Page::new();
        let mut from = from.to_vec();
        // A page of the base can shrink under removals, so the base is read until the page is full or the range ends.
        loop {
            let base_page = self.base.scan(&from, to, limit)?;
            let is_last_page = base_page.len() < limit;
            let resume_key = base_page.last().map(|(key, _)| successor(key));
            for (key, value) in base_page {
                while let Some((written_key, written_value)) =
                    pending_writes.next_if(|(written_key, _)| written_key.as_slice() < key.as_slice())
                {
                    page.extend(written_value.as_ref().map(|value| (written_key.clone(), value.clone())));
                }
                match pending_writes.next_if(|(written_key, _)| **written_key == key) {
                    Some((_, written_value)) => page.extend(written_value.as_ref().map(|value| (key, value.clone()))),
                    None => page.push((key, value)),
                }
                if page.len() >= limit {
                    page.truncate(limit);
                    return Ok(page);
                }
            }
            match resume_key {
                Some(next) if !is_last_page => from = next,
                _ => break,
            }
        }
        let remaining = limit - page.len();
        let trailing_rows = pending_writes
            .filter_map(|(key, written_value)| written_value.as_ref().map(|value| (key.clone(), value.clone())));
        page.extend(trailing_rows.take(remaining));
        Ok(page)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        let mut to = to.to_vec();
        while from < to.as_slice() {
            let range = (Bound::Included(from), Bound::Excluded(to.as_slice()));
            let Some((key, written_value)) = self.writes.range::<[u8], _>(range).next_back() else {
                return self.base.last(from, &to);
            };
            // The base is searched only after the last write, because the store steps over each recently deleted row in a range.
            if let Some(row) = self.base.last(&successor(key), &to)? {
                return Ok(Some(row));
            }
            match written_value {
                Some(value) => return Ok(Some((key.clone(), value.clone()))),
                None => to.clone_from(key),
            }
        }
        Ok(None)
    }

    fn ancestry(&self) -> Option<&AncestryCache> {
        self.base.ancestry().filter(|_| self.writes.is_empty())
    }
}

/// Returns the smallest key greater than `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::model::memory::MemoryView;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(0_u8..3, 0..3)
    }

    fn writes() -> impl Strategy<Value = Vec<RowWrite>> {
        let write = (key(), proptest::option::of(any::<u8>()));
        let write = write.prop_map(|(key, value)| RowWrite { key, value: value.map(|byte| vec![byte]) });
        proptest::collection::vec(write, 0..20)
    }

    /// A store in which every key of two bytes was deleted. It counts the tombstones that backward searches pass.
    #[derive(Default)]
    struct Tombstones(Cell<usize>);

    impl View for Tombstones {
        fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
            Ok(None)
        }

        fn scan(&self, _: &[u8], _: &[u8], _: usize) -> Result<Page, ViewError> {
            Ok(Page::new())
        }

        fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
            let tombstone_count = (0..KEYS).map(u16::to_be_bytes).filter(|key| (from..to).contains(&&key[..])).count();
            self.0.set(self.0.get() + tombstone_count);
            Ok(None)
        }
    }

    const KEYS: u16 = 300;

    #[test]
    fn ordered_rewrite_passes_each_tombstone_at_most_once() {
        let base = Tombstones::default();
        let mut overlay = Overlay::new(&base);
        let mut previous = None;
        for key in (0..KEYS).step_by(3).map(|key| key.to_be_bytes().to_vec()) {
            assert_eq!(overlay.last(&[], &key), Ok(previous));
            overlay.put(key.clone(), Vec::new());
            previous = Some((key, Vec::new()));
        }
        assert!(base.0.get() <= KEYS.into(), "{} tombstones", base.0.get());
    }

    proptest! {
        /// Compares the overlay with a state in which the same writes are stored.
        #[test]
        fn overlay_reads_match_stored_writes(
            stored in writes(), pending in writes(), from in key(), to in key(), limit in 0_usize..9,
        ) {
            let mut base = MemoryView::new();
            base.store(stored);
            let mut overlay = Overlay::new(&base);
            overlay.absorb(pending.clone());
            let mut expected = base.clone();
            expected.store(pending);
            prop_assert_eq!(overlay.scan(&from, &to, limit), expected.scan(&from, &to, limit));
            prop_assert_eq!(overlay.get(&from), expected.get(&from));
            prop_assert_eq!(overlay.last(&from, &to), expected.last(&from, &to));
            let overlay_writes = overlay.into_writes();
            let mut stored = base.clone();
            stored.store(overlay_writes);
            prop_assert_eq!(stored, expected);
        }
    }
}
