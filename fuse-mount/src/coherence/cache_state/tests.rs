use std::time::Duration;

use client::{Changed, ChangedChild};
use types::{ByteSize, Timestamp};
use write_back::Actor;

use super::*;
use crate::coherence::invalidation::Invalidations;
use crate::coherence::open_file_state::FileWatch;
use crate::coherence::open_files::MAX_FILE_WATCHES;

const DIRECTORY: InodeId = InodeId::new(7);
const FILE: InodeId = InodeId::new(8);

pub(in crate::coherence) fn attributes(inode: InodeId, kind: Kind, links: u32) -> Attributes {
    Attributes {
        inode,
        kind,
        mode: 0o644,
        uid: 0,
        gid: 0,
        length: ByteSize::ZERO,
        atime: Timestamp::from_nanos(1),
        mtime: Timestamp::from_nanos(1),
        ctime: Timestamp::from_nanos(1),
        links,
        replication: 0,
        block_size: ByteSize::ZERO,
        writing: false,
        usage: None,
        quota: None,
        ttl: None,
        device: None,
        target: None,
        access_acl: false,
        default_acl: false,
        holes: ByteSize::ZERO,
        spread: None,
        policy: None,
        no_xattrs: true,
    }
}

fn file() -> Attributes {
    attributes(FILE, Kind::File, 1)
}

fn key(name: &str) -> DentryKey {
    DentryKey { directory: DIRECTORY, name: name.as_bytes().to_vec() }
}

fn state_watching(inodes: &[InodeId]) -> CacheState {
    let mut state = CacheState::default();
    for inode in inodes {
        state.directories.insert(*inode, WatchedDirectory::new(Instant::now()));
        state.record_watch(*inode, Ok(()));
    }
    state
}

fn now(state: &CacheState) -> CacheTicket {
    CacheTicket(state.clock)
}

fn grant(state: &mut CacheState, ticket: CacheTicket, key: &DentryKey, attributes: &Attributes) -> (bool, bool) {
    state.grant(ticket, key, attributes, Instant::now())
}

fn change(names: &[&str], children: &[(InodeId, bool)]) -> Changed {
    Changed {
        inode: DIRECTORY,
        names: names.iter().map(|name| name.as_bytes().to_vec()).collect(),
        attributes: !names.is_empty(),
        content: false,
        children: children.iter().map(|(inode, content)| ChangedChild { inode: *inode, content: *content }).collect(),
    }
}

fn names(invalidations: &Invalidations) -> Vec<String> {
    let name = |notice: &KernelNotice| match notice {
        KernelNotice::Name(key) | KernelNotice::UntrackedName(key) => {
            String::from_utf8(key.name.clone()).expect("valid UTF-8")
        }
        other => panic!("expected a name notice, got {other:?}"),
    };
    invalidations.names.iter().map(name).collect()
}

/// Checks invariants 1 and 2.
#[test]
fn long_lifetime_needs_a_watch_and_a_current_ticket() {
    let mut state = state_watching(&[]);
    let early_ticket = now(&state);
    assert_eq!(grant(&mut state, early_ticket, &key("f"), &file()), (false, false), "not watched");
    let mut state = state_watching(&[DIRECTORY]);
    assert_eq!(grant(&mut state, early_ticket, &key("f"), &file()), (false, false), "the ticket is too old");
    let ticket = now(&state);
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (true, true));
    assert!(state.is_fresh(FILE, ticket));
    state.apply_change(change(&[], &[(FILE, false)]));
    assert!(!state.is_fresh(FILE, ticket), "a notification overtook the reply");
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (false, false));
    let ticket = now(&state);
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (true, true));
    assert!(state.is_fresh(FILE, ticket));
    assert_eq!(grant(&mut state, ticket, &key("other"), &file()), (false, false), "only one name is tracked");
    let linked_file = attributes(InodeId::new(9), Kind::File, WATCHED_NAMES + 1);
    assert_eq!(grant(&mut state, ticket, &key("many"), &linked_file), (true, false), "too many links to watch");
}

