//! Compares the two snapshots of a mirror round, byte by byte.

use std::cmp::Reverse;
use std::collections::VecDeque;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::versioning::RetentionMode;
use types::{Code, InodeId};

use super::bandwidth::Bandwidth;
use super::bucket_map::{self, SourceBucket};
use super::keys::TargetKeys;
use super::mirror::{Mirror, MirrorRound};
use super::plan::TransferUser;
use super::progress::TransferProgress;
use super::requests::{HistoryCursor, HistoryItem};
use super::state::{self, InodeState, MirrorSettings};
use super::walk::{EntryCursor, next_pair};
use super::{CONCURRENT_FILES, attributes, paths};
use crate::boxed;
use crate::client::Client;
use crate::files::status::InodeStatus;
use crate::model::attributes::{Attributes, Kind};
use crate::model::error::Error;
use crate::model::object_state::FileVersion;

/// The maximum number of entries in a batch of concurrent comparisons.
const BATCH: usize = 256;
const CHUNK: usize = 4 << 20;
const KEY_MISMATCH: &str = "the encryption keys differ";
const NONCURRENT_KEY_MISMATCH: &str = "the encryption keys of a noncurrent version differ";

/// A path at which the copy of a mirror differs from the original.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorMismatch {
    /// The path relative to the mirrored directory.
    pub path: Vec<u8>,
    /// A human-readable description of the difference.
    pub problem: &'static str,
}

impl MirrorMismatch {
    /// Returns whether the copy differs only in its encryption key. It can get another one without being copied again.
    pub fn is_wrong_key(&self) -> bool {
        matches!(self.problem, KEY_MISMATCH | NONCURRENT_KEY_MISMATCH)
    }
}

/// A path, the original and the copy.
type InodePair = (Vec<u8>, InodeStatus, InodeStatus);

impl Mirror {
    /// Reads both snapshots of a round completely, and calls `report` for each path at which they differ.
    ///
    /// It compares all that the round copies. Owners and the settings of directories are compared if the user of the target is the
    /// superuser. The target may have versions that the source lacks.
    pub async fn verify(
        &self,
        round: &MirrorRound,
        progress: &TransferProgress,
        mut report: impl FnMut(MirrorMismatch),
    ) -> Result<(), Error> {
        let source = &self.source;
        let target = &self.target;
        let is_superuser = TransferUser::from_client(target).await?.is_superuser;
        let verifier = MirrorVerifier {
            source,
            target,
            round,
            is_superuser,
            keys: self.target_keys(round.scope.allows_plaintext),
            bandwidth: Bandwidth::new(round.scope.bandwidth),
            progress,
        };
        Box::pin(verifier.compare_trees(&mut report)).await?;
        for bucket in &round.scope.buckets {
            if let Some(copy) = bucket.target {
                Box::pin(verifier.compare_histories(bucket, copy, &mut report)).await?;
            }
        }
        Ok(())
    }
}

struct MirrorVerifier<'a> {
    source: &'a Client,
    target: &'a Client,
    round: &'a MirrorRound,
    is_superuser: bool,
    keys: TargetKeys,
    bandwidth: Bandwidth,
    progress: &'a TransferProgress,
}

