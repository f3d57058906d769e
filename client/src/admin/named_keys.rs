//! Manages encryption keys. All requests need the superuser, and all changes cluster level 4.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use proto::v1;
use proto::v1::change_named_key_request::{Alias, Change, DestroyIfUnused, Retire, Rotate};
use types::{Code, NodeId, Timestamp};

use crate::admin::{Admin, LEADER_TIMEOUT, fault_from_status, with_timeout};
use crate::boxed;
use crate::model::error::{Error, Fault, protocol_fault};

/// The timeout of a request that waits for the key service.
const WRAP_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout of a request that visits all keys or all files.
const SCAN_TIMEOUT: Duration = Duration::from_secs(3600);

/// The description of a named encryption key. Its secrets never leave the namenodes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EncryptionKey {
    /// The number by which the stored formats refer to the key.
    pub id: u32,
    /// The name. A destroyed key whose name was given to a new one is called `NAME~ID`.
    pub name: String,
    /// Its other names, which requests, policies and mirrors may use.
    pub aliases: Vec<String>,
    /// Whether the key is usable.
    pub state: EncryptionKeyState,
    /// The version for new content, from 1, or `None` if the key is destroyed.
    pub version: Option<u32>,
    /// The oldest version. It is 1 unless versions were retired.
    pub first_version: u32,
    /// The users who may choose the key.
    pub choosers: EncryptionKeyChoosers,
    /// The time of its creation.
    pub created: Timestamp,
    /// The names of the master keys that wrap its versions.
    pub master_keys: Vec<String>,
    /// The same names, with `@vN` for each version of a transit key. Namenodes of 0.4.0 report no version.
    pub master_key_versions: Vec<String>,
}

/// The state of an [`EncryptionKey`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum EncryptionKeyState {
    /// Its content can be read and written.
    Enabled,
    /// Its content is refused until the key is enabled.
    Disabled,
    /// Its content is permanently unreadable.
    Destroyed,
}

impl EncryptionKeyState {
    /// Returns the state as a lowercase word.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Enabled => "enabled",
            Self::Disabled => "disabled",
            Self::Destroyed => "destroyed",
        }
    }
}

/// The users besides the superuser who may choose a key for a file or a directory. Inheriting a key needs no right.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EncryptionKeyChoosers {
    /// Whether all users may.
    pub everyone: bool,
    /// The users who may.
    pub uids: Vec<u32>,
    /// The groups whose members may.
    pub gids: Vec<u32>,
}

/// An argument of [`Admin::change_encryption_key`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum EncryptionKeyChange {
    /// Creates the key. It is usable when the call returns.
    Create(EncryptionKeyChoosers),
    /// Adds a version for new content.
    Rotate,
    /// Replaces the users who may choose the key.
    Allow(EncryptionKeyChoosers),
    /// Refuses all access to its content.
    Disable,
    /// Reverts `Disable`.
    Enable,
    /// Deletes the secrets of a disabled key. It is refused while object lock retains content under the key.
    Destroy,
    /// Like `Destroy`, but refused while a [live](crate::EncryptionKeyUseKind::is_live) use remains.
    DestroyIfUnused,
    /// Deletes the secrets of old versions. It is refused while object lock retains content under one. Requires cluster level 5.
    Retire {
        /// The lowest version that stays.
        below: u32,
        /// Whether content under the deleted versions is erased. Otherwise any such content, even in a snapshot, is a refusal.
        force: bool,
    },
    /// Gives the key another name. Requires cluster level 5.
    AddAlias(String),
    /// Reverts `AddAlias`.
    RemoveAlias(String),
}

/// The result of [`Admin::change_encryption_key`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangedEncryptionKey {
    /// The key after the change.
    pub key: EncryptionKey,
    /// The namenodes that were down, and have not confirmed that they can unwrap a new version.
    pub absent_members: Vec<NodeId>,
}

/// The result of [`Admin::rewrap_encryption_keys`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RewrappedKeys {
    /// The name of the master key that wraps all keys.
    pub master_key: String,
    /// The number of versions of all keys.
    pub versions: u64,
    /// The namenodes that were down, and have not confirmed that they have this master key.
    pub absent_members: Vec<NodeId>,
}

