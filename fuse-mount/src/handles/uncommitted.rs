//! Records the files that were closed while their content was still deferred, for the successor of a killed mount.
//!
//! No descriptor is left that could report such a loss. The successor therefore refuses to rename or link these files until a sync has reported it.

use std::sync::Arc;

use client::Client;
use nonpoison::Mutex;
use types::InodeId;

use crate::handles::writers::{LedgerEntry, WriterLedger};

/// The entries of closed files in the ledger.
#[derive(Debug)]
pub(crate) struct UncommittedFiles {
    client: Client,
    ledger: Arc<WriterLedger>,
    /// The entries of files that may have lost content. They stay until a barrier, because this process may be killed too.
    lost: Mutex<Vec<LedgerEntry>>,
}

impl UncommittedFiles {
    pub(crate) fn new(client: Client, ledger: Arc<WriterLedger>) -> Arc<Self> {
        Arc::new(Self { client, ledger, lost: Mutex::default() })
    }

    /// Records a file that is being closed, until the changes that are deferred now are committed.
    pub(crate) fn record_close(self: &Arc<Self>, inode: InodeId) {
        let Some(outcome) = self.client.outcome_of_changes(inode) else { return };
        let (files, entry) = (self.clone(), self.ledger.mark_uncommitted(inode));
        tokio::spawn(async move {
            if outcome.await.is_err() {
                files.lost.lock().push(entry);
            }
        });
    }

    /// Takes over the files of predecessors. If these have lost no change, the entries are only leftovers.
    pub(crate) fn inherit(&self, has_lost_changes: bool) {
        let (inodes, entries) = self.ledger.take_uncommitted();
        if has_lost_changes {
            self.client.add_lost_changes(inodes);
            self.lost.lock().extend(entries);
        }
    }

    /// Forgets the losses, which a barrier is reporting.
    pub(crate) fn clear_losses(&self) {
        self.lost.lock().clear();
    }
}