#[test]
fn directory_attributes_need_their_own_watch() {
    let child = InodeId::new(9);
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    assert_eq!(grant(&mut state, ticket, &key("d"), &attributes(child, Kind::Directory, 2)), (true, false));
    let mut state = state_watching(&[DIRECTORY, child]);
    let ticket = now(&state);
    assert_eq!(grant(&mut state, ticket, &key("d"), &attributes(child, Kind::Directory, 2)), (true, true));
}

#[test]
fn notification_invalidates_affected_entries() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    grant(&mut state, ticket, &key("f"), &file());
    let invalidations = state.apply_change(change(&[], &[(FILE, true), (InodeId::new(99), true)]));
    assert_eq!(
        (names(&invalidations), invalidations.attributes, invalidations.pages),
        (vec![], vec![FILE], vec![FILE]),
        "an untracked inode needs no invalidation"
    );
    let invalidations = state.apply_change(change(&["f", "new"], &[(FILE, false)]));
    assert_eq!(names(&invalidations), ["f", "new"]);
    assert_eq!((invalidations.attributes, invalidations.pages), (vec![FILE, DIRECTORY, FILE], vec![]));
    assert_eq!(state.name_count, 0);
    assert!(!state.is_fresh(FILE, now(&state)), "a renamed or removed file must not be fresh");
}

#[test]
fn caching_resumes_after_full_invalidation() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    grant(&mut state, ticket, &key("f"), &file());
    let invalidations = state.invalidate_all();
    assert_eq!(names(&invalidations), ["f"]);
    assert_eq!((invalidations.attributes, invalidations.pages), (vec![DIRECTORY, FILE], vec![FILE]));
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (false, false));
    let ticket = now(&state);
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (true, true));
}

/// Checks invariant 5.
#[test]
fn forgotten_inode_is_untracked() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    for _ in 0..3 {
        grant(&mut state, ticket, &key("f"), &file());
    }
    state.forget(FILE, 2);
    assert!(state.is_fresh(FILE, ticket), "one lookup is still outstanding");
    state.forget(FILE, 1);
    assert_eq!((state.lookups.len(), state.nodes.len(), state.name_count), (0, 0, 0));
    assert!(state.directories[&DIRECTORY].names.is_empty());
    state.forget(FILE, 1);
}

#[test]
fn renamed_entry_is_tracked_under_its_new_name() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    grant(&mut state, ticket, &key("f"), &file());
    assert_eq!(state.remove_name(&key("f")), Some(FILE));
    assert_eq!(state.remove_name(&key("f")), None);
    assert!(!state.is_fresh(FILE, ticket));
    assert_eq!(grant(&mut state, ticket, &key("g"), &file()), (true, true));
    // Another file replaces it under the same name.
    let other = InodeId::new(9);
    assert_eq!(grant(&mut state, ticket, &key("g"), &attributes(other, Kind::File, 1)), (true, true));
    assert!(!state.is_fresh(FILE, ticket) && state.is_fresh(other, ticket));
    assert_eq!(state.name_count, 1);
}

/// Checks invariant 4.
#[test]
fn ending_a_watch_invalidates_its_entries() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    grant(&mut state, ticket, &key("f"), &file());
    let invalidations = state.end_watch(DIRECTORY);
    assert_eq!((names(&invalidations), invalidations.attributes), (vec!["f".to_owned()], vec![FILE, DIRECTORY]));
    assert!(!state.is_current(DIRECTORY, now(&state)) && !state.is_fresh(FILE, now(&state)));
    assert_eq!(state.name_count, 0);
}

