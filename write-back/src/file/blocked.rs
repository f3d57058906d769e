//! Handles files whose data the cluster temporarily rejects. The data is kept, but must not prevent freeing space.

use std::sync::Arc;
use std::time::Duration;

use tracing::{info, warn};
use types::{Code, ErrorClass, ErrorKind};

use super::BufferedFile;
use crate::error::{Cause, Error};

/// The interval at which a blocked file is checked for removal.
const REMOVAL_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl BufferedFile {
    /// Records the error that blocks the file, or unblocks it with `None`.
    pub(super) fn record_blocked(&self, class: Option<ErrorClass>) {
        if class.is_none() && self.progress.borrow().blocked.is_none() {
            return;
        }
        let mut state = self.lock();
        let bytes = if class.is_some() { state.dirty.bytes() + state.appends.bytes() } else { 0 };
        self.context.memory.repin(std::mem::replace(&mut state.pinned_bytes, bytes), bytes);
        if !self.progress.send_if_modified(|progress| std::mem::replace(&mut progress.blocked, class) != class) {
            return;
        }
        match class.map(Cause::Blocked) {
            Some(cause) => {
                warn!(inode = %self.inode, bytes, %cause, "written data is kept in memory; new writes are refused")
            }
            None => info!(inode = %self.inode, "writes are accepted again"),
        }
    }

    /// Records that a program has received an error for data that is still kept. It may repeat its work on another machine, so the data
    /// is stored only if no other client changes the file from now on. Appends replace nothing, and are not affected.
    pub fn record_reported_failure(self: &Arc<Self>) {
        self.start_storing();
        let mut state = self.lock();
        if state.dirty.is_empty() {
            return;
        }
        let end = state.frozen_batches;
        // A repeated error must not accept the changes since the first one.
        if state.reported_batches.replace(end).is_none() {
            self.guard.accept(&state.attributes);
            self.guard.set_armed(true);
        }
    }

    /// Waits until kept data is stored or discarded, if the file has changed since its failure was reported. A read would
    /// otherwise return that data in place of what another client has written.
    pub(super) async fn settle_contested_data(self: &Arc<Self>) {
        let is_contested = self.guard.may_refuse(&self.lock().attributes);
        // Blocked data may wait for hours, and its file must stay readable.
        if is_contested && !self.is_blocked() {
            // A loss is reported by the next write, sync or close.
            let _ = self.context.uploader.while_progressing(self.wait_until_stored()).await;
        }
    }

    /// Waits until the file is blocked, and returns the cause.
    pub async fn blocked(&self) -> ErrorClass {
        self.wait_for(|progress| progress.blocked.is_some())
            .await
            .blocked
            .expect("the wait ends only when the file is blocked")
    }

    /// Returns whether the cluster refuses the dirty data of this file for now.
    pub fn is_blocked(&self) -> bool {
        self.refusal().is_some()
    }

    pub(crate) fn refusal(&self) -> Option<ErrorClass> {
        self.progress.borrow().blocked
    }

    pub(super) fn lacks_space(&self) -> bool {
        self.progress.borrow().blocked.is_some_and(|class| class.code().kind() == ErrorKind::Full)
    }

    /// Resolves when the file is blocked and has no name. A caller that keeps it alive only for its dirty data can then release it.
    pub async fn removed_while_blocked(&self) {
        loop {
            self.blocked().await;
            if self.writer(&self.context.client).lstat(self.inode).await.is_ok_and(|attributes| attributes.links == 0) {
                return;
            }
            tokio::time::sleep(REMOVAL_POLL_INTERVAL).await;
        }
    }

    /// Discards all dirty data without recording a loss. The caller must then empty the file.
    pub(super) async fn discard(self: &Arc<Self>) -> Result<(), Error> {
        self.lock().is_discarding = true;
        let result = self.context.uploader.while_progressing(self.wait_until_stored()).await;
        self.lock().is_discarding = false;
        Ok(result?)
    }

    /// Fails if the dirty data should no longer be stored. Called before each attempt.
    pub(super) async fn check_not_discarded(&self) -> Result<(), Error> {
        self.check()?;
        if self.lock().is_discarding {
            return Err(Cause::Superseded.into());
        }
        // In a full cluster the upload fails, so no commit finds that the file is gone.
        if self.lacks_space()
            && let Err(error) = self.writer(&self.context.client).lstat(self.inode).await
            && error.code() == Code::NotFound
        {
            return Err(error.into());
        }
        Ok(())
    }
}
