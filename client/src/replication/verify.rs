//! Compares the two snapshots of a mirror round, byte by byte.

use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::mirror::{Mirror, MirrorRound};
use super::progress::TransferProgress;
use super::{CONCURRENT_FILES, EntryCursor, attributes, next_pair};
use crate::model::attributes::{Attributes, Entry, Kind};
use crate::model::error::Error;

/// The files that are collected for concurrent comparisons.
const BATCH: usize = 256;
const CHUNK: usize = 4 << 20;

/// A path at which the copy of a mirror differs from the original.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorMismatch {
    /// The path relative to the mirrored directory.
    pub path: Vec<u8>,
    /// The difference, for people.
    pub problem: &'static str,
}

/// A path, and the attributes of the original and of the copy.
type InodePair = (Vec<u8>, Attributes, Attributes);

impl Mirror {
    /// Reads both snapshots of a round completely, and calls `report` for each path at which they differ.
    ///
    /// It compares names, types, content, modes, modification times and extended attributes. Owners are compared if the user of the target
    /// is the superuser.
    pub async fn verify(
        &self,
        round: &MirrorRound,
        progress: &TransferProgress,
        mut report: impl FnMut(MirrorMismatch),
    ) -> Result<(), Error> {
        let (source, target) = (&self.source, &self.target);
        let mut batch =
            vec![(Vec::new(), source.lstat(round.original.root).await?, target.lstat(round.copy.root).await?)];
        let mut open = vec![(
            Vec::new(),
            EntryCursor::new(source, round.original.root),
            EntryCursor::new(target, round.copy.root),
        )];
        while let Some((directory, originals, copies)) = open.last_mut() {
            let next = next_pair(originals, copies).await?;
            let path_of = |entry: &Entry| {
                [&directory[..], if directory.is_empty() { &[][..] } else { b"/" }, entry.name.as_bytes()].concat()
            };
            match next {
                Some((Some(original), Some(copy))) => {
                    let (path, original, copy) = (path_of(&original), original.attributes, copy.attributes);
                    if original.is_directory() && copy.is_directory() {
                        open.push((
                            path.clone(),
                            EntryCursor::new(source, original.inode),
                            EntryCursor::new(target, copy.inode),
                        ));
                    }
                    batch.push((path, original, copy));
                }
                Some((Some(only), None)) => {
                    report(MirrorMismatch { path: path_of(&only), problem: "it is missing in the copy" })
                }
                Some((None, Some(only))) => {
                    report(MirrorMismatch { path: path_of(&only), problem: "it is only in the copy" })
                }
                Some((None, None)) | None => drop(open.pop()),
            }
            if batch.len() == BATCH || open.is_empty() {
                let comparisons = stream::iter(std::mem::take(&mut batch)).map(|pair| self.compare(pair, progress));
                let found: Vec<_> = comparisons.buffered(CONCURRENT_FILES).try_collect().await?;
                found.into_iter().flatten().for_each(&mut report);
            }
        }
        Ok(())
    }

    async fn compare(
        &self,
        (path, original, copy): InodePair,
        progress: &TransferProgress,
    ) -> Result<Option<MirrorMismatch>, Error> {
        let problem = self
            .problem(&original, &copy, progress)
            .await
            .map_err(|error| error.about(String::from_utf8_lossy(&path)))?;
        progress.add_entry();
        Ok(problem.map(|problem| MirrorMismatch { path, problem }))
    }

    async fn problem(
        &self,
        original: &Attributes,
        copy: &Attributes,
        progress: &TransferProgress,
    ) -> Result<Option<&'static str>, Error> {
        let has_owner = (original.uid, original.gid) == (copy.uid, copy.gid);
        let mask = if has_owner { 0o7777 } else { 0o1777 };
        let xattrs = async |client, of| {
            let mut xattrs = attributes::read_xattrs(client, of).await?;
            xattrs.remove(attributes::ETAG);
            Ok::<_, Error>(xattrs)
        };
        Ok(if (original.kind, &original.target, original.device) != (copy.kind, &copy.target, copy.device) {
            Some("the types or link targets differ")
        } else if original.length != copy.length {
            Some("the lengths differ")
        } else if original.kind == Kind::File && !self.has_same_content(original, copy, progress).await? {
            Some("the contents differ")
        } else if original.mode & mask != copy.mode & mask || (!has_owner && self.target.acting_user().uid == 0) {
            Some("the modes or owners differ")
        } else if original.mtime != copy.mtime {
            Some("the modification times differ")
        } else if xattrs(&self.source, original).await? != xattrs(&self.target, copy).await? {
            Some("the extended attributes differ")
        } else {
            None
        })
    }

    async fn has_same_content(
        &self,
        original: &Attributes,
        copy: &Attributes,
        progress: &TransferProgress,
    ) -> Result<bool, Error> {
        let (original, copy) = tokio::try_join!(self.source.open(original.inode), self.target.open(copy.inode))?;
        let length = original.attributes().length.get();
        let size = usize::try_from(length).map_or(CHUNK, |length| length.min(CHUNK));
        let (mut left, mut right, mut at) = (vec![0; size], vec![0; size], 0);
        while at < length {
            if original.inline_content().is_none()
                && copy.inline_content().is_none()
                && let ((None, left_end), (None, right_end)) =
                    (original.storage_at(at).await?, copy.storage_at(at).await?)
            {
                at = left_end.min(right_end);
                continue;
            }
            let (read, _) = tokio::try_join!(original.read_at(at, &mut left), copy.read_at(at, &mut right))?;
            if left[..read] != right[..read] {
                return Ok(false);
            }
            progress.add_bytes(read as u64);
            at += read as u64;
        }
        Ok(true)
    }
}