/// Checks invariant 2 for negative dentries.
#[test]
fn negative_dentry_lasts_until_the_name_is_created() {
    let mut state = state_watching(&[]);
    let start = Instant::now();
    let expires_at = start + Duration::from_secs(60);
    let early_ticket = now(&state);
    assert!(!state.grant_absence(early_ticket, &key("f"), start, expires_at), "not watched");
    let mut state = state_watching(&[DIRECTORY]);
    assert!(!state.grant_absence(early_ticket, &key("f"), start, expires_at), "the ticket is too old");
    let ticket = now(&state);
    assert!(state.grant_absence(ticket, &key("f"), start, expires_at));
    assert_eq!(names(&state.apply_change(change(&["f"], &[]))), ["f"]);
    assert!(!state.grant_absence(ticket, &key("f"), start, expires_at), "a notification overtook the reply");
    assert_eq!(names(&state.invalidate_all()), Vec::<String>::new(), "nothing is cached");
    let ticket = now(&state);
    assert!(state.grant_absence(ticket, &key("f"), start, expires_at));
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (true, true));
    assert_eq!(names(&state.invalidate_all()), ["f"], "only the positive entry remains");
    let ticket = now(&state);
    assert!(state.grant_absence(ticket, &key("g"), start, expires_at));
    assert_eq!(names(&state.invalidate_all()), ["g"]);
    let ticket = now(&state);
    assert!(state.grant_absence(ticket, &key("g"), start, expires_at));
    // Ending the watch invalidates negative dentries too (invariant 4).
    assert_eq!(names(&state.end_watch(DIRECTORY)), ["g"]);
}

#[test]
fn absence_of_xattrs_is_cached_until_a_change() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    assert!(!state.has_no_xattrs(FILE));
    grant(&mut state, ticket, &key("f"), &file());
    assert!(state.has_no_xattrs(FILE));
    state.apply_change(change(&[], &[(FILE, false)]));
    assert!(!state.has_no_xattrs(FILE), "a remote change may have added an xattr");
    let ticket = now(&state);
    assert!(state.grant_attributes(ticket, &file(), Instant::now()) && state.has_no_xattrs(FILE));
    state.mark_xattrs_changing(FILE);
    assert!(!state.has_no_xattrs(FILE));
    assert!(
        state.grant_attributes(ticket, &file(), Instant::now()) && !state.has_no_xattrs(FILE),
        "the ticket is too old"
    );
    let ticket = now(&state);
    assert!(state.grant_attributes(ticket, &file(), Instant::now()) && state.has_no_xattrs(FILE));
    for with_xattrs in [
        Attributes { no_xattrs: false, ..file() },
        Attributes { access_acl: true, ..file() },
        Attributes { default_acl: true, ..file() },
    ] {
        assert!(state.grant_attributes(ticket, &with_xattrs, Instant::now()) && !state.has_no_xattrs(FILE));
    }
}

/// `ls -l` of a directory that is too large to track must not cost a request for each entry.
#[test]
fn absence_of_xattrs_is_cached_briefly_if_untracked() {
    let start = Instant::now();
    let lifetime = Duration::from_secs(1);
    let mut state = state_watching(&[DIRECTORY]);
    state.name_count = MAX_NAMES;
    let ticket = now(&state);
    let files = (100..1100).map(|index| attributes(InodeId::new(index), Kind::File, 1));
    for (index, file) in files.clone().enumerate() {
        assert_eq!(state.grant(ticket, &key(&index.to_string()), &file, start), (false, false));
    }
    let count_cached = |state: &CacheState, at: Instant| {
        files.clone().filter(|file| state.no_xattr_cache.contains(file.inode, at, lifetime)).count()
    };
    assert_eq!(count_cached(&state, start + lifetime / 2), 1000);
    assert_eq!(count_cached(&state, start + lifetime), 0, "all entries must have expired");
    state.mark_xattrs_changing(InodeId::new(100));
    state.apply_change(change(&[], &[(InodeId::new(101), false)]));
    assert_eq!(count_cached(&state, start), 998);
    // The reply predates the local change.
    state.grant(ticket, &key("0"), &attributes(InodeId::new(100), Kind::File, 1), start);
    assert_eq!(count_cached(&state, start), 998);
    state.invalidate_all();
    assert_eq!(count_cached(&state, start), 0);
}

