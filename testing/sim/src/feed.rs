//! A change feed on the root, and the consumers that replay it onto a snapshot.

use namespace::command::{
    AllowSnapshots, Command, CreateSnapshot, EnableFeed, PathRef, Principal, Reply, SetLevel, TrimFeeds,
};
use namespace::invariants::FeedReplica;
use namespace::snapshot::SnapshotView;
use namespace::view::View;
use namespace::{AccessContext, Error, feed, query};
use types::feed::FeedStart;
use types::{ByteSize, ClusterLevel, InodeId};

/// Runs from this seed on have a feed. Lower seeds keep the histories that `seeds.txt` describes.
pub const FIRST_FEED_SEED: u64 = 2_000_000;

const ROOT: PathRef = PathRef { base: InodeId::ROOT, path: Vec::new() };
/// The space for events. It is small, so that the feed is trimmed during the faults.
const SPACE: ByteSize = ByteSize::kib(8);
/// A user to whom the clients' changes of modes close directories.
const STRANGER: Principal = Principal { uid: 2000, gid: 2000, groups: Vec::new(), path_check: None, verbatim: None };

/// Returns the commands with which a leader sets up the feed, takes the snapshot once the tree has entries, and trims.
pub(crate) fn due_commands(view: &dyn View) -> Vec<Command> {
    let feeds = feed::summaries(view, AccessContext::SYSTEM, InodeId::NONE, 1).expect("the state is readable");
    let Some(summary) = feeds.first() else {
        let enable = EnableFeed { place: ROOT, max_age_nanos: Some(u64::MAX), max_bytes: None };
        return vec![SetLevel { level: ClusterLevel::HIGHEST }.into(), enable.into()];
    };
    if summary.row.bytes > 0 && query::snapshot_totals(view).expect("the state is readable").count == 0 {
        let create = CreateSnapshot { place: ROOT, name: "start".to_owned(), origin: None };
        return vec![AllowSnapshots { place: ROOT, limit: 1 }.into(), create.into()];
    }
    (summary.row.bytes > SPACE.get()).then(|| TrimFeeds { limit: 100, space: SPACE }.into()).into_iter().collect()
}

/// The superuser and a stranger, who both follow the feed from the snapshot on.
#[derive(Debug, Default)]
pub(crate) struct FeedConsumers {
    replicas: Vec<FeedReplica>,
    pub(crate) replayed: u64,
}

impl FeedConsumers {
    /// Replays the events of the command that has just returned `reply`.
    pub(crate) fn follow(&mut self, view: &dyn View, reply: &Result<Reply, Error>) {
        if let Ok(Reply::Snapshot { snapshot }) = reply {
            let past = SnapshotView::open(view, AccessContext::SYSTEM, InodeId::ROOT, snapshot.id)
                .expect("the snapshot exists");
            let start =
                |principal| FeedReplica::new(&past, ROOT, principal, FeedStart::Snapshot(snapshot.name.clone()));
            self.replicas = vec![start(None), start(Some(STRANGER))];
        }
        for replica in &mut self.replicas {
            self.replayed += replica.follow(view).expect("the cursor is valid") as u64;
        }
    }

    pub(crate) fn check(&self, view: &dyn View) {
        self.replicas.iter().for_each(|replica| replica.check(view));
    }
}
