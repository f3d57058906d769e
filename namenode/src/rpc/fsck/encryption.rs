//! Streams the findings about the encryption of files.

use std::time::Instant;

use namespace::command::PathRef;
use namespace::file_encryption::{EncryptionCheck, EncryptionDefect};
use namespace::fsck::FsckProgress;
use namespace::query::{VersionedKey, WalkedFile};
use namespace::view::View;
use proto::v1::{self, EncryptionProblem};
use tonic::Status;

use super::{BatchSender, ServiceContext, batch};
use crate::rpc::streaming::{PROGRESS_INTERVAL, query_status, require_leader, send};

const VERSIONS_PER_BATCH: usize = 1000;

pub(super) fn check(
    service: &ServiceContext,
    state: &dyn View,
    place: &PathRef,
    reports_other_keys: bool,
    batches: &BatchSender,
) -> Result<(), Status> {
    let Some(mut check) = EncryptionCheck::new(state, place).map_err(query_status)? else { return Ok(()) };
    let mut last_sent = Instant::now();
    while !check.is_done() {
        let mut defects = check.step(state, &*service.keyring).map_err(query_status)?;
        // A client of 0.4.0 fails on a problem that it does not know.
        defects.retain(|(_, defect)| reports_other_keys || !matches!(defect, EncryptionDefect::OtherKey(_)));
        if !defects.is_empty() || last_sent.elapsed() >= PROGRESS_INTERVAL {
            let encryption = defects.into_iter().map(defect_to_wire).collect();
            send(service, batches, v1::FsckBatch { encryption, ..batch(Vec::new(), FsckProgress::default(), false) })?;
            last_sent = Instant::now();
        }
        require_leader(service)?;
    }
    let counts: Vec<_> = check.into_files_by_version().into_iter().collect();
    counts.chunks(VERSIONS_PER_BATCH).try_for_each(|counts| {
        let encode = |&(VersionedKey { key, version }, files)| v1::FsckKeyVersion {
            encryption_key: service.keyring.name(key).unwrap_or_default(),
            version,
            files,
        };
        let key_versions = counts.iter().map(encode).collect();
        send(service, batches, v1::FsckBatch { key_versions, ..batch(Vec::new(), FsckProgress::default(), false) })
    })
}

fn defect_to_wire((file, defect): (WalkedFile, EncryptionDefect)) -> v1::FsckEncryption {
    let (problem, encryption_key) = match defect {
        EncryptionDefect::Plaintext(key) => (EncryptionProblem::Plaintext, key),
        EncryptionDefect::OtherKey(key) => (EncryptionProblem::OtherKey, key),
        EncryptionDefect::KeyDisabled(key) => (EncryptionProblem::KeyDisabled, key),
        EncryptionDefect::KeyDestroyed(key) => (EncryptionProblem::KeyDestroyed, key),
        EncryptionDefect::KeyUnavailable(key) => (EncryptionProblem::KeyUnavailable, key),
    };
    v1::FsckEncryption { path: file.path, inode: file.inode.get(), encryption_key, problem: problem.into() }
}
