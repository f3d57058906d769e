//! Estimates the usable free space of the volumes.

use std::collections::BTreeMap;

use types::ByteSize;
use types::storage_class::ErasureCode;

/// A volume that may get new replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VolumeSpace<'a> {
    pub host: &'a str,
    /// Equal for volumes on one file system. `None` if it is not known.
    pub disk: Option<u64>,
    /// The usable bytes of its file system.
    pub bytes: ByteSize,
}

/// Returns the length of the files that fit, with at most one replica on each host.
///
/// Like placement, it stores `replicas` copies while there are enough hosts with space, and then fewer, down to `least`.
pub fn writable(volumes: &[VolumeSpace<'_>], replicas: u8, least: u8) -> ByteSize {
    let mut hosts = by_host(volumes);
    let mut total = 0;
    for copies in (least.max(1)..=replicas).rev() {
        let length = longest(&hosts, copies);
        total += length;
        hosts.iter_mut().for_each(|bytes| *bytes = bytes.saturating_sub(length));
    }
    ByteSize::new(u64::try_from(total).unwrap_or(u64::MAX))
}

/// Returns the length of the coded blocks that fit, with at most one column of a stripe on each host.
pub fn coded(volumes: &[VolumeSpace<'_>], code: ErasureCode) -> ByteSize {
    let length = longest(&by_host(volumes), code.width() as u8) * code.data() as u128;
    ByteSize::new(u64::try_from(length).unwrap_or(u64::MAX))
}

/// Returns the bytes of each host, the largest first. Volumes on one file system share it equally.
fn by_host(volumes: &[VolumeSpace<'_>]) -> Vec<u128> {
    let mut sharers: BTreeMap<u64, u64> = BTreeMap::new();
    for disk in volumes.iter().filter_map(|volume| volume.disk) {
        *sharers.entry(disk).or_default() += 1;
    }
    let mut hosts: BTreeMap<&str, u128> = BTreeMap::new();
    for VolumeSpace { host, disk, bytes } in volumes {
        *hosts.entry(host).or_default() += u128::from(bytes.get() / disk.map_or(1, |disk| sharers[&disk]));
    }
    let mut hosts: Vec<u128> = hosts.into_values().collect();
    hosts.sort_unstable_by(|one, other| other.cmp(one));
    hosts
}

/// Each of the `skipped` largest hosts holds at most one copy, so the others must hold the rest.
fn longest(hosts: &[u128], copies: u8) -> u128 {
    let bound = |skipped: u8| hosts.iter().skip(skipped.into()).sum::<u128>() / u128::from(copies - skipped);
    (0..copies).map(bound).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::{NodeId, StorageId};

    use super::*;
    use crate::model::{BlockLocation, SpreadRule};
    use crate::planning::placement::{Candidate, place};

    const HOSTS: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];

    fn volumes(sizes: &[u64], disk: Option<u64>) -> Vec<VolumeSpace<'static>> {
        HOSTS.iter().zip(sizes).map(|(host, size)| VolumeSpace { host, disk, bytes: ByteSize::new(*size) }).collect()
    }

    #[test]
    fn large_host_is_limited_by_the_others() {
        let fits = |replicas, least| writable(&volumes(&[600, 40, 40], None), replicas, least).get();
        assert_eq!([fits(1, 1), fits(2, 2), fits(3, 3), fits(4, 4)], [680, 80, 40, 0]);
        assert_eq!(writable(&volumes(&[100, 100, 10], None), 3, 2).get(), 100, "two replicas are enough to write");
    }

    #[test]
    fn coded_space_needs_a_host_for_each_column() {
        let fits = |sizes: &[u64]| coded(&volumes(sizes, None), ErasureCode::new(4, 2).expect("allowed")).get();
        assert_eq!([fits(&[60; 7]), fits(&[900, 60, 60, 60, 60, 60]), fits(&[60; 5])], [280, 240, 0]);
    }

    #[test]
    fn shared_disk_counts_once() {
        assert_eq!(writable(&volumes(&[900, 900, 900], Some(7)), 3, 2).get(), 300);
    }

    /// Counts the blocks of one byte that placement stores before it has too few hosts.
    fn fill(sizes: &[u64], replicas: u8, mut seed: u64) -> u64 {
        let candidate = |(id, volume): (u8, VolumeSpace<'_>)| Candidate {
            location: BlockLocation { node: NodeId::new(id.into()), storage: StorageId::from_bytes([id; 16]) },
            host: volume.host.to_owned(),
            rack: "/r".to_owned(),
            medium: Default::default(),
            capacity: volume.bytes,
            free: volume.bytes,
            writers: 0,
        };
        let mut candidates: Vec<Candidate> = (1..).zip(volumes(sizes, None)).map(candidate).collect();
        for blocks in 0.. {
            candidates.retain(|candidate| candidate.free > ByteSize::ZERO);
            seed = seed.wrapping_add(1);
            let chosen = place(&candidates, replicas.into(), None, SpreadRule::TwoRacks, seed);
            if chosen.len() < replicas.into() {
                return blocks;
            }
            for candidate in candidates.iter_mut().filter(|candidate| chosen.contains(&candidate.location)) {
                candidate.free = ByteSize::new(candidate.free.get() - 1);
            }
        }
        unreachable!("the volumes eventually fill up")
    }

    proptest! {
        #[test]
        fn placement_stores_what_is_announced(sizes in prop::collection::vec(0_u64..120, 1..=7), replicas in 1_u8..=4, seed: u64) {
            let announced = writable(&volumes(&sizes, None), replicas, replicas).get();
            let stored = fill(&sizes, replicas, seed);
            prop_assert!(stored <= announced && announced <= stored + sizes.len() as u64, "{stored} of {announced}");
        }
    }
}
