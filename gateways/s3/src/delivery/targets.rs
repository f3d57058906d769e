//! Keeps one sender for each target, so that its connections outlive the turns.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use access_keys::SealingKey;
use client::objects::Objects;
use client::{Error, InodeId};
use event_targets::{TargetError, TargetSender, TargetSettings};
use nonpoison::Mutex;

/// The time after which the connections of an unused target are closed. It may have been removed.
const IDLE_TIME: Duration = Duration::from_secs(300);

/// A target with the settings that it had at the beginning of a turn.
#[derive(Clone)]
pub(super) struct OpenTarget {
    pub(super) sender: Arc<TargetSender>,
    pub(super) refused_to: Option<InodeId>,
}

struct CachedSender {
    sealed: Vec<u8>,
    sender: Arc<TargetSender>,
    used: Instant,
}

pub(super) struct TargetCache {
    objects: Objects,
    sealing_key: SealingKey,
    senders: Mutex<HashMap<String, CachedSender>>,
}

impl TargetCache {
    pub(super) fn new(objects: Objects, sealing_key: SealingKey) -> Self {
        Self { objects, sealing_key, senders: Mutex::default() }
    }

    /// Reads the current settings of a target. The outer error is one of the cluster.
    pub(super) async fn open(&self, name: &str) -> Result<Result<OpenTarget, TargetError>, Error> {
        let (target, policy) = self.objects.target_with_policy(name).await?;
        let sender = self.sender(name, target.sealed).await;
        Ok(sender.map(|sender| OpenTarget { sender, refused_to: policy.refused_to }))
    }

    pub(super) fn close_idle(&self) {
        self.senders.lock().retain(|_, cached| cached.used.elapsed() < IDLE_TIME);
    }

    async fn sender(&self, name: &str, sealed: Vec<u8>) -> Result<Arc<TargetSender>, TargetError> {
        if let Some(cached) = self.senders.lock().get_mut(name).filter(|cached| cached.sealed == sealed) {
            cached.used = Instant::now();
            return Ok(Arc::clone(&cached.sender));
        }
        let settings = TargetSettings::open(&self.sealing_key, name, &sealed)?;
        let sender = tokio::task::spawn_blocking(move || settings.sender());
        let sender = Arc::new(sender.await.expect("creating a sender does not panic")?);
        let cached = CachedSender { sealed, sender: Arc::clone(&sender), used: Instant::now() };
        self.senders.lock().insert(name.to_owned(), cached);
        Ok(sender)
    }
}
