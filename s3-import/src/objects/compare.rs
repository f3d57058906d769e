//! Compares a copy with its original, and gives it what can change without a new version: tags, retention and legal hold.

use std::time::SystemTime;

use bytes::{Buf as _, Bytes};
use client::objects::{ObjectLock, ObjectReader, Properties, TAGS};
use types::{Timestamp, VersionId};

use super::job::{BucketJob, MeteredBody, VersionError};
use super::target::id_of;
use crate::source::listing::ListedVersion;

/// The locks of an original and of its equal copy.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LockPair {
    original: ObjectLock,
    copy: ObjectLock,
}

impl BucketJob {
    /// Returns `None` if the copy differs from its original. Otherwise it updates the tags.
    pub(super) async fn compare(
        &self,
        key: &str,
        version: &ListedVersion,
        copy: &ListedVersion,
        with_content: bool,
    ) -> Result<Option<LockPair>, VersionError> {
        if version.content.is_none() {
            return Ok(Some(LockPair::default()));
        }
        let original = self.original(key, Some(version));
        let id = self.is_versioned.then(|| id_of(copy));
        let mut opened = self.objects.open_version(&self.bucket, key.as_bytes(), id, false).await?;
        let Some(mut reader) = opened.value.take() else { return Ok(None) };
        let head = if with_content {
            let (head, body) = original.get().await?;
            if !has_same_content(self.meter(body, head.length), &mut reader).await? {
                return Ok(None);
            }
            head
        } else {
            original.head().await?
        };
        let found = reader.found();
        // Some stores return a checksum for only one of GET and HEAD.
        let stored = Properties::decode(&found.properties);
        let checksum = head.properties.checksum.clone().filter(|_| stored.checksum.is_some());
        let has_same_checksum = checksum.is_none() || checksum == stored.checksum;
        if !has_same_checksum
            || head.properties != (Properties { checksum: head.properties.checksum.clone(), ..stored })
        {
            return Ok(None);
        }
        let tags = original.tags(&head).await?;
        if tags != found.tags {
            self.objects
                .set_attribute(found.attributes.inode, TAGS, Some(&tags[..]).filter(|tags| !tags.is_empty()))
                .await?;
        }
        Ok(Some(LockPair { original: head.lock, copy: opened.version.map(|version| version.lock).unwrap_or_default() }))
    }

    /// Gives a compared copy the retention and the legal hold of its original.
    pub(super) async fn lock(
        &self,
        key: &str,
        id: VersionId,
        LockPair { original, copy }: LockPair,
    ) -> Result<(), VersionError> {
        let object = (self.bucket.as_str(), key.as_bytes());
        let now = Timestamp::from(SystemTime::now());
        let [retention, stored] = [original, copy].map(|lock| lock.retention.filter(|retention| retention.until > now));
        if retention != original.retention {
            self.note("retentions that have ended are not copied".to_owned());
        }
        if retention != stored {
            self.objects.set_retention(object, Some(id), retention, true).await?;
        }
        if original.legal_hold != copy.legal_hold && (original.legal_hold.is_some() || copy.legal_hold == Some(true)) {
            self.objects.set_legal_hold(object, Some(id), original.legal_hold == Some(true)).await?;
        }
        Ok(())
    }
}

async fn has_same_content(mut original: MeteredBody<'_>, copy: &mut ObjectReader) -> Result<bool, VersionError> {
    let mut stored = Bytes::new();
    while let Some(mut expected) = original.next_chunk().await? {
        while !expected.is_empty() {
            if stored.is_empty() {
                let Some(chunk) = copy.next_chunk().await? else { return Ok(false) };
                stored = chunk;
            }
            let length = stored.len().min(expected.len());
            if stored[..length] != expected[..length] {
                return Ok(false);
            }
            stored.advance(length);
            expected.advance(length);
        }
    }
    Ok(stored.is_empty() && copy.next_chunk().await?.is_none())
}