/// Only a directory's own watch reports its changes, and the parent's watch can outlive it.
#[test]
fn unwatched_directory_may_have_xattrs() {
    let child = attributes(InodeId::new(9), Kind::Directory, 2);
    let mut state = state_watching(&[DIRECTORY, child.inode]);
    let ticket = now(&state);
    assert_eq!(grant(&mut state, ticket, &key("d"), &child), (true, true));
    assert!(state.has_no_xattrs(child.inode));
    state.end_watch(child.inode);
    assert!(!state.has_no_xattrs(child.inode));
}

/// Checks invariant 6.
#[test]
fn own_directory_is_complete_until_a_remote_change() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    let empty_listing = || Ok((Vec::new(), false));
    state.own_directories.track(DIRECTORY);
    state.apply_change(change(&[], &[(FILE, false)]));
    state.complete_own_directory(DIRECTORY, ticket, empty_listing());
    assert!(!state.own_directories.is_absent(&key("f")), "the listing predates the notification");
    let create_and_list = |state: &mut CacheState| {
        let ticket = now(state);
        state.own_directories.track(DIRECTORY);
        state.complete_own_directory(DIRECTORY, ticket, empty_listing());
        assert!(state.own_directories.is_absent(&key("f")));
    };
    create_and_list(&mut state);
    state.apply_change(change(&[], &[(FILE, true)]));
    assert!(state.own_directories.is_absent(&key("f")), "no name has changed");
    state.apply_change(change(&["f"], &[]));
    assert!(!state.own_directories.is_absent(&key("f")) && !state.own_directories.is_absent(&key("g")));
    create_and_list(&mut state);
    state.invalidate_all();
    assert!(!state.own_directories.is_absent(&key("f")));
    create_and_list(&mut state);
    state.end_watch(DIRECTORY);
    assert!(!state.own_directories.is_absent(&key("f")));
    state.own_directories.track(DIRECTORY);
    state.complete_own_directory(DIRECTORY, ticket, Ok((Vec::new(), true)));
    assert!(!state.own_directories.is_absent(&key("f")), "the listing is incomplete");
}

/// Checks invariant 2 for listings.
#[test]
fn listing_is_cached_until_it_changes_or_expires() {
    let mut state = state_watching(&[DIRECTORY]);
    let early_ticket = now(&state);
    let start = Instant::now();
    let later = start + Duration::from_secs(5);
    assert!(!state.is_listed(DIRECTORY, start), "never listed");
    state.record_listing(DIRECTORY, early_ticket, start, 1);
    assert!(!state.is_listed(DIRECTORY, start), "a listing with an untracked entry must not be cached");
    state.record_listing(DIRECTORY, early_ticket, start, 0);
    assert!(state.is_listed(DIRECTORY, start) && !state.is_listed(DIRECTORY, later));
    state.apply_change(change(&[], &[(FILE, true)]));
    assert!(!state.is_listed(DIRECTORY, start), "an entry has changed");
    state.record_listing(DIRECTORY, early_ticket, later, 0);
    assert!(!state.is_listed(DIRECTORY, start), "the ticket predates the notification");
    let ticket = now(&state);
    state.record_listing(DIRECTORY, ticket, later, 0);
    assert!(state.is_listed(DIRECTORY, later));
    state.invalidate_all();
    assert!(!state.is_listed(DIRECTORY, later));
    state.record_listing(InodeId::new(9), ticket, later, 0);
    assert!(!state.is_listed(InodeId::new(9), later), "not watched");
}

