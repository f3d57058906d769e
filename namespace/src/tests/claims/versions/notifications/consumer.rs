//! A consumer that applies records in their order must end with a copy of all that the owner of the bucket can list.

use std::collections::BTreeMap;

use proptest::prelude::{ProptestConfig, any};

use super::*;
use crate::rules::key_listing::{self, KeyItem};

const PATHS: [&str; 8] = ["a", "b", "a/a", "a/b", "b/a", "b/b", "a/a/a", "a/a/b"];
const FILTERS: [&[(&str, &str)]; 4] =
    [&[("", "")], &[("a/a/", "")], &[("", "a"), ("a/", "b")], &[("b", ""), ("a/a", "")]];

/// The etag of each key.
type Objects = BTreeMap<String, String>;

struct Trial {
    fixture: SubscriptionFixture,
    filters: &'static [(&'static str, &'static str)],
    expands_trees: bool,
    /// The sessions of a mount and of a transfer.
    sessions: [SessionId; 2],
    open_files: Vec<InodeId>,
    is_transferring: bool,
    /// The etags that files have had while no writer had them open.
    finished: BTreeSet<String>,
    copy: Objects,
    sequencer: u64,
}

impl Trial {
    fn new(filters: &'static [(&'static str, &'static str)], expands_trees: bool) -> Self {
        let mut fixture = SubscriptionFixture::new(&[]);
        fixture.filter(filters);
        fixture.run(with_policy(|policy| policy.expands_trees = expands_trees));
        fixture.claim();
        let sessions = [(); 2].map(|()| fixture.cluster.open_session());
        let (open_files, finished, copy) = Default::default();
        Self {
            fixture,
            filters,
            expands_trees,
            sessions,
            open_files,
            is_transferring: false,
            finished,
            copy,
            sequencer: 0,
        }
    }

    /// Makes a change, which may be refused. With `hides`, directories can be closed to the owner.
    fn step(&mut self, (choice, first, second, actor): (u8, usize, usize, usize), hides: bool) {
        let (key, mode) = (PATHS[first], if hides && second % 2 == 0 { 0o700 } else { 0o755 });
        let [path, other] = [key, PATHS[second]].map(|key| format!("/b/{key}"));
        let [mount, transfer] = self.sessions;
        let (session, command): (_, Command) = match choice {
            0..3 => (self.sessions[actor], put(over(&path), b"1")),
            3..6 => (self.sessions[actor], foreign_directory(&path, mode).into()),
            6 => (self.sessions[actor], delete(&path)),
            7..10 => (self.sessions[actor], rename(&path, &other, true)),
            10 => (mount, Exchange { first: at(&path), second: at(&other) }.into()),
            11 | 12 => (self.sessions[actor], chmod(&path, mode).into()),
            13 => (self.sessions[actor], resize(at(&path), second as u64).into()),
            14 => (self.sessions[actor], publish(key, None).into()),
            15 => (self.sessions[actor], delete_key(key).into()),
            16 => (mount, Link { from: at(&path), to: at(&other) }.into()),
            17 | 18 => return self.open_files.extend(self.fixture.open(mount, &path)),
            19 if !self.open_files.is_empty() => {
                (mount, close(self.open_files.remove(first % self.open_files.len())).into())
            }
            20 => return self.kill(actor),
            21 if self.is_transferring => (transfer, self.fixture.end_transfer(actor == 0).into()),
            21 | 22 => (transfer, begin_transfer().into()),
            // A listing during a transfer can show keys that are never reported.
            _ if self.is_transferring => return,
            _ => {
                self.consume(1 + second);
                return;
            }
        };
        self.is_transferring = matches!(command, Command::BeginTransfer(_)) || self.is_transferring && choice != 21;
        drop(self.fixture.cluster.run_in(session, command));
    }

    fn kill(&mut self, actor: usize) {
        self.fixture.cluster.run(ExpireSession { session: self.sessions[actor], limit: 99 }).expect("expired");
        self.sessions[actor] = self.fixture.cluster.open_session();
        if actor == 0 {
            self.open_files.clear();
        } else {
            self.is_transferring = false;
        }
    }