/// The content under an encryption key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EncryptionKeyUses {
    /// The number of files.
    pub files: u64,
    /// The number of blocks.
    pub blocks: u64,
    /// The number of bytes, without redundancy.
    pub bytes: u64,
    /// The number of directories that set the key.
    pub directories: u64,
    /// The number of incomplete multipart uploads.
    pub uploads: u64,
    /// The number of versions that object lock retains.
    pub locked_versions: u64,
}

impl Admin {
    /// Returns all encryption keys, including destroyed ones, in the order of their creation.
    #[boxed]
    pub async fn encryption_keys(&self) -> Result<Vec<EncryptionKey>, Error> {
        let reply =
            self.call_leader(|mut leader| async move { leader.list_named_keys(v1::ListNamedKeysRequest {}).await });
        let keys: Result<Vec<_>, _> =
            reply.await.and_then(|reply| reply.into_inner().keys.into_iter().map(decode_key).collect());
        keys.map_err(|fault| Error::new("list", "the encryption keys", fault))
    }

    /// Creates or changes an encryption key.
    #[boxed]
    pub async fn change_encryption_key(
        &self,
        name: &str,
        change: EncryptionKeyChange,
    ) -> Result<ChangedEncryptionKey, Error> {
        let choosers = |EncryptionKeyChoosers { everyone, uids, gids }| v1::KeyChoosers { everyone, uids, gids };
        let state = |state: v1::NamedKeyState| Change::State(state.into());
        let (operation, change, timeout) = match change {
            EncryptionKeyChange::Create(users) => ("create", Change::Create(choosers(users)), WRAP_TIMEOUT),
            EncryptionKeyChange::Rotate => ("rotate", Change::Rotate(Rotate {}), WRAP_TIMEOUT),
            EncryptionKeyChange::Allow(users) => ("change", Change::Allow(choosers(users)), LEADER_TIMEOUT),
            EncryptionKeyChange::Disable => ("disable", state(v1::NamedKeyState::Disabled), LEADER_TIMEOUT),
            EncryptionKeyChange::Enable => ("enable", state(v1::NamedKeyState::Enabled), LEADER_TIMEOUT),
            EncryptionKeyChange::Destroy => ("destroy", state(v1::NamedKeyState::Destroyed), SCAN_TIMEOUT),
            EncryptionKeyChange::DestroyIfUnused => {
                ("destroy", Change::DestroyIfUnused(DestroyIfUnused {}), SCAN_TIMEOUT)
            }
            EncryptionKeyChange::Retire { below, force } => {
                ("retire versions of", Change::Retire(Retire { below, force }), SCAN_TIMEOUT)
            }
            EncryptionKeyChange::AddAlias(alias) => {
                ("change", Change::Alias(Alias { alias, removes: false }), LEADER_TIMEOUT)
            }
            EncryptionKeyChange::RemoveAlias(alias) => {
                ("change", Change::Alias(Alias { alias, removes: true }), LEADER_TIMEOUT)
            }
        };
        let token = RandomState::new().hash_one(SystemTime::now());
        let request = v1::ChangeNamedKeyRequest {
            name: name.to_owned(),
            by: self.operator().to_owned(),
            token,
            change: Some(change),
        };
        let reply = self.call_leader_within(timeout, |mut leader| {
            let request = request.clone();
            async move { leader.change_named_key(request).await }
        });
        let failed = |fault| Error::new(operation, format!("encryption key {name}"), fault);
        let v1::ChangeNamedKeyReply { key, absent_members } = reply.await.map_err(failed)?.into_inner();
        let key = decode_key(key.unwrap_or_default()).map_err(failed)?;
        Ok(ChangedEncryptionKey { key, absent_members: absent_members.into_iter().map(NodeId::new).collect() })
    }

    /// Wraps all encryption keys with the leader's current master key. No content is rewritten.
    #[boxed]
    pub async fn rewrap_encryption_keys(&self) -> Result<RewrappedKeys, Error> {
        let reply = self.call_leader_within(SCAN_TIMEOUT, |mut leader| async move {
            leader.rewrap_keys(v1::RewrapKeysRequest { by: self.operator().to_owned() }).await
        });
        let reply = reply.await.map_err(|fault| Error::new("rewrap", "the encryption keys", fault))?;
        let v1::RewrapKeysReply { master_key, versions, absent_members } = reply.into_inner();
        Ok(RewrappedKeys {
            master_key,
            versions,
            absent_members: absent_members.into_iter().map(NodeId::new).collect(),
        })
    }

