//! Caches the storage classes of a cluster for a gateway.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use tracing::warn;

use crate::admin::Admin;
use crate::model::error::Error;
use crate::model::storage_class::ClassCatalog;

const MAX_AGE: Duration = Duration::from_secs(1);
/// The longest wait for a refresh, after which the old catalog is used.
const REFRESH_WAIT: Duration = Duration::from_millis(250);

/// A cache of [`Admin::storage_classes`] for programs that need the classes in every request. Clones share it.
#[derive(Debug, Clone)]
pub struct ClassCache {
    admin: Admin,
    catalog: watch::Sender<Option<Arc<ClassCatalog>>>,
    /// The start of the last refresh. It is locked during a refresh.
    refreshed: Arc<Mutex<Option<Instant>>>,
}

impl ClassCache {
    /// Creates an empty cache.
    pub fn new(admin: Admin) -> Self {
        Self { admin, catalog: watch::Sender::new(None), refreshed: Arc::default() }
    }

    /// Returns the classes as of about a second ago, or older ones while the namenodes do not respond.
    ///
    /// # Errors
    ///
    /// Fails only if the classes were never loaded and cannot be loaded now.
    pub async fn recent(&self) -> Result<Arc<ClassCatalog>, Error> {
        let Some(stale) = self.cached() else { return self.current().await };
        let Ok(mut refreshed) = self.refreshed.clone().try_lock_owned() else { return Ok(stale) };
        if refreshed.is_some_and(|at| at.elapsed() < MAX_AGE) {
            return Ok(stale);
        }
        let cache = self.clone();
        let refresh = tokio::spawn(async move {
            if let Err(error) = cache.load(&mut refreshed).await {
                warn!(%error, "using the cached storage classes");
                *refreshed = Some(Instant::now());
            }
        });
        tokio::time::timeout(REFRESH_WAIT, refresh).await.ok();
        Ok(self.cached().unwrap_or(stale))
    }

    /// Returns the classes like [`Self::recent`], but loads them again if they lack the class `name`.
    pub async fn including(&self, name: &str) -> Result<Arc<ClassCatalog>, Error> {
        let catalog = self.recent().await?;
        if catalog.find(name).is_some() { Ok(catalog) } else { self.current().await }
    }

    /// Returns the classes as of this call. Concurrent calls share one request.
    pub async fn current(&self) -> Result<Arc<ClassCatalog>, Error> {
        let called = Instant::now();
        let mut changes = self.catalog.subscribe();
        let mut refreshed = self.refreshed.lock().await;
        let is_current = refreshed.is_some_and(|at| at >= called) && changes.has_changed().unwrap_or(false);
        let shared = changes.borrow_and_update().clone().filter(|_| is_current);
        match shared {
            Some(catalog) => Ok(catalog),
            None => self.load(&mut refreshed).await,
        }
    }

    fn cached(&self) -> Option<Arc<ClassCatalog>> {
        self.catalog.borrow().clone()
    }

    async fn load(&self, refreshed: &mut Option<Instant>) -> Result<Arc<ClassCatalog>, Error> {
        let started = Instant::now();
        let catalog = Arc::new(self.admin.storage_classes().await?);
        self.catalog.send_replace(Some(catalog.clone()));
        *refreshed = Some(started);
        Ok(catalog)
    }
}
