//! Finds the versions that an import would omit, without changing anything.

use futures::{TryStreamExt as _, stream};

use super::copy::FOLDER_WITH_CONTENT;
use super::job::{BucketJob, VersionError, with_retries};
use crate::report::ImportError;
use crate::source::listing::{KeyHistory, ListedVersion, SourceCursor};

pub(crate) async fn check_objects(job: &BucketJob) -> Result<(), ImportError> {
    let cursor = SourceCursor::new(&job.shared.source, &job.bucket, job.is_versioned, "");
    let keys = stream::try_unfold((cursor, LivePrefixes::default()), |(mut cursor, mut prefixes)| async move {
        let Some(history) = cursor.next().await? else { return Ok::<_, ImportError>(None) };
        let is_blocked = prefixes.add(&history);
        Ok(Some(((history, is_blocked), (cursor, prefixes))))
    });
    keys.try_for_each_concurrent(job.shared.parallel, |(KeyHistory { key, versions }, is_blocked)| async move {
        job.count_listed(&versions);
        for version in &versions {
            let result = if is_blocked {
                Err(VersionError::Conflict)
            } else {
                with_retries(|| check_version(job, &key, version)).await
            };
            result.or_else(|error| job.report_error(&key, Some(version), error))?;
            job.shared.observer.version_done();
        }
        Ok(())
    })
    .await
}

async fn check_version(job: &BucketJob, key: &str, version: &ListedVersion) -> Result<(), VersionError> {
    let unsupported = |reason: &str| Err(VersionError::Unsupported(reason.to_owned()));
    if key.contains('\0') || key.split('/').any(|name| name.len() > types::MAX_NAME) {
        return unsupported("a part of the key between slashes is longer than 255 bytes, or has a zero byte");
    }
    if key.ends_with('/') && version.length() > 0 {
        return unsupported(FOLDER_WITH_CONTENT);
    }
    if version.content.is_none() {
        return Ok(());
    }
    let head = job.original(key, Some(version)).head().await?;
    job.class_for(&head);
    job.needs_encryption(&head)?;
    if head.has_redirect { unsupported("its website redirect is not supported") } else { Ok(()) }
}

/// The current objects whose keys are prefixes of the last one in a sorted listing.
#[derive(Debug, Default)]
struct LivePrefixes(Vec<String>);

impl LivePrefixes {
    /// Returns whether a current object has the place of one of the key's directories.
    fn add(&mut self, KeyHistory { key, versions }: &KeyHistory) -> bool {
        self.0.retain(|prefix| key.starts_with(prefix));
        let is_blocked = self.0.iter().any(|prefix| key[prefix.len()..].starts_with('/'));
        if !is_blocked && !key.ends_with('/') && versions.last().is_some_and(|latest| latest.content.is_some()) {
            self.0.push(key.clone());
        }
        is_blocked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_current_object_blocks_a_directory() {
        let mut prefixes = LivePrefixes::default();
        let keys = [
            ("a", true),
            ("a.txt", true),
            ("a/b", true),
            ("ab/c", true),
            ("d", false),
            ("d/e", true),
            ("f/", true),
            ("f//g", true),
        ];
        let blocked = keys.map(|(key, is_live)| {
            let version = ListedVersion {
                id: None,
                modified: types::Timestamp::EPOCH,
                content: is_live.then(|| (0, String::new())),
            };
            prefixes.add(&KeyHistory { key: key.to_owned(), versions: vec![version] })
        });
        assert_eq!(blocked, [false, false, true, false, false, false, false, false]);
    }
}
