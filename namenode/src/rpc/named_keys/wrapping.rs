//! The changes that need the master key. They report the members that were down.

use std::collections::BTreeSet;

use encryption::{KEY_LENGTH, KeyId, KeySecret, SecretSource as _};
use master_keys::MAX_BATCH;
use namespace::NamedKeyError;
use namespace::command::{Command, CreateNamedKey, RewrapKeys, RotateNamedKey};
use namespace::named_key::{KeyChoosers, KeyVersionId, WrappedSecret};
use proto::v1;
use tonic::Status;

use super::preparation::prepare_all;
use super::{begin_change, conflict, find, require_keys};
use crate::rpc::{ServiceContext, jobs};

pub(super) async fn create(
    service: &ServiceContext,
    name: &str,
    choosers: KeyChoosers,
    token: u64,
) -> Result<Vec<u64>, Status> {
    let _permit = begin_change(service).await?;
    let table = service.keyring.table();
    let name = name.to_owned();
    match table.find(&name).filter(|row| !row.gives_up_name(service.state.progress.level.get())) {
        Some(row) if is_retry(service, row.id, token) => Ok(Vec::new()),
        Some(row) => Err(conflict(row.conflict_with(&name))),
        None => {
            let key = KeyId::new(table.keys.len() as u32 + 1);
            add_version(service, (key, 1), |wrapped| CreateNamedKey { key, name, choosers, wrapped, token }.into())
                .await
        }
    }
}

pub(super) async fn rotate(service: &ServiceContext, name: &str, token: u64) -> Result<Vec<u64>, Status> {
    let _permit = begin_change(service).await?;
    let row = find(service, name)?;
    let key = row.id;
    if is_retry(service, key, token) {
        return Ok(Vec::new());
    }
    let version = row.active_version.ok_or_else(|| conflict(NamedKeyError::Destroyed { name: row.name }))? + 1;
    add_version(service, (key, version), |wrapped| RotateNamedKey { key, version, wrapped, token }.into()).await
}

fn is_retry(service: &ServiceContext, key: KeyId, token: u64) -> bool {
    token != 0 && service.keyring.table().versions_of(key).any(|(_, row)| row.token == token)
}

/// Generates a secret, and proposes the command that stores it.
async fn add_version(
    service: &ServiceContext,
    id: KeyVersionId,
    command: impl FnOnce(WrappedSecret) -> Command,
) -> Result<Vec<u64>, Status> {
    require_available(service)?;
    let mut secret = [0; KEY_LENGTH];
    getrandom::fill(&mut secret).map_err(|error| Status::internal(format!("no source of randomness: {error}")))?;
    let mut versions = service.keyring.wrap(&[(id, KeySecret::from_bytes(secret))]).await.map_err(conflict)?;
    let absent_members = prepare_all(service, &versions).await;
    require_keys(service)?;
    let absent_members = absent_members?;
    let (_, wrapped) = versions.pop().expect("one secret was wrapped");
    jobs::submit(service, command(wrapped)).await?;
    Ok(absent_members)
}

/// Wraps all versions with the current master key. If it is interrupted, some keep their previous one.
pub(super) async fn rewrap(service: &ServiceContext) -> Result<v1::RewrapKeysReply, Status> {
    let _permit = begin_change(service).await?;
    require_available(service)?;
    let keyring = &service.keyring;
    let master_key = keyring.master_keys().current().map_err(conflict)?.to_owned();
    let mut secrets = Vec::new();
    let mut skipped_key = None;
    for &(key, version) in keyring.table().versions.keys() {
        match keyring.secret(key, version) {
            Some(secret) => secrets.push(((key, version), secret)),
            None => skipped_key = keyring.name(key),
        }
    }
    let mut absent_members = BTreeSet::new();
    for batch in secrets.chunks(MAX_BATCH) {
        let versions = keyring.wrap(batch).await.map_err(conflict)?;
        absent_members.extend(prepare_all(service, &versions).await?);
        require_keys(service)?;
        jobs::submit(service, RewrapKeys { versions }.into()).await?;
    }
    if let Some(name) = skipped_key {
        let remedy = "add its master key to previous in [namenode.encryption], or destroy it";
        return Err(conflict(format!("only the available keys are rewrapped, and {name} is unavailable; {remedy}")));
    }
    Ok(v1::RewrapKeysReply {
        master_key,
        versions: secrets.len() as u64,
        absent_members: absent_members.into_iter().collect(),
    })
}

/// Fails while an enabled key is unavailable. The master key may be a wrong one, which the operator is about to discard.
fn require_available(service: &ServiceContext) -> Result<(), Status> {
    let status = service.keyring.status();
    match status.unavailable_keys.first() {
        Some(name) => Err(conflict(format!(
            "the encryption key {name} is unavailable: {}; repair that first, or disable the key",
            status.unavailable_reason
        ))),
        None => Ok(()),
    }
}
