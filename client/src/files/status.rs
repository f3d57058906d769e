//! The extended status of an inode, for properties that cannot be added to [`Attributes`] without breaking the API.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::Name;

use crate::client::Client;
use crate::files::listing::wire_page;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::named_key::key_name;
use crate::model::object_state::ObjectState;
use crate::model::place::Place;
use crate::model::storage_class::class_name;
use crate::model::wire::{self, DirectoryLimits};

/// The attributes of an inode, and further properties.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct InodeStatus {
    /// The result of [`Client::stat`].
    pub attributes: Attributes,
    /// Whether the inode is a directory that allows snapshots.
    pub allows_snapshots: bool,
    /// The storage class of a file, or the class that a directory itself sets for new files; `None` if it names none.
    pub storage_class: Option<String>,
    /// The encryption key of new content of a file, or the key that a directory itself sets for new files.
    pub encryption_key: Option<String>,
    /// Whether that key was chosen for the file instead of inherited. Files from before cluster level 5 count as inheriting.
    pub is_key_chosen: bool,
    /// Whether the directory itself requires that key for everything below it.
    pub is_key_required: bool,
    /// The number of changes of the content, which the cluster reports for encrypted files.
    pub(crate) changes: Option<u64>,
    /// Whether the file is an object with a customer key, whose content only an S3 request with that key can read.
    pub has_customer_key: bool,
    pub(crate) object: ObjectState,
    /// The limits of a directory. Unlike those in `attributes`, they are also set for a directory in a snapshot.
    pub(crate) limits: DirectoryLimits,
}

impl InodeStatus {
    pub(crate) fn from_wire(mut wire: v1::Attributes) -> Result<Self, Fault> {
        let storage_class =
            class_name(wire.policy.as_ref().map_or(&wire.storage_class, |policy| &policy.storage_class));
        let encryption_key =
            key_name(wire.policy.as_ref().map_or(&wire.encryption_key, |policy| &policy.encryption_key));
        let object = wire.object.take().map(|state| ObjectState::from_wire(*state)).transpose()?.unwrap_or_default();
        Ok(Self {
            allows_snapshots: wire.allows_snapshots,
            storage_class,
            encryption_key,
            is_key_chosen: wire.is_key_chosen,
            is_key_required: wire.policy.as_ref().is_some_and(|policy| policy.is_key_required),
            changes: wire.changes,
            has_customer_key: wire.has_customer_key,
            object,
            limits: DirectoryLimits::from_wire(&wire),
            attributes: wire::attributes(wire)?,
        })
    }
}

impl Client {
    /// Returns the status of a file or directory, with the errors of [`Self::stat`].
    pub async fn status(&self, place: impl Into<Place>) -> Result<InodeStatus, Error> {
        let place = &place.into();
        let found = self.0.metadata.wire_stat(wire::place(place)).await;
        found.and_then(InodeStatus::from_wire).map_err(|fault| Error::new("stat", place, fault))
    }

    /// Returns the status without following a final symbolic link, with the errors of [`Self::lstat`].
    pub async fn link_status(&self, place: impl Into<Place>) -> Result<InodeStatus, Error> {
        let place = &place.into();
        let found = self
            .0
            .metadata
            .call(Op::Stat(v1::Stat { place: Some(wire::place(place)), with_writers: false }), Scope::Read)
            .await;
        let status = found.and_then(|(reply, _)| match reply {
            Reply::Attributes(attributes) => InodeStatus::from_wire(attributes),
            other => Err(Metadata::unexpected(&other)),
        });
        status.map_err(|fault| Error::new("stat", place, fault))
    }

    /// Returns one page of a directory as [`Self::list_page`] does, with the status of each entry.
    pub async fn status_page(
        &self,
        place: impl Into<Place>,
        after: &[u8],
    ) -> Result<(Vec<(Name, InodeStatus)>, bool), Error> {
        let place = &place.into();
        let entry = |entry: v1::Entry| {
            let status =
                InodeStatus::from_wire(entry.attributes.ok_or_else(|| protocol_fault("an entry has no attributes"))?)?;
            let name = Name::new(&entry.name).map_err(|_| protocol_fault("an entry has an invalid name"))?;
            Ok::<_, Fault>((name, status))
        };
        let page = wire_page(self, place, after.to_vec(), false).await;
        page.and_then(|(entries, more)| Ok((entries.into_iter().map(entry).collect::<Result<_, _>>()?, more)))
            .map_err(|fault| Error::new("list", place, fault))
    }
}
