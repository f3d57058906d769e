//! The operator's requests for encryption keys.

mod erasure;
mod messages;
mod preparation;
mod uses;
mod wrapping;

use std::sync::Arc;
use std::time::Duration;

use namespace::command::{SetKeyAlias, SetKeyChoosers, SetKeyState};
use namespace::named_key::{self, KeyChoosers, NamedKeyRow};
use namespace::query;
use proto::v1;
use tokio::sync::SemaphorePermit;
use tonic::{Request, Status};
use tracing::{info, warn};

use self::messages::KeyChange;
pub(super) use self::preparation::prepare;
pub(super) use self::uses::{KeyUseBatches, count_uses, list_uses};
use super::classes::invalid;
use super::peer::RpcPeer;
use super::streaming::query_status;
use super::{ServiceContext, jobs};

/// The key of objects that request encryption without naming a key.
const DEFAULT_KEY: &str = "s3";
/// The shortest and the longest pause between attempts to create it.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// Creates the default key, and refreshes the keyring until the namenode stops.
pub(super) async fn run(service: Arc<ServiceContext>) {
    let refresh = service.keyring.keep_refreshing();
    let tasks = futures::future::join3(refresh, service.keyring.keep_renewing(), create_default_key(&service));
    service.lifetime.stop.run_until_cancelled(tasks).await;
}

async fn create_default_key(service: &ServiceContext) {
    let keyring = &service.keyring;
    let mut pause = MIN_PAUSE;
    while keyring.master_keys().current().is_ok() && keyring.table().find(DEFAULT_KEY).is_none() {
        let mut problem = None;
        if require_keys(service).and_then(|()| require_writable(service)).is_ok() {
            let choosers = KeyChoosers { everyone: true, ..KeyChoosers::default() };
            let Err(status) = wrapping::create(service, DEFAULT_KEY, choosers, 0).await else {
                info!(name = DEFAULT_KEY, "encryption key created");
                break;
            };
            problem = Some(format!("cannot create the encryption key {DEFAULT_KEY}: {}", status.message()));
            pause = MAX_PAUSE.min(pause * 2);
        }
        if keyring.set_default_key_problem(problem.as_deref())
            && let Some(problem) = problem
        {
            warn!("{problem}");
        }
        tokio::time::sleep(pause).await;
    }
    keyring.set_default_key_problem(None);
}

pub(super) fn list(service: &ServiceContext) -> v1::ListNamedKeysReply {
    let table = service.keyring.table();
    v1::ListNamedKeysReply { keys: table.keys.values().map(|row| messages::named_key(row, &table)).collect() }
}

pub(super) async fn change(
    service: &Arc<ServiceContext>,
    request: Request<v1::ChangeNamedKeyRequest>,
) -> Result<v1::ChangeNamedKeyReply, Status> {
    let from = RpcPeer::source_of(&request);
    let v1::ChangeNamedKeyRequest { name, by, token, change } = request.into_inner();
    let by = jobs::operator_name(by)?;
    named_key::check_name(&name).map_err(invalid)?;
    let change = KeyChange::decode(change)?;
    let (operation, subject) = change.describe(&name);
    let result = apply_change(service, &name, change, token).await;
    let absent_members = service.audit_operator(from, by.clone(), operation, subject, result).await?;
    info!(operation, name, by, "encryption key changed");
    let table = service.keyring.table();
    Ok(v1::ChangeNamedKeyReply { key: table.find(&name).map(|row| messages::named_key(row, &table)), absent_members })
}

/// Returns the members that were down, if the change adds a version.
async fn apply_change(
    service: &Arc<ServiceContext>,
    name: &str,
    change: KeyChange,
    token: u64,
) -> Result<Vec<u64>, Status> {
    require_keys(service)?;
    let command = match change {
        KeyChange::Create(choosers) => return wrapping::create(service, name, choosers, token).await,
        KeyChange::Rotate => return wrapping::rotate(service, name, token).await,
        KeyChange::Destroy { if_unused } => {
            return erasure::destroy(service, name, if_unused).await.map(|()| Vec::new());
        }
        KeyChange::Retire { below, force } => {
            return erasure::retire(service, name, below, force).await.map(|()| Vec::new());
        }
        KeyChange::Alias { alias, removes } => {
            require_writable(service)?;
            if service.state.progress.level.get() < named_key::LIFECYCLE_SINCE {
                return Err(conflict("aliases need cluster level 5; see ashlar admin upgrade"));
            }
            SetKeyAlias { key: find(service, name)?.id, alias, removes }.into()
        }
        // These wait neither for the key service nor for the end of safe mode.
        KeyChange::State(state) => SetKeyState { key: find(service, name)?.id, state, revision: None }.into(),
        KeyChange::Allow(choosers) => SetKeyChoosers { key: find(service, name)?.id, choosers }.into(),
    };
    jobs::submit(service, command).await.map(|_| Vec::new())
}

