//! Makes the history of one key equal to that in the source.

use types::Code;

use super::job::{BucketJob, ORIGIN_ATTRIBUTE, PassKind, VersionError, with_retries};
use super::plan::{KeyPlan, plan};
use super::target::{TargetCursor, id_of};
use crate::report::{FindingKind, ImportError};
use crate::source::listing::ListedVersion;

/// The histories of a key in both stores, oldest first.
#[derive(Debug)]
pub(super) struct KeyPair {
    pub(super) key: String,
    /// Versions that turn out to have no copy are taken out.
    pub(super) originals: Vec<ListedVersion>,
    pub(super) copies: Vec<ListedVersion>,
    /// Whether a conflict with another key is final. Otherwise that key may be about to be removed.
    pub(super) is_last_try: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyOutcome {
    Done,
    /// Nothing more can be done for the key in this pass, and that is reported.
    Stuck,
    /// It conflicts with another key, and must be tried again at the end of the pass.
    Deferred,
}

impl KeyPair {
    pub(super) fn is_equal(&self) -> bool {
        plan(&self.originals, &self.copies) == KeyPlan { remove: Vec::new(), kept: self.originals.len() }
    }
}

impl BucketJob {
    pub(super) async fn import_key(&self, pair: &mut KeyPair) -> Result<KeyOutcome, ImportError> {
        if pair.key.ends_with('/') {
            return Box::pin(self.import_folder(pair)).await;
        }
        let was_equal = pair.is_equal();
        let outcome = self.synchronize(pair).await?;
        match self.kind {
            PassKind::Compare { with_content } if outcome == KeyOutcome::Done => {
                if !was_equal {
                    self.reload(pair).await?;
                }
                Box::pin(self.verify(pair, with_content)).await
            }
            _ => Ok(outcome),
        }
    }

    pub(super) async fn reload(&self, pair: &mut KeyPair) -> Result<(), ImportError> {
        pair.copies = match TargetCursor::versions_of(&self.objects, &self.bucket, &pair.key).await {
            // Such a key cannot be stored, which the attempt reports.
            Err(error) if matches!(error.code(), Code::InvalidArgument | Code::NameTooLong) => Vec::new(),
            found => found?,
        };
        Ok(())
    }

    async fn synchronize(&self, pair: &mut KeyPair) -> Result<KeyOutcome, ImportError> {
        if self.is_versioned && !plan(&pair.originals, &pair.copies).remove.is_empty() {
            Box::pin(self.drop_unreadable(pair)).await?;
        }
        let KeyPlan { remove, kept } = plan(&pair.originals, &pair.copies);
        // Without versioning, the new copy replaces the old one.
        let is_replaced = !self.is_versioned && kept < pair.originals.len();
        if !remove.is_empty()
            && let Err(error) = Box::pin(self.remove(pair, &remove, is_replaced)).await
        {
            self.report_error(&pair.key, None, error)?;
            return Ok(KeyOutcome::Stuck);
        }
        let mut position = kept;
        while let Some(version) = pair.originals.get(position) {
            match with_retries(|| self.copy(&pair.key, version)).await {
                Ok(()) => position += 1,
                Err(VersionError::Conflict) if !pair.is_last_try => return Ok(KeyOutcome::Deferred),
                Err(error) => {
                    // After a failure, the later versions must wait, or they would have to be copied again.
                    let must_wait = matches!(error, VersionError::Source(_));
                    self.report_error(&pair.key, Some(version), error)?;
                    if must_wait {
                        return Ok(KeyOutcome::Stuck);
                    }
                    pair.originals.remove(position);
                    if is_replaced && !remove.is_empty() && self.kind != PassKind::Copy {
                        return Box::pin(self.synchronize(pair)).await;
                    }
                }
            }
        }
        Ok(KeyOutcome::Done)
    }

    /// Takes out the originals that can have no copy, so that each pass does not replace the copies after them.
    async fn drop_unreadable(&self, pair: &mut KeyPair) -> Result<(), ImportError> {
        while let Some(version) =
            pair.originals.get(plan(&pair.originals, &pair.copies).kept).filter(|version| version.content.is_some())
        {
            let probe = || async { self.needs_encryption(&self.original(&pair.key, Some(version)).head().await?) };
            match with_retries(probe).await {
                Ok(_) | Err(VersionError::Source(_)) => break,
                Err(error) => self.report_error(&pair.key, Some(version), error)?,
            }
            pair.originals.remove(plan(&pair.originals, &pair.copies).kept);
        }
        Ok(())
    }

