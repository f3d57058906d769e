//! Replaces one object of a bucket with object lock, and checks that its held versions can be read and cannot be deleted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use client::objects::{ListKeys, ObjectLock, PutOptions, Versioning};
use client::{Client, Error};
use integration_tests::thrasher::ThrasherRng;
use integration_tests::{Pattern, TestCluster};
use types::{Code, VersionId};

use crate::keys::SHARED_KEYS;
use crate::notifications::NotificationCheck;
use crate::worker::path;
use crate::world::ThrasherState;

const BUCKET: &str = "versions";
const DIRECTORY: &str = "/versions";
const KEY: &[u8] = b"object";
/// The maximum length of a version, which covers both inline content and blocks.
const MAX_LENGTH: u64 = 64 << 10;
const KEPT: usize = 4;
/// The interval between versions, which leaves most of the CPU to the workers.
const INTERVAL: Duration = Duration::from_secs(3);

pub(crate) struct VersionWriter {
    client: Client,
    run_state: Arc<ThrasherState>,
    rng: ThrasherRng,
    /// The acknowledged versions that have a legal hold, oldest first.
    held: VecDeque<(VersionId, Vec<u8>)>,
    notifications: NotificationCheck,
}

impl VersionWriter {
    pub(crate) async fn new(
        cluster: &TestCluster,
        client: Client,
        run_state: Arc<ThrasherState>,
        rng: ThrasherRng,
    ) -> Result<Self> {
        client.objects().create_bucket(BUCKET, &path(DIRECTORY), 0o755).await?;
        client.set_directory_key(path(DIRECTORY), Some(SHARED_KEYS[0])).await?;
        client.objects().set_versioning(BUCKET, Versioning::Enabled).await?;
        client.objects().set_versioning(BUCKET, Versioning::Locking { default: None }).await?;
        let notifications = NotificationCheck::start(cluster, BUCKET).await?;
        Ok(Self { client, run_state, rng, held: VecDeque::new(), notifications })
    }

    pub(crate) async fn run(mut self) -> Self {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !self.run_state.is_over() {
            self.notifications.inject_faults(&mut self.rng);
            let result = self.replace_and_check().await;
            self.run_state.count_and_log("version", &result);
            ticks.tick().await;
        }
        self.notifications.end_faults();
        self
    }

    /// Checks the held versions in the healed cluster, and removes the bucket, which the ledger does not know.
    pub(crate) async fn finish(mut self) -> Result<()> {
        self.check_held().await?;
        let objects = self.client.objects();
        let all = ListKeys { prefix: Vec::new(), delimiter: Vec::new(), after: Vec::new(), max: 1000 };
        // A request that has failed may have left a version.
        for version in objects.list_versions(BUCKET, all, None).await?.items.iter().filter_map(|item| item.version) {
            self.release_and_delete(version.id).await?;
        }
        objects.delete_bucket(BUCKET).await?;
        self.notifications.finish(&self.client).await?;
        Ok(self.client.close().await?)
    }

    async fn replace_and_check(&mut self) -> Result<(), Error> {
        let content = Pattern(self.rng.next()).bytes(0, self.rng.between(1, MAX_LENGTH) as usize);
        let mut writer = self.client.objects().writer(BUCKET, KEY, None).await?;
        writer.write(content.clone()).await?;
        let lock = ObjectLock { retention: None, legal_hold: Some(true) };
        let stored = writer.finish_version(PutOptions::default(), lock).await?;
        let version = stored.version.expect("the bucket has versioning").id;
        self.notifications.expect("ObjectCreated:Put", version);
        self.held.push_back((version, content.to_vec()));
        while self.held.len() > KEPT {
            let (oldest, _) = self.held.pop_front().expect("the queue is not empty");
            self.release_and_delete(oldest).await?;
        }
        self.check_held().await
    }

    async fn release_and_delete(&mut self, version: VersionId) -> Result<(), Error> {
        let objects = self.client.objects();
        objects.set_legal_hold((BUCKET, KEY), Some(version), false).await?;
        objects.delete_version((BUCKET, KEY), version, None, false).await?;
        self.notifications.expect("ObjectRemoved:Delete", version);
        Ok(())
    }

    async fn check_held(&self) -> Result<(), Error> {
        if !self.held.is_empty() && self.client.delete(&path(DIRECTORY), true).await.is_ok() {
            self.run_state.record_violation("root has removed a directory with held versions");
        }
        for (version, content) in &self.held {
            if self.client.objects().delete_version((BUCKET, KEY), *version, None, true).await.is_ok() {
                self.run_state.record_violation(format!("root has deleted the held version {version}"));
            }
            if self.read(*version).await?.as_ref() != Some(content) {
                self.run_state.record_violation(format!("the held version {version} is missing or has changed"));
            }
        }
        Ok(())
    }

    async fn read(&self, version: VersionId) -> Result<Option<Vec<u8>>, Error> {
        let reader = match self.client.objects().open_version(BUCKET, KEY, Some(version), false).await {
            Err(error) if error.code() == Code::NotFound => None,
            opened => opened?.value,
        };
        let (Some(mut reader), mut content) = (reader, Vec::new()) else { return Ok(None) };
        while let Some(chunk) = reader.next_chunk().await? {
            content.extend_from_slice(&chunk);
        }
        Ok(Some(content))
    }
}