/// A listing without attributes is as old as the oldest cached attributes of its entries.
#[test]
fn listing_is_as_old_as_its_oldest_attributes() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let cached_since = |state: &CacheState, names: &[&str]| {
        state.cached_since(DIRECTORY, names.iter().map(|name| name.as_bytes()), at(9))
    };
    assert_eq!(cached_since(&state, &[]), Some(at(9)));
    assert_eq!(cached_since(&state, &["f"]), None);
    let other = attributes(InodeId::new(9), Kind::File, 1);
    state.grant(ticket, &key("f"), &file(), at(1));
    state.grant(ticket, &key("g"), &other, at(2));
    assert_eq!((cached_since(&state, &["g"]), cached_since(&state, &["f", "g"])), (Some(at(2)), Some(at(1))));
    assert!(state.grant_attributes(ticket, &file(), at(3)), "getattr must get the long lifetime");
    assert_eq!((cached_since(&state, &["f", "g"]), cached_since(&state, &["f", "x"])), (Some(at(2)), None));
    state.apply_change(change(&[], &[(FILE, false)]));
    assert_eq!(cached_since(&state, &["f"]), None, "the attributes were invalidated");
    let ticket = now(&state);
    let child = attributes(InodeId::new(10), Kind::Directory, 2);
    state.grant(ticket, &key("d"), &child, at(4));
    assert_eq!(cached_since(&state, &["d"]), None, "the subdirectory has no watch");
    assert_eq!(state.cached_since(InodeId::new(10), std::iter::empty(), at(9)), None);
}

/// Checks invariant 5.
#[test]
fn oldest_names_are_evicted_first() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    let look_up = |state: &mut CacheState, index: u64| {
        let file = attributes(InodeId::new(100 + index), Kind::File, 1);
        grant(state, ticket, &key(&index.to_string()), &file)
    };
    // Simulate a nearly full table.
    state.name_count = MAX_NAMES - EVICTION_BATCH - 4;
    for index in [0, 1, 2] {
        assert_eq!(look_up(&mut state, index), (true, true));
    }
    assert!(state.evict_oldest().is_empty());
    // A name that is forgotten and looked up again moves to the end of the queue.
    state.forget(InodeId::new(100), 1);
    for index in [0, 3] {
        assert_eq!(look_up(&mut state, index), (true, true));
    }
    let evictions: Vec<_> = state
        .evict_oldest()
        .into_iter()
        .map(|notice| match notice {
            KernelNotice::Evicted(key, inode) => (String::from_utf8(key.name).expect("valid UTF-8"), inode.get() - 100),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(evictions, [1, 2, 0, 3].map(|index: u64| (index.to_string(), index)));
    assert!(!state.is_fresh(InodeId::new(101), ticket));
    // Evicted names count until the kernel has dropped them.
    state.name_count = MAX_NAMES - 4;
    assert!(state.evict_oldest().is_empty());
    assert_eq!(look_up(&mut state, 4), (false, false));
    state.pending_evictions = 0;
    assert_eq!(look_up(&mut state, 4), (true, true));
}

/// Checks invariant 5.
#[test]
fn dropped_and_forgotten_names_release_their_memory() {
    let removals: [fn(&mut CacheState, u64); 2] = [
        |state, index| assert!(state.remove_name(&key(&index.to_string())).is_some()),
        |state, index| state.forget(InodeId::new(100 + index), 1),
    ];
    for remove in removals {
        let mut state = state_watching(&[DIRECTORY]);
        let ticket = now(&state);
        for index in 0..1000 {
            let file = attributes(InodeId::new(100 + index), Kind::File, 1);
            grant(&mut state, ticket, &key(&index.to_string()), &file);
        }
        (1..1000).for_each(|index| remove(&mut state, index));
        assert!(state.is_file(&key("0")));
        assert!(state.directories[&DIRECTORY].names.capacity() < 8);
    }
}

#[test]
fn local_and_remote_changes_outdate_attributes() {
    let mut state = state_watching(&[DIRECTORY]);
    let early_ticket = now(&state);
    state.mark_changing(FILE);
    let ticket = now(&state);
    grant(&mut state, early_ticket, &key("f"), &file());
    assert!(!state.is_unchanged(FILE, early_ticket), "a change before tracking began must count");
    assert!(state.is_unchanged(FILE, ticket));
    state.mark_changing(InodeId::new(9));
    assert!(state.is_unchanged(FILE, ticket));
    state.mark_changing(FILE);
    assert!(
        !state.is_unchanged(FILE, ticket) && state.is_fresh(FILE, ticket),
        "a local change must outdate the attributes without a notification"
    );
    let ticket = now(&state);
    assert!(state.is_unchanged(FILE, ticket));
    state.apply_change(change(&[], &[(FILE, false)]));
    assert!(!state.is_unchanged(FILE, ticket));
}

#[test]
fn entry_kind_is_known_while_it_is_tracked() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    grant(&mut state, ticket, &key("f"), &file());
    grant(&mut state, ticket, &key("d"), &attributes(InodeId::new(9), Kind::Directory, 2));
    assert!(state.is_file(&key("f")) && !state.is_file(&key("d")) && !state.is_file(&key("other")));
    state.apply_change(change(&["f"], &[]));
    assert!(!state.is_file(&key("f")));
}

