//! Counts the content under a key, and destroys the key unless object lock retains some of it.

use std::sync::Arc;

use encryption::KeyId;
use namespace::NamedKeyError;
use namespace::command::SetKeyState;
use namespace::named_key::{NamedKeyRow, NamedKeyState};
use namespace::query::{self, KeyUses};
use proto::v1;
use tonic::Status;
use types::count;

use super::{begin_change, conflict, find, require_keys};
use crate::rpc::{ServiceContext, jobs};

pub(in crate::rpc) async fn count_uses(
    service: &Arc<ServiceContext>,
    name: &str,
) -> Result<v1::CountKeyUsesReply, Status> {
    let (uses, _) = scan_uses(service, find(service, name)?.id).await?;
    let KeyUses { files, blocks, bytes, directories, uploads, locked_versions } = uses;
    Ok(v1::CountKeyUsesReply { files, blocks, bytes, directories, uploads, locked_versions })
}

/// Returns the uses of a key, and its revision in the same state.
async fn scan_uses(service: &Arc<ServiceContext>, key: KeyId) -> Result<(KeyUses, u64), Status> {
    let permit = service.lifetime.checks.clone().try_acquire_owned();
    let permit =
        permit.map_err(|_| Status::resource_exhausted("another check is in progress; wait for it to finish"))?;
    let scan = move |service: &ServiceContext| {
        let _permit = permit;
        let state = service.state.store.state();
        let snapshot = state.snapshot();
        let revision = NamedKeyRow::load(&snapshot, key)?.revision();
        query::key_uses(&snapshot, key, service.now()).map(|uses| (uses, revision))
    };
    service.read(scan).await
}

pub(super) async fn destroy(service: &Arc<ServiceContext>, name: &str) -> Result<(), Status> {
    let _permit = begin_change(service).await?;
    let row = find(service, name)?;
    match row.state {
        NamedKeyState::Enabled => return Err(conflict(NamedKeyError::NotDisabled { name: row.name })),
        NamedKeyState::Disabled => {}
        // The request may be a retry.
        NamedKeyState::Destroyed => return Ok(()),
    }
    let (KeyUses { locked_versions, .. }, revision) = scan_uses(service, row.id).await?;
    if locked_versions > 0 {
        let versions = count(locked_versions, "version", "versions");
        return Err(conflict(format!("object lock retains {versions} under the encryption key {name}")));
    }
    require_keys(service)?;
    let destruction = SetKeyState { key: row.id, state: NamedKeyState::Destroyed, revision: Some(revision) };
    jobs::submit(service, destruction.into()).await.map(drop)
}
