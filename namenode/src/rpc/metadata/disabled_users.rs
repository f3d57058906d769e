//! Refuses the requests that a client sends for a user that is disabled or limited to S3.
//!
//! The user's own keys and logins end with it, but the key of a shared mount stays valid, and a local process needs none. The state
//! machine decides on deferred changes, which are acknowledged already.

use std::time::Duration;

use namespace::command::{Command, Principal};
use namespace::query;
use types::{ClusterLevel, Code, Timestamp};

use super::ClientStream;
use super::decode::DecodedOp;
use crate::queries::ClientQuery;
use crate::wire::{ClientRequest, RequestRefusal};

/// The level from which all clients are checked, and from which gateways mark the requests in which they are a proxy.
const ALL_CLIENTS_LEVEL: ClusterLevel = ClusterLevel::new(5);
/// How long after a revocation a mount may still store writes that it has acknowledged. It learns of the revocation within five
/// seconds, and then needs time for the upload.
const FLUSH_TIME: Duration = Duration::from_secs(10);

impl ClientStream {
    /// Fails if an operation is of a disabled user. `is_proxy` is the claim of a gateway that it only uses the rights of an owner.
    pub(super) fn check_enabled(
        &self,
        principal: Option<&Principal>,
        is_proxy: bool,
        op: &DecodedOp,
    ) -> Result<(), RequestRefusal> {
        let is_checked = |uid: &u32| *uid != 0 && !only_concludes(op) && self.must_check(*uid, is_proxy, op);
        let Some(uid) = principal.map(|principal| principal.uid).filter(is_checked) else { return Ok(()) };
        let refusal = |code: Code, message| Err(RequestRefusal { class: code.into(), message });
        match query::user_with_uid(&*self.service.state.store, uid) {
            Ok(Some((name, row))) if !row.has_file_access() && !self.is_final_flush(row.epoch(), op) => {
                let state = if row.is_disabled() { "is disabled" } else { "may only use S3" };
                refusal(Code::Denied, format!("user {name} {state}"))
            }
            Ok(_) => Ok(()),
            Err(error) => refusal(Code::Io, error.to_string()),
        }
    }

    /// Returns whether an operation may be a step in storing the buffered writes of a user who was disabled at `since`. Such steps
    /// name their file by its inode, and read no content.
    fn is_final_flush(&self, since: Timestamp, op: &DecodedOp) -> bool {
        let is_step = match op {
            DecodedOp::Request(ClientRequest::Command(Command::WriteExtents(write), _)) => write.place.path.is_empty(),
            DecodedOp::Query(ClientQuery::Stat(stat)) => stat.place.path.is_empty(),
            DecodedOp::Request(ClientRequest::Command(Command::AllocateBlocks(_), _))
            | DecodedOp::Query(ClientQuery::RequestConversion(_) | ClientQuery::FindOutcome(_)) => true,
            DecodedOp::Query(_) | DecodedOp::Request(_) => false,
        };
        is_step
            && self.service.state.progress.level.get() >= ALL_CLIENTS_LEVEL
            && self.service.now() <= since.saturating_add(FLUSH_TIME)
    }

    fn must_check(&self, uid: u32, is_proxy: bool, op: &DecodedOp) -> bool {
        let requester = &self.identity.requester;
        match requester.principal().map(|own| own.uid).filter(|_| requester.has_key()) {
            // The key itself is checked for each batch.
            Some(own_uid) if own_uid == uid => return false,
            Some(1..) => return true,
            Some(0) | None => {}
        }
        if self.service.state.progress.level.get() < ALL_CLIENTS_LEVEL {
            return false;
        }
        // An older gateway cannot be told from an older mount, except that it requests no delegation.
        let may_be_proxy = is_proxy || self.level < ALL_CLIENTS_LEVEL;
        let is_root = self.identity.principal.as_ref().is_some_and(|stream_principal| stream_principal.uid == 0);
        !(is_root && may_be_proxy) || matches!(op, DecodedOp::Request(ClientRequest::Command(Command::Delegate(_), _)))
    }
}

/// Returns whether an operation only maintains a session, releases what the user holds, or stores what was acknowledged. Refusing it
/// would harm other users.
fn only_concludes(op: &DecodedOp) -> bool {
    let command = match op {
        DecodedOp::Query(query) => return matches!(query, ClientQuery::KeepAlive(_)),
        DecodedOp::Request(ClientRequest::Command(command, _)) => command,
        DecodedOp::Request(request) => return !matches!(request, ClientRequest::WaitForLock { .. }),
    };
    match command {
        Command::SetLock(lock) => lock.request.kind.is_none(),
        Command::CloseHandles(_)
        | Command::ReleaseLocks(_)
        | Command::ReturnLocks(_)
        | Command::ReleaseBlocks(_)
        | Command::Abandon(_)
        | Command::CommitDeferred(_)
        | Command::CheckpointJournal(_)
        | Command::CloseJournal(_) => true,
        _ => false,
    }
}
