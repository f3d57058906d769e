use super::*;

fn watching(inodes: &[u64]) -> (ClientWatches, u64) {
    let watching = ClientWatches::default();
    let watcher = watching.register(Arc::default());
    inodes.iter().for_each(|inode| watching.add(watcher, InodeId::new(*inode)));
    (watching, watcher)
}

fn notify(watching: &ClientWatches, changes: Vec<(u64, Option<What>)>) {
    let changes = changes.into_iter().map(|(inode, what)| v1::Change { inode, what }).collect();
    watching.handle_changes(v1::Changes { changes, everything: false, ..Default::default() });
}

fn name(text: &str) -> Option<What> {
    Some(What::Name(text.as_bytes().to_vec()))
}

fn drain_events(watching: &ClientWatches, watcher: u64) -> Vec<Event> {
    let next = || match watching.next(watcher) {
        WatcherPoll::Event(event) => Some(event),
        WatcherPoll::NewStream { .. } | WatcherPoll::Nothing => None,
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn changes_are_merged_per_watched_inode() {
    let (watching, watcher) = watching(&[1, 2]);
    let second = watching.register(Arc::default());
    watching.add(second, InodeId::new(2));
    notify(&watching, vec![(2, Some(What::Content(true))), (1, name("b")), (3, Some(What::Attributes(true)))]);
    notify(&watching, vec![(1, name("a")), (1, name("b")), (1, Some(What::Attributes(true)))]);
    let child = |inode, content| Some(What::Child(v1::ChangedChild { inode, content }));
    notify(&watching, vec![(1, child(8, false)), (1, child(7, false)), (1, child(8, true)), (1, child(8, false))]);
    let child = |inode, content| ChangedChild { inode: InodeId::new(inode), content };
    let directory = Changed {
        inode: InodeId::new(1),
        names: vec![b"a".to_vec(), b"b".to_vec()],
        attributes: true,
        content: false,
        children: vec![child(7, false), child(8, true)],
    };
    let file = Changed { inode: InodeId::new(2), names: vec![], attributes: true, content: true, children: vec![] };
    assert_eq!(drain_events(&watching, watcher), [Event::Changed(directory), Event::Changed(file.clone())]);
    assert_eq!(drain_events(&watching, second), [Event::Changed(file)]);
    notify(&watching, vec![(2, None)]);
    assert_eq!(drain_events(&watching, second), [Event::Everything], "an unknown change invalidates everything");
    assert!(!watching.remove(watcher, InodeId::new(2)), "the second watcher still watches the inode");
    assert_eq!(watching.unregister(second), [InodeId::new(2)]);
}

/// Checks invariant 3.
#[test]
fn overflow_collapses_into_everything() {
    let (watching, watcher) = watching(&[1, 2]);
    for number in 1..MAX_PENDING {
        notify(&watching, vec![(1, name(&number.to_string()))]);
    }
    let Some(Event::Changed(changed)) = drain_events(&watching, watcher).pop() else {
        panic!("expected a Changed event")
    };
    assert_eq!(changed.names.len(), MAX_PENDING - 1);
    for number in 0..MAX_PENDING {
        notify(&watching, vec![(1, name(&number.to_string()))]);
    }
    notify(&watching, vec![(2, Some(What::Attributes(true)))]);
    assert_eq!(drain_events(&watching, watcher), [Event::Everything]);
    notify(&watching, vec![(1, name("x"))]);
    watching.remove(watcher, InodeId::new(1));
    assert_eq!(drain_events(&watching, watcher), [], "unwatching drops pending events");
    assert_eq!(watching.state().watchers[&watcher].size, 0);
    let child = |inode| Some(What::Child(v1::ChangedChild { inode, content: true }));
    for number in 0..MAX_PENDING as u64 {
        notify(&watching, vec![(2, child(number))]);
    }
    assert_eq!(drain_events(&watching, watcher), [Event::Everything]);
    assert_eq!(watching.state().watchers[&watcher].size, 0);
}

/// Checks invariant 2.
#[test]
fn new_stream_requires_rewatch_before_events() {
    let (watching, watcher) = watching(&[1, 2]);
    watching.invalidate_all();
    assert_eq!(drain_events(&watching, watcher), [Event::Everything], "a lost stream invalidates everything");
    watching.stream_began();
    let WatcherPoll::NewStream { stream, inodes } = watching.next(watcher) else { panic!("expected a new stream") };
    assert_eq!((stream, inodes), (1, vec![InodeId::new(1), InodeId::new(2)]));
    watching.invalidate_all();
    watching.stream_began();
    watching.mark_restored(watcher, stream);
    assert!(
        matches!(watching.next(watcher), WatcherPoll::NewStream { stream: 2, .. }),
        "watches on a stale stream must not count"
    );
    watching.mark_restored(watcher, 2);
    assert_eq!(drain_events(&watching, watcher), [Event::Everything]);
}
