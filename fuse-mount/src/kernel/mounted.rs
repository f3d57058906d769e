//! The state that all handlers of kernel requests share.

use std::sync::{Arc, OnceLock};

use client::User;
use fuser::INodeNo;
use write_back::Outage;

use crate::coherence::{Coherence, DentryKey};
use crate::handles::files::FileTable;
use crate::host::connection::KernelOffer;
use crate::kernel::intake::Intake;
use crate::kernel::write_order::WriteOrder;
use crate::tree::names::MountedTree;
use crate::tree::stale_retries::StaleRetries;

/// A mounted directory of the namespace.
#[derive(Debug)]
pub(crate) struct MountedFilesystem {
    pub(crate) tree: Arc<MountedTree>,
    pub(crate) files: Arc<FileTable>,
    pub(crate) coherence: Arc<Coherence>,
    pub(crate) outage: Arc<Outage>,
    pub(crate) stale_retries: Arc<StaleRetries>,
    pub(crate) intake: Arc<Intake>,
    pub(super) write_order: Arc<WriteOrder>,
    /// Set by the handshake.
    pub(crate) offer: Arc<OnceLock<KernelOffer>>,
    pub(crate) runtime: tokio::runtime::Handle,
}

impl MountedFilesystem {
    pub(crate) fn new(tree: MountedTree, files: Arc<FileTable>) -> Self {
        let coherence = files.coherence.clone();
        let outage = files.outage.clone();
        let tree = Arc::new(tree);
        // Prime the cache, so that df(1) works even if the cluster is lost before its first call.
        let task_tree = tree.clone();
        tokio::spawn(async move { task_tree.free_space(&User::of_process(), INodeNo::ROOT).await.map(drop).ok() });
        Self {
            tree,
            files,
            coherence,
            outage,
            stale_retries: Arc::default(),
            intake: Arc::default(),
            write_order: Arc::default(),
            offer: Arc::default(),
            runtime: tokio::runtime::Handle::current(),
        }
    }

    pub(crate) fn dentry_key(&self, directory: INodeNo, name: &[u8]) -> DentryKey {
        DentryKey { directory: self.tree.ids.to_inode(directory), name: name.to_vec() }
    }
}
