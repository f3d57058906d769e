use super::*;
use crate::command::{
    Append, CreateBucket, Link, Mkdir, Publish, RemoveAged, Request, RestoreTrash, SetAttr, SetTtl, Symlink, Trash,
};
use crate::model::{AttrChange, ExpiredFile, OwnerAndMode, Principal, Publication, PublishedContent};
use crate::rules::ttl::TtlWalk;
use types::Timestamp;

const SECOND: u64 = 1_000_000_000;

fn ttl(path: &str, seconds: Option<u64>) -> Command {
    Command::SetTtl(SetTtl { place: at(path), ttl_nanos: seconds.map(|seconds| seconds * SECOND) })
}

impl TestNamespace {
    /// Returns the expired files that a full walk finds in steps of `budget`.
    fn expired_files(&self, budget: usize) -> Vec<ExpiredFile> {
        let mut walk = TtlWalk::default();
        let mut expired_files = Vec::new();
        let now = Timestamp::from_nanos(self.clock);
        for _ in 0..10_000 {
            let step = walk.step(&self.state, now, budget).expect("the query succeeds");
            expired_files.extend(step.expired);
            if step.is_done {
                return expired_files;
            }
        }
        panic!("the walk does not terminate");
    }

    /// Finds and removes expired files, as the leader does.
    fn remove_expired(&mut self, budget: usize) {
        let expired = self.expired_files(budget);
        self.run(RemoveAged { expired }).expect("expiry cannot fail");
        invariants::check(&self.state);
    }

    fn wait(&mut self, seconds: u64) {
        self.clock += seconds * SECOND;
    }
}

/// Checks invariant 1 of module `ttl`.
#[test]
fn nearest_ttl_decides_expiry() {
    let mut cluster = TestNamespace::formatted();
    for path in ["/d/short/deep", "/d/long", "/other"] {
        cluster.run(mkdir(path)).expect("created");
    }
    cluster.run(ttl("/d", Some(10))).expect("set");
    cluster.run(ttl("/d/short", Some(2))).expect("set");
    cluster.run(ttl("/d/long", Some(100))).expect("set");
    assert_eq!(cluster.stat("/d/short").ttl_nanos, Some(2 * SECOND));
    assert_eq!(cluster.stat("/d/short/deep").ttl_nanos, None);
    let files = ["/d/f", "/d/short/f", "/d/short/deep/f", "/d/long/f", "/other/f"];
    for path in files {
        cluster.run(put(to(path), b"x")).expect("put");
    }
    let existence = |cluster: &TestNamespace| files.map(|path| cluster.exists(path));
    cluster.remove_expired(1);
    assert_eq!(existence(&cluster), [true; 5]);
    cluster.wait(5);
    cluster.remove_expired(1);
    assert_eq!(existence(&cluster), [true, false, false, true, true]);
    cluster.wait(6);
    cluster.remove_expired(2);
    assert_eq!(existence(&cluster), [false, false, false, true, true]);
    assert!(cluster.exists("/d/short/deep"), "directories must not expire");
    cluster.run(ttl("/d/long", None)).expect("the limit is cleared");
    cluster.remove_expired(3);
    assert_eq!(existence(&cluster), [false, false, false, false, true], "the parent's TTL must apply");
    cluster.run(ttl("/d", None)).expect("the limit is cleared");
    cluster.run(ttl("/d/short", None)).expect("the limit is cleared");
    assert_eq!(cluster.expired_files(1), []);
    assert!(!invariants::tags(&cluster.state).contains('z'), "TTL index rows leaked");
}

