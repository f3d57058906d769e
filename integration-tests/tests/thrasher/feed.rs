//! Follows the change feed of the root through all faults, and replays the events of the other workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::{Client, Config, Error, EventKind, FeedCursor, FeedEvent, FeedRetention, FeedStart, ReadFrom};
use futures::TryStreamExt as _;
use integration_tests::thrasher::ThrasherRng;
use tokio::time::{Instant, timeout_at};
use types::{Code, InodeId, Path};

use crate::world::ThrasherState;

/// The longest life of one stream.
const STREAM_TIME: Duration = Duration::from_secs(5);
/// The maximum number of events that are taken from one stream. The consumer thus also stops in the middle of pages.
const STREAM_EVENTS: u64 = 200;

/// The inode at each path below the root.
type Names = BTreeMap<String, InodeId>;

pub(crate) struct FeedConsumer {
    /// One client reads from the leader, and the other from any member.
    clients: [Client; 2],
    run_state: Arc<ThrasherState>,
    rng: ThrasherRng,
    start: FeedCursor,
    cursor: FeedCursor,
    initial_names: Names,
    events: Vec<FeedEvent>,
}

impl FeedConsumer {
    /// Enables the feed. No other client may change the tree meanwhile.
    pub(crate) async fn new(superuser: &Config, run_state: Arc<ThrasherState>, rng: ThrasherRng) -> Result<Self> {
        let connect = |read_from| Client::connect(Config { read_from, ..superuser.clone() });
        let clients = [connect(ReadFrom::Leader).await?, connect(ReadFrom::Any).await?];
        clients[0].enable_feed(Path::root(), FeedRetention::default()).await?;
        let start = end_of_feed(&clients[0]).await?;
        let initial_names = list_tree(&clients[0]).await?;
        Ok(Self { clients, run_state, rng, start, cursor: start, initial_names, events: Vec::new() })
    }

    pub(crate) async fn run(mut self) -> Result<Self> {
        while !self.run_state.is_over() {
            let result = self.follow_one_stream().await;
            self.run_state.count_and_log("feed stream", &result);
            match result {
                Err(error) if error.code() != Code::TimedOut => return Err(error.into()),
                Ok(()) | Err(_) => self.clients.reverse(),
            }
        }
        Ok(self)
    }

    /// Checks the events against the tree of the healed cluster, and against a second reading of the whole feed.
    #[expect(clippy::print_stdout, reason = "the summary of a run")]
    pub(crate) async fn finish(mut self) -> Result<()> {
        ensure!(!self.events.is_empty(), "the feed has delivered no event during the faults");
        let client = &self.clients[0];
        // Recoveries, and requests whose clients have timed out, can still change the tree.
        let (listed, end) = loop {
            let end = end_of_feed(client).await?;
            let listed = list_tree(client).await?;
            if end_of_feed(client).await? == end {
                break (listed, end);
            }
        };
        let remaining = read_between(client, self.cursor, end).await?;
        println!("feed: {} events during the faults, and {} after them", self.events.len(), remaining.len());
        self.events.extend(remaining);

        let mut replayed = self.initial_names;
        for (next, event) in (self.start.next + 1..).zip(&self.events) {
            ensure!(event.cursor == FeedCursor { next, ..self.start }, "a gap or a duplicate at {next}: {event:?}");
            replay(&mut replayed, event).with_context(|| format!("replaying {event:?}"))?;
        }
        let names = listed.keys().chain(replayed.keys());
        let differing: Vec<_> = names.filter(|name| listed.get(*name) != replayed.get(*name)).collect();
        ensure!(differing.is_empty(), "the replayed feed and the tree differ in {differing:?}");
        ensure!(read_between(client, self.start, end).await? == self.events, "delivered events have changed");
        for client in self.clients {
            client.close().await?;
        }
        Ok(())
    }

    async fn follow_one_stream(&mut self) -> Result<(), Error> {
        let mut stream = self.clients[0].events(Path::root(), FeedStart::Cursor(self.cursor)).await?;
        let deadline = Instant::now() + STREAM_TIME;
        for _ in 0..self.rng.between(1, STREAM_EVENTS) {
            let Ok(event) = timeout_at(deadline, stream.try_next()).await else { break };
            self.events.push(event?.expect("a stream ends only after an error"));
            self.cursor = stream.cursor();
        }
        Ok(())
    }
}

/// Applies an event. Fails if it contradicts the earlier ones, as it does if a change has no event or two.
fn replay(names: &mut Names, event: &FeedEvent) -> Result<()> {
    let path = str::from_utf8(&event.path)?;
    let source = event.old_path.as_deref().map_or(Ok(path), str::from_utf8)?;
    if event.kind != EventKind::Created && !source.is_empty() {
        ensure!(names.get(source) == Some(&event.inode), "{source} is {:?}", names.get(source));
    }
    let tree = match event.kind {
        EventKind::Written | EventKind::Attributes => return Ok(()),
        EventKind::Removed => {
            take_tree(names, path);
            return Ok(());
        }
        EventKind::Created => Names::from([(String::new(), event.inode)]),
        EventKind::Renamed => take_tree(names, source),
    };
    let replaced = take_tree(names, path);
    ensure!(replaced.is_empty() != event.replaces, "{path} replaces {replaced:?}");
    names.extend(tree.into_iter().map(|(suffix, inode)| (format!("{path}{suffix}"), inode)));
    Ok(())
}

/// Removes the names at and below a path, and returns them without that prefix.
fn take_tree(names: &mut Names, path: &str) -> Names {
    let is_inside = |name: &str| name.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let tree = names.extract_if(.., |name, _| is_inside(name));
    tree.map(|(name, inode)| (name[path.len()..].to_owned(), inode)).collect()
}

async fn end_of_feed(client: &Client) -> Result<FeedCursor> {
    Ok(client.read_events(Path::root(), FeedStart::Now, Duration::ZERO).await?.end)
}

async fn read_between(client: &Client, mut cursor: FeedCursor, end: FeedCursor) -> Result<Vec<FeedEvent>> {
    let mut events = Vec::new();
    while cursor.next < end.next {
        let page = client.read_events(Path::root(), FeedStart::Cursor(cursor), Duration::ZERO).await?;
        ensure!(page.cursor.next > cursor.next, "the feed ends at {cursor}, before {end}");
        events.extend(page.events.into_iter().filter(|event| event.cursor.next <= end.next));
        cursor = page.cursor;
    }
    Ok(events)
}

async fn list_tree(client: &Client) -> Result<Names> {
    let mut names = Names::new();
    let mut directories = vec![(String::new(), InodeId::ROOT)];
    while let Some((prefix, directory)) = directories.pop() {
        let mut listing = client.list(directory).await?;
        while let Some(entries) = listing.next_page().await? {
            for entry in entries {
                let path = format!("{prefix}{}", entry.name);
                if entry.attributes.is_directory() {
                    directories.push((format!("{path}/"), entry.attributes.inode));
                }
                names.insert(path, entry.attributes.inode);
            }
        }
    }
    Ok(names)
}