/// Checks invariant 7.
#[test]
fn caches_are_kept_but_not_used_without_a_lease() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (true, true));
    let is_usable = |state: &CacheState| {
        [state.is_current(DIRECTORY, ticket), state.is_fresh(FILE, ticket), state.has_no_xattrs(FILE)]
    };
    state.has_lease_lapsed = true;
    assert_eq!(is_usable(&state), [false; 3]);
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (false, false));
    state.has_lease_lapsed = false;
    assert_eq!(is_usable(&state), [true; 3]);
}

fn open(state: &mut CacheState, inode: InodeId) {
    state.open_files.insert(inode, OpenFile::new(Actor::default(), state.clock, false));
}

/// Checks invariant 8.
#[test]
fn open_file_gets_a_watch_when_its_directory_loses_it() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    grant(&mut state, ticket, &key("f"), &file());
    open(&mut state, FILE);
    assert_eq!(state.unwatched_open_files(), []);
    state.end_watch(DIRECTORY);
    let time = Instant::now();
    let requests = [0; 3].map(|_| state.sweep_open_files(time).to_watch.len());
    assert_eq!(requests, [0, 1, 0]);
    assert_eq!(state.apply_change(Changed { inode: FILE, content: true, ..change(&[], &[]) }).pages, [FILE]);
    assert!(state.is_outdated(FILE, ticket));
    assert_eq!(state.invalidate_all().pages, [FILE]);
}

/// Checks invariant 8.
#[test]
fn open_file_whose_watch_is_refused_loses_its_pages_until_the_retry() {
    let mut state = state_watching(&[]);
    open(&mut state, FILE);
    let time = Instant::now();
    let retry_at = time + Duration::from_secs(10);
    state.open_files.get_mut(&FILE).expect("the file is open").watch = FileWatch::Due(retry_at);
    assert_eq!(state.sweep_open_files(time).to_invalidate, [FILE]);
    assert_eq!(state.sweep_open_files(retry_at).to_watch, [(FILE, Actor::default())]);
}

/// Checks invariant 3.
#[test]
fn invalidation_after_a_recent_reply_is_repeated_until_the_next_lookup() {
    let mut state = state_watching(&[DIRECTORY]);
    let look_up = |state: &mut CacheState| {
        let ticket = now(state);
        grant(state, ticket, &key("f"), &file());
    };
    let repetitions = |state: &mut CacheState| [0; 3].map(|_| state.sweep_contested_names().len());
    look_up(&mut state);
    state.apply_change(change(&["f"], &[]));
    assert_eq!(names(&state.invalidate_unwatched(Instant::now()).0), ["f"], "a lock grant does not wait for the sweep");
    assert_eq!(repetitions(&mut state), [1, 1, 0]);
    look_up(&mut state);
    state.invalidate_all();
    assert_eq!(state.sweep_contested_names().len(), 1);
    look_up(&mut state);
    assert_eq!(repetitions(&mut state), [0; 3]);
    state.apply_change(change(&["f"], &[]));
    assert_eq!(repetitions(&mut state), [0; 3], "the reply is old");
}