/// Checks invariant 3 of module `ttl`.
#[test]
fn file_changed_after_scan_is_kept() {
    let mut cluster = TestNamespace::formatted();
    let session = cluster.open_session();
    cluster.run(mkdir("/d/in")).expect("created");
    cluster.run(ttl("/d", Some(10))).expect("set");
    for path in ["/d/touched", "/d/moved", "/d/replaced", "/d/written", "/d/in/lifted", "/d/old"] {
        cluster.run(put(to(path), b"x")).expect("put");
    }
    cluster.wait(20);
    let expired = cluster.expired_files(100);
    assert_eq!(expired.len(), 6);
    let change = AttrChange { touch: true, ..AttrChange::default() };
    cluster.run(SetAttr { place: at("/d/touched"), change }).expect("touched");
    cluster.run(rename("/d/moved", "/moved", false)).expect("moved");
    cluster.run(put(over("/d/replaced"), b"y")).expect("replaced");
    cluster.run_in(session, Append { place: at("/d/written"), holder: None }).expect("opened");
    cluster.run(ttl("/d/in", Some(100))).expect("set");
    cluster.run(RemoveAged { expired: expired.clone() }).expect("expiry cannot fail");
    cluster.run(RemoveAged { expired }).expect("the command is idempotent");
    invariants::check(&cluster.state);
    for path in ["/d/touched", "/moved", "/d/replaced", "/d/written", "/d/in/lifted"] {
        assert!(cluster.exists(path), "{path}");
    }
    assert!(!cluster.exists("/d/old"));
}

#[test]
fn expiry_keeps_other_hard_links() {
    let mut cluster = TestNamespace::formatted();
    cluster.run(mkdir("/d")).expect("created");
    cluster.run(ttl("/d", Some(1))).expect("set");
    cluster.run(put(to("/f"), b"12345")).expect("put");
    cluster.run(Link { from: at("/f"), to: at("/d/f") }).expect("linked");
    let link = Command::Symlink(Symlink { place: at("/d/l"), target: b"/f".to_vec(), ownership: OWNER });
    cluster.run(link).expect("linked");
    cluster.wait(2);
    cluster.remove_expired(1);
    assert_eq!(cluster.stat("/d").usage.expect("expected a directory").entries, 0);
    assert_eq!((cluster.stat("/f").links, cluster.stat("/f").length), (1, ByteSize::new(5)));
}

/// Checks invariant 4 of module `ttl`.
#[test]
fn expiry_prunes_implicit_directories() {
    let mut cluster = TestNamespace::formatted();
    let bucket =
        Command::CreateBucket(CreateBucket { bucket: "bucket".to_owned(), place: at("/bucket"), ownership: OWNER });
    cluster.run(bucket).expect("created");
    cluster.run(mkdir("/bucket/made")).expect("created");
    for key in ["a/b/c", "a/d", "made/e"] {
        let publication = Publication {
            bucket: "bucket".to_owned(),
            key: key.as_bytes().to_vec(),
            condition: None,
            content: PublishedContent::Inline { ownership: OWNER, layout: LAYOUT, content: b"x".to_vec() },
            etag: None,
            properties: Vec::new(),
            attributes: Vec::new(),
            lock: None,
            origin: None,
        };
        cluster.run(Publish { publication }).expect("published");
    }
    cluster.run(ttl("/bucket", Some(1))).expect("set");
    cluster.wait(2);
    cluster.remove_expired(1);
    assert!(cluster.exists("/bucket/made"));
    assert!(!cluster.exists("/bucket/a"));
}

#[test]
fn removed_trees_do_not_expire_or_leak_index_rows() {
    let mut cluster = TestNamespace::formatted();
    cluster.run(mkdir("/d/in")).expect("created");
    cluster.run(put(to("/d/in/f"), b"x")).expect("put");
    cluster.run(ttl("/d", Some(1))).expect("set");
    cluster.run(ttl("/d/in", Some(1))).expect("set");
    let command = Command::Trash(Trash { place: at("/d"), recursive: true, keep_nanos: 100 * SECOND });
    let Ok(Reply::Trashed { item, .. }) = cluster.run(command) else { panic!("expected a trash item") };
    cluster.wait(2);
    assert_eq!(cluster.expired_files(10), []);
    cluster.run(RestoreTrash { uid: 0, item, to: None, parents: false }).expect("restored");
    assert_eq!(cluster.expired_files(10).len(), 1);
    cluster.run(delete("/d")).expect("removed");
    assert_eq!(cluster.expired_files(10), []);
    invariants::check(&cluster.state);
    cluster.collect();
    assert!(!invariants::tags(&cluster.state).contains('z'), "TTL index rows leaked");
    cluster.run(mkdir("/e")).expect("created");
    cluster.run(ttl("/e", Some(1))).expect("set");
    cluster.run(delete("/e")).expect("removed while empty");
    invariants::check(&cluster.state);
    assert!(!invariants::tags(&cluster.state).contains('z'), "TTL index rows leaked");
}

