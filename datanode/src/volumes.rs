//! Opens the configured volumes. If a disk is missing or broken, the datanode starts with the others and reports it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::Notify;
use tracing::{error, warn};
use types::{NodeId, StorageId};

use crate::identity::{self, IdentityError};
use crate::settings::{DatanodeConfig, DatanodeSettings};
use crate::store::Volume;
use crate::volume_setting::VolumeSetting;

#[derive(Debug, Default)]
pub(crate) struct Volumes {
    pub(crate) opened: BTreeMap<StorageId, Arc<Volume>>,
    pub(crate) unavailable: Vec<UnavailableVolume>,
    /// The datanode id recorded on the volumes, if any has one.
    pub(crate) node: Option<NodeId>,
}

/// A volume that could not be opened, so that its storage id is unknown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UnavailableVolume {
    pub(crate) path: PathBuf,
    pub(crate) reason: String,
}

impl Volumes {
    /// Opens all volumes. Fails if the configuration is wrong, or if a volume is unavailable and no other one records
    /// the datanode id.
    pub(crate) fn open(config: &DatanodeConfig, failure_signal: &Arc<Notify>) -> Result<Self, IdentityError> {
        let DatanodeSettings { threads_per_volume, reserve, ref volumes, .. } = config.settings;
        let mut result = Self::default();
        let mut first_error = None;
        for VolumeSetting { path, .. } in volumes {
            match Volume::open(path, config.cluster, threads_per_volume, reserve, Arc::clone(failure_signal)) {
                Ok(volume) => result.add(volume)?,
                Err(reason) if reason.is_disk_fault() => {
                    result.unavailable.push(UnavailableVolume { path: path.clone(), reason: reason.to_string() });
                    first_error.get_or_insert(reason);
                }
                Err(error) => return Err(error),
            }
        }
        if config.settings.direct_writes {
            result.opened.values().for_each(|volume| volume.allow_direct_writes());
        }
        // Without a recorded id the node would register as a new datanode, which the missing volumes could not join.
        let Some(node) = result.node else { return first_error.map_or(Ok(result), Err) };
        for volume in result.opened.values().filter(|volume| volume.node().is_none()) {
            if let Err(error) = identity::record_node(&volume.root, node) {
                warn!(path = %volume.root.display(), %error, "cannot record the datanode id");
            }
        }
        for UnavailableVolume { path, reason } in &result.unavailable {
            error!(path = %path.display(), reason, "the datanode starts without this volume");
        }
        Ok(result)
    }

    fn add(&mut self, volume: Volume) -> Result<(), IdentityError> {
        let path = volume.root.clone();
        match (self.node, volume.node()) {
            (Some(expected), Some(found)) if expected != found => {
                return Err(IdentityError::OtherNode { path, found, expected });
            }
            (None, node) => self.node = node,
            (Some(_), _) => {}
        }
        let storage = volume.storage;
        match self.opened.insert(storage, Arc::new(volume)) {
            Some(_) => Err(IdentityError::Twice { path, storage }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use types::ClusterId;

    use super::*;
    use crate::identity::{format, record_node};

    const CLUSTER: ClusterId = ClusterId::from_bytes([1; 16]);

    fn open(paths: &[PathBuf]) -> Result<Volumes, IdentityError> {
        let settings = DatanodeSettings {
            volumes: paths.iter().cloned().map(Into::into).collect(),
            ..DatanodeSettings::default()
        };
        let namenodes = vec![SocketAddr::from((Ipv4Addr::LOCALHOST, 1)).into()];
        Volumes::open(
            &DatanodeConfig { cluster: CLUSTER, namenodes, credentials: None, settings },
            &Arc::new(Notify::new()),
        )
    }

    #[test]
    fn missing_disk_leaves_other_volumes_in_service() {
        let directory = tempfile::tempdir().expect("a directory");
        let [good, empty, absent] = ["good", "empty", "absent"].map(|name| directory.path().join(name));
        std::fs::create_dir(&empty).expect("creates the directory");
        let storage = format(&good, CLUSTER).expect("formats");
        assert!(
            matches!(open(&[good.clone(), absent.clone()]), Err(IdentityError::Missing { .. })),
            "an unregistered datanode requires all volumes"
        );
        record_node(&good, NodeId::new(5)).expect("writes");
        let volumes = open(&[empty.clone(), good, absent.clone()]).expect("one volume is enough");
        assert_eq!(volumes.opened.keys().collect::<Vec<_>>(), [&storage]);
        assert_eq!(volumes.unavailable.iter().map(|volume| &volume.path).collect::<Vec<_>>(), [&empty, &absent]);
        assert!(volumes.unavailable[0].reason.contains("format "), "{:?}", volumes.unavailable);
        assert_eq!(std::fs::read_dir(&empty).expect("reads").count(), 0, "an unformatted directory must stay empty");
        assert!(matches!(open(&[empty, absent]), Err(IdentityError::Missing { .. })));
    }

    #[test]
    fn foreign_or_duplicate_volume_is_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        let [one, two, foreign] = ["one", "two", "foreign"].map(|name| directory.path().join(name));
        format(&one, CLUSTER).expect("formats");
        format(&two, CLUSTER).expect("formats");
        format(&foreign, ClusterId::from_bytes([2; 16])).expect("formats");
        assert!(matches!(open(&[one.clone(), foreign]), Err(IdentityError::OtherCluster { .. })));
        assert!(matches!(open(&[one.clone(), one.clone()]), Err(IdentityError::InUse { .. })));
        record_node(&one, NodeId::new(5)).expect("writes");
        record_node(&two, NodeId::new(6)).expect("writes");
        assert!(matches!(open(&[one, two]), Err(IdentityError::OtherNode { .. })));
    }
}
