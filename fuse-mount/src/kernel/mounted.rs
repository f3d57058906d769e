//! The state that all handlers of kernel requests share.

use std::sync::{Arc, OnceLock};

use client::User;
use fuser::INodeNo;
use write_back::Outage;

use crate::coherence::{Coherence, Slot};
use crate::handles::files::Files;
use crate::host::connection::KernelOffer;
use crate::kernel::intake::Intake;
use crate::tree::names::Names;
use crate::tree::stale_retries::StaleRetries;

/// A mounted directory of the namespace.
#[derive(Debug)]
pub(crate) struct Mounted {
    pub(crate) names: Arc<Names>,
    pub(crate) files: Arc<Files>,
    pub(crate) coherence: Arc<Coherence>,
    pub(crate) outage: Arc<Outage>,
    pub(crate) stale_retries: Arc<StaleRetries>,
    pub(crate) intake: Arc<Intake>,
    /// Set by the handshake.
    pub(crate) offer: Arc<OnceLock<KernelOffer>>,
    pub(crate) runtime: tokio::runtime::Handle,
}

impl Mounted {
    pub(crate) fn new(names: Names, files: Arc<Files>) -> Self {
        let coherence = files.coherence.clone();
        let outage = files.outage.clone();
        let names = Arc::new(names);
        // So that df(1) has something to show if the cluster is lost before anybody has called it.
        let asking = names.clone();
        tokio::spawn(async move { asking.room(&User::of_process(), INodeNo::ROOT).await.map(drop).ok() });
        Self {
            names,
            files,
            coherence,
            outage,
            stale_retries: Arc::default(),
            intake: Arc::default(),
            offer: Arc::default(),
            runtime: tokio::runtime::Handle::current(),
        }
    }

    pub(crate) fn slot(&self, directory: INodeNo, name: &[u8]) -> Slot {
        Slot { directory: self.names.numbers.of_kernel(directory), name: name.to_vec() }
    }
}
