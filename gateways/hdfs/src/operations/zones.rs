//! Encryption zones, which are the directories that set an encryption key.
//!
//! The gateway encrypts and decrypts. No reply has a `FileEncryptionInfo`, with which clients would call a KMS and decrypt again.
//! The root directory is never a zone, so that a key of the whole cluster does not change the behavior of clients.

use client::{Code, DirectoryKeyMode, InodeId, Path};
use tracing::warn;

use super::Call;
use super::listing::existing;
use super::paths::{self, HadoopPath};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{
    Empty, EncryptionZone, PathAndName, PathRequest, TextMessage, ZoneResponse, ZonesRequest, ZonesResponse,
};

const AES_CTR_SUITE: u32 = 2;
const ZONES_VERSION: u32 = 2;
const PAGE_ZONES: usize = 1000;

fn zone(inode: InodeId, path: &Path, key: String) -> EncryptionZone {
    EncryptionZone {
        id: inode.get(),
        path: paths::escape(&path.to_bytes()),
        suite: AES_CTR_SUITE,
        version: ZONES_VERSION,
        key,
    }
}

/// Returns the page after a zone id. The zones are ordered by their ids.
fn page(zones: impl Iterator<Item = EncryptionZone>, after: u64) -> ZonesResponse {
    let mut rest = zones.filter(|zone| zone.id > after && zone.id != InodeId::ROOT.get());
    ZonesResponse { zones: rest.by_ref().take(PAGE_ZONES).collect(), more: rest.next().is_some() }
}

fn refuse_raw(path: &str, key: Option<&str>) -> Result<()> {
    let message = || format!("{path} is encrypted, and its stored bytes are not accessible; omit /.reserved/raw");
    key.map_or(Ok(()), |_| Err(ExceptionClass::AccessControl.with(message())))
}

impl Call {
    /// Sets the key of an empty directory. Repeating the call has no effect.
    pub(crate) async fn create_zone(&self, request: PathAndName) -> Result<Empty> {
        self.check_superuser()?;
        let path = &request.path;
        let key = request.name();
        let status = self.client().status(self.place(path).await?).await?;
        let directory = status.attributes.inode;
        let problem = if key.is_empty() {
            "Must specify a key name when creating an encryption zone".to_owned()
        } else if !status.attributes.is_directory() {
            "Attempt to create an encryption zone for a file.".to_owned()
        } else if directory == InodeId::ROOT {
            "/ cannot be an encryption zone; set the key of the cluster with `ashlar admin policy set key`".to_owned()
        } else if status.encryption_key.is_some_and(|current| current != key) {
            format!("Directory {path} is already an encryption zone.")
        } else if !self.client().list_page(directory, b"").await?.0.is_empty() {
            "Attempt to create an encryption zone for a non-empty directory.".to_owned()
        } else {
            self.client().set_directory_key(directory, Some(key)).await.map_err(|error| error.about(path))?;
            return Ok(Empty {});
        };
        Err(ExceptionClass::Io.with(problem))
    }

    pub(crate) async fn zones(&self, request: ZonesRequest) -> Result<ZonesResponse> {
        if !self.client().may_encrypt() {
            return Ok(ZonesResponse::default());
        }
        self.check_superuser()?;
        let directories = self.client().encrypted_directories().await?.into_iter();
        Ok(page(directories.map(|found| zone(found.inode, &found.path, found.key)), request.after))
    }

    pub(crate) async fn zone_of(&self, request: PathRequest) -> Result<ZoneResponse> {
        let Some((key, path)) = self.find_zone(&request.path).await? else { return Ok(ZoneResponse::default()) };
        Ok(ZoneResponse { zone: Some(zone(self.client().stat(&path).await?.inode, &path, key)) })
    }

    pub(crate) async fn enclosing_root(&self, request: PathRequest) -> Result<TextMessage> {
        let root = self.find_zone(&request.path).await?.map_or_else(Path::root, |(_, path)| path);
        Ok(TextMessage { text: paths::escape(&root.to_bytes()) })
    }

    /// Returns the key and the path of the zone of the nearest live directory. As in HDFS, the path need not exist.
    async fn find_zone(&self, path: &str) -> Result<Option<(String, Path)>> {
        let mut next = if self.client().may_encrypt() { Some(self.locate(path).await?) } else { None };
        while let Some(path) = next {
            let found = existing(self.client().stat(&path).await)?;
            if let Some(found) = found.filter(|found| found.is_directory() && !client::is_in_snapshot(found.inode)) {
                return Ok(self.client().directory_key(found.inode).await?.filter(|(_, path)| !path.is_root()));
            }
            next = path.split_last().map(|(parent, _)| parent);
        }
        Ok(None)
    }

    /// Refuses the content of an encrypted file below `/.reserved/raw`, where a client expects ciphertext.
    pub(crate) async fn check_raw_content(&self, path: &str) -> Result<()> {
        if !paths::is_raw(path) || !self.client().may_encrypt() {
            return Ok(());
        }
        refuse_raw(path, self.client().status(self.place(path).await?).await?.encryption_key.as_deref())
    }

    /// Refuses to create an encrypted file below `/.reserved/raw`, where a client sends ciphertext.
    pub(crate) async fn check_raw_creation(&self, path: &str) -> Result<()> {
        if !paths::is_raw(path) || !self.client().may_encrypt() {
            return Ok(());
        }
        refuse_raw(path, self.client().new_file_key(self.place(path).await?).await?.as_deref())
    }

    /// Moves an entry to a trash that has another key. Clients without a KMS use the trash of their home directory for all zones.
    pub(super) async fn move_to_trash(&self, from: &HadoopPath, to: &HadoopPath) -> Result<(), client::Error> {
        let status = self.client().link_status(from).await?;
        let inode = status.attributes.inode;
        let inherits_key = status.attributes.is_directory() && status.encryption_key.is_none();
        let key = if inherits_key { self.client().directory_key(inode).await? } else { None };
        self.client().verbatim().rename(from, to, false).await?;
        // A directory needs the key of its zone to move back there, and then inherits it again.
        let Some((key, _)) = key else { return Ok(()) };
        let superuser = self.state.identity.relay.client();
        let pinned = match superuser.set_directory_key_mode(inode, &key, DirectoryKeyMode::Pinned).await {
            Err(error) if error.code() == Code::NotSupported => superuser.set_directory_key(inode, Some(&key)).await,
            pinned => pinned,
        };
        if let Err(error) = pinned {
            warn!(%to, %error, "a directory in the trash has not kept its encryption key; its files have");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_cover_all_zones_except_the_root() {
        let root = InodeId::ROOT.get();
        let last = root + PAGE_ZONES as u64 + 1;
        let path = Path::parse(b"/a").expect("valid");
        let zones = || (root..=last).map(|id| zone(InodeId::new(id), &path, "k".to_owned()));
        for (after, count, more) in [(0, PAGE_ZONES, true), (root + 1, PAGE_ZONES, false), (last - 1, 1, false)] {
            let page = page(zones(), after);
            assert_eq!((page.zones[0].id, page.zones.len(), page.more), (after.max(root) + 1, count, more));
        }
    }
}
