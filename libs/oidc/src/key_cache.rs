//! Keeps the keys of one provider, and decides when a token may cause a request for new ones.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use http::HeaderMap;
use http::header::{AGE, DATE};
use http_client::{HttpClient, MAX_DOCUMENT};
use nonpoison::Mutex;

use crate::claims::unix_seconds;
use crate::discovery::Discovery;
use crate::key_set::KeySet;

/// The minimum time between two loads that tokens cause.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// The same while there are no keys, so that sign-on works soon after the provider has started.
const RELOAD_INTERVAL_WITHOUT_KEYS: Duration = Duration::from_secs(2);

/// The place from which the keys of a provider are loaded.
#[derive(Debug)]
pub(crate) enum KeySource {
    Issuer { url: String, transport: Box<HttpClient> },
    File(PathBuf),
}

/// The last keys that were loaded, and the result of the last attempt.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyState {
    pub(crate) keys: Arc<KeySet>,
    pub(crate) error: Option<String>,
    /// The provider's clock minus ours, in seconds.
    pub(crate) clock_offset: Option<i64>,
}

#[derive(Debug)]
pub(crate) struct KeyCache {
    source: KeySource,
    state: Mutex<KeyState>,
    /// The time of the last load that a token caused. The lock is held during every load, so that concurrent
    /// sign-ins share one, and an older response never replaces a newer one.
    last_reload: tokio::sync::Mutex<Option<Instant>>,
}

impl KeyCache {
    pub(crate) fn new(source: KeySource) -> Self {
        Self { source, state: Mutex::new(KeyState::default()), last_reload: tokio::sync::Mutex::new(None) }
    }

    pub(crate) fn state(&self) -> KeyState {
        self.state.lock().clone()
    }

    /// Loads the keys unconditionally.
    pub(crate) async fn refresh(&self) {
        let _loading = self.last_reload.lock().await;
        self.load().await;
    }

    /// Loads the keys because none of `tried` fits a token, unless a token has recently caused that.
    pub(crate) async fn reload(&self, tried: &Arc<KeySet>) -> KeyState {
        let mut last_reload = self.last_reload.lock().await;
        let interval = if tried.is_empty() { RELOAD_INTERVAL_WITHOUT_KEYS } else { RELOAD_INTERVAL };
        if Arc::ptr_eq(tried, &self.state().keys) && last_reload.is_none_or(|last| last.elapsed() >= interval) {
            // Recorded before the load in case the caller is cancelled, and after it for the callers that wait.
            *last_reload = Some(Instant::now());
            self.load().await;
            *last_reload = Some(Instant::now());
        }
        self.state()
    }

    async fn load(&self) {
        let loaded = match &self.source {
            KeySource::Issuer { url, transport } => fetch_keys(transport, url).await,
            KeySource::File(path) => read_keys(path.clone()).await.map(|keys| (keys, None)),
        };
        let mut state = self.state.lock();
        match loaded {
            Ok((keys, clock_offset)) => {
                let error = keys.is_empty().then(|| {
                    "the key set has no key for RS256, PS256 or ES256; RSA keys need at least 2048 bits".to_owned()
                });
                *state = KeyState { keys: Arc::new(keys), error, clock_offset };
            }
            Err(error) => {
                state.error = Some(error);
                state.clock_offset = None;
            }
        }
    }

    /// Makes the last reload appear older.
    #[cfg(test)]
    pub(crate) async fn age(&self, by: Duration) {
        let mut last_reload = self.last_reload.lock().await;
        *last_reload = last_reload.and_then(|last| last.checked_sub(by));
    }
}

async fn fetch_keys(transport: &HttpClient, issuer: &str) -> Result<(KeySet, Option<i64>), String> {
    let url = Discovery::fetch(transport, issuer).await?.keys;
    let response = transport.get(&url).await.map_err(|error| error.to_string())?;
    let keys = KeySet::parse(response.body()).map_err(|error| format!("{url}: {error}"))?;
    Ok((keys, clock_offset(response.headers(), SystemTime::now())))
}

async fn read_keys(path: PathBuf) -> Result<KeySet, String> {
    let read = move || {
        let keys = read_file(&path).and_then(|bytes| KeySet::parse(&bytes));
        keys.map_err(|error| format!("jwks_file {}: {error}", path.display()))
    };
    tokio::task::spawn_blocking(read).await.map_err(|error| error.to_string())?
}

/// Reads a file of at most [`MAX_DOCUMENT`] bytes.
fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_DOCUMENT as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? > MAX_DOCUMENT {
        return Err(format!("the file exceeds {MAX_DOCUMENT} bytes"));
    }
    Ok(bytes)
}

/// Returns the clock of a server minus `now`. Responses from a cache are ignored, because their `Date` may be old.
fn clock_offset(headers: &HeaderMap, now: SystemTime) -> Option<i64> {
    let date = httpdate::parse_http_date(headers.get(DATE)?.to_str().ok()?).ok()?;
    let is_cached = headers.get(AGE).is_some_and(|age| age != "0");
    (!is_cached).then(|| unix_seconds(date) - unix_seconds(now))
}
