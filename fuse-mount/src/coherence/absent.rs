//! Names that the kernel keeps as absent. It drops them by itself when their time is over, and tells nobody when it drops
//! them before: they are forgotten here by the clock.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use types::InodeId;

use super::slot::Slot;

/// Names at once, in all directories.
const ABSENT: usize = 1 << 16;

/// How long the kernel keeps a negative dentry. It does not report when it drops one, so longer times mean more notes here.
const LIFETIME: Duration = Duration::from_secs(60);
/// The same for kernels that may ignore the invalidation of a negative dentry.
const SHORT: Duration = Duration::from_secs(1);

/// How long a kernel may keep a negative dentry, by its release. From 6.19 on, `FUSE_NOTIFY_INVAL_ENTRY` leaves them in place; 7.2 is the
/// first release without any version that does.
pub(super) fn lifetime(release: &str) -> Duration {
    let mut numbers = release.split(['.', '-']).map(|number| number.parse::<u32>().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    if ((6, 19)..=(7, 1)).contains(&version) { SHORT } else { LIFETIME }
}

#[derive(Debug, Default)]
pub(super) struct NegativeDentries {
    /// Until when the kernel keeps each.
    names: HashMap<InodeId, HashMap<Arc<[u8]>, Instant>>,
    /// In the order of their ends. What was taken out of `names` before its end, or has a later end there, is here still.
    order: VecDeque<(Instant, InodeId, Arc<[u8]>)>,
}

impl NegativeDentries {
    /// The kernel may keep a name until then, unless there are too many; no name before was to be kept for longer.
    pub(super) fn keep(&mut self, slot: &Slot, now: Instant, until: Instant) -> bool {
        self.expire(now);
        if self.order.len() >= ABSENT {
            return false;
        }
        let name: Arc<[u8]> = slot.name.as_slice().into();
        self.names.entry(slot.directory).or_default().insert(name.clone(), until);
        self.order.push_back((until, slot.directory, name));
        true
    }

    fn expire(&mut self, now: Instant) {
        while let Some((until, directory, name)) = self.order.pop_front_if(|(until, ..)| *until <= now) {
            if let Some(names) = self.names.get_mut(&directory)
                && names.get(&name) == Some(&until)
            {
                names.remove(&name);
                if names.is_empty() {
                    self.names.remove(&directory);
                }
            }
        }
    }

    /// The name is there now, or the kernel is to ask again. Tells whether it was kept.
    pub(super) fn drop_name(&mut self, slot: &Slot) -> bool {
        let Some(names) = self.names.get_mut(&slot.directory) else { return false };
        let was_kept = names.remove(slot.name.as_slice()).is_some();
        if names.is_empty() {
            self.names.remove(&slot.directory);
        }
        was_kept
    }

    /// The kernel is to ask again for everything in a directory. Gives what it kept.
    pub(super) fn drop_names(&mut self, directory: InodeId) -> impl Iterator<Item = Slot> {
        let names = self.names.remove(&directory).unwrap_or_default();
        names.into_keys().map(move |name| Slot { directory, name: name.to_vec() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn a_kernel_that_may_not_drop_names_keeps_them_for_a_second() {
        let seconds = ["6.18.44-fc", "6.19.0-rc1", "6.19.3", "7.0.1-generic", "7.1", "7.2.0", "5.10.0-8-amd64", "?"]
            .map(|release| lifetime(release).as_secs());
        assert_eq!(seconds, [60, 1, 1, 1, 1, 60, 60, 60]);
    }

    fn slot(directory: u64, name: &str) -> Slot {
        Slot { directory: InodeId::new(directory), name: name.as_bytes().to_vec() }
    }

    /// Invariant 5.
    #[test]
    fn what_the_kernel_has_dropped_by_itself_is_forgotten() {
        let mut absent = NegativeDentries::default();
        let start = Instant::now();
        assert!(absent.keep(&slot(7, "a"), start, start + MINUTE));
        let later = start + MINUTE / 2;
        assert!(absent.keep(&slot(7, "b"), later, later + MINUTE));
        // The kernel had dropped it before its time.
        assert!(absent.keep(&slot(8, "a"), start, start + MINUTE));
        assert!(absent.keep(&slot(8, "a"), later, later + MINUTE));
        let now = start + MINUTE;
        assert!(absent.keep(&slot(9, "c"), now, now + MINUTE));
        assert!(!absent.drop_name(&slot(7, "a")) && absent.drop_name(&slot(7, "b")) && absent.drop_name(&slot(8, "a")));
        assert_eq!(absent.drop_names(InodeId::new(9)).collect::<Vec<_>>(), [slot(9, "c")]);
        let now = now + MINUTE;
        absent.expire(now);
        assert!(absent.names.is_empty() && absent.order.is_empty());
    }

    /// Invariant 5.
    #[test]
    fn there_is_room_for_so_many_and_again_when_their_time_is_over() {
        let mut absent = NegativeDentries::default();
        let start = Instant::now();
        for number in 0..ABSENT {
            assert!(absent.keep(&slot(7, &number.to_string()), start, start + MINUTE));
        }
        // Dropped names count until their time is over: they come and go no faster than that.
        assert!(absent.drop_name(&slot(7, "0")));
        assert!(!absent.keep(&slot(7, "more"), start, start + MINUTE));
        let now = start + MINUTE;
        assert!(absent.keep(&slot(7, "more"), now, now + MINUTE));
        assert_eq!((absent.names.len(), absent.order.len()), (1, 1));
    }
}
