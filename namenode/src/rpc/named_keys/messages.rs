//! Converts between the messages and the rows of encryption keys.

use std::collections::BTreeSet;

use namespace::named_key::{self, KeyChoosers, NamedKeyRow, NamedKeyState, NamedKeyTable, WrappedSecret};
use namespace::query::{KeyUse, KeyUseKind, KeyUses};
use proto::v1;
use proto::v1::change_named_key_request::{Alias, Change, Retire};
use tonic::Status;

use crate::rpc::classes::invalid;

/// A validated change of one key.
pub(super) enum KeyChange {
    Create(KeyChoosers),
    Rotate,
    Allow(KeyChoosers),
    /// Enables or disables it.
    State(NamedKeyState),
    Destroy {
        if_unused: bool,
    },
    Retire {
        below: u32,
        force: bool,
    },
    Alias {
        alias: String,
        removes: bool,
    },
}

impl KeyChange {
    pub(super) fn decode(change: Option<Change>) -> Result<Self, Status> {
        Ok(match change.ok_or_else(|| invalid("the request has no change"))? {
            Change::Create(wire) => Self::Create(choosers(wire)?),
            Change::Rotate(_) => Self::Rotate,
            Change::Allow(wire) => Self::Allow(choosers(wire)?),
            Change::State(number) => match v1::NamedKeyState::try_from(number).unwrap_or_default() {
                v1::NamedKeyState::Enabled => Self::State(NamedKeyState::Enabled),
                v1::NamedKeyState::Disabled => Self::State(NamedKeyState::Disabled),
                v1::NamedKeyState::Destroyed => Self::Destroy { if_unused: false },
                v1::NamedKeyState::Unspecified => return Err(invalid("unknown state of a key")),
            },
            Change::DestroyIfUnused(_) => Self::Destroy { if_unused: true },
            Change::Retire(Retire { below, force }) => Self::Retire { below, force },
            Change::Alias(Alias { alias, removes }) => {
                named_key::check_name(&alias).map_err(invalid)?;
                Self::Alias { alias, removes }
            }
        })
    }

    /// Returns the operation and the subject for the audit log.
    pub(super) fn describe(&self, name: &str) -> (&'static str, String) {
        let with_choosers = |KeyChoosers { everyone, uids, gids }: &KeyChoosers| match everyone {
            true => format!("{name}: everyone"),
            false => format!("{name}: uids {uids:?}, gids {gids:?}"),
        };
        match self {
            Self::Create(choosers) => ("CreateEncryptionKey", with_choosers(choosers)),
            Self::Allow(choosers) => ("AllowEncryptionKey", with_choosers(choosers)),
            Self::Rotate => ("RotateEncryptionKey", name.to_owned()),
            Self::State(NamedKeyState::Enabled) => ("EnableEncryptionKey", name.to_owned()),
            Self::State(_) => ("DisableEncryptionKey", name.to_owned()),
            Self::Destroy { .. } => ("DestroyEncryptionKey", name.to_owned()),
            Self::Retire { below, .. } => ("RetireEncryptionKey", format!("{name}: versions below {below}")),
            Self::Alias { alias, removes: false } => ("AddEncryptionKeyAlias", format!("{name}: {alias}")),
            Self::Alias { alias, removes: true } => ("RemoveEncryptionKeyAlias", format!("{name}: {alias}")),
        }
    }
}

fn choosers(v1::KeyChoosers { everyone, uids, gids }: v1::KeyChoosers) -> Result<KeyChoosers, Status> {
    let choosers = KeyChoosers { everyone, uids, gids };
    choosers.check().map_err(invalid)?;
    Ok(choosers)
}

pub(super) fn named_key(row: &NamedKeyRow, table: &NamedKeyTable) -> v1::NamedKey {
    let KeyChoosers { everyone, uids, gids } = row.choosers.clone();
    let secrets = || table.versions_of(row.id).map(|(_, version)| &version.wrapped);
    let master_keys: BTreeSet<_> = secrets().map(|wrapped| &wrapped.master_key).collect();
    let master_key_versions: BTreeSet<_> = secrets().map(WrappedSecret::master_key_version).collect();
    let state = match row.state {
        NamedKeyState::Enabled => v1::NamedKeyState::Enabled,
        NamedKeyState::Disabled => v1::NamedKeyState::Disabled,
        NamedKeyState::Destroyed => v1::NamedKeyState::Destroyed,
    };
    v1::NamedKey {
        id: row.id.get(),
        name: row.name.clone(),
        state: state.into(),
        version: row.active_version,
        first_version: row.first_version,
        aliases: row.aliases().to_vec(),
        choosers: Some(v1::KeyChoosers { everyone, uids, gids }),
        created: row.created.nanos(),
        master_keys: master_keys.into_iter().cloned().collect(),
        master_key_versions: master_key_versions.into_iter().collect(),
    }
}

pub(super) fn key_use(KeyUse { kind, path, id, versions, is_locked }: KeyUse) -> v1::KeyUse {
    use v1::key_use::Kind;
    let kind = match kind {
        KeyUseKind::File => Kind::File,
        KeyUseKind::Version => Kind::Version,
        KeyUseKind::Directory => Kind::Directory,
        KeyUseKind::Upload => Kind::Upload,
        KeyUseKind::Unnamed => Kind::Unnamed,
        KeyUseKind::Block => Kind::Block,
        KeyUseKind::Trash => Kind::Trash,
        KeyUseKind::Snapshot => Kind::Snapshot,
    };
    v1::KeyUse { kind: kind.into(), path, id, versions: versions.into_iter().collect(), is_locked }
}

pub(super) const fn totals(totals: KeyUses) -> v1::CountKeyUsesReply {
    let KeyUses { files, blocks, bytes, directories, uploads, locked_versions } = totals;
    v1::CountKeyUsesReply { files, blocks, bytes, directories, uploads, locked_versions }
}
