//! Sends one batch, and sets a record aside that the target keeps refusing.

use std::time::{Duration, Instant};

use client::{Client, CreateOptions, Error, InodeId, MkdirOptions, Name};
use event_targets::{EventRecord, RefusedRecord, TargetError};
use tracing::warn;

use super::targets::OpenTarget;
use super::window::PendingRecord;

/// The pauses between the three attempts after which a record counts as refused. They delay the records of its key.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_millis(500)];

pub(super) enum RequestOutcome {
    /// The target has acknowledged the records after this time.
    Acknowledged(Duration),
    /// The only record is in the directory for refused records.
    SetAside,
    /// The target objects to at least one of several records.
    Refused,
    Failed(String),
}

pub(super) struct DeliveryRequest {
    pub(super) client: Client,
    /// It has a directory only if this request may use it.
    pub(super) target: OpenTarget,
    /// The names of the target and of the bucket.
    pub(super) names: [String; 2],
    pub(super) batch: Vec<PendingRecord>,
}

impl DeliveryRequest {
    pub(super) async fn send(self) -> RequestOutcome {
        let records: Vec<EventRecord> = self.batch.iter().map(|pending| pending.record.clone()).collect();
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            let began = Instant::now();
            let Err(error) = self.target.sender.send(&records).await else {
                return RequestOutcome::Acknowledged(began.elapsed());
            };
            if error.is_refusal() && records.len() > 1 {
                return RequestOutcome::Refused;
            }
            let Some(directory) = self.target.refused_to.filter(|_| error.is_refusal()) else {
                return RequestOutcome::Failed(error.to_string());
            };
            match pauses.next() {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return self.set_aside(directory, &error).await,
            }
        }
    }

    async fn set_aside(&self, directory: InodeId, refusal: &TargetError) -> RequestOutcome {
        let PendingRecord { record, sequencer, .. } = &self.batch[0];
        let (file, content) = RefusedRecord::to_file(record, *sequencer, refusal.to_string());
        if let Err(error) = self.store(directory, &file, content).await {
            return RequestOutcome::Failed(format!(
                "{refusal}, and the directory for refused records is unusable: {error}"
            ));
        }
        let [target_name, bucket] = &self.names;
        warn!(bucket, target_name, file, %refusal, "a refused notification is set aside");
        RequestOutcome::SetAside
    }

    async fn store(&self, mut directory: InodeId, file: &str, content: Vec<u8>) -> Result<(), Error> {
        let name = |text: &str| Name::new(text.as_bytes()).expect("targets, buckets and hashes have valid names");
        for part in &self.names {
            let options = MkdirOptions { parents: true, mode: 0o700, ..MkdirOptions::default() };
            directory = self.client.mkdir((directory, name(part)), options).await?.inode;
        }
        let options = CreateOptions { overwrite: true, mode: 0o600, ..CreateOptions::default() };
        self.client.put((directory, name(file)), content.into(), options).await.map(drop)
    }
}