#[test]
fn ttl_requires_permission_to_remove_subtree() {
    let mut cluster = TestNamespace::formatted();
    let mkdir = |path: &str, uid| {
        Command::Mkdir(Mkdir {
            place: at(path),
            ownership: OwnerAndMode { uid, gid: 100, mode: 0o755, umask: None },
            parents: false,
        })
    };
    for (path, uid) in [("/mine", 1001), ("/mine/his", 1002), ("/mine/his/in", 1002), ("/his", 1002)] {
        cluster.run(mkdir(path, uid)).expect("created");
    }
    cluster.run(put(to("/f"), b"x")).expect("put");
    let before = cluster.state.clone();
    let mut run_as_user = |command| {
        let principal = Some(Principal { uid: 1001, gid: 100, groups: vec![], path_check: None, verbatim: None });
        let request = Request { principal, ..cluster.request(None, command) };
        cluster.apply(&request).reply
    };
    assert_eq!(code(run_as_user(ttl("/his", Some(9)))), Code::NotPermitted);
    assert_eq!(code(run_as_user(ttl("/mine", Some(9)))), Code::Denied);
    assert_eq!(code(run_as_user(ttl("/none", Some(9)))), Code::NotFound);
    assert_eq!(code(run_as_user(ttl("/f", Some(9)))), Code::NotPermitted);
    let short_ttl_result = run_as_user(Command::SetTtl(SetTtl { place: at("/mine"), ttl_nanos: Some(SECOND - 1) }));
    assert_eq!(code(short_ttl_result), Code::InvalidArgument);
    assert_eq!(cluster.state, before);
    assert_eq!(code(cluster.run(ttl("/f", Some(9)))), Code::NotDirectory);
    cluster.run(SetTtl { place: at("/mine"), ttl_nanos: Some(u64::MAX) }).expect("the maximum TTL is accepted");
    cluster.run(put(to("/mine/f"), b"x")).expect("put");
    cluster.wait(1 << 30);
    assert_eq!(cluster.expired_files(9), []);
    let unknown = ExpiredFile { directory: InodeId::new(99), name: b"x".to_vec(), inode: InodeId::new(98) };
    cluster.run(RemoveAged { expired: vec![unknown] }).expect("a missing file is ignored");
}

#[test]
fn walk_result_is_independent_of_step_size() {
    let mut cluster = TestNamespace::formatted();
    for directory in ["/a", "/a/b", "/a/b/c", "/a/d", "/e"] {
        cluster.run(mkdir(directory)).expect("created");
        for file in 0..7 {
            cluster.run(put(to(&format!("{directory}/{file}")), b"x")).expect("put");
        }
    }
    cluster.run(ttl("/a", Some(1))).expect("set");
    cluster.run(ttl("/a/b", Some(1))).expect("set");
    cluster.run(ttl("/e", Some(1))).expect("set");
    cluster.wait(2);
    let sorted = |mut files: Vec<ExpiredFile>| {
        files.sort_by_key(|file| file.inode);
        files
    };
    let expected = sorted(cluster.expired_files(1000));
    assert_eq!(expected.len(), 35);
    for budget in [0, 1, 2, 3, 7, 8, 50] {
        assert_eq!(sorted(cluster.expired_files(budget)), expected, "{budget}");
    }
}
