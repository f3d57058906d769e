use super::*;

fn watches_on(inodes: &[u64]) -> (ClientWatches, u64) {
    let watches = ClientWatches::default();
    let watcher = watches.register(Arc::default());
    inodes.iter().for_each(|inode| watches.add(watcher, InodeId::new(*inode)));
    (watches, watcher)
}

fn notify(watches: &ClientWatches, changes: Vec<(u64, Option<What>)>) {
    let changes = changes.into_iter().map(|(inode, what)| v1::Change { inode, what }).collect();
    watches.handle_changes(v1::Changes { changes, everything: false, ..Default::default() });
}

fn name(text: &str) -> Option<What> {
    Some(What::Name(text.as_bytes().to_vec()))
}

fn drain_events(watches: &ClientWatches, watcher: u64) -> Vec<Event> {
    let next = || match watches.next(watcher) {
        WatcherPoll::Event(event) => Some(event),
        WatcherPoll::NewStream { .. } | WatcherPoll::Nothing => None,
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn changes_are_merged_per_watched_inode() {
    let (watches, watcher) = watches_on(&[1, 2]);
    let second = watches.register(Arc::default());
    watches.add(second, InodeId::new(2));
    notify(&watches, vec![(2, Some(What::Content(true))), (1, name("b")), (3, Some(What::Attributes(true)))]);
    notify(&watches, vec![(1, name("a")), (1, name("b")), (1, Some(What::Attributes(true)))]);
    let child = |inode, content| Some(What::Child(v1::ChangedChild { inode, content }));
    notify(&watches, vec![(1, child(8, false)), (1, child(7, false)), (1, child(8, true)), (1, child(8, false))]);
    let child = |inode, content| ChangedChild { inode: InodeId::new(inode), content };
    let directory = Changed {
        inode: InodeId::new(1),
        names: vec![b"a".to_vec(), b"b".to_vec()],
        attributes: true,
        content: false,
        children: vec![child(7, false), child(8, true)],
    };
    let file = Changed { inode: InodeId::new(2), names: vec![], attributes: true, content: true, children: vec![] };
    assert_eq!(drain_events(&watches, watcher), [Event::Changed(directory), Event::Changed(file.clone())]);
    assert_eq!(drain_events(&watches, second), [Event::Changed(file)]);
    notify(&watches, vec![(2, None)]);
    assert_eq!(drain_events(&watches, second), [Event::Everything], "an unknown change invalidates everything");
    assert!(!watches.remove(watcher, InodeId::new(2)), "the second watcher still watches the inode");
    assert_eq!(watches.unregister(second), [InodeId::new(2)]);
}

/// Checks invariant 3.
#[test]
fn overflow_collapses_into_everything() {
    let (watches, watcher) = watches_on(&[1, 2]);
    for index in 1..MAX_PENDING {
        notify(&watches, vec![(1, name(&index.to_string()))]);
    }
    let Some(Event::Changed(changed)) = drain_events(&watches, watcher).pop() else {
        panic!("expected a Changed event")
    };
    assert_eq!(changed.names.len(), MAX_PENDING - 1);
    for index in 0..MAX_PENDING {
        notify(&watches, vec![(1, name(&index.to_string()))]);
    }
    notify(&watches, vec![(2, Some(What::Attributes(true)))]);
    assert_eq!(drain_events(&watches, watcher), [Event::Everything]);
    notify(&watches, vec![(1, name("x"))]);
    watches.remove(watcher, InodeId::new(1));
    assert_eq!(drain_events(&watches, watcher), [], "unwatching drops pending events");
    assert_eq!(watches.state().watchers[&watcher].size, 0);
    let child = |inode| Some(What::Child(v1::ChangedChild { inode, content: true }));
    for index in 0..MAX_PENDING as u64 {
        notify(&watches, vec![(2, child(index))]);
    }
    assert_eq!(drain_events(&watches, watcher), [Event::Everything]);
    assert_eq!(watches.state().watchers[&watcher].size, 0);
}

/// Checks invariant 2.
#[test]
fn new_stream_requires_rewatch_before_events() {
    let (watches, watcher) = watches_on(&[1, 2]);
    watches.invalidate_all();
    assert_eq!(drain_events(&watches, watcher), [Event::Everything], "a lost stream invalidates everything");
    watches.stream_began();
    let WatcherPoll::NewStream { stream, inodes } = watches.next(watcher) else { panic!("expected a new stream") };
    assert_eq!((stream, inodes), (1, vec![InodeId::new(1), InodeId::new(2)]));
    watches.invalidate_all();
    watches.stream_began();
    watches.mark_restored(watcher, stream);
    assert!(
        matches!(watches.next(watcher), WatcherPoll::NewStream { stream: 2, .. }),
        "watches on a stale stream must not count"
    );
    watches.mark_restored(watcher, 2);
    assert_eq!(drain_events(&watches, watcher), [Event::Everything]);
}

#[test]
fn taken_events_cover_everything_until_the_watches_are_restored() {
    let (watches, watcher) = watches_on(&[1, 2]);
    notify(&watches, vec![(1, name("a")), (2, name("b"))]);
    assert_eq!(watches.take_events(watcher).len(), 2);
    assert_eq!((watches.take_events(watcher), watches.state().watchers[&watcher].size), (vec![], 0));
    watches.stream_began();
    for _ in 0..2 {
        assert_eq!(watches.take_events(watcher), [Event::Everything]);
    }
    watches.mark_restored(watcher, 1);
    assert_eq!(watches.take_events(watcher), [Event::Everything]);
    assert_eq!(watches.take_events(watcher), []);
}

#[test]
fn probe_interval_of_the_leader_is_limited() {
    let watches = ClientWatches::default();
    let intervals = [0, 5000, u32::MAX].map(|milliseconds| {
        watches.set_probe_interval(milliseconds);
        watches.probe_interval().as_secs()
    });
    assert_eq!(intervals, [1, 5, 60]);
}
