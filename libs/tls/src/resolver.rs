//! Name resolution that outlives the connection attempt that needs it.
//!
//! The system resolver waits five seconds for a silent name server before it queries the next one, in every lookup. That exceeds the
//! deadlines of connection attempts. So lookups run in the background, and attempts use the last good addresses meanwhile.

use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nonpoison::Mutex;
use tokio::sync::watch;

/// How long a caller waits for a lookup if the name has addresses from an earlier one.
const FRESH_RESULT_WAIT: Duration = Duration::from_millis(200);
/// The maximum number of cached names. The limit is needed because peers can supply names.
const MAX_NAMES: usize = 256;

static SYSTEM: OnceLock<Box<ProcessResolver>> = OnceLock::new();

/// The resolver of one process. A forked child needs its own: it inherits the lookups in progress, but not their threads.
struct ProcessResolver {
    process: u32,
    resolver: Resolver,
    child: OnceLock<Box<Self>>,
}

/// Returns the resolver of `process`, and appends one to the list at `slot` if there is none.
fn resolver_of(process: u32, mut slot: &OnceLock<Box<ProcessResolver>>) -> &Resolver {
    loop {
        let entry = slot.get_or_init(|| {
            let resolver = Resolver::new(|name| Ok(name.to_socket_addrs()?.collect()));
            Box::new(ProcessResolver { process, resolver, child: OnceLock::new() })
        });
        if entry.process == process {
            return &entry.resolver;
        }
        slot = &entry.child;
    }
}

/// Resolves `HOST:PORT`. The lookup continues if the future is dropped, and later calls use its result.
pub(crate) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    match address.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => resolver_of(std::process::id(), &SYSTEM).resolve(address).await,
    }
}

/// Starts to resolve `HOST:PORT` ahead of the first connection, so that slow lookups of several names overlap.
pub fn prefetch(address: &str) {
    if address.parse::<SocketAddr>().is_err() {
        // Errors are ignored here, and surface on the connection attempt.
        drop(resolver_of(std::process::id(), &SYSTEM).start_lookup(address));
    }
}

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

struct Resolver {
    lookup: Arc<Lookup>,
    names: Mutex<HashMap<String, watch::Sender<NameState>>>,
}

#[derive(Debug, Default)]
struct NameState {
    /// The result of the last lookup that succeeded.
    addresses: Vec<SocketAddr>,
    /// The error of the last lookup that failed.
    error: String,
    is_resolving: bool,
}

impl Resolver {
    fn new(lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Self {
        Self { lookup: Arc::new(lookup), names: Mutex::default() }
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let mut state = self.start_lookup(name)?;
        let is_known = !state.borrow().addresses.is_empty();
        let finished = async {
            drop(state.wait_for(|state| !state.is_resolving || !is_known && !state.addresses.is_empty()).await)
        };
        if is_known {
            // After the timeout, the earlier addresses are used.
            let _ = tokio::time::timeout(FRESH_RESULT_WAIT, finished).await;
        } else {
            finished.await;
        }
        let state = state.borrow();
        if state.addresses.is_empty() {
            Err(io::Error::other(state.error.clone()))
        } else {
            Ok(state.addresses.clone())
        }
    }

    /// Starts a lookup unless one is in progress.
    fn start_lookup(&self, name: &str) -> io::Result<watch::Receiver<NameState>> {
        let mut names = self.names.lock();
        if names.len() >= MAX_NAMES && !names.contains_key(name) {
            names.retain(|_, state| state.borrow().is_resolving);
            if names.len() >= MAX_NAMES {
                return Err(io::Error::other(format!("cannot resolve {name}: {MAX_NAMES} lookups are in progress")));
            }
        }
        let state = names.entry(name.to_owned()).or_default();
        if !state.send_if_modified(|state| !std::mem::replace(&mut state.is_resolving, true)) {
            return Ok(state.subscribe());
        }
        let lookup = Arc::clone(&self.lookup);
        let name = name.to_owned();
        let sender = state.clone();
        // Use a plain thread, because a runtime waits for its blocking tasks at shutdown.
        let thread = std::thread::Builder::new().name("resolver".to_owned());
        if let Err(error) = thread.spawn(move || record(&sender, lookup(&name))) {
            record(state, Err(error));
        }
        Ok(state.subscribe())
    }
}

fn record(state: &watch::Sender<NameState>, result: io::Result<Vec<SocketAddr>>) {
    state.send_modify(|state| {
        match result {
            Ok(addresses) if addresses.is_empty() => "the name has no address".clone_into(&mut state.error),
            Ok(addresses) => state.addresses = addresses,
            Err(error) => state.error = error.to_string(),
        }
        state.is_resolving = false;
    });
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt as _;

    use super::*;

    const NAME: &str = "nn1.example:8020";

    /// Returns a resolver whose lookups wait for the results that the test sends.
    fn scripted() -> (Resolver, mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
        let (sender, results) = mpsc::channel();
        let results = Mutex::new(results);
        let lookup = move |_: &str| results.lock().recv().unwrap_or(Ok(Vec::new()));
        (Resolver::new(lookup), sender)
    }

    fn addresses(host: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, host], 8020))]
    }

    /// Completes the lookup in progress, or a new one.
    async fn complete_lookup(
        resolver: &Resolver,
        server: &mpsc::Sender<io::Result<Vec<SocketAddr>>>,
        result: io::Result<Vec<SocketAddr>>,
    ) {
        let mut state = resolver.start_lookup(NAME).expect("starts");
        server.send(result).expect("the resolver exists");
        drop(state.wait_for(|state| !state.is_resolving).await.expect("the resolver exists"));
    }

    #[tokio::test]
    async fn result_of_an_abandoned_lookup_serves_later_attempts() {
        let (resolver, server) = scripted();
        assert!(resolver.resolve(NAME).now_or_never().is_none());
        complete_lookup(&resolver, &server, Ok(addresses(1))).await;
        assert_eq!(
            resolver.resolve(NAME).await.expect("the name is cached"),
            addresses(1),
            "the new lookup is still in progress"
        );
        complete_lookup(&resolver, &server, Ok(addresses(2))).await;
        assert_eq!(resolver.resolve(NAME).await.expect("the name is cached"), addresses(2));
    }

    #[tokio::test]
    async fn failed_lookup_keeps_the_last_good_addresses() {
        let (resolver, server) = scripted();
        server.send(Err(io::Error::other("no such name"))).expect("the resolver exists");
        assert_eq!(resolver.resolve(NAME).await.expect_err("unknown").to_string(), "no such name");
        complete_lookup(&resolver, &server, Ok(addresses(1))).await;
        complete_lookup(&resolver, &server, Err(io::Error::other("no name server"))).await;
        assert_eq!(resolver.resolve(NAME).await.expect("the name is cached"), addresses(1));
    }

    #[test]
    fn forked_child_has_its_own_resolver() {
        let list = OnceLock::new();
        let parent = resolver_of(1, &list);
        let child = resolver_of(2, &list);
        assert!(!std::ptr::eq(parent, child));
        assert!(std::ptr::eq(child, resolver_of(2, &list)));
    }

    #[test]
    fn lookups_in_progress_are_limited() {
        let (resolver, _server) = scripted();
        for number in 0..MAX_NAMES {
            resolver.start_lookup(&format!("host{number}:1")).expect("starts");
        }
        assert!(resolver.start_lookup(NAME).is_err());
    }
}
