//! One pass over a bucket: merges the listings of both stores, and works on the keys that need it concurrently.

use std::collections::BTreeSet;
use std::sync::Arc;

use client::objects::{ListUploads, MAX_KEYS, UploadItem, UploadName};
use tokio::task::JoinSet;

use super::job::{BucketJob, PassKind, with_retries};
use super::key::{KeyOutcome, KeyPair};
use super::target::TargetCursor;
use crate::report::{FindingKind, ImportError};
use crate::source::listing::{KeyHistory, SourceCursor};

/// The number of conflicting keys that are tried again at the end of a pass. Further conflicts are reported at once.
const MAX_DEFERRED: usize = 10_000;

/// Runs a pass. `hidden_keys` are imported although the source may not list them.
pub(crate) async fn run_pass(job: &Arc<BucketJob>, hidden_keys: &BTreeSet<String>) -> Result<(), ImportError> {
    abort_leftover_uploads(job).await?;
    let mut tasks = KeyTasks { job, running: JoinSet::new(), keys: BTreeSet::new(), deferred: Vec::new() };
    let mut source = SourceCursor::new(&job.shared.source, &job.bucket, job.is_versioned, "");
    let mut target = TargetCursor::new(&job.objects, &job.bucket);
    let mut unseen: BTreeSet<&String> = hidden_keys.iter().collect();
    let mut highest = String::new();
    while let Some(KeyHistory { key, versions: originals }) = source.next().await? {
        job.count_listed(&originals);
        unseen.remove(&key);
        let mut pair = KeyPair { key, originals, copies: Vec::new(), is_last_try: false };
        if pair.key > highest {
            while let Some(history) = target.next_if(|next| next < pair.key.as_bytes()).await? {
                tasks.start_unlisted(history).await?;
            }
            pair.copies = target
                .next_if(|next| next == pair.key.as_bytes())
                .await?
                .map(|history| history.versions)
                .unwrap_or_default();
            highest.clone_from(&pair.key);
        } else {
            // The source does not sort by bytes, so the cursor has passed this key.
            tasks.wait_for(&pair.key).await?;
            job.reload(&mut pair).await?;
        }
        tasks.start(pair, false).await?;
    }
    while let Some(history) = target.next_if(|_| true).await? {
        tasks.start_unlisted(history).await?;
    }
    tasks.finish().await?;
    for key in unseen {
        import_hidden(job, key).await?;
    }
    Ok(())
}

async fn import_hidden(job: &BucketJob, key: &str) -> Result<(), ImportError> {
    let originals = match with_retries(|| async { Ok(job.original(key, None).history(job.is_versioned).await?) }).await
    {
        Ok(originals) => originals,
        Err(error) => return job.report_error(key, None, error),
    };
    if originals.is_empty() {
        job.report(FindingKind::Omitted, key, None, "the source has no such key");
    }
    job.count_listed(&originals);
    let mut pair = KeyPair { key: key.to_owned(), originals, copies: Vec::new(), is_last_try: true };
    job.reload(&mut pair).await?;
    job.import_key(&mut pair).await.map(drop)
}

async fn abort_leftover_uploads(job: &BucketJob) -> Result<(), ImportError> {
    let mut list = ListUploads { max: MAX_KEYS, ..ListUploads::default() };
    loop {
        let page = job.objects.uploads(&job.bucket, list.clone()).await?;
        for item in page.items {
            let UploadItem::Upload(upload) = item else { continue };
            (list.after, list.after_id) = (upload.key.clone(), Some(upload.id));
            let name = UploadName { bucket: job.bucket.clone(), key: upload.key, id: upload.id };
            if job.objects.parts(&name, 0, 1).await?.upload.properties.is_empty() {
                job.objects.abort_upload(&name).await?;
            }
        }
        if !page.more {
            return Ok(());
        }
    }
}

/// The keys that are being worked on. Dropping it cancels them.
struct KeyTasks<'a> {
    job: &'a Arc<BucketJob>,
    running: JoinSet<Result<(KeyPair, KeyOutcome), ImportError>>,
    keys: BTreeSet<String>,
    deferred: Vec<KeyPair>,
}

impl KeyTasks<'_> {
    /// Starts the removal of a key that the listing of the source lacks at its place.
    async fn start_unlisted(&mut self, KeyHistory { key, versions }: KeyHistory) -> Result<(), ImportError> {
        self.start(KeyPair { key, originals: Vec::new(), copies: versions, is_last_try: true }, true).await
    }

    async fn start(&mut self, mut pair: KeyPair, is_unlisted: bool) -> Result<(), ImportError> {
        if !matches!(self.job.kind, PassKind::Compare { .. }) && pair.is_equal() {
            return Ok(());
        }
        self.wait_for(&pair.key).await?;
        while self.running.len() >= self.job.shared.parallel {
            self.join_next().await?;
        }
        self.keys.insert(pair.key.clone());
        pair.is_last_try |= self.deferred.len() >= MAX_DEFERRED;
        let job = self.job.clone();
        self.running.spawn(async move {
            let outcome = match is_unlisted {
                true => Box::pin(remove_if_absent(&job, &mut pair)).await?,
                false => job.import_key(&mut pair).await?,
            };
            Ok((pair, outcome))
        });
        Ok(())
    }

    /// Waits until no task works on a key or on one of its directories. The history of `a` may end before `a/b` needs its place.
    async fn wait_for(&mut self, key: &str) -> Result<(), ImportError> {
        while key.match_indices('/').map(|(end, _)| &key[..end]).chain([key]).any(|other| self.keys.contains(other)) {
            self.join_next().await?;
        }
        Ok(())
    }

    async fn join_next(&mut self) -> Result<(), ImportError> {
        let Some(joined) = self.running.join_next().await else { return Ok(()) };
        let (pair, outcome) = joined.expect("the task for a key does not panic")?;
        self.keys.remove(&pair.key);
        if outcome == KeyOutcome::Deferred {
            self.deferred.push(pair);
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<(), ImportError> {
        while !self.running.is_empty() {
            self.join_next().await?;
        }
        for mut pair in self.deferred {
            pair.is_last_try = true;
            self.job.reload(&mut pair).await?;
            self.job.import_key(&mut pair).await?;
        }
        Ok(())
    }
}

/// Removes the copies of a key only if the source confirms that it is gone. It may be hidden, or be listed later.
async fn remove_if_absent(job: &BucketJob, pair: &mut KeyPair) -> Result<KeyOutcome, ImportError> {
    match with_retries(|| async { Ok(job.original(&pair.key, None).history(job.is_versioned).await?) }).await {
        Ok(originals) if originals.is_empty() => job.import_key(pair).await,
        Ok(_) => Ok(KeyOutcome::Done),
        Err(error) => job.report_error(&pair.key, None, error).map(|()| KeyOutcome::Stuck),
    }
}
