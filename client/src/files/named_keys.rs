//! The encryption keys of files and directories.

use std::collections::BTreeSet;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::{Code, InodeId, Path, Reason};

use crate::client::Client;
use crate::files::storage_class::next_offset;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::named_key::{DirectoryKeyMode, EncryptedDirectory, EncryptionKeyVersion, KeyName, key_name};
use crate::model::place::Place;
use crate::model::wire;

/// The cluster level that introduces encryption.
const ENCRYPTION_LEVEL: u32 = 4;
/// The cluster level that introduces required keys and aliases.
pub(crate) const KEY_LIFECYCLE_LEVEL: u32 = 5;
/// The maximum length of the name of a key, in bytes.
const MAX_KEY_NAME: usize = 64;

impl Client {
    /// Returns whether the cluster has encryption keys or a master key. It sends no request.
    pub fn may_encrypt(&self) -> bool {
        self.0.metadata.file_keys().may_encrypt()
    }

    /// Returns a client that shares this connection, and gives an encryption key to every file, object, copy and upload
    /// that it creates.
    ///
    /// Those operations fail with [`Reason::UnknownKey`] or [`Reason::KeyDenied`] unless the user may choose the key.
    /// [`Self::new_file_key`] checks that in advance. Existing files keep their keys.
    ///
    /// # Errors
    ///
    /// - [`Reason::UnknownKey`] if the name does not have 1 to 64 bytes.
    /// - [`Code::NotSupported`] below cluster level 4.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let payroll = client.with_encryption_key("payroll").await?;
    /// payroll.objects().put("reports", b"2025", "all was well".into(), Default::default()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn with_encryption_key(&self, name: &str) -> Result<Self, Error> {
        self.validate_key(Some(name)).await.map_err(|fault| Error::new("use", "encryption key", fault))?;
        Ok(self.encrypting_with(Some(name.into())))
    }

    /// Sets or clears the encryption key of files that are created below a directory. Existing files do not change.
    ///
    /// It requires the superuser, or the owner if that user may choose both the old and the new key. A directory that
    /// [requires](DirectoryKeyMode::Required) its key requires the new one.
    ///
    /// # Errors
    ///
    /// - [`Reason::UnknownKey`] if there is no such key, or [`Reason::KeyDenied`] if the user may not choose it.
    /// - [`Reason::KeyRequired`] if a directory above it requires another key.
    /// - [`Code::NotSupported`] below cluster level 4.
    pub async fn set_directory_key(&self, place: impl Into<Place>, key: Option<&str>) -> Result<(), Error> {
        self.send_directory_key(&place.into(), key, v1::DirectoryKeyMode::Unspecified).await
    }

    /// Sets the encryption key of a directory like [`Self::set_directory_key`], in a given mode. Requires cluster level 5.
    pub async fn set_directory_key_mode(
        &self,
        place: impl Into<Place>,
        key: &str,
        mode: DirectoryKeyMode,
    ) -> Result<(), Error> {
        let mode = match mode {
            DirectoryKeyMode::Default => v1::DirectoryKeyMode::Default,
            DirectoryKeyMode::Pinned => v1::DirectoryKeyMode::Pinned,
            DirectoryKeyMode::Required => v1::DirectoryKeyMode::Required,
        };
        self.send_directory_key(&place.into(), Some(key), mode).await
    }

    async fn send_directory_key(
        &self,
        place: &Place,
        key: Option<&str>,
        mode: v1::DirectoryKeyMode,
    ) -> Result<(), Error> {
        let changed = async {
            self.validate_key(key).await?;
            // An older namenode would ignore the mode.
            if mode != v1::DirectoryKeyMode::Unspecified && !self.0.metadata.has_level(KEY_LIFECYCLE_LEVEL).await {
                let message = "a required or pinned key needs cluster level 5; see `ashlar admin upgrade`";
                return Err(Fault::refused(Code::NotSupported, message));
            }
            let setting = v1::set_directory_policy::Setting::EncryptionKey(key.unwrap_or_default().to_owned());
            let op = v1::SetDirectoryPolicy {
                place: Some(wire::place(place)),
                setting: Some(setting),
                key_mode: mode.into(),
            };
            self.send_update(Op::SetDirectoryPolicy(op), place).await
        };
        changed.await.map(drop).map_err(|fault| Error::new("set the policy of", place, fault))
    }

    /// Returns the encryption key of new files in a directory, and the directory that sets it; `None` for plaintext.
    pub async fn directory_key(&self, place: impl Into<Place>) -> Result<Option<(String, Path)>, Error> {
        let place = &place.into();
        let found = self.fetch_effective_policy(place).await.and_then(|policy| {
            let Some(key) = key_name(&policy.encryption_key) else { return Ok(None) };
            Ok(Some((key, parse_path(&policy.encryption_key_from)?)))
        });
        found.map_err(|fault| Error::new("show the policy of", place, fault))
    }

    /// Returns the encryption key that everything in a directory must have, and the directory that requires it.
    pub async fn required_key(&self, place: impl Into<Place>) -> Result<Option<(String, Path)>, Error> {
        let place = &place.into();
        let found = self.fetch_effective_policy(place).await.and_then(|policy| {
            let Some(key) = key_name(&policy.required_key) else { return Ok(None) };
            Ok(Some((key, parse_path(&policy.required_key_from)?)))
        });
        found.map_err(|fault| Error::new("show the policy of", place, fault))
    }

    /// Returns the name and then the aliases of the encryption key that has this name or alias. Every user may call it.
    ///
    /// The result is empty if there is no such key, and below cluster level 5, which has no aliases.
    pub async fn encryption_key_names(&self, name: &str) -> Result<Vec<String>, Error> {
        if name.len() > MAX_KEY_NAME || !self.may_encrypt() || !self.0.metadata.has_level(KEY_LIFECYCLE_LEVEL).await {
            return Ok(Vec::new());
        }
        let reply =
            self.0.metadata.call(Op::FindKeyNames(v1::FindKeyNames { name: name.to_owned() }), Scope::Read).await;
        let names = reply.and_then(|(reply, _)| match reply {
            Reply::KeyNames(found) => Ok(found.names),
            other => Err(Metadata::unexpected(&other)),
        });
        names.map_err(|fault| Error::new("find", format!("encryption key {name}"), fault))
    }

    /// Returns the versions of encryption keys that the stored content of a file needs, in order. Open blocks do not count.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Self::stat`], and [`Code::NotSupported`] below cluster level 5. A file in a snapshot is refused as read-only.
    pub async fn encryption_key_versions(&self, place: impl Into<Place>) -> Result<Vec<EncryptionKeyVersion>, Error> {
        let place = &place.into();
        self.fetch_key_versions(place).await.map_err(|fault| Error::new("find the encryption keys of", place, fault))
    }

    async fn fetch_key_versions(&self, place: &Place) -> Result<Vec<EncryptionKeyVersion>, Fault> {
        if !self.0.metadata.has_level(KEY_LIFECYCLE_LEVEL).await {
            return Err(Fault::refused(Code::NotSupported, "it needs cluster level 5; see `ashlar admin upgrade`"));
        }
        let mut versions = BTreeSet::new();
        let mut next = Some(0);
        while let Some(offset) = next {
            let op = Op::FindKeyVersions(v1::FindKeyVersions { place: Some(wire::place(place)), offset });
            let page = match self.0.metadata.call(op, Scope::Read).await?.0 {
                Reply::KeyVersions(page) => page,
                other => return Err(Metadata::unexpected(&other)),
            };
            let decode = |v1::key_versions::Version { key, version }| EncryptionKeyVersion { key, version };
            versions.extend(page.versions.into_iter().map(decode));
            next = next_offset(offset, page.next)?;
        }
        Ok(versions.into_iter().collect())
    }

    /// Returns the encryption key that this client would give to a new file. The parents of the file need not exist.
    ///
    /// # Errors
    ///
    /// Fails with the [`Reason`] for which the cluster would refuse that key.
    pub async fn new_file_key(&self, place: impl Into<Place>) -> Result<Option<String>, Error> {
        let place = &place.into();
        let found = self.fetch_new_file_key(v1::intended_path::Kind::Place(wire::place(place))).await;
        let key = found.map_err(|fault| Error::new("find the encryption key for", place, fault))?;
        Ok(key.as_deref().map(str::to_owned))
    }

    /// Returns the directories that set an encryption key, ordered by inode. Requires the superuser.
    pub async fn encrypted_directories(&self) -> Result<Vec<EncryptedDirectory>, Error> {
        self.fetch_encrypted_directories().await.map_err(|fault| Error::new("list", "encrypted directories", fault))
    }

    async fn fetch_encrypted_directories(&self) -> Result<Vec<EncryptedDirectory>, Fault> {
        let mut directories = Vec::new();
        let mut next = self.0.metadata.has_level(ENCRYPTION_LEVEL).await.then_some(0);
        while let Some(after) = next {
            let op = Op::ListEncryptedDirectories(v1::ListEncryptedDirectories { after });
            let page = match self.0.metadata.call(op, Scope::Read).await?.0 {
                Reply::EncryptedDirectories(page) => page,
                other => return Err(Metadata::unexpected(&other)),
            };
            if page.next.is_some_and(|next| next <= after) {
                return Err(protocol_fault("the pagination of encrypted directories does not advance"));
            }
            for v1::EncryptedDirectory { inode, path, encryption_key: key } in page.directories {
                directories.push(EncryptedDirectory { inode: InodeId::new(inode), path: parse_path(&path)?, key });
            }
            next = page.next;
        }
        Ok(directories)
    }

    /// Looks up the key of a new file or object. It sends no request to a cluster without keys.
    pub(crate) async fn fetch_new_file_key(&self, path: v1::intended_path::Kind) -> Result<Option<KeyName>, Fault> {
        if !self.may_encrypt() && self.0.encryption_key.is_none() {
            return Ok(None);
        }
        let path = Some(v1::IntendedPath { kind: Some(path) });
        let op = Op::FindNewFileKey(v1::FindNewFileKey { path, encryption_key: self.wire_key() });
        match self.0.metadata.call(op, Scope::Read).await {
            Ok((Reply::NewFileKey(found), _)) => Ok(key_name(&found.encryption_key)),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            // During an upgrade, a namenode that lacks the query may follow one that has a master key.
            Err(fault)
                if matches!(fault.code(), Code::InvalidArgument | Code::NotSupported)
                    && !self.0.metadata.has_level(ENCRYPTION_LEVEL).await =>
            {
                Ok(None)
            }
            Err(fault) => Err(fault),
        }
    }

    /// Returns the key of a file, from the last reply about it if that is cached.
    pub(crate) async fn file_key(&self, inode: InodeId) -> Result<Option<KeyName>, Fault> {
        match self.0.metadata.file_keys().of_file(inode) {
            Some(key) => Ok(key),
            None => self.fetch_file_key(inode).await,
        }
    }

    pub(crate) async fn fetch_file_key(&self, inode: InodeId) -> Result<Option<KeyName>, Fault> {
        let stat = Op::Stat(v1::Stat { place: Some(wire::inode(inode)), with_writers: false });
        match self.0.metadata.call(stat, Scope::Read).await?.0 {
            Reply::Attributes(file) => Ok(key_name(&file.encryption_key)),
            other => Err(Metadata::unexpected(&other)),
        }
    }

    /// Checks a name, and the cluster level, below which a namenode would ignore the key in a request.
    async fn validate_key(&self, name: Option<&str>) -> Result<(), Fault> {
        if let Some(length) = name.map(str::len).filter(|length| !(1..=MAX_KEY_NAME).contains(length)) {
            let message = format!("the name of a key has 1 to {MAX_KEY_NAME} bytes, not {length}");
            return Err(Fault::refused(Reason::UnknownKey, message));
        }
        if !self.0.metadata.has_level(ENCRYPTION_LEVEL).await {
            let message = "encryption needs cluster level 4; see `ashlar admin upgrade`";
            return Err(Fault::refused(Code::NotSupported, message));
        }
        Ok(())
    }
}

fn parse_path(wire: &[u8]) -> Result<Path, Fault> {
    Path::parse(wire).map_err(|error| protocol_fault(format!("invalid path: {error}")))
}
