//! A backup of the metadata.

use std::time::Duration;

use proto::v1;
use tonic::Streaming;
use types::Code;

use crate::admin::{Admin, fault_from_status};
use crate::model::error::{Error, Fault};

/// The timeout of each chunk. It is long because the leader reads its whole state before it sends the first byte.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(600);

/// The stream of a metadata backup, created by [`Admin::backup`].
#[derive(Debug)]
pub struct Backup(Streaming<v1::BackupChunk>, NeededMasterKeys);

#[derive(Debug, Default)]
struct NeededMasterKeys {
    names: Vec<String>,
    versions: Vec<String>,
}

impl Admin {
    /// Starts a backup of all metadata, from which `ashlar restore` can rebuild a cluster.
    ///
    /// The backup reflects a single point in time, no earlier than this call.
    pub async fn backup(&self) -> Result<Backup, Error> {
        let request = v1::BackupRequest { by: self.operator().to_owned(), any_member: false };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.backup(request).await }
        });
        reply.await.map(Backup::new).map_err(backup_error)
    }

    /// Starts a backup from the namenode that has applied the most log entries.
    ///
    /// This is for a cluster that has permanently lost the majority of its namenodes. The most recent changes may be
    /// missing.
    pub async fn backup_without_leader(&self) -> Result<Backup, Error> {
        let running = self.status().await.into_iter().filter_map(|(address, status)| Some((address, status.ok()?)));
        let Some((address, _)) = running.max_by_key(|(_, status)| status.applied) else {
            return Err(backup_error(Fault::refused(Code::Io, "no namenode answers")));
        };
        let request = v1::BackupRequest { by: self.operator().to_owned(), any_member: true };
        let reply = self.call_member(&address, |mut member| async move { member.backup(request).await });
        reply.await.map(Backup::new).map_err(backup_error)
    }
}

impl Backup {
    fn new(reply: tonic::Response<Streaming<v1::BackupChunk>>) -> Self {
        Self(reply.into_inner(), NeededMasterKeys::default())
    }

    /// Returns the names of the master keys that a restored cluster needs for encrypted content. They arrive with the first bytes.
    pub fn master_keys(&self) -> &[String] {
        &self.1.names
    }

    /// Returns [`Self::master_keys`], with `@vN` for each version of a transit key. Namenodes of 0.4.0 report no version.
    pub fn master_key_versions(&self) -> &[String] {
        if self.1.versions.is_empty() { &self.1.names } else { &self.1.versions }
    }

    /// Returns the next bytes of the backup file, or `None` at its end. They are empty while a large state is still being verified.
    ///
    /// # Errors
    ///
    /// Returns [`Code::Io`] or [`Code::TimedOut`] if the namenode fails or stops. The data received so far is
    /// incomplete.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let chunk = match tokio::time::timeout(CHUNK_TIMEOUT, self.0.message()).await {
            Ok(chunk) => chunk.map_err(|status| fault_from_status(&status)),
            Err(_) => Err(Fault::NoAnswer {
                after: CHUNK_TIMEOUT,
                reason: "the namenode stopped sending the backup".to_owned(),
            }),
        };
        let Some(chunk) = chunk.map_err(backup_error)? else { return Ok(None) };
        self.1.names.extend(chunk.master_keys);
        self.1.versions.extend(chunk.master_key_versions);
        Ok(Some(chunk.data))
    }
}

fn backup_error(fault: Fault) -> Error {
    Error::new("back up", "the metadata", fault)
}
