//! Prepares the change of a file's key.

use encryption::{Cipher, KeyId, Salt, SecretSource};
use types::InodeId;

use super::payload;
use super::selection::records_choices;
use crate::command::{Command, SetFileKey};
use crate::model::ciphertext::is_encrypted_xattr;
use crate::model::{Attribute, ContentRevision, InodeBody, PathRef, QueryError, StreamSection, View};
use crate::rules::access::AccessContext;
use crate::rules::key_access::{self, Decryptor};
use crate::rules::{resolve, xattr};

/// Returns the command that gives a file a chosen or inherited key, and encrypts its inline content and properties under
/// the active version. Returns `None` if they are so already.
///
/// It checks no permissions, and `salt` must be random.
pub fn set_file_key(
    view: &dyn View,
    secrets: &dyn SecretSource,
    inode: InodeId,
    (key, is_chosen): (KeyId, bool),
    salt: Salt,
) -> Result<Option<Command>, QueryError> {
    let system = AccessContext::SYSTEM.with_secrets(secrets);
    let place = PathRef { base: inode, path: Vec::new() };
    let (_, row) = resolve::find_inode(view, system, &place)?;
    let InodeBody::File(file) = &row.body else { return Err(resolve::not_a_file(&place, &row)?.into()) };
    let key = key_access::usable(view, system, key)?;
    let is_current = |cipher: Cipher| cipher.key == key.id && Some(cipher.version) == key.active_version;
    if file.key == Some(key.id) && row.inline_ciphers().all(is_current) && !row.has_inline_plaintext() {
        return Ok(None);
    }
    let mut decryptor = Decryptor::new(view, system);
    if let Some(old_key) = file.key {
        decryptor.check(old_key)?;
    }
    let mut content = decryptor.content(file.data.inline_content().unwrap_or_default())?;
    let mut properties = Vec::new();
    for xattr in row.xattrs.iter().flatten().filter(|xattr| is_encrypted_xattr(&xattr.name)) {
        let value = decryptor.value(xattr::stored_value(view, &row, &xattr.name)?.unwrap_or_default())?;
        properties.push(Attribute { name: xattr.name.clone(), value });
    }
    let mut byte_strings = vec![(StreamSection::Content, &mut content)];
    byte_strings.extend(properties.iter_mut().map(|property| (StreamSection::Properties, &mut property.value)));
    let cipher = payload::encrypt(byte_strings, system, &key, salt)?;
    let revision = ContentRevision { inode, changes: file.changes };
    let is_chosen = (is_chosen && records_choices(view)?).then_some(true);
    Ok(Some(SetFileKey { revision, ctime: file.ctime, cipher, content, properties, is_chosen }.into()))
}