    /// Removes copies, unless they are about to be replaced. Fails without a change if one of them was not imported (invariant 2).
    async fn remove(&self, pair: &KeyPair, positions: &[usize], is_replaced: bool) -> Result<(), VersionError> {
        let (bucket, key) = (self.bucket.as_str(), pair.key.as_bytes());
        let has_versions = self.is_versioned && !pair.key.ends_with('/');
        let copies = || positions.iter().map(|position| &pair.copies[*position]);
        for copy in copies().filter(|copy| copy.content.is_some()) {
            let Some(found) =
                self.objects.head_version(bucket, key, has_versions.then(|| id_of(copy)), false).await?.value
            else {
                continue;
            };
            if !found.as_given || self.objects.attribute(found.attributes.inode, ORIGIN_ATTRIBUTE).await?.is_none() {
                return Err(VersionError::Unsupported(
                    "it was written in this cluster, and is left as it is".to_owned(),
                ));
            }
        }
        for copy in copies().filter(|_| !is_replaced) {
            match has_versions {
                true => drop(self.objects.delete_version((bucket, key), id_of(copy), None, true).await?),
                false => self.objects.delete(bucket, key, None).await?,
            }
            self.count(|totals| totals.removed += 1);
        }
        Ok(())
    }

    /// Compares all copies, replaces those that differ once, and then sets the locks (invariant 5).
    async fn verify(&self, pair: &mut KeyPair, with_content: bool) -> Result<KeyOutcome, ImportError> {
        let mut locks = Vec::new();
        let mut replaced = None;
        while pair.is_equal()
            && let Some((version, copy)) = pair.originals.get(locks.len()).zip(pair.copies.get(locks.len()))
        {
            match with_retries(|| self.compare(&pair.key, version, copy, with_content)).await {
                Ok(Some(lock)) => {
                    locks.push(lock);
                    self.shared.observer.version_done();
                }
                Ok(None) if replaced != Some(locks.len()) => {
                    replaced = Some(locks.len());
                    // No original has this etag, so the plan replaces the copy.
                    pair.copies[locks.len()].content = Some((0, "\0".to_owned()));
                    if self.synchronize(pair).await? != KeyOutcome::Done {
                        break;
                    }
                    self.reload(pair).await?;
                }
                Ok(None) | Err(VersionError::Vanished) => break,
                Err(error) => return self.report_error(&pair.key, Some(version), error).map(|()| KeyOutcome::Stuck),
            }
        }
        if !pair.is_equal() || locks.len() < pair.originals.len() {
            self.report(FindingKind::Failed, &pair.key, None, "its copy differs; is it still being written?");
            return Ok(KeyOutcome::Stuck);
        }
        for ((version, copy), lock) in pair.originals.iter().zip(&pair.copies).zip(locks).filter(|_| self.is_versioned)
        {
            if let Err(error) = self.lock(&pair.key, id_of(copy), lock).await {
                self.report_error(&pair.key, Some(version), error)?;
            }
            let [original, copy] = [version, copy].map(|version| version.id.as_deref().unwrap_or("null"));
            self.shared.observer.version_ids(&self.bucket, &pair.key, original, copy);
        }
        Ok(KeyOutcome::Done)
    }

    /// Imports a key that ends with a slash. Only its latest version counts.
    async fn import_folder(&self, pair: &KeyPair) -> Result<KeyOutcome, ImportError> {
        let latest = pair.originals.last().filter(|version| version.content.is_some());
        for older in pair.originals.iter().rev().skip(1).filter(|version| version.length() > 0) {
            self.report(FindingKind::Omitted, &pair.key, Some(older), super::copy::FOLDER_WITH_CONTENT);
        }
        let result = match latest {
            Some(version) if pair.copies.is_empty() || version.length() > 0 => {
                with_retries(|| self.copy_folder(&pair.key, version)).await
            }
            None if !pair.copies.is_empty() => self.remove(pair, &[0], false).await,
            Some(_) | None => Ok(()),
        };
        match result {
            Err(VersionError::Conflict) if !pair.is_last_try => Ok(KeyOutcome::Deferred),
            Err(error) => self.report_error(&pair.key, latest, error).map(|()| KeyOutcome::Stuck),
            Ok(()) => Ok(KeyOutcome::Done),
        }
    }
}
