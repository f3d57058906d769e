//! Decides whether a caller may choose or use a named key, and decrypts for it.
//!
//! The state of a key is read with the content, so every member refuses a key from the moment at which it is disabled.

use encryption::{Cipher, DataKey, KeyId, KeyPurpose, KeySecret};

use crate::model::named_key::{self, MAX_NAME, NamedKeyRow, NamedKeyState};
use crate::model::{EncryptionError, InlineContent, InodeRow, Outcome, Rows, StoredValue, View, ViewError, key};
use crate::rules::access::AccessContext;

/// Returns the key of a name that a client has sent.
pub(crate) fn find(view: &dyn View, name: &str) -> Outcome<NamedKeyRow> {
    // An overlong name stays unknown, and the message repeats only its beginning.
    let name = &name[..name.floor_char_boundary(2 * MAX_NAME)];
    NamedKeyRow::find(view, name)?.ok_or_else(|| EncryptionError::Unknown { name: name.to_owned() }.into())
}

pub(crate) fn check_enabled(key: &NamedKeyRow) -> Result<(), EncryptionError> {
    match key.state {
        NamedKeyState::Enabled => Ok(()),
        NamedKeyState::Disabled => Err(EncryptionError::Disabled { name: key.name.clone() }),
        NamedKeyState::Destroyed => Err(EncryptionError::Destroyed { name: key.name.clone() }),
    }
}

/// Fails unless content with the key `found` may become part of `place`, whose key is `wanted`.
pub(crate) fn check_same(
    view: &dyn View,
    wanted: Option<KeyId>,
    found: Option<KeyId>,
    place: impl FnOnce() -> String,
) -> Outcome<()> {
    if wanted == found {
        return Ok(());
    }
    let name = |key: Option<KeyId>| key.map(|key| NamedKeyRow::load(view, key).map(|row| row.name)).transpose();
    Err(EncryptionError::Mismatch { place: place(), wanted: name(wanted)?, found: name(found)? }.into())
}

/// Refuses a version that was deleted. Clients of every release understand the refusal of a destroyed key.
pub(crate) fn check_not_retired(key: &NamedKeyRow, version: u32) -> Result<(), EncryptionError> {
    if Some(version) < key.first_version {
        return Err(EncryptionError::Destroyed { name: format!("{}@v{version}", key.name) });
    }
    Ok(())
}

/// Makes the client repeat a request that the leader has encrypted under a version that is closed by now.
pub(crate) fn check_open_version(view: &dyn View, cipher: Cipher) -> Outcome<()> {
    let key = view.row::<NamedKeyRow>(&key::named_key(cipher.key))?;
    if key.is_some_and(|key| Some(cipher.version) < key.min_version) {
        return Err(EncryptionError::OutdatedCipher.into());
    }
    Ok(())
}

pub(crate) fn check_may_choose(caller: AccessContext<'_>, key: &NamedKeyRow) -> Result<(), EncryptionError> {
    let Some(principal) = caller.unprivileged_principal() else { return Ok(()) };
    let choosers = &key.choosers;
    if choosers.everyone
        || choosers.uids.contains(&principal.uid)
        || choosers.gids.iter().any(|gid| principal.is_in(*gid))
    {
        return Ok(());
    }
    Err(EncryptionError::Denied { name: key.name.clone(), uid: principal.uid })
}

/// Returns a key. Fails unless it is enabled and the caller's client supports encryption.
pub(crate) fn usable(view: &dyn View, caller: AccessContext<'_>, key: KeyId) -> Outcome<NamedKeyRow> {
    let key = NamedKeyRow::load(view, key)?;
    if caller.secrets.is_none() {
        return Err(EncryptionError::ClientTooOld { name: key.name }.into());
    }
    check_enabled(&key)?;
    Ok(key)
}

/// Returns the version of a key that encrypts new content, with its secret.
pub(crate) fn active_secret(caller: AccessContext<'_>, key: &NamedKeyRow) -> Outcome<(u32, KeySecret)> {
    let version = key.active_version.ok_or_else(|| EncryptionError::Destroyed { name: key.name.clone() })?;
    Ok((version, secret(caller, key, version)?))
}

fn secret(caller: AccessContext<'_>, key: &NamedKeyRow, version: u32) -> Result<KeySecret, EncryptionError> {
    check_not_retired(key, version)?;
    let lookup = || caller.secrets?.secret(key.id, version);
    match lookup() {
        Some(secret) => Ok(secret),
        None if caller.secrets.is_some_and(|secrets| secrets.is_unwrapping(key.id)) => {
            Err(EncryptionError::Unwrapping { name: key.name.clone() })
        }
        // The unwrapping may have ended since the first lookup.
        None => lookup().ok_or_else(|| EncryptionError::Unavailable { name: key.name.clone() }),
    }
}

/// Returns whether the mark of a customer key restricts the caller. Below level 4 it is an ordinary attribute.
pub(crate) fn is_bound_by_marks(view: &dyn View, caller: AccessContext<'_>) -> Result<bool, ViewError> {
    Ok(!caller.is_verbatim() && view.system()?.is_some_and(|system| system.level >= named_key::SINCE))
}

/// Refuses the content of an object with a customer key, which the caller would take for plaintext.
pub(crate) fn check_customer_key(
    view: &dyn View,
    caller: AccessContext<'_>,
    row: &InodeRow,
    place: impl FnOnce() -> String,
) -> Outcome<()> {
    if row.has_customer_key() && is_bound_by_marks(view, caller)? {
        return Err(EncryptionError::CustomerKeyRequired { place: place() }.into());
    }
    Ok(())
}

/// Derives the data keys for one query.
pub(crate) struct Decryptor<'a> {
    view: &'a dyn View,
    caller: AccessContext<'a>,
    /// The key that was checked last. Most files have only one.
    usable_key: Option<NamedKeyRow>,
}

impl<'a> Decryptor<'a> {
    pub(crate) const fn new(view: &'a dyn View, caller: AccessContext<'a>) -> Self {
        Self { view, caller, usable_key: None }
    }

    /// Fails unless the caller can use a key.
    pub(crate) fn check(&mut self, key: KeyId) -> Outcome<&NamedKeyRow> {
        let row = match self.usable_key.take() {
            Some(row) if row.id == key => row,
            Some(_) | None => usable(self.view, self.caller, key)?,
        };
        Ok(self.usable_key.insert(row))
    }

    pub(crate) fn data_key(&mut self, purpose: KeyPurpose, cipher: &Cipher) -> Outcome<DataKey> {
        Ok(secret(self.caller, self.check(cipher.key)?, cipher.version)?.derive(purpose, cipher.salt))
    }

    pub(crate) fn value(&mut self, StoredValue { bytes, stream }: StoredValue) -> Outcome<Vec<u8>> {
        self.content(InlineContent::new(bytes, stream))
    }

    pub(crate) fn content(&mut self, InlineContent { mut bytes, segments }: InlineContent) -> Outcome<Vec<u8>> {
        for segment in segments {
            let ciphertext = bytes.get_mut(segment.start..segment.end).ok_or_else(|| ViewError::Row {
                key: "of an inline file".to_owned(),
                reason: "a segment lies outside the content".to_owned(),
            })?;
            self.data_key(KeyPurpose::Inline, &segment.stream.cipher)?.decrypt(segment.stream.offset, ciphertext);
        }
        Ok(bytes)
    }
}
