use types::feed::{FeedCursor, FeedStart};
use types::{ClusterId, ClusterLevel, MAX_NAME, MAX_PATH, Timestamp};

use super::*;
use crate::command::{
    AllowSnapshots, CreateSnapshot, DisableFeed, EnableFeed, Link, Request, SetAttr, SetLevel, TrimFeeds,
};
use crate::feed::{self, VisibleEvents};
use crate::model::limits::{MAX_FEEDS, MAX_FEEDS_OF_USER, MAX_REPORTED_LINKS, MAX_RESTRICTIONS};
use crate::model::{AttrChange, FeedError, OwnerAndMode, Principal, QueryError};
use crate::restore;

const DAY_NANOS: u64 = 24 * 3600 * 1_000_000_000;

fn enable(path: &str) -> EnableFeed {
    EnableFeed { place: at(path), max_age_nanos: None, max_bytes: None }
}

fn directory(path: &str, uid: u32, mode: u32) -> Command {
    Mkdir { place: at(path), ownership: OwnerAndMode { uid, mode, ..OWNER }, parents: true }.into()
}

fn chmod(path: &str, mode: u32) -> Command {
    SetAttr { place: at(path), change: AttrChange { mode: Some(mode), ..AttrChange::default() } }.into()
}

const fn user(uid: u32) -> Principal {
    Principal { uid, gid: uid, groups: Vec::new(), path_check: None, verbatim: None }
}

/// A state with a feed on `/d`.
struct FeedFixture(TestNamespace);

impl FeedFixture {
    fn new() -> Self {
        let mut fixture = Self(TestNamespace::formatted());
        fixture.run([SetLevel { level: ClusterLevel::HIGHEST }.into(), directory("/d", 1, 0o755), enable("/d").into()]);
        fixture
    }

    fn run(&mut self, commands: impl IntoIterator<Item = Command>) {
        for command in commands {
            self.0.run(command).expect("the command succeeds");
        }
        invariants::check(&self.0.state);
    }

    fn run_as(&mut self, uid: u32, command: impl Into<Command>) -> Result<Reply, Error> {
        let request = Request { principal: Some(user(uid)), ..self.0.request(None, command) };
        self.0.apply(&request).reply
    }

    fn read(&self, uid: u32, path: &str, start: &FeedStart) -> Result<VisibleEvents, QueryError> {
        feed::read_events(&self.0.state, Some(&user(uid)).into(), &at(path), start)
    }

    fn cursor(&self) -> FeedCursor {
        self.read(0, "/d", &FeedStart::Now).expect("a feed").cursor
    }

    fn refusal(&self, start: FeedStart) -> FeedError {
        match self.read(0, "/d", &start) {
            Err(QueryError::Refused(Error::Feed(error))) => error,
            other => panic!("expected a refusal: {other:?}"),
        }
    }

    /// Returns the kind and the path of each event, with a star for a tree.
    fn lines(&self, uid: u32, path: &str, mut start: FeedStart) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            let page = self.read(uid, path, &start).expect("a page");
            for event in page.events {
                let star = if event.subject.is_tree { "*" } else { "" };
                lines.push(format!("{} {}{star}", event.kind.name(), event.path.escape_ascii()));
            }
            if page.cursor.next == page.end {
                return lines;
            }
            start = FeedStart::Cursor(page.cursor);
        }
    }

    fn trim(&mut self, space: ByteSize) {
        while self.0.run(TrimFeeds { limit: 3, space }) == Ok(Reply::Step { more: true }) {}
        assert_eq!(feed::needs_upkeep(&self.0.state, space, Timestamp::from_nanos(self.0.clock)), Ok(false));
        invariants::check(&self.0.state);
    }

    fn sizes(&self) -> Vec<u64> {
        let feeds = feed::summaries(&self.0.state, AccessContext::SYSTEM, InodeId::NONE, 9).expect("readable");
        feeds.iter().map(|feed| feed.row.bytes).collect()
    }
}

#[test]
fn each_change_is_one_event() {
    let mut fixture = FeedFixture::new();
    let session = fixture.0.open_session();
    let retried = fixture.0.request(Some(session), mkdir("/d/a/b"));
    assert_eq!(fixture.0.apply(&retried).reply, fixture.0.apply(&retried).reply);
    fixture.0.write(session, "/d/a/f");
    fixture.run([rename("/d/a", "/d/c", false), rename("/d/c", "/out", false), put(to("/out/g"), b"1")]);
    fixture.run([rename("/out", "/d/in", false), delete("/d/in"), chmod("/d", 0o700), chmod("/d", 0o700)]);
    fixture.0.collect();
    let expected = "created a, created a/b, created a/f, written a/f, renamed c*, removed c*, created in*, removed in*, attributes ";
    assert_eq!(fixture.lines(0, "/d", FeedStart::Oldest).join(", "), expected);
}