    /// Makes every running namenode read its master keys again. One that the new settings lack stays in memory until
    /// [`Self::rewrap_encryption_keys`] has replaced it, so its file may be lost.
    ///
    /// # Errors
    ///
    /// Fails, and names the namenodes, if any cannot use its new settings. Such a namenode keeps its old ones.
    #[boxed]
    pub async fn reload_master_keys(&self) -> Result<(), Error> {
        let replies = self.status_of_all_members().await;
        let running = replies.iter().filter_map(|(address, status)| Some((status.as_ref().ok()?.member.node, address)));
        let reloads = running.collect::<BTreeMap<_, _>>().into_iter().map(|(node, address)| async move {
            let reload = async {
                let request = v1::ReloadKeysRequest { by: self.operator().to_owned() };
                self.dial(address).await?.reload_keys(request).await.map_err(|status| fault_from_status(&status))
            };
            with_timeout(WRAP_TIMEOUT, reload)
                .await
                .err()
                .map(|fault| format!("namenode {} ({address}): {fault}", node.get()))
        });
        let results = join_all(reloads).await;
        let problem = match results.iter().flatten().cloned().collect::<Vec<_>>() {
            _ if results.is_empty() => "no namenode answers; see ashlar admin status".to_owned(),
            problems if problems.is_empty() => return Ok(()),
            problems => problems.join("; "),
        };
        Err(Error::new("reload", "the master keys", Fault::refused(Code::PreconditionFailed, problem)))
    }

    /// Returns the reason why a restart of a namenode would lose a key that it holds, if there is one.
    pub(crate) async fn probe_keys(&self, address: &str) -> Result<Option<String>, Fault> {
        let probe = async {
            let reply = self.dial(address).await?.probe_keys(v1::ProbeKeysRequest {}).await;
            reply.map_err(|status| fault_from_status(&status))
        };
        let problem = with_timeout(WRAP_TIMEOUT, probe).await?.into_inner().problem;
        Ok(Some(problem).filter(|problem| !problem.is_empty()))
    }

    /// Counts the content under an encryption key. The leader scans all metadata for it.
    #[boxed]
    pub async fn encryption_key_uses(&self, name: &str) -> Result<EncryptionKeyUses, Error> {
        let reply = self.call_leader_within(SCAN_TIMEOUT, |mut leader| async move {
            leader.count_key_uses(v1::CountKeyUsesRequest { name: name.to_owned() }).await
        });
        let reply =
            reply.await.map_err(|fault| Error::new("count the uses of", format!("encryption key {name}"), fault))?;
        Ok(decode_totals(reply.into_inner()))
    }
}

pub(super) const fn decode_totals(wire: v1::CountKeyUsesReply) -> EncryptionKeyUses {
    let v1::CountKeyUsesReply { files, blocks, bytes, directories, uploads, locked_versions } = wire;
    EncryptionKeyUses { files, blocks, bytes, directories, uploads, locked_versions }
}

fn decode_key(wire: v1::NamedKey) -> Result<EncryptionKey, Fault> {
    let state = match wire.state() {
        v1::NamedKeyState::Enabled => EncryptionKeyState::Enabled,
        v1::NamedKeyState::Disabled => EncryptionKeyState::Disabled,
        v1::NamedKeyState::Destroyed => EncryptionKeyState::Destroyed,
        v1::NamedKeyState::Unspecified => return Err(protocol_fault("an encryption key has an unknown state")),
    };
    let v1::NamedKey { id, name, version, first_version, choosers, created, master_keys, master_key_versions, .. } =
        wire;
    let master_key_versions = if master_key_versions.is_empty() { master_keys.clone() } else { master_key_versions };
    let v1::KeyChoosers { everyone, uids, gids } = choosers.unwrap_or_default();
    let choosers = EncryptionKeyChoosers { everyone, uids, gids };
    Ok(EncryptionKey {
        id,
        name,
        aliases: wire.aliases,
        state,
        version,
        first_version: first_version.unwrap_or(1),
        choosers,
        created: Timestamp::from_nanos(created),
        master_keys,
        master_key_versions,
    })
}