/// Checks invariant 10.
#[test]
fn attributes_are_neither_cached_nor_invalidated_until_a_thread_has_the_new_length() {
    let mut state = state_watching(&[DIRECTORY]);
    let ticket = now(&state);
    grant(&mut state, ticket, &key("f"), &file());
    open(&mut state, FILE);
    let invalidates_attributes = |state: &mut CacheState, content: bool| {
        let mut invalidations = state.apply_change(change(&[], &[(FILE, content)]));
        state.protect_lengths(&mut invalidations);
        invalidations.attributes == [FILE]
    };
    let is_cached = |state: &mut CacheState, thread: u32| {
        state.count_attribute_request(FILE, thread);
        state.grant_attributes(now(state), &file(), Instant::now())
    };
    assert!(invalidates_attributes(&mut state, true));
    assert_eq!([1, 2, 3, 1, 1].map(|thread| is_cached(&mut state, thread)), [false; 5]);
    assert!(!invalidates_attributes(&mut state, false));
    let ticket = now(&state);
    assert_eq!(grant(&mut state, ticket, &key("f"), &file()), (true, false));
    assert!(is_cached(&mut state, 1));
    assert!(invalidates_attributes(&mut state, false));
    assert!(is_cached(&mut state, 2));
    assert!(invalidates_attributes(&mut state, true));
    assert_eq!((0..1000).find(|thread| is_cached(&mut state, *thread)), Some(64), "the record is bounded");
}

/// Checks invariant 8.
#[test]
fn open_files_beyond_the_limit_of_watches_lose_their_pages() {
    let mut state = state_watching(&[]);
    (0..=MAX_FILE_WATCHES as u64).for_each(|index| open(&mut state, InodeId::new(100 + index)));
    let time = Instant::now();
    state.sweep_open_files(time);
    let sweep = state.sweep_open_files(time);
    assert_eq!((sweep.to_watch.len(), sweep.to_invalidate.len()), (MAX_FILE_WATCHES, 1));
    state.open_files.remove(&sweep.to_watch[0].0);
    assert_eq!(state.sweep_open_files(time).to_watch, [(sweep.to_invalidate[0], Actor::default())]);
}

/// Checks invariant 10.
#[test]
fn lock_grant_raises_the_length_until_it_includes_all_changes() {
    let mut state = state_watching(&[DIRECTORY]);
    let before_change = now(&state);
    grant(&mut state, before_change, &key("f"), &file());
    open(&mut state, FILE);
    assert_eq!(state.growth_notices(FILE, 5, before_change), [], "an unchanged file keeps its pages");
    state.apply_change(change(&[], &[(FILE, true)]));
    let after_change = now(&state);
    for (length, ticket) in [(5, before_change), (9, after_change)] {
        assert_eq!(
            state.growth_notices(FILE, length, ticket),
            [KernelNotice::Length(FILE, length), KernelNotice::Pages(FILE)]
        );
    }
    assert_eq!(state.growth_notices(FILE, 9, after_change), []);
    state.invalidate_all();
    assert_eq!(state.growth_notices(FILE, 9, after_change).len(), 2, "a change may have been missed");
}

#[test]
fn forgotten_file_keeps_its_name_until_its_directory_changes() {
    let changes: [fn(&mut CacheState); 3] = [
        |state| drop(state.apply_change(change(&["a"], &[]))),
        |state| drop(state.apply_change(change(&[], &[(FILE, false)]))),
        |state| drop(state.invalidate_all()),
    ];
    for apply in changes {
        let mut state = state_watching(&[DIRECTORY]);
        assert!(state.watched_name(FILE).is_none());
        let ticket = now(&state);
        grant(&mut state, ticket, &key("a"), &file());
        let name = state.watched_name(FILE).expect("the file is tracked");
        state.forget(FILE, 1);
        assert!(state.has_kept_name(FILE, name));
        apply(&mut state);
        assert!(!state.has_kept_name(FILE, name));
    }
}
