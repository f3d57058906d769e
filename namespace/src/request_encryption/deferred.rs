//! Encrypts deferred changes. They are acknowledged already, so a disabled key still encrypts them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use encryption::{KeyId, Salt, SecretSource};
use types::{InodeId, SessionId};

use super::payload;
use super::selection::{self, KeySelection};
use crate::command::{CommitDeferred, DeferredChange, DeferredCommand};
use crate::model::named_key::{NamedKeyRow, NamedKeyState};
use crate::model::{Outcome, View};
use crate::rules::access::AccessContext;
use crate::rules::{delegations, file_keys};

pub(super) fn encrypt(
    view: &dyn View,
    secrets: &dyn SecretSource,
    session: Option<SessionId>,
    commit: &mut CommitDeferred,
    draw_salt: &mut impl FnMut() -> Salt,
) -> Outcome<()> {
    let system = AccessContext::SYSTEM.with_secrets(secrets);
    let mut delegations = BTreeMap::new();
    for change in &mut commit.changes {
        let delegation = match delegations.entry(change.directory) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => *entry.insert(HeldDelegation::load(view, session, change.directory)?),
        };
        let (key, file) = match select(view, change, delegation)? {
            KeySelection::Plaintext => continue,
            KeySelection::Unresolved => (None, None),
            KeySelection::Key { key, file, .. } => (Some(NamedKeyRow::load(view, key)?), file),
        };
        let Some(key) = key.filter(|key| key.state != NamedKeyState::Destroyed) else {
            change.encryption = Some(payload::withhold(payload::of_deferred(&mut change.command)));
            continue;
        };
        if let DeferredCommand::WriteExtents(write) = &mut change.command {
            payload::verify_write(view, system, write, file.as_deref())?;
        }
        let cipher = payload::encrypt(payload::of_deferred(&mut change.command), system, &key, draw_salt())?;
        change.encryption = Some(cipher.into());
    }
    Ok(())
}

/// A delegation of the session that sends the changes.
#[derive(Clone, Copy)]
struct HeldDelegation {
    /// The key of all new files. The holder defers changes only in the delegated directory and in those that it creates.
    key: Option<KeyId>,
}

impl HeldDelegation {
    fn load(view: &dyn View, session: Option<SessionId>, directory: InodeId) -> Outcome<Option<Self>> {
        if delegations::holder_of(view, directory)? != session {
            return Ok(None);
        }
        Ok(Some(Self { key: file_keys::nearest(view, directory)?.map(|(key, _)| key) }))
    }
}

fn select(view: &dyn View, change: &DeferredChange, delegation: Option<HeldDelegation>) -> Outcome<KeySelection> {
    let Some(HeldDelegation { key }) = delegation else { return Ok(KeySelection::Unresolved) };
    Ok(match &change.command {
        DeferredCommand::OpenHandle(open) if open.create.is_some() => KeySelection::of_key(key),
        DeferredCommand::WriteExtents(write) => {
            match selection::existing_file(view, AccessContext::SYSTEM, &write.place)? {
                // An earlier change creates the file.
                KeySelection::Unresolved => KeySelection::of_key(key),
                selection => selection,
            }
        }
        _ => KeySelection::Plaintext,
    })
}
