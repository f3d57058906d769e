//! The changes that delete secrets. Each scans for the content that it would erase, and spares what object lock retains.

use std::sync::Arc;

use namespace::NamedKeyError;
use namespace::command::{RetireKeyVersions, SetKeyState};
use namespace::named_key::{LIFECYCLE_SINCE, NamedKeyState};
use namespace::query::KeyUse;
use tonic::Status;
use types::count;

use super::uses::{self, UseCounts};
use super::{begin_change, conflict, find, require_keys};
use crate::rpc::{ServiceContext, jobs};

pub(super) async fn destroy(service: &Arc<ServiceContext>, name: &str, if_unused: bool) -> Result<(), Status> {
    let _permit = begin_change(service).await?;
    let row = find(service, name)?;
    match row.state {
        NamedKeyState::Enabled => return Err(conflict(NamedKeyError::NotDisabled { name: row.name })),
        NamedKeyState::Disabled => {}
        // The request may be a retry.
        NamedKeyState::Destroyed => return Ok(()),
    }
    let UseCounts { totals, selected, revision, .. } =
        uses::count(service, row.id, |found| found.kind.is_live()).await?;
    check_unlocked(name, totals.locked_versions)?;
    check_unused(name, if if_unused { selected } else { 0 })?;
    require_keys(service)?;
    let destruction = SetKeyState { key: row.id, state: NamedKeyState::Destroyed, revision: Some(revision) };
    jobs::submit(service, destruction.into()).await.map(drop)
}

pub(super) async fn retire(service: &Arc<ServiceContext>, name: &str, below: u32, force: bool) -> Result<(), Status> {
    let _permit = begin_change(service).await?;
    if service.state.progress.level.get() < LIFECYCLE_SINCE {
        return Err(conflict("retiring versions needs cluster level 5; see ashlar admin upgrade"));
    }
    let row = find(service, name)?;
    let newest = row.active_version.ok_or_else(|| conflict(NamedKeyError::Destroyed { name: row.name }))?;
    if below > newest {
        let remedy = format!("add another first: ashlar admin encryption rotate {name}");
        return Err(conflict(format!("version {newest} encrypts new content, and cannot be retired; {remedy}")));
    }
    if below <= row.first_version.unwrap_or(1) {
        return Ok(());
    }
    let closing = RetireKeyVersions { key: row.id, below, deletes: false, revision: None };
    jobs::submit(service, closing.clone().into()).await?;
    let is_erased = move |found: &KeyUse| found.versions.first().is_some_and(|version| *version < below);
    let UseCounts { selected, locked, revision, .. } = uses::count(service, row.id, is_erased).await?;
    check_unlocked(name, locked)?;
    check_unused(name, if force { 0 } else { selected })?;
    require_keys(service)?;
    // Without a use, no lock can come to retain one.
    let revision = (selected > 0).then_some(revision);
    jobs::submit(service, RetireKeyVersions { deletes: true, revision, ..closing }.into()).await.map(drop)
}

fn check_unlocked(name: &str, locked: u64) -> Result<(), Status> {
    match locked {
        0 => Ok(()),
        _ => Err(conflict(format!(
            "object lock retains {} under the encryption key {name}",
            count(locked, "version", "versions")
        ))),
    }
}

fn check_unused(name: &str, uses: u64) -> Result<(), Status> {
    match uses {
        0 => Ok(()),
        _ => Err(conflict(format!(
            "this would erase {}; see ashlar admin encryption uses {name}",
            count(uses, "use", "uses")
        ))),
    }
}
