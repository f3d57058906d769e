//! Receives the `tracing` events of all simulated processes: prints them, counts them, and lets faults wait for them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::sync::{Arc, mpsc};
use std::thread::Thread;
use std::time::Duration;

use nonpoison::Mutex;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use virtual_os::Host;

use crate::plan::Trigger;
use crate::reach;

const OWN_CRATE: &str = "cluster_sim";
const PRODUCT_CRATES: [&str; 7] = ["client", "consensus", "datanode", "fuse_mount", "namenode", "tls", "write_back"];
const NEW_LEADER: &str = "became leader; starting background tasks";
const DELETION: &str = "replica deleted";

#[derive(Debug, Default)]
pub(crate) struct Events(Mutex<EventState>);

#[derive(Debug, Default)]
struct EventState {
    /// The count and the last time of each message.
    seen: BTreeMap<String, (u32, Duration)>,
    pairs: BTreeSet<&'static str>,
    /// The faults that wait.
    waiting: Vec<(Trigger, mpsc::Sender<Host>)>,
    leader: Option<Host>,
    deletion_watcher: Option<Thread>,
}

impl Events {
    /// Installs the subscriber of the process.
    pub(crate) fn install(prints: bool) -> Arc<Self> {
        let events = Arc::new(Self::default());
        let subscriber = tracing_subscriber::registry().with(EventLayer { events: Arc::clone(&events), prints });
        tracing::subscriber::set_global_default(subscriber).expect("a process runs one simulation");
        events
    }

    /// Waits for a trigger, and returns its host. The thread that causes it does not continue until the caller waits again.
    pub(crate) fn await_trigger(&self, trigger: Trigger, timeout: Duration) -> Option<Host> {
        let (sender, receiver) = mpsc::channel();
        self.0.lock().waiting.push((trigger, sender));
        receiver.recv_timeout(timeout).ok()
    }

    /// Unparks the calling thread whenever a datanode has deleted a replica. A channel would stay locked if its sender were killed.
    pub(crate) fn watch_deletions(&self) {
        self.0.lock().deletion_watcher = Some(std::thread::current());
    }

    pub(crate) fn note_change(&self) {
        self.fire(|trigger| matches!(trigger, Trigger::Change(_) | Trigger::Commit(_)));
    }

    fn fire(&self, is_met: impl Fn(Trigger) -> bool) {
        // The fault may kill this thread at once, so it must hold no lock that others need.
        let triggered: Vec<_> = self.0.lock().waiting.extract_if(.., |(trigger, _)| is_met(*trigger)).collect();
        for (_, sender) in triggered {
            // The fault may have stopped waiting.
            let _ = sender.send(Host::current());
        }
    }

    pub(crate) fn last_leader(&self) -> Option<Host> {
        self.0.lock().leader
    }

    pub(crate) fn reached(&self) -> BTreeSet<String> {
        let state = self.0.lock();
        state.seen.keys().cloned().chain(state.pairs.iter().map(|&pair| pair.to_owned())).collect()
    }

    fn record(&self, message: &str, now: Duration, can_trigger: bool) {
        let (host, mut state) = (Host::current(), self.0.lock());
        for (pair, (first, _)) in reach::pairs().filter(|(_, (_, second))| *second == message) {
            if state.seen.get(first).is_some_and(|(_, time)| now - *time < reach::PAIR_WINDOW) {
                state.pairs.insert(pair);
            }
        }
        let count = state.seen.get(message).map_or(1, |(count, _)| count + 1);
        state.seen.insert(message.to_owned(), (count, now));
        if message == NEW_LEADER {
            state.leader = Some(host);
        }
        let watcher = state.deletion_watcher.clone().filter(|_| message == DELETION);
        drop(state);
        watcher.iter().for_each(Thread::unpark);
        self.fire(|trigger| can_trigger && matches!(trigger, Trigger::Event(limit) if count <= limit));
    }
}

struct EventLayer {
    events: Arc<Events>,
    prints: bool,
}

fn crate_of(metadata: &Metadata<'_>) -> String {
    metadata.target().split("::").next().unwrap_or_default().to_owned()
}

impl<S: Subscriber> Layer<S> for EventLayer {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        let name = crate_of(metadata);
        metadata.is_event()
            && (name == OWN_CRATE || PRODUCT_CRATES.contains(&&*name) && *metadata.level() <= Level::DEBUG)
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let Some(progress) = virtual_os::progress() else { return };
        let mut text = EventText { has_fields: self.prints, ..EventText::default() };
        event.record(&mut text);
        let metadata = event.metadata();
        if self.prints {
            let (time, digest, host) = (progress.time.as_secs_f64(), progress.digest as u16, Host::current().name());
            println!("{time:11.6} {digest:04x} {host:8} {:5} {}{}", metadata.level(), text.message, text.fields);
        }
        // The calls of programs and the requests of the kernel are only printed.
        if *metadata.level() <= Level::DEBUG {
            self.events.record(&text.message, progress.time, crate_of(metadata) != OWN_CRATE);
        }
    }
}

#[derive(Default)]
struct EventText {
    has_fields: bool,
    message: String,
    fields: String,
}

impl Visit for EventText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let result = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name if self.has_fields => write!(self.fields, " {name}={value:?}"),
            _ => Ok(()),
        };
        result.expect("writing to a String cannot fail");
    }
}