impl MirrorVerifier<'_> {
    async fn compare_trees(&self, report: &mut impl FnMut(MirrorMismatch)) -> Result<(), Error> {
        let source = self.source;
        let target = self.target;
        let original = self.round.original.root;
        let copy = self.round.copy.root;
        let mut batch = vec![(Vec::new(), source.link_status(original).await?, target.link_status(copy).await?)];
        let mut stack = vec![(Vec::new(), EntryCursor::new(source, original), EntryCursor::new(target, copy))];
        while let Some((directory, originals, copies)) = stack.last_mut() {
            match next_pair(originals, copies).await? {
                Some((Some((name, original)), Some((_, copy)))) => {
                    let path = paths::join(directory, name.as_bytes());
                    if original.attributes.is_directory() && copy.attributes.is_directory() {
                        stack.push((
                            path.clone(),
                            EntryCursor::new(source, original.attributes.inode),
                            EntryCursor::new(target, copy.attributes.inode),
                        ));
                    }
                    batch.push((path, original, copy));
                }
                Some((Some((name, _)), None)) => report(MirrorMismatch {
                    path: paths::join(directory, name.as_bytes()),
                    problem: "it is missing in the copy",
                }),
                Some((None, Some((name, _)))) => report(MirrorMismatch {
                    path: paths::join(directory, name.as_bytes()),
                    problem: "it is only in the copy",
                }),
                Some((None, None)) | None => drop(stack.pop()),
            }
            if batch.len() == BATCH || stack.is_empty() {
                let comparisons = stream::iter(std::mem::take(&mut batch)).map(|pair| self.compare(pair));
                let mismatches: Vec<_> = comparisons.buffered(CONCURRENT_FILES).try_collect().await?;
                mismatches.into_iter().flatten().for_each(&mut *report);
            }
        }
        Ok(())
    }

    #[boxed]
    async fn compare(&self, (path, original, copy): InodePair) -> Result<Option<MirrorMismatch>, Error> {
        let problem = self
            .find_mismatch(&path, &original, &copy)
            .await
            .map_err(|error| error.about(String::from_utf8_lossy(&path)))?;
        self.progress.add_entry();
        Ok(problem.map(|problem| MirrorMismatch { path, problem }))
    }

    async fn find_mismatch(
        &self,
        path: &[u8],
        original: &InodeStatus,
        copy: &InodeStatus,
    ) -> Result<Option<&'static str>, Error> {
        let scope = &self.round.scope;
        let mut settings = if path.is_empty() { scope.top_settings } else { scope.settings };
        if !self.is_superuser && original.attributes.is_directory() {
            settings = MirrorSettings { quota: false, ttl: false, class: false, ..settings };
        }
        let mut expected = InodeState::from_status(original, settings);
        let mut actual = InodeState::from_status(copy, settings);
        if expected.owner != actual.owner && !self.is_superuser {
            actual.owner = expected.owner;
            actual.mode &= 0o1777;
            expected.mode &= 0o1777;
        }
        let is_versioned = bucket_map::nearest(&scope.buckets, path, |bucket| Some(&bucket.path)).is_some();
        let has_other_version =
            original.object.version.is_some_and(|expected| is_versioned && !is_copy(expected, copy.object.version));
        // The top directory may inherit its key, and so may those that another user than the superuser has copied.
        let compares_key = !original.attributes.is_directory() || (self.is_superuser && !path.is_empty());
        let has_wrong_key = compares_key && self.has_wrong_key(original, copy).await?;
        let original = &original.attributes;
        let copy = &copy.attributes;
        let has_same_shape = (&expected.identity, expected.length) == (&actual.identity, actual.length);
        Ok(if has_same_shape && original.kind == Kind::File && !self.has_same_content(original, copy).await? {
            Some("the contents differ")
        } else if let Some(problem) = expected.mismatch(&actual) {
            Some(problem)
        } else if xattrs(self.source, original).await? != xattrs(self.target, copy).await? {
            Some("the extended attributes differ")
        } else if has_other_version {
            Some("the versions or their locks differ")
        } else {
            // The key comes last, because encrypting the copy corrects nothing else.
            has_wrong_key.then_some(KEY_MISMATCH)
        })
    }

    /// Compares the content of noncurrent versions. Their locks and tags are not part of a snapshot, and may have
    /// changed since the round.
    async fn compare_histories(
        &self,
        bucket: &SourceBucket,
        copy: InodeId,
        report: &mut impl FnMut(MirrorMismatch),
    ) -> Result<(), Error> {
        let mut originals = HistoryCursor::new(self.source, &self.round.original, bucket.source, None);
        let mut copies = HistoryCursor::new(self.target, &self.round.copy, copy, None);
        let mut unmatched_copies: VecDeque<HistoryItem> = VecDeque::new();
        while let Some(page) = originals.next_page().await? {
            for original in page {
                let position = (&original.key, Reverse(original.version.id));
                loop {
                    unmatched_copies.retain(|copy| (&copy.key, Reverse(copy.version.id)) >= position);
                    if !unmatched_copies.is_empty() {
                        break;
                    }
                    let Some(page) = copies.next_page().await? else { break };
                    unmatched_copies = page.into();
                }
                let copy = unmatched_copies.pop_front_if(|copy| (&copy.key, Reverse(copy.version.id)) == position);
                if let Some(problem) = self.find_history_mismatch(&original, copy).await? {
                    report(MirrorMismatch { path: paths::join(&bucket.path, &original.key), problem });
                }
            }
        }
        Ok(())
    }

    async fn find_history_mismatch(
        &self,
        original: &HistoryItem,
        copy: Option<HistoryItem>,
    ) -> Result<Option<&'static str>, Error> {
        self.progress.add_entry();
        let Some(copy) = copy else {
            return Ok(Some("a noncurrent version or a delete marker is missing in the copy"));
        };
        let is_equal = match (&original.file, &copy.file) {
            (Some(original), Some(copy)) if original.attributes.length == copy.attributes.length => {
                match original.attributes.kind != Kind::File || copy.attributes.kind != Kind::File {
                    true => original.attributes.target == copy.attributes.target,
                    false => match self.has_same_content(&original.attributes, &copy.attributes).await {
                        // The source has deleted the version meanwhile.
                        Err(error) if error.code() == Code::NotFound => true,
                        Err(error) if error.code() == Code::Denied => {
                            self.progress.add_notice(
                                "noncurrent versions that the user cannot read were compared only by their lengths",
                            );
                            true
                        }
                        result => result?,
                    },
                }
            }
            (original, copy) => original.is_none() && copy.is_none(),
        };
        if !is_equal {
            return Ok(Some("the contents of a noncurrent version differ"));
        }
        let Some((original, copy)) = original.file.as_ref().zip(copy.file.as_ref()) else { return Ok(None) };
        Ok(self.has_wrong_key(original, copy).await?.then_some(NONCURRENT_KEY_MISMATCH))
    }

    async fn has_wrong_key(&self, original: &InodeStatus, copy: &InodeStatus) -> Result<bool, Error> {
        let target = (self.target, self.round.copy.directory);
        self.keys.has_wrong_key(target, original.encryption_key.as_deref(), copy).await
    }

    async fn has_same_content(&self, original: &Attributes, copy: &Attributes) -> Result<bool, Error> {
        let (original, copy) = tokio::try_join!(self.source.open(original.inode), self.target.open(copy.inode))?;
        let length = original.attributes().length.get();
        let size = usize::try_from(length).map_or(CHUNK, |length| length.min(CHUNK));
        let mut source_buffer = vec![0; size];
        let mut target_buffer = vec![0; size];
        let mut offset = 0;
        while offset < length {
            if original.inline_content().is_none()
                && copy.inline_content().is_none()
                && let ((None, source_end), (None, target_end)) =
                    (original.extent_at(offset).await?, copy.extent_at(offset).await?)
            {
                offset = source_end.min(target_end);
                continue;
            }
            let (bytes_read, _) = tokio::try_join!(
                original.read_at(offset, &mut source_buffer),
                copy.read_at(offset, &mut target_buffer)
            )?;
            if source_buffer[..bytes_read] != target_buffer[..bytes_read] {
                return Ok(false);
            }
            self.bandwidth.admit(bytes_read as u64).await;
            self.progress.add_bytes(bytes_read as u64);
            offset += bytes_read as u64;
        }
        Ok(true)
    }
}

/// Returns the extended attributes to compare. The etag is omitted, because it embeds a change count that differs
/// between copies.
async fn xattrs(client: &Client, file: &Attributes) -> Result<state::Xattrs, Error> {
    let mut xattrs = state::read_xattrs(client, file).await?;
    xattrs.remove(attributes::ETAG);
    Ok(xattrs)
}

/// Returns whether `copy` matches `original`. Its id may be greater if the target had newer versions, and its lock may
/// differ if its retention could not be shortened.
fn is_copy(original: FileVersion, copy: Option<FileVersion>) -> bool {
    copy.is_some_and(|copy| {
        let is_binding = copy.lock.retention.is_some_and(|retention| retention.mode == RetentionMode::Compliance);
        copy.id >= original.id && (copy.lock == original.lock || is_binding)
    })
}