#[test]
fn opening_a_directory_reveals_no_old_names() {
    let mut fixture = FeedFixture::new();
    fixture.run([directory("/d/p", 1, 0o711), directory("/d/p/secret", 1, 0o755), put(to("/d/p/secret/f"), b"1")]);
    fixture.run([rename("/d/p/secret/f", "/d/public", false), chmod("/d/p", 0o755)]);
    assert_eq!(fixture.lines(2, "/d", FeedStart::Oldest), ["created p", "created public", "attributes p*"]);
    // A user who knew the name could list this directory all along.
    assert_eq!(
        fixture.lines(2, "/d/p/secret", FeedStart::Oldest),
        ["created ", "created f", "removed f", "attributes *"]
    );
    fixture.run([chmod("/d", 0o711)]);
    assert!(matches!(fixture.read(2, "/d", &FeedStart::Now), Err(QueryError::Refused(Error::AccessDenied { .. }))));
}

#[test]
fn reader_follows_a_path_while_nothing_is_there() {
    let mut fixture = FeedFixture::new();
    let start = FeedStart::Cursor(fixture.read(2, "/d/a/in", &FeedStart::Now).expect("a feed is above").cursor);
    fixture.run([
        directory("/d/a/in", 1, 0o700),
        put(to("/d/a/in/secret"), b"1"),
        delete("/d/a"),
        put(to("/d/a"), b"1"),
    ]);
    assert_eq!(fixture.lines(1, "/d/a/in", start.clone()), ["created ", "created secret", "removed *"]);
    assert_eq!(fixture.lines(2, "/d/a/in", start), ["created ", "removed *"]);
    assert!(matches!(fixture.read(0, "/d/a", &FeedStart::Now), Err(QueryError::Refused(Error::NotDirectory { .. }))));
    assert!(matches!(fixture.read(0, "/other", &FeedStart::Now), Err(QueryError::Refused(Error::NotFound { .. }))));
}

#[test]
fn cursor_expires_only_if_it_would_miss_an_event() {
    let mut fixture = FeedFixture::new();
    let behind = fixture.cursor();
    fixture.run([mkdir("/d/old")]);
    let current = fixture.cursor();
    fixture.0.clock += DAY_NANOS;
    fixture.run([mkdir("/d/new")]);
    fixture.trim(ByteSize::gib(1));
    assert!(matches!(fixture.refusal(FeedStart::Cursor(behind)), FeedError::Expired { .. }));
    assert_eq!(fixture.lines(0, "/d", FeedStart::Cursor(current)), ["created new"]);
}

#[test]
fn foreign_cursors_are_refused() {
    let mut fixture = FeedFixture::new();
    let disabled = fixture.cursor();
    fixture.run([DisableFeed { place: at("/d") }.into()]);
    assert!(matches!(fixture.refusal(FeedStart::Now), FeedError::NoFeed { .. }));
    fixture.run([enable("/d").into()]);
    let valid = fixture.cursor();
    let of_other_cluster = FeedCursor { cluster: ClusterId::from_bytes([9; 16]), ..valid };
    for cursor in [disabled, of_other_cluster, FeedCursor { next: valid.next + 1, ..valid }] {
        assert!(matches!(fixture.refusal(FeedStart::Cursor(cursor)), FeedError::ForeignCursor { .. }), "{cursor}");
    }
}

#[test]
fn restore_expires_all_cursors() {
    let mut fixture = FeedFixture::new();
    fixture.run([mkdir("/d/kept")]);
    let backup = fixture.0.state.clone();
    fixture.run([mkdir("/d/lost")]);
    let cursor = fixture.cursor();
    let writes = restore::writes(&backup, CLUSTER, Timestamp::EPOCH).expect("the same cluster");
    fixture.0.state = backup;
    fixture.0.state.store(writes);
    fixture.run([mkdir("/d/a/b")]);
    assert!(matches!(fixture.refusal(FeedStart::Cursor(cursor)), FeedError::Expired { .. }));
    fixture.trim(ByteSize::gib(1));
    assert_eq!(fixture.lines(0, "/d", FeedStart::Oldest), ["created a", "created a/b"]);
}

