//! Keeps the checksum format of a file in an extended attribute, unless it is the default.

use client::{Client, Code, InodeId, XattrMode};
use tracing::warn;

use crate::protocol::checksum::ChecksumFormat;
use crate::protocol::exception::Result;
use crate::protocol::messages::ChunkChecksum;

/// It is hidden from clients of HDFS, so that `distcp` does not copy it.
pub(super) const ATTRIBUTE: &[u8] = b"user.ashlar.hdfs_checksum";

/// Stores the format with which `user` writes the first block of a file.
pub(crate) async fn store(user: &Client, gateway: &Client, file: InodeId, checksum: ChunkChecksum) -> Result<()> {
    let format = ChecksumFormat::new(checksum.kind(), checksum.chunk);
    let Some(format) = format.filter(|format| *format != ChecksumFormat::DEFAULT) else { return Ok(()) };
    let value = format.to_string();
    // A file may be created without write permission, which the attribute needs.
    for client in [user, gateway] {
        match client.set_xattr(file, ATTRIBUTE, value.as_bytes(), XattrMode::Any).await {
            Err(error) if error.code() == Code::Denied => {}
            stored => return Ok(stored?),
        }
    }
    warn!(%file, %format, "cannot store the checksum format of a read-only file; the gateway's user is not the superuser");
    Ok(())
}

/// Returns the format of a file. A reader may have lost the file or its permission, and then gets the default.
pub(crate) async fn load(client: &Client, file: InodeId) -> Result<ChecksumFormat> {
    match client.xattr(file, ATTRIBUTE).await {
        Ok(value) => Ok(ChecksumFormat::parse(&value).unwrap_or(ChecksumFormat::DEFAULT)),
        Err(error) if matches!(error.code(), Code::NoAttribute | Code::NotFound | Code::Denied) => {
            Ok(ChecksumFormat::DEFAULT)
        }
        Err(error) => Err(error.into()),
    }
}
