//! The storage classes of files and directories.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::Path;

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::place::Place;
use crate::model::storage_class::{ClassProgress, class_name, normalize};
use crate::model::wire;

impl Client {
    /// Returns a client that shares this connection, and gives a storage class to every file, object, copy and upload that it creates.
    ///
    /// The name ignores case. If the cluster has no such class, those operations fail; see [`Error::is_unknown_class`].
    ///
    /// # Errors
    ///
    /// - `Code::InvalidArgument` if the name is not 1 to 32 letters, digits and underscores.
    /// - `Code::NotSupported` below cluster level 3.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let cold = client.with_storage_class("STANDARD_IA").await?;
    /// cold.objects().put("reports", b"2025", "all was well".into(), Default::default()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn with_storage_class(&self, class: &str) -> Result<Self, Error> {
        let class =
            self.validate_class(Some(class)).await.map_err(|fault| Error::new("use", "storage class", fault))?;
        Ok(self.storing_in(Some(class.into())))
    }

    /// Changes the class of a file and of all its blocks, including shared ones. Requires the owner or the superuser.
    ///
    /// `None` selects the cluster's default. The blocks are moved and coded in the background; see [`Self::class_progress`].
    /// A file with many extents takes several steps. If one fails, repeat the call.
    ///
    /// # Errors
    ///
    /// - `Code::InvalidArgument` if there is no such class.
    /// - `Code::NotSupported` below cluster level 3.
    pub async fn set_storage_class(&self, place: impl Into<Place>, class: Option<&str>) -> Result<(), Error> {
        let place = &place.into();
        self.change_class(place, class).await.map_err(|fault| Error::new("set the storage class of", place, fault))
    }

    async fn change_class(&self, place: &Place, class: Option<&str>) -> Result<(), Fault> {
        let storage_class = self.validate_class(class).await?;
        let mut op = v1::SetFileClass { place: Some(wire::place(place)), storage_class, offset: 0 };
        loop {
            let written = match self.0.metadata.call(Op::SetFileClass(op.clone()), Scope::Update).await?.0 {
                Reply::Written(written) => written,
                other => return Err(Metadata::unexpected(&other)),
            };
            let Some(next) = next_offset(op.offset, written.next)? else { return Ok(()) };
            // The path may name another file by the next step.
            let file = written.attributes.ok_or_else(|| protocol_fault("a changed file has no attributes"))?;
            op.place = Some(v1::Where { base: file.inode, path: Vec::new() });
            op.offset = next;
        }
    }

    /// Returns how much of a file is erasure-coded, and how much is not yet stored as its class requests.
    ///
    /// # Errors
    ///
    /// - `Code::NotSupported` below cluster level 3.
    /// - `Code::NotPermitted` for a file in a snapshot.
    pub async fn class_progress(&self, place: impl Into<Place>) -> Result<ClassProgress, Error> {
        let place = &place.into();
        self.sum_progress(place).await.map_err(|fault| Error::new("get the class progress of", place, fault))
    }

    async fn sum_progress(&self, place: &Place) -> Result<ClassProgress, Fault> {
        self.0.metadata.require_classes().await?;
        let mut total = ClassProgress::default();
        let mut next = Some(0);
        while let Some(offset) = next {
            let op = Op::FindClassProgress(v1::FindClassProgress { place: Some(wire::place(place)), offset });
            let page = match self.0.metadata.call(op, Scope::Read).await?.0 {
                Reply::ClassProgress(page) => page,
                other => return Err(Metadata::unexpected(&other)),
            };
            let v1::ClassProgress { bytes, coded_bytes, waiting_bytes, .. } = page;
            total += ClassProgress { bytes, coded_bytes, waiting_bytes };
            next = next_offset(offset, page.next)?;
        }
        Ok(total)
    }

    /// Sets or clears the class of files that are created below a directory. Requires the superuser.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::set_storage_class`].
    pub async fn set_directory_class(&self, place: impl Into<Place>, class: Option<&str>) -> Result<(), Error> {
        let place = &place.into();
        let changed = async {
            let setting = Some(v1::set_directory_policy::Setting::StorageClass(self.validate_class(class).await?));
            self.send_update(
                Op::SetDirectoryPolicy(v1::SetDirectoryPolicy {
                    place: Some(wire::place(place)),
                    setting,
                    ..Default::default()
                }),
                place,
            )
            .await
        };
        changed.await.map(drop).map_err(|fault| Error::new("set the policy of", place, fault))
    }

    /// Returns the class of new files in a directory, and the directory that sets it; `None` if the cluster's default applies.
    pub async fn directory_class(&self, place: impl Into<Place>) -> Result<Option<(String, Path)>, Error> {
        let place = &place.into();
        let found = self.fetch_effective_policy(place).await.and_then(|found| {
            let Some(class) = class_name(&found.storage_class) else { return Ok(None) };
            let from = Path::parse(&found.storage_class_from);
            Ok(Some((class, from.map_err(|error| protocol_fault(format!("invalid path: {error}")))?)))
        });
        found.map_err(|fault| Error::new("show the policy of", place, fault))
    }

    /// Normalizes a class name for a request, and checks that the cluster supports storage classes.
    async fn validate_class(&self, class: Option<&str>) -> Result<String, Fault> {
        let name = class.map(normalize).transpose()?.unwrap_or_default();
        self.0.metadata.require_classes().await.map(|()| name)
    }
}

/// Checks that the next page lies beyond the last one, so that a loop over pages ends.
pub(super) fn next_offset(offset: u64, next: Option<u64>) -> Result<Option<u64>, Fault> {
    match next {
        Some(next) if next <= offset => Err(protocol_fault("the pagination of a file does not advance")),
        next => Ok(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn class_names_are_normalized_and_validated() {
        assert_eq!(normalize("Standard_ia").expect("valid"), "STANDARD_IA");
        for name in ["", "a b", "é", "a\0", &"A".repeat(33)] {
            assert_eq!(normalize(name).expect_err(name).code(), types::Code::InvalidArgument);
        }
    }
}
