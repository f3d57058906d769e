//! The offsets of directory entries.
//!
//! An offset is a hash of the name after which a listing continues. It therefore keeps its meaning when other names
//! change, in another descriptor, and in another mount process. NFS servers open a directory again for each request.

use std::collections::{HashMap, VecDeque};
use std::hash::Hasher as _;

use nonpoison::Mutex;
use types::InodeId;

/// The offset after `.` and `..`.
pub(super) const AFTER_DOTS: u64 = 2;
/// The number of hash bits in an offset. The next bit is always set, and the sign never.
const HASH_BITS: u32 = 62;
/// The memory for recently listed names, in bytes.
const CAPACITY: usize = 8 << 20;

/// Returns the offset that follows a name. NFS clients keep offsets across upgrades, so this function must not change.
pub(super) fn offset_after(directory: InodeId, name: &[u8]) -> u64 {
    #[expect(deprecated, reason = "the algorithm of its replacement may change between releases of Rust")]
    let mut hasher = std::hash::SipHasher::new_with_keys(directory.get(), 0);
    hasher.write(name);
    (1 << HASH_BITS) | (hasher.finish() >> (u64::BITS - HASH_BITS))
}

/// Returns whether [`offset_after`] can return a number.
pub(super) const fn is_name_offset(offset: u64) -> bool {
    offset >> HASH_BITS == 1
}

/// Numbers the offsets of one descriptor consecutively, for a program whose `off_t` may have only 32 bits.
#[derive(Debug, Default)]
pub(super) struct ShortOffsets {
    offsets: Vec<u64>,
    numbers: HashMap<u64, u64>,
}

impl ShortOffsets {
    pub(super) fn shorten(&mut self, offset: u64) -> u64 {
        *self.numbers.entry(offset).or_insert_with(|| {
            self.offsets.push(offset);
            AFTER_DOTS + self.offsets.len() as u64
        })
    }

    /// Returns the offset that a number stands for, if this descriptor has returned that number.
    pub(super) fn expand(&self, number: u64) -> Option<u64> {
        let Some(index) = number.checked_sub(AFTER_DOTS + 1) else { return Some(number) };
        self.offsets.get(usize::try_from(index).ok()?).copied()
    }
}

/// Maps the offsets of recently listed names back to the names, even if these were removed since.
#[derive(Debug, Default)]
pub(super) struct ListedNames(Mutex<NameQueue>);

#[derive(Debug, Default)]
struct NameQueue {
    /// The pages, newest first.
    pages: VecDeque<PageNames>,
    size: usize,
}

#[derive(Debug)]
struct PageNames {
    directory: InodeId,
    offsets: Vec<u64>,
    /// The names, separated by slashes.
    names: Vec<u8>,
}

impl PageNames {
    fn size(&self) -> usize {
        size_of::<Self>() + size_of_val(self.offsets.as_slice()) + self.names.len()
    }
}

impl ListedNames {
    /// Records the names of a page with their offsets, and drops the oldest pages beyond [`CAPACITY`].
    pub(super) fn record(&self, directory: InodeId, offsets: &[u64], names: &[&[u8]]) {
        let page = PageNames { directory, offsets: offsets.to_vec(), names: names.join(&b'/') };
        let mut queue = self.0.lock();
        queue.size += page.size();
        queue.pages.push_front(page);
        while queue.size > CAPACITY
            && let Some(oldest) = queue.pages.pop_back()
        {
            queue.size -= oldest.size();
        }
    }

    pub(super) fn name_before(&self, directory: InodeId, offset: u64) -> Option<Vec<u8>> {
        let queue = self.0.lock();
        queue.pages.iter().filter(|page| page.directory == directory).find_map(|page| {
            let index = page.offsets.iter().position(|listed| *listed == offset)?;
            page.names.split(|byte| *byte == b'/').nth(index).map(<[u8]>::to_vec)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_names_are_dropped_at_capacity() {
        let listed = ListedNames::default();
        let directory = InodeId::new(2);
        let half = vec![b'x'; CAPACITY / 2];
        listed.record(directory, &[10, 11], &[&half, b"old"]);
        assert_eq!(listed.name_before(directory, 11), Some(b"old".to_vec()));
        assert_eq!(listed.name_before(InodeId::new(3), 11), None);
        listed.record(directory, &[12, 13], &[&half, b"new"]);
        assert_eq!(listed.name_before(directory, 11), None);
        assert_eq!(listed.name_before(directory, 13), Some(b"new".to_vec()));
    }
}