    fn note_finished_files(&mut self) {
        invariants::check(&self.fixture.cluster.state);
        let closed = self.all_objects().into_iter().filter(|(.., inode)| !self.open_files.contains(inode));
        let etags: Vec<_> = closed.map(|(_, etag, _)| etag).collect();
        self.finished.extend(etags);
    }

    /// Applies one page. Returns whether it was the last.
    fn consume(&mut self, limit: usize) -> bool {
        self.fixture.trim();
        let page = self.fixture.read(limit);
        assert!(page.events.len() <= limit);
        for record in page.events {
            assert!(record.sequencer >= std::mem::replace(&mut self.sequencer, record.sequencer));
            let (key, is_creation) = (String::from_utf8(record.key).expect("UTF-8"), record.event.is_creation());
            if record.is_tree {
                let (_, suffix) = self.filters[record.rule.parse::<usize>().expect("a number")];
                let is_covered = |other: &String| other.starts_with(&key) && other.ends_with(suffix);
                self.copy.retain(|other, _| !is_covered(other));
                let listed = if is_creation && !self.expands_trees { self.listing() } else { Objects::new() };
                self.copy.extend(listed.into_iter().filter(|(other, _)| is_covered(other)));
            } else if is_creation {
                let etag = record.etag.expect("a creation has an etag");
                assert!(key.ends_with('/') || self.finished.contains(&etag), "{key} was open as {etag}");
                self.copy.insert(key, etag);
            } else {
                self.copy.remove(&key);
            }
        }
        self.fixture.run(self.fixture.acknowledge(page.end));
        page.is_last
    }

    fn all_objects(&self) -> Vec<(String, String, InodeId)> {
        let everything = KeyQuery { prefix: b"", delimiter: b"", after: b"", max: 999 };
        let page = key_listing::list(&self.fixture.cluster.state, AccessContext::SYSTEM, "bucket", &everything)
            .expect("listed");
        let object = |item| match item {
            KeyItem::Object { key, attributes, etag, .. } => {
                (String::from_utf8(key).expect("UTF-8"), etag, attributes.inode)
            }
            KeyItem::Prefix(_) => unreachable!("there is no delimiter"),
        };
        page.items.into_iter().map(object).collect()
    }

    /// Returns the objects that match a rule, and that the owner can find.
    fn listing(&self) -> Objects {
        let is_visible = |key: &str| {
            let mut parents = key
                .trim_end_matches('/')
                .match_indices('/')
                .map(|(end, _)| self.fixture.cluster.stat(&format!("/b/{}", &key[..end])));
            parents.all(|parent| parent.uid == OWNER.uid || parent.mode & 0o005 == 0o005)
        };
        let matches =
            |key: &str| self.filters.iter().any(|(prefix, suffix)| key.starts_with(prefix) && key.ends_with(suffix));
        self.all_objects()
            .into_iter()
            .filter(|(key, ..)| matches(key) && is_visible(key))
            .map(|(key, etag, _)| (key, etag))
            .collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 5000, ..ProptestConfig::default() })]

    #[test]
    fn copy_equals_the_listing(
        (filters, expands_trees, hides) in (0..FILTERS.len(), any::<bool>(), any::<bool>()),
        steps in prop::collection::vec((0..26_u8, 0..PATHS.len(), 0..PATHS.len(), 0..2_usize), 1..60),
    ) {
        let mut trial = Trial::new(FILTERS[filters], expands_trees);
        for step in steps {
            trial.step(step, hides);
            trial.note_finished_files();
        }
        for actor in 0..2 {
            trial.kill(actor);
            trial.note_finished_files();
        }
        while !trial.consume(3) {}
        let listing = trial.listing();
        // Hiding a key sends no removal.
        trial.copy.retain(|key, _| !hides || listing.contains_key(key));
        assert_eq!(trial.copy, listing);
        assert_eq!(trial.fixture.summary().pending, 0);
        rows::check(&trial.fixture.cluster.state);
    }
}