#[test]
fn snapshot_marks_its_position() {
    let mut fixture = FeedFixture::new();
    let snapshot = CreateSnapshot { place: at("/d"), name: "s".to_owned(), origin: None };
    fixture.run([AllowSnapshots { place: at("/d"), limit: 1 }.into(), mkdir("/d/a"), snapshot.into(), mkdir("/d/b")]);
    let start = FeedStart::Snapshot("s".to_owned());
    assert_eq!(fixture.lines(0, "/d", start.clone()), ["created b"]);
    fixture.trim(ByteSize::ZERO);
    assert!(matches!(fixture.refusal(start), FeedError::SnapshotBeforeFeed { .. }));
}

#[test]
fn busy_feed_does_not_displace_a_small_one() {
    let mut fixture = FeedFixture::new();
    fixture.run([mkdir("/small"), enable("/small").into(), mkdir("/small/a")]);
    fixture.run((0..150).map(|_| put(over("/d/f"), b"1")));
    let small = fixture.sizes()[1];
    fixture.run([EnableFeed { max_bytes: Some(ByteSize::kib(4)), ..enable("/d") }.into()]);
    for (space, limit) in [(1 << 30, 4096), (1000, 1000 - small)] {
        fixture.trim(ByteSize::new(space));
        let sizes = fixture.sizes();
        assert!((limit - 100..=limit).contains(&sizes[0]) && sizes[1] == small, "{sizes:?}");
    }
}

#[test]
fn removed_feed_leaves_no_rows() {
    let mut fixture = FeedFixture::new();
    fixture.run([mkdir("/d/a/b"), enable("/d/a").into(), mkdir("/d/a/c"), delete("/d")]);
    fixture.0.collect();
    fixture.trim(ByteSize::gib(1));
    assert!(!invariants::tags(&fixture.0.state).contains('!'));
}

#[test]
fn owners_manage_a_limited_number_of_feeds() {
    let mut fixture = FeedFixture::new();
    fixture.run((0..MAX_FEEDS).map(|index| directory(&format!("/{index}"), 1, 0o777)));
    assert!(matches!(fixture.run_as(2, enable("/0")), Err(Error::NotOwner { .. })));
    assert!(matches!(fixture.run_as(1, DisableFeed { place: at("/d") }), Err(Error::OnlySuperuser { .. })));
    assert_eq!(code(fixture.run_as(1, EnableFeed { max_age_nanos: Some(0), ..enable("/0") })), Code::InvalidArgument);
    for (uid, limit) in [(1, MAX_FEEDS_OF_USER), (0, MAX_FEEDS - 1)] {
        let first_refused = (0..MAX_FEEDS).find(|index| fixture.run_as(uid, enable(&format!("/{index}"))).is_err());
        assert_eq!(first_refused, Some(limit));
    }
    assert_eq!(feed::summaries(&fixture.0.state, Some(&user(2)).into(), InodeId::NONE, 9), Ok(Vec::new()));
}

#[test]
fn overlong_path_asks_for_a_listing() {
    let mut fixture = FeedFixture::new();
    let name = "n".repeat(MAX_NAME);
    let depth = MAX_PATH / (MAX_NAME + 1);
    let mut base = fixture.0.stat("/d").inode;
    for _ in 0..=depth {
        let reply = fixture.0.run(Mkdir { place: inode(base.get(), &name), ownership: OWNER, parents: false });
        let Ok(Reply::Attributes { attributes }) = reply else { panic!("{reply:?}") };
        base = attributes.inode;
    }
    let deepest = format!("created {}", vec![name; depth].join("/"));
    assert_eq!(fixture.lines(0, "/d", FeedStart::Oldest)[depth - 1..], [deepest.clone(), deepest + "*"]);
}

#[test]
fn links_and_restrictions_of_an_event_are_bounded() {
    let mut fixture = FeedFixture::new();
    let nested = |depth: usize| directory(&format!("/d{}", "/n".repeat(depth)), 100 + depth as u32, 0o705);
    fixture.run((1..=MAX_RESTRICTIONS + 2).map(nested));
    assert_eq!(
        [0, 2].map(|uid| fixture.lines(uid, "/d", FeedStart::Oldest).len()),
        [MAX_RESTRICTIONS + 2, MAX_RESTRICTIONS + 1]
    );
    fixture.run([put(to("/d/f"), b"1")]);
    fixture.run((0..MAX_REPORTED_LINKS).map(|index| Link { from: at("/d/f"), to: at(&format!("/d/{index}")) }.into()));
    let cursor = fixture.cursor();
    fixture.run([chmod("/d/f", 0o600)]);
    assert_eq!(fixture.lines(0, "/d", FeedStart::Cursor(cursor)).len(), MAX_REPORTED_LINKS);
}
