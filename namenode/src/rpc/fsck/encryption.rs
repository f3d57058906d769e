//! Streams the findings about the encryption of files.

use std::time::Instant;

use namespace::command::PathRef;
use namespace::file_encryption::{EncryptionCheck, EncryptionDefect};
use namespace::fsck::FsckProgress;
use namespace::query::WalkedFile;
use namespace::view::View;
use proto::v1::{self, EncryptionProblem};
use tonic::Status;

use super::{BatchSender, ServiceContext, batch};
use crate::rpc::streaming::{PROGRESS_INTERVAL, query_status, require_leader, send};

pub(super) fn check(
    service: &ServiceContext,
    state: &dyn View,
    place: &PathRef,
    batches: &BatchSender,
) -> Result<(), Status> {
    let Some(mut check) = EncryptionCheck::new(state, place).map_err(query_status)? else { return Ok(()) };
    let mut last_sent = Instant::now();
    while !check.is_done() {
        let defects = check.step(state, &*service.keyring).map_err(query_status)?;
        if !defects.is_empty() || last_sent.elapsed() >= PROGRESS_INTERVAL {
            let encryption = defects.into_iter().map(defect_to_wire).collect();
            send(service, batches, v1::FsckBatch { encryption, ..batch(Vec::new(), FsckProgress::default(), false) })?;
            last_sent = Instant::now();
        }
        require_leader(service)?;
    }
    Ok(())
}

fn defect_to_wire((file, defect): (WalkedFile, EncryptionDefect)) -> v1::FsckEncryption {
    let (problem, encryption_key) = match defect {
        EncryptionDefect::Plaintext(key) => (EncryptionProblem::Plaintext, key),
        EncryptionDefect::KeyDisabled(key) => (EncryptionProblem::KeyDisabled, key),
        EncryptionDefect::KeyDestroyed(key) => (EncryptionProblem::KeyDestroyed, key),
        EncryptionDefect::KeyUnavailable(key) => (EncryptionProblem::KeyUnavailable, key),
    };
    v1::FsckEncryption { path: file.path, inode: file.inode.get(), encryption_key, problem: problem.into() }
}
