//! Encrypts a client's request on the leader, before it is proposed.
//!
//! 1. The log holds no plaintext of an encrypted file, not even in a command that is refused. If the file is not found,
//!    the bytes are withheld.
//! 2. Each attempt gets a new salt, and its byte strings use disjoint ranges of the key stream.
//! 3. The key is chosen from the leader's applied state. `apply` checks it again, and makes the client repeat the
//!    operation if an earlier command has changed it.

mod deferred;
mod payload;
mod rekey;
mod selection;

use encryption::{Salt, SecretSource};

use crate::command::{Command, Request};
use crate::model::{QueryError, RequestEncryption, View};
use crate::query;
use crate::rules::access::AccessContext;
use crate::rules::key_access;
pub use rekey::set_file_key;
use selection::KeySelection;
pub use selection::{FileTarget, KeyOptions, new_file_key};

/// Encrypts the byte strings of a request, and attaches the cipher for its new files and blocks. `draw_salt` must return
/// random salts.
///
/// # Errors
///
/// Fails if the request needs a key that its client cannot use. It must then not be proposed.
pub fn encrypt(
    view: &dyn View,
    secrets: &dyn SecretSource,
    request: &mut Request,
    options: &KeyOptions,
    mut draw_salt: impl FnMut() -> Salt,
) -> Result<(), QueryError> {
    match (encrypt_command(view, secrets, request, options, &mut draw_salt), request.origin) {
        // A retry gets its stored result, even if the key has become unusable.
        (Err(QueryError::Refused(_)), Some(origin)) if query::known_result(view, origin)?.is_some() => {
            request.encryption = Some(payload::withhold(payload::of_command(&mut request.command)));
            Ok(())
        }
        (result, _) => result,
    }
}

fn encrypt_command(
    view: &dyn View,
    secrets: &dyn SecretSource,
    request: &mut Request,
    options: &KeyOptions,
    draw_salt: &mut impl FnMut() -> Salt,
) -> Result<(), QueryError> {
    let Request { command, principal, origin, encryption, .. } = request;
    if let Command::CommitDeferred(commit) = command {
        return deferred::encrypt(view, secrets, origin.map(|origin| origin.session), commit, draw_salt);
    }
    let caller = AccessContext::of_query(view, principal.as_ref())?;
    let caller = if options.is_supported { caller.with_secrets(secrets) } else { caller };
    *encryption = match selection::select(view, caller, command, options)? {
        KeySelection::Plaintext => None,
        KeySelection::Unresolved => Some(payload::withhold(payload::of_command(command))),
        KeySelection::Key { key, file, is_chosen } => {
            let key = key_access::usable(view, caller, key)?;
            if let Some(write) = payload::write_of(command) {
                payload::verify_write(view, caller, write, file.as_deref())?;
            }
            let cipher = payload::encrypt(payload::of_command(command), caller, &key, draw_salt())?;
            Some(if is_chosen && selection::records_choices(view)? {
                RequestEncryption::Chosen(cipher)
            } else {
                cipher.into()
            })
        }
    };
    Ok(())
}
