//! Refuses the requests that a shared mount sends for a disabled user.
//!
//! The user's own keys and logins end with it, but the key of the mount stays valid. A key of uid 0 is not checked: gateways have one,
//! and act as the owner of a bucket or a trash, who may have left.

use namespace::command::{Command, Principal};
use namespace::query;
use types::Code;

use super::ClientStream;
use super::decode::DecodedOp;
use crate::wire::{ClientRequest, RequestRefusal};

impl ClientStream {
    /// Fails if the key of this stream acts for a disabled user.
    pub(super) fn check_enabled(&self, principal: Option<&Principal>, op: &DecodedOp) -> Result<(), RequestRefusal> {
        let is_delegated =
            |uid: &u32| self.identity.requester.principal().is_some_and(|own| own.uid != 0 && own.uid != *uid);
        let Some(uid) = principal.map(|principal| principal.uid).filter(is_delegated) else { return Ok(()) };
        let refusal = |code: Code, message| Err(RequestRefusal { class: code.into(), message });
        match query::user_with_uid(&*self.service.state.store, uid) {
            Ok(Some((name, row))) if row.is_disabled() && !only_concludes(op) => {
                refusal(Code::Denied, format!("user {name} is disabled"))
            }
            Ok(_) => Ok(()),
            Err(error) => refusal(Code::Io, error.to_string()),
        }
    }
}

/// Returns whether an operation releases what the user holds, or stores what was acknowledged. Refusing it would harm other users.
fn only_concludes(op: &DecodedOp) -> bool {
    let DecodedOp::Request(ClientRequest::Command(command, _)) = op else { return false };
    match command {
        Command::SetLock(lock) => lock.request.kind.is_none(),
        Command::CloseHandles(_)
        | Command::ReleaseLocks(_)
        | Command::ReturnLocks(_)
        | Command::CommitDeferred(_)
        | Command::CheckpointJournal(_)
        | Command::CloseJournal(_) => true,
        _ => false,
    }
}
