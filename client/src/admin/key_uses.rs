//! Lists everything that depends on an encryption key.

use std::time::Duration;

use proto::v1;
use proto::v1::key_use::Kind;
use tonic::Streaming;

use crate::admin::named_keys::{EncryptionKeyUses, decode_totals};
use crate::admin::{Admin, fault_from_status, with_timeout};
use crate::boxed;
use crate::model::error::{Error, Fault, protocol_fault};

/// The leader sends a batch twice a second, unless one file has millions of blocks.
const BATCH_TIMEOUT: Duration = Duration::from_secs(300);

/// A running scan for the uses of a key, in one consistent state. Dropping it ends the scan.
#[derive(Debug)]
pub struct EncryptionKeyInventory {
    name: String,
    stream: Streaming<v1::KeyUseBatch>,
    totals: Option<EncryptionKeyUses>,
}

/// A dependency on an encryption key. A file has one for each of its names, and for each snapshot that contains it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EncryptionKeyUse {
    /// The kind of the dependency.
    pub kind: EncryptionKeyUseKind,
    /// The absolute path, which is the former one in the trash. It is empty for an unnamed file and a block.
    pub path: Vec<u8>,
    /// An additional identifier, whose meaning depends on the [kind](Self::kind).
    pub id: String,
    /// The versions of the key that its content is under, in ascending order. It is empty if there is no such content.
    pub versions: Vec<u32>,
    /// Whether object lock retains it.
    pub is_locked: bool,
}

/// The kind of an [`EncryptionKeyUse`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum EncryptionKeyUseKind {
    /// A file or a current object.
    File,
    /// A noncurrent version of an object, with its id.
    Version,
    /// A directory that sets the key.
    Directory,
    /// An incomplete multipart upload, with its id.
    Upload,
    /// A file that is open or being written and has no name, with its inode number.
    Unnamed,
    /// Blocks that a client has preallocated, with the id of its session.
    Block,
    /// A file or directory in the trash, with the id of its item.
    Trash,
    /// A file in a snapshot, with the name of that snapshot.
    Snapshot,
}

impl EncryptionKeyUseKind {
    /// Returns the kind as a lowercase word.
    pub const fn name(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Version => "version",
            Self::Directory => "directory",
            Self::Upload => "upload",
            Self::Unnamed => "unnamed",
            Self::Block => "block",
            Self::Trash => "trash",
            Self::Snapshot => "snapshot",
        }
    }

    /// Returns whether it belongs to the present content, which no command has removed or replaced.
    pub const fn is_live(self) -> bool {
        !matches!(self, Self::Block | Self::Trash | Self::Snapshot)
    }
}

impl EncryptionKeyUse {
    /// Returns whether it is in a snapshot that a mirror keeps for itself, and replaces in its next round.
    pub fn is_of_mirror(&self) -> bool {
        self.kind == EncryptionKeyUseKind::Snapshot
            && ["mirror-to-", "mirror-copy-"].iter().any(|prefix| self.id.starts_with(prefix))
    }
}

impl EncryptionKeyInventory {
    /// Returns the next uses, possibly none, or `None` at the end.
    ///
    /// # Errors
    ///
    /// Fails if the leader changes, or if the previous page was taken more than 30 seconds ago.
    pub async fn next_page(&mut self) -> Result<Option<Vec<EncryptionKeyUse>>, Error> {
        if self.totals.is_some() {
            return Ok(None);
        }
        let receive = async {
            let batch = self.stream.message().await.map_err(|status| fault_from_status(&status))?;
            let batch = batch.ok_or_else(|| protocol_fault("the stream ended before all uses were listed"))?;
            Ok((batch.uses.into_iter().map(decode_use).collect::<Result<_, _>>()?, batch.totals))
        };
        let (uses, totals) = with_timeout(BATCH_TIMEOUT, receive).await.map_err(|fault| failure(&self.name, fault))?;
        self.totals = totals.map(decode_totals);
        Ok(Some(uses))
    }

    /// Returns the totals, once the last page has been taken.
    pub const fn totals(&self) -> Option<&EncryptionKeyUses> {
        self.totals.as_ref()
    }
}

impl Admin {
    /// Starts listing everything that depends on an encryption key. The leader scans all metadata for it.
    ///
    /// # Errors
    ///
    /// Fails with `Code::NotSupported` if the leader runs 0.4.0.
    #[boxed]
    pub async fn encryption_key_inventory(&self, name: &str) -> Result<EncryptionKeyInventory, Error> {
        let reply = self.call_leader(|mut leader| async move {
            leader.list_key_uses(v1::ListKeyUsesRequest { name: name.to_owned() }).await
        });
        let stream = reply.await.map_err(|fault| failure(name, fault))?.into_inner();
        Ok(EncryptionKeyInventory { name: name.to_owned(), stream, totals: None })
    }
}

fn failure(name: &str, fault: Fault) -> Error {
    Error::new("list the uses of", format!("encryption key {name}"), fault)
}

fn decode_use(wire: v1::KeyUse) -> Result<EncryptionKeyUse, Fault> {
    let kind = match wire.kind() {
        Kind::File => EncryptionKeyUseKind::File,
        Kind::Version => EncryptionKeyUseKind::Version,
        Kind::Directory => EncryptionKeyUseKind::Directory,
        Kind::Upload => EncryptionKeyUseKind::Upload,
        Kind::Unnamed => EncryptionKeyUseKind::Unnamed,
        Kind::Block => EncryptionKeyUseKind::Block,
        Kind::Trash => EncryptionKeyUseKind::Trash,
        Kind::Snapshot => EncryptionKeyUseKind::Snapshot,
        Kind::Unspecified => return Err(protocol_fault("a use of the key has an unknown kind")),
    };
    let v1::KeyUse { path, id, versions, is_locked, .. } = wire;
    Ok(EncryptionKeyUse { kind, path, id, versions, is_locked })
}
