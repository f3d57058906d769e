//! The space of each storage medium.

use std::collections::BTreeSet;

use serde::{Serialize, Serializer};
use types::storage_class::Medium;

use super::{Assessment, Space};
use crate::admin::status::{DatanodeReport, StorageReport};

/// The space totals over the volumes of one medium, on datanodes that are neither dead nor decommissioned.
///
/// The JSON keys are a stable interface.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct MediumSpace {
    /// The medium.
    #[serde(serialize_with = "name")]
    pub medium: Medium,
    /// The number of hosts that have a working volume of this medium.
    pub hosts: u64,
    /// The space of these volumes.
    #[serde(flatten)]
    pub space: Space,
}

impl Assessment {
    /// Returns the space of each medium that a working volume has.
    pub(super) fn media(&self) -> Vec<MediumSpace> {
        Medium::ALL.into_iter().map(|medium| self.medium_space(medium)).filter(|space| space.hosts > 0).collect()
    }

    fn medium_space(&self, medium: Medium) -> MediumSpace {
        let restricted = |datanode: &DatanodeReport| {
            let volumes = datanode.storages.iter().filter(|volume| !volume.failed && self.medium_of(volume) == medium);
            DatanodeReport { storages: volumes.cloned().collect(), ..datanode.clone() }
        };
        let mut datanodes: Vec<_> =
            self.datanodes().filter(|datanode| Space::is_counted(datanode)).map(restricted).collect();
        datanodes.retain(|datanode| !datanode.storages.is_empty());
        let hosts = datanodes.iter().map(|datanode| &datanode.host).collect::<BTreeSet<_>>().len() as u64;
        MediumSpace { medium, hosts, space: Space::sum(&datanodes, |volume| self.details(volume)?.disk) }
    }

    pub(super) fn medium_of(&self, volume: &StorageReport) -> Medium {
        self.details(volume).map(|details| details.medium).unwrap_or_default()
    }
}

fn name<S: Serializer>(medium: &Medium, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(medium.name())
}
