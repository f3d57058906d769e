//! Counts the content under a key, and destroys the key unless object lock retains some of it.

use std::sync::Arc;

use namespace::NamedKeyError;
use namespace::command::SetKeyState;
use namespace::named_key::NamedKeyState;
use namespace::query::{self, KeyUses};
use proto::v1;
use tonic::Status;
use types::count;

use super::{begin_change, conflict, find, require_keys};
use crate::clock::wall_clock;
use crate::rpc::{ServiceContext, jobs};

pub(in crate::rpc) async fn count_uses(
    service: &Arc<ServiceContext>,
    name: &str,
) -> Result<v1::CountKeyUsesReply, Status> {
    let key = find(service, name)?.id;
    let permit = service.lifetime.checks.clone().try_acquire_owned();
    let permit =
        permit.map_err(|_| Status::resource_exhausted("another check is in progress; wait for it to finish"))?;
    let scan = move |service: &ServiceContext| {
        let _permit = permit;
        query::key_uses(&service.state.store.state().snapshot(), key, wall_clock())
    };
    let KeyUses { files, blocks, bytes, directories, uploads, locked_versions } = service.read(scan).await?;
    Ok(v1::CountKeyUsesReply { files, blocks, bytes, directories, uploads, locked_versions })
}

pub(super) async fn destroy(service: &Arc<ServiceContext>, name: &str) -> Result<(), Status> {
    let _permit = begin_change(service).await?;
    let table = service.datanodes.keyring.table();
    let row = find(service, name)?;
    match row.state {
        NamedKeyState::Enabled => return Err(conflict(NamedKeyError::NotDisabled { name: row.name })),
        NamedKeyState::Disabled => {}
        // The request may be a retry.
        NamedKeyState::Destroyed => return Ok(()),
    }
    let locked_versions = count_uses(service, name).await?.locked_versions;
    if locked_versions > 0 {
        let versions = count(locked_versions, "version", "versions");
        return Err(conflict(format!("object lock retains {versions} under the encryption key {name}")));
    }
    // The key may have been enabled, used and disabled during the scan. Any change replaces a table that is still referenced.
    if !Arc::ptr_eq(&table, &service.datanodes.keyring.table()) {
        return Err(conflict(NamedKeyError::Outdated));
    }
    require_keys(service)?;
    jobs::submit(service, SetKeyState { key: row.id, state: NamedKeyState::Destroyed }.into()).await.map(drop)
}
