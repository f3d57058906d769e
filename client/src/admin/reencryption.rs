//! Encrypts existing files, or moves them to another key.

use std::time::Duration;

use proto::v1;
use tonic::Streaming;
use types::Code;

use crate::admin::{Admin, fault_from_status, with_timeout};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::place::Place;

/// The timeout of each batch. The leader sends none while it reads the extents of one file.
const BATCH_TIMEOUT: Duration = Duration::from_secs(120);
/// The cluster level from which all namenodes know the rules for keys.
const RULES_LEVEL: u32 = 5;

/// The encryption of existing files, started by [`Admin::reencrypt`]. Dropping it stops the work.
#[derive(Debug)]
pub struct Reencryption {
    place: Place,
    /// `None` after the last batch.
    stream: Option<Streaming<v1::ReencryptBatch>>,
}

/// The progress of a [`Reencryption`] since its previous report.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReencryptionProgress {
    /// The number of files that were brought under the active version of their key.
    pub changed_files: u64,
    /// The number of those files that had another key before.
    pub rekeyed_files: u64,
    /// The number of files that needed no change.
    pub current_files: u64,
    /// The number of files that stay in plaintext, because no key applies to them.
    pub keyless_files: u64,
    /// The number of bytes that were written to new blocks.
    pub rewritten_bytes: u64,
    /// The files that are not entirely under their key, or have kept a chosen one.
    pub skipped: Vec<SkippedFile>,
    /// The old copies of all rewritten content. Only the last report has them.
    pub old_copies: Option<OldCopies>,
}

/// A file that a [`Reencryption`] could not finish.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkippedFile {
    /// The path, followed by the id if the file is a noncurrent version.
    pub path: Vec<u8>,
    /// The cause, for people.
    pub reason: String,
}

/// The rewritten bytes, by what keeps their old copy in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct OldCopies {
    /// The bytes in blocks that other files still use.
    pub shared_bytes: u64,
    /// The bytes in blocks that snapshots hold.
    pub snapshot_bytes: u64,
    /// The bytes in blocks that are retained for a metadata backup.
    pub backup_bytes: u64,
    /// The bytes in dead members of stripes.
    pub stripe_bytes: u64,
    /// The bytes in blocks that are deleted after the grace period.
    pub removed_bytes: u64,
    /// The number of snapshots above, at and below the path. They also keep old inline content.
    pub snapshots: u64,
}

/// The key that [`Admin::reencrypt_with`] gives each file. A plaintext file gets that of its directory, unless one is named.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum ReencryptionKey<'a> {
    /// The key of its directory, or else its own. A file keeps a key that was chosen for it, and is then reported as skipped.
    #[default]
    Directory,
    /// The key of its directory, even instead of a chosen one, or else its own.
    DirectoryReplacingChosen,
    /// Its own key. Requires cluster level 5.
    Own,
    /// The key of this name.
    Named(&'a str),
}

impl Reencryption {
    /// Returns the progress since the last call, or `None` when all files have been visited.
    ///
    /// # Errors
    ///
    /// Fails if the leader changes, safe mode begins, or compaction is paused. The finished work is kept.
    pub async fn next(&mut self) -> Result<Option<ReencryptionProgress>, Error> {
        let Some(stream) = &mut self.stream else { return Ok(None) };
        let receive = async {
            let batch = stream.message().await.map_err(|status| fault_from_status(&status))?;
            batch.ok_or_else(|| protocol_fault("the stream ended before all files were visited"))
        };
        let batch = with_timeout(BATCH_TIMEOUT, receive).await.map_err(|fault| failure(&self.place, fault))?;
        if batch.old_copies.is_some() {
            self.stream = None;
        }
        Ok(Some(decode_progress(batch)))
    }
}

fn failure(place: &Place, fault: Fault) -> Error {
    Error::new("encrypt", place, fault)
}

fn decode_progress(batch: v1::ReencryptBatch) -> ReencryptionProgress {
    let v1::ReencryptBatch {
        changed_files,
        current_files,
        keyless_files,
        rewritten_bytes,
        skipped,
        old_copies,
        rekeyed_files,
    } = batch;
    let skipped = skipped.into_iter().map(|v1::SkippedFile { path, reason }| SkippedFile { path, reason }).collect();
    let old_copies = old_copies.map(|wire| {
        let v1::OldCopies { shared_bytes, snapshot_bytes, backup_bytes, stripe_bytes, removed_bytes, snapshots } = wire;
        OldCopies { shared_bytes, snapshot_bytes, backup_bytes, stripe_bytes, removed_bytes, snapshots }
    });
    ReencryptionProgress {
        changed_files,
        rekeyed_files,
        current_files,
        keyless_files,
        rewritten_bytes,
        skipped,
        old_copies,
    }
}

impl Admin {
    /// Starts to rewrite the files at and below `place` under the active version of a key. Requires the superuser.
    ///
    /// Without `key`, it follows [`ReencryptionKey::Directory`]. Noncurrent versions are included,
    /// unless `place` is the inode of a file. Times and etags do not change. A cluster runs one such call at a time,
    /// and a repeated call rewrites only what is left.
    pub async fn reencrypt(&self, place: impl Into<Place>, key: Option<&str>) -> Result<Reencryption, Error> {
        self.reencrypt_with(place, key.map_or(ReencryptionKey::Directory, ReencryptionKey::Named)).await
    }

    /// Works like [`Self::reencrypt`], with another rule for the keys.
    pub async fn reencrypt_with(
        &self,
        place: impl Into<Place>,
        key: ReencryptionKey<'_>,
    ) -> Result<Reencryption, Error> {
        let place = place.into();
        let (name, rule) = match key {
            ReencryptionKey::Directory => (None, v1::FileKeyRule::Unspecified),
            ReencryptionKey::DirectoryReplacingChosen => (None, v1::FileKeyRule::Replace),
            ReencryptionKey::Own => (None, v1::FileKeyRule::Keep),
            ReencryptionKey::Named(name) => (Some(name), v1::FileKeyRule::Unspecified),
        };
        if key == ReencryptionKey::Own {
            self.require_rules().await.map_err(|fault| failure(&place, fault))?;
        }
        let request = v1::ReencryptRequest {
            base: place.base.get(),
            path: if place.path.names().is_empty() { Vec::new() } else { place.path.to_bytes() },
            encryption_key: name.map(str::to_owned),
            rule: rule.into(),
            by: self.operator().to_owned(),
        };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.reencrypt(request).await }
        });
        let stream = reply.await.map_err(|fault| failure(&place, fault))?.into_inner();
        Ok(Reencryption { place, stream: Some(stream) })
    }

    /// Fails if the leader may be of a version that ignores the rule, and replaces all keys.
    async fn require_rules(&self) -> Result<(), Fault> {
        let reply = self.call_leader(|mut leader| async move { leader.describe(v1::DescribeRequest {}).await });
        if reply.await?.into_inner().level >= RULES_LEVEL {
            return Ok(());
        }
        Err(Fault::refused(Code::NotSupported, "keeping the keys needs cluster level 5; see `ashlar admin upgrade`"))
    }
}
