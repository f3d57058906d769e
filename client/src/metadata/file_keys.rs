//! Tracks whether the cluster may encrypt, and the names of the encryption keys of recently used files.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use nonpoison::Mutex;
use proto::v1;
use types::InodeId;

use crate::model::named_key::{KeyName, key_name};

const MAX_FILES: usize = 16_384;

/// The knowledge about encryption keys that all clones of a client share.
#[derive(Debug, Default)]
pub(crate) struct FileKeyCache {
    may_encrypt: AtomicBool,
    /// The key of each file, or `None` for plaintext. The key of an absent file is unknown.
    files: Mutex<HashMap<InodeId, Option<KeyName>>>,
}

impl FileKeyCache {
    pub(crate) fn may_encrypt(&self) -> bool {
        self.may_encrypt.load(Ordering::Relaxed)
    }

    /// Records the handshake of a leader. Each one counts, because a client may outlive the introduction of a master key.
    pub(super) fn record_welcome(&self, welcome: &v1::Welcome) {
        self.may_encrypt.fetch_or(welcome.may_encrypt, Ordering::Relaxed);
    }

    pub(super) fn record_file(&self, file: &v1::Attributes) {
        if !self.may_encrypt() || file.kind() != v1::Kind::File {
            return;
        }
        let mut files = self.files.lock();
        let inode = InodeId::new(file.inode);
        if files.get(&inode).is_none_or(|known| known.as_deref().unwrap_or_default() != file.encryption_key) {
            if files.len() >= MAX_FILES {
                files.clear();
            }
            files.insert(inode, key_name(&file.encryption_key));
        }
    }

    /// Discards the cache after a file has refused a block because of its key. The request may have named it by path.
    pub(super) fn record_mismatch(&self) {
        self.may_encrypt.store(true, Ordering::Relaxed);
        self.files.lock().clear();
    }

    /// Returns the key that a file had in the last reply about it, or the outer `None` if it must be looked up.
    pub(crate) fn of_file(&self, inode: InodeId) -> Option<Option<KeyName>> {
        if self.may_encrypt() { self.files.lock().get(&inode).cloned() } else { Some(None) }
    }
}
