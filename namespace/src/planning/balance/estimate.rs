//! Estimates the rest of a balance from the bytes of the volumes, without reading blocks.

use types::StorageId;
use types::storage_class::Medium;

use super::{BalancePlanner, BalancedVolume};

/// The bytes that a volume must and may give or take.
struct Contribution {
    storage: StorageId,
    least: u64,
    most: u64,
}

impl BalancePlanner {
    /// Completes the plan as if any byte could move anywhere within its medium. Returns the bytes that this adds.
    pub fn estimate_rest(&mut self) -> u64 {
        Medium::ALL.into_iter().map(|medium| self.estimate_medium(medium)).sum()
    }

    fn estimate_medium(&mut self, medium: Medium) -> u64 {
        let contribution = |volume: &BalancedVolume, distance: u64, most: u64| {
            let tolerance = (volume.capacity / 1000).saturating_mul(self.threshold_permille.into());
            Contribution { storage: volume.location.storage, least: distance.saturating_sub(tolerance).min(most), most }
        };
        let volumes = || self.volumes().filter(|volume| volume.medium == medium);
        let sources: Vec<_> =
            volumes().map(|volume| contribution(volume, volume.surplus(), volume.surplus())).collect();
        let targets: Vec<_> =
            volumes().map(|volume| contribution(volume, volume.deficit(), volume.deficit().min(volume.room))).collect();
        let (must_give, may_give) = totals(&sources);
        let (must_take, may_take) = totals(&targets);
        let bytes = must_give.max(must_take).min(may_give).min(may_take);
        for (storage, part) in divide(&sources, bytes) {
            self.update_volume(storage, |volume| volume.used -= part);
        }
        for (storage, part) in divide(&targets, bytes) {
            self.update_volume(storage, |volume| {
                volume.used += part;
                volume.room -= part;
            });
        }
        bytes
    }
}

fn totals(volumes: &[Contribution]) -> (u64, u64) {
    (volumes.iter().map(|volume| volume.least).sum(), volumes.iter().map(|volume| volume.most).sum())
}

/// Divides bytes in proportion to the volumes' required contributions, and the excess in proportion to their optional
/// contributions.
fn divide(volumes: &[Contribution], bytes: u64) -> impl Iterator<Item = (StorageId, u64)> {
    let (least, most) = totals(volumes);
    let share =
        |bytes: u64, part: u64, whole: u64| (u128::from(bytes) * u128::from(part) / u128::from(whole.max(1))) as u64;
    volumes.iter().map(move |volume| {
        let optional = share(bytes.saturating_sub(least), volume.most - volume.least, most - least);
        (volume.storage, share(bytes.min(least), volume.least, least) + optional)
    })
}
