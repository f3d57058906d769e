//! A backup of the metadata.

use std::time::Duration;

use proto::v1;
use tonic::Streaming;
use types::Code;

use crate::admin::{Admin, failed};
use crate::model::error::{Error, Fault};

/// The leader reads its whole state before it sends the first byte.
const SILENCE: Duration = Duration::from_secs(600);

/// A backup that is being received; see [`Admin::backup`].
#[derive(Debug)]
pub struct Backup(Streaming<v1::BackupChunk>);

impl Admin {
    /// All metadata as of one moment, which is not before this call: what `ashlar restore` makes a cluster from.
    pub async fn backup(&self) -> Result<Backup, Error> {
        let request = v1::BackupRequest { by: self.by().to_owned(), any_member: false };
        let answer = self.ask_leader(|mut leader| {
            let request = request.clone();
            async move { leader.backup(request).await }
        });
        answer.await.map(|stream| Backup(stream.into_inner())).map_err(error)
    }

    /// All metadata of the namenode that has most of the log, for a cluster that has lost the majority of its namenodes for good. The
    /// changes of the last moments may be missing.
    pub async fn backup_without_leader(&self) -> Result<Backup, Error> {
        let running = self.status().await.into_iter().filter_map(|(address, status)| Some((address, status.ok()?)));
        let Some((address, _)) = running.max_by_key(|(_, status)| status.applied) else {
            return Err(error(Fault::Refused { code: Code::Io, message: "no namenode answers".to_owned() }));
        };
        let request = v1::BackupRequest { by: self.by().to_owned(), any_member: true };
        let asked = self.ask_one(&address, |mut member| async move { member.backup(request).await });
        asked.await.map(|stream| Backup(stream.into_inner())).map_err(error)
    }
}

impl Backup {
    /// The next bytes of the file; nothing at its end.
    ///
    /// # Errors
    /// The leader is gone or stops: what was received is not complete.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let chunk = match tokio::time::timeout(SILENCE, self.0.message()).await {
            Ok(chunk) => chunk.map_err(|status| failed(&status)),
            Err(_) => Err(Fault::NoAnswer { after: SILENCE, reason: "the namenode is silent".to_owned() }),
        };
        chunk.map(|chunk| chunk.map(|chunk| chunk.data)).map_err(error)
    }
}

fn error(fault: Fault) -> Error {
    Error::new("back up", "the metadata", fault)
}
