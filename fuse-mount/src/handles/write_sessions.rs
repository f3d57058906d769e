//! Reports to a handle that data which it wrote under a lock was discarded, even if it has released the lock since.

use std::collections::BTreeSet;

use fuser::Errno;
use nonpoison::Mutex;
use types::SessionId;
use write_back::BufferedFile;

use crate::model::errno::FuseError;

/// The sessions under whose locks a handle has written.
#[derive(Debug, Default)]
pub(crate) struct WriteSessions(Mutex<BTreeSet<SessionId>>);

impl WriteSessions {
    pub(crate) fn record(&self, session: SessionId) {
        self.0.lock().insert(session);
    }

    /// Fails with `EIO` if `file` has discarded data of one of the sessions.
    pub(crate) fn check(&self, file: &BufferedFile) -> Result<(), FuseError> {
        let has_loss = self.0.lock().iter().any(|session| file.has_discarded(*session));
        if has_loss { Err(Errno::EIO.into()) } else { Ok(()) }
    }

    /// Like [`Self::check`], but fails only once for each session.
    pub(crate) fn take_loss(&self, file: &BufferedFile) -> Result<(), FuseError> {
        let mut sessions = self.0.lock();
        let count = sessions.len();
        sessions.retain(|session| !file.has_discarded(*session));
        if sessions.len() < count { Err(Errno::EIO.into()) } else { Ok(()) }
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}
