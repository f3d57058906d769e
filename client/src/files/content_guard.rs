//! Keeps a delayed commit from replacing what another client has written meanwhile.

use std::sync::Arc;

use nonpoison::Mutex;
use proto::v1::precondition::Expected;
use types::{ByteSize, Code, InodeId, Timestamp};

use super::conditional::precondition;
use crate::client::Client;
use crate::metadata::OPEN_FILES_LEVEL;
use crate::metadata::precondition::SharedPrecondition;
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};

/// A condition on the commits of one file, which can be switched on while they wait for the cluster. See [`Client::guarded_by`].
///
/// While it is armed, a commit fails with [`Code::PreconditionFailed`] if the content is newer than all attributes that were passed
/// to the guard. Clones share their state.
#[derive(Debug, Clone)]
pub struct ContentGuard {
    inode: InodeId,
    state: Arc<Mutex<GuardState>>,
    precondition: SharedPrecondition,
}

#[derive(Debug, Clone, Copy)]
struct GuardState {
    is_armed: bool,
    ctime: Timestamp,
    mtime: Timestamp,
    length: ByteSize,
}

impl ContentGuard {
    /// Creates a guard that is not armed.
    pub fn new(file: &Attributes) -> Self {
        let state = GuardState { is_armed: false, ctime: file.ctime, mtime: file.mtime, length: file.length };
        Self { inode: file.inode, state: Arc::new(Mutex::new(state)), precondition: SharedPrecondition::default() }
    }

    /// Accepts the content that the file had with these attributes, such as the result of the caller's own commit.
    pub fn accept(&self, file: &Attributes) {
        self.update(|state| {
            if file.ctime >= state.ctime {
                *state = GuardState { ctime: file.ctime, mtime: file.mtime, length: file.length, ..*state };
            }
        });
    }

    /// Switches the condition on or off. It also applies to a queued commit, and to one that is sent again on a new connection.
    pub fn set_armed(&self, is_armed: bool) {
        self.update(|state| state.is_armed = is_armed);
    }

    /// Returns whether the guard is armed, and these attributes show a change that it has not accepted.
    pub fn may_refuse(&self, file: &Attributes) -> bool {
        let state = self.state.lock();
        state.is_armed && file.ctime > state.ctime
    }

    fn update(&self, change: impl FnOnce(&mut GuardState)) {
        let mut state = self.state.lock();
        change(&mut state);
        let expected = Expected::ContentAsOf(state.ctime.signed_nanos());
        self.precondition.set(state.is_armed.then(|| precondition(&self.inode.into(), self.inode, expected)));
    }
}

impl Client {
    /// Returns a client for one commit under a guard.
    ///
    /// # Errors
    ///
    /// A cluster below level 5 cannot check the guard. This call then compares the modification time and the length of the file,
    /// and fails with [`Code::PreconditionFailed`] if they differ. `own_mtime` is the time that the commit sets, which an attempt
    /// with a lost reply may have left.
    pub async fn guarded_by(&self, guard: &ContentGuard, own_mtime: Option<Timestamp>) -> Result<Self, Error> {
        let known = *guard.state.lock();
        if known.is_armed && !self.0.metadata.has_level(OPEN_FILES_LEVEL).await {
            let file = self.lstat(guard.inode).await?;
            if (file.mtime, file.length) != (known.mtime, known.length) && Some(file.mtime) != own_mtime {
                let fault = Fault::refused(Code::PreconditionFailed, "was changed by another client");
                return Err(Error::new("write", guard.inode, fault));
            }
        }
        Ok(self.with_precondition(guard.precondition.clone()))
    }
}