pub(super) async fn rewrap(
    service: &ServiceContext,
    request: Request<v1::RewrapKeysRequest>,
) -> Result<v1::RewrapKeysReply, Status> {
    let from = RpcPeer::source_of(&request);
    let by = jobs::operator_name(request.into_inner().by)?;
    let result = wrapping::rewrap(service).await;
    let subject = service.keyring.master_keys().current().unwrap_or_default().to_owned();
    service.audit_operator(from, by, "RewrapEncryptionKeys", subject, result).await
}

pub(super) async fn reload(
    service: &ServiceContext,
    request: Request<v1::ReloadKeysRequest>,
) -> Result<v1::ReloadKeysReply, Status> {
    let from = RpcPeer::source_of(&request);
    let by = jobs::operator_name(request.into_inner().by)?;
    let result = service.keyring.reload().await.map_err(conflict);
    service.keyring.check_devices(&service.member.config.settings.member.dir);
    let subject = result.clone().unwrap_or_default();
    let master_key = service.audit_operator(from, by, "ReloadMasterKeys", subject, result).await?;
    info!(master_key, "master keys reloaded");
    Ok(v1::ReloadKeysReply { master_key })
}

/// Returns the state of this member's keys. A leader also finds out whether a directory sets one that it lacks.
pub(super) async fn status(service: &Arc<ServiceContext>) -> Result<v1::KeyringStatus, Status> {
    let status = service.keyring.status();
    if status.unavailable_keys.is_empty() || !service.state.raft.leadership().serving {
        return Ok(status);
    }
    let table = service.keyring.table();
    let keys: Vec<_> = status.unavailable_keys.iter().filter_map(|name| table.find(name)).map(|row| row.id).collect();
    let store = Arc::clone(&service.state.store);
    let scan = tokio::task::spawn_blocking(move || query::is_any_key_set(&store.state().snapshot(), &keys)).await;
    let lacks_key_of_directory = scan.map_err(|error| Status::internal(error.to_string()))?.map_err(query_status)?;
    Ok(v1::KeyringStatus { lacks_key_of_directory, ..status })
}

/// Fails unless this member leads a cluster whose level includes encryption.
fn require_keys(service: &ServiceContext) -> Result<(), Status> {
    // The client repeats an aborted request at the new leader.
    service.require_leader().map_err(|status| Status::aborted(status.message()))?;
    if service.state.progress.level.get() < named_key::SINCE {
        return Err(conflict("encryption needs cluster level 4; see ashlar admin upgrade"));
    }
    Ok(())
}

fn require_writable(service: &ServiceContext) -> Result<(), Status> {
    if service.member.settings.is_safe_mode() { Err(conflict(proto::SAFE_MODE)) } else { Ok(()) }
}

/// Waits until no other request adds, rewraps or removes versions.
async fn begin_change(service: &ServiceContext) -> Result<SemaphorePermit<'_>, Status> {
    let permit = service.keyring.changes.acquire().await.expect("the semaphore is never closed");
    require_keys(service)?;
    require_writable(service)?;
    Ok(permit)
}

fn find(service: &ServiceContext, name: &str) -> Result<NamedKeyRow, Status> {
    named_key::check_name(name).map_err(invalid)?;
    match service.keyring.table().find(name) {
        Some(row) if row.name == name => Ok(row.clone()),
        // An operator who destroys an old name must not lose the key that has taken it over.
        Some(row) => Err(conflict(format!("{name} is an alias; use the name of its key, {}", row.name))),
        None => Err(Status::not_found(format!("unknown encryption key {name}; see ashlar admin encryption ls"))),
    }
}

fn conflict(error: impl std::fmt::Display) -> Status {
    Status::failed_precondition(error.to_string())
}
