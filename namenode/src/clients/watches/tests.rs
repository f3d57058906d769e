use namespace::changes::ChangeKind;

use super::*;

const DIRECTORY: InodeId = InodeId::new(7);

fn name_change(text: &str) -> InodeChange {
    InodeChange { inode: DIRECTORY, kind: ChangeKind::Name(text.as_bytes().to_vec()) }
}

fn attribute_change(inode: u64) -> InodeChange {
    InodeChange { inode: InodeId::new(inode), kind: ChangeKind::Attributes }
}

fn open_stream(watches: &Watches, stream_id: u64, session: u64) {
    watches.stream_opened(stream_id, Arc::default());
    watches.adopt(SessionId::new(session), stream_id);
}

/// Checks invariant 2.
#[test]
fn change_reaches_all_watchers_except_its_origin() {
    let watches = Watches::default();
    for (stream_id, session) in [(1, 10), (2, 20), (3, 30)] {
        open_stream(&watches, stream_id, session);
    }
    assert!(watches.watch(1, DIRECTORY) && watches.watch(1, DIRECTORY));
    assert!(watches.watch(2, DIRECTORY) && watches.watch(3, InodeId::new(8)));
    watches.changed(Some(SessionId::new(10)), vec![name_change("a"), attribute_change(9)]);
    assert_eq!(
        [1, 2, 3].map(|stream_id| watches.take(stream_id)),
        [None, Some(WatchEvent::Changes(vec![name_change("a")])), None]
    );
    watches.changed(None, vec![name_change("b"), name_change("b"), attribute_change(8)]);
    assert_eq!(watches.take(1), Some(WatchEvent::Changes(vec![name_change("b")])));
    assert_eq!(watches.take(2), Some(WatchEvent::Changes(vec![name_change("b")])));
    assert_eq!(watches.take(3), Some(WatchEvent::Changes(vec![attribute_change(8)])));
    watches.unwatch(2, DIRECTORY);
    watches.changed(None, vec![name_change("c")]);
    assert_eq!(
        [1, 2].map(|stream_id| watches.take(stream_id)),
        [Some(WatchEvent::Changes(vec![name_change("c")])), None]
    );
}

/// Checks invariant 3.
#[test]
fn backlog_is_batched_and_overflow_invalidates_everything() {
    let watches = Watches::default();
    open_stream(&watches, 1, 10);
    watches.watch(1, DIRECTORY);
    let name_changes = |count: usize| (0..count).map(|index| name_change(&format!("{index:05}"))).collect::<Vec<_>>();
    watches.changed(None, name_changes(MAX_PENDING_CHANGES));
    let mut received_changes = Vec::new();
    while let Some(batch) = watches.take(1) {
        let WatchEvent::Changes(batch) = batch else { panic!("unexpected overflow") };
        assert!(batch.len() <= MAX_CHANGES_PER_EVENT);
        received_changes.extend(batch);
    }
    assert_eq!(received_changes, name_changes(MAX_PENDING_CHANGES));
    watches.changed(None, name_changes(MAX_PENDING_CHANGES + 1));
    watches.changed(None, vec![name_change("late")]);
    assert_eq!([watches.take(1), watches.take(1)], [Some(WatchEvent::Everything), None]);
    watches.changed(None, vec![name_change("after")]);
    assert_eq!(watches.take(1), Some(WatchEvent::Changes(vec![name_change("after")])));
}

/// Checks invariant 4.
#[test]
fn watches_are_counted_and_end_with_their_stream() {
    let watches = Watches::default();
    open_stream(&watches, 1, 10);
    open_stream(&watches, 2, 20);
    assert!(!watches.has_watches());
    watches.watch(1, DIRECTORY);
    watches.watch(2, DIRECTORY);
    watches.watch(2, InodeId::new(8));
    watches.unwatch(1, DIRECTORY);
    watches.unwatch(1, DIRECTORY);
    assert!(watches.has_watches() && watches.is_watched(DIRECTORY));
    watches.stream_closed(2);
    assert!(!watches.has_watches() && !watches.is_watched(DIRECTORY) && !watches.is_watched(InodeId::new(8)));
    assert!(watches.watch(2, DIRECTORY), "a closed stream is ignored");
    assert!(!watches.has_watches());
}

#[test]
fn watches_per_stream_are_limited() {
    let watches = Watches::default();
    open_stream(&watches, 1, 10);
    assert!((0..MAX_WATCHES_PER_STREAM as u64).all(|inode| watches.watch(1, InodeId::new(inode))));
    assert!(!watches.watch(1, InodeId::new(MAX_WATCHES_PER_STREAM as u64)));
    assert!(watches.watch(1, InodeId::new(0)), "an existing watch must not count against the limit");
}

#[test]
fn probe_interval_follows_the_number_of_streams_with_watches() {
    let watches = Watches::default();
    let inodes = [InodeId::new(7), InodeId::new(8)];
    (0..9000).for_each(|stream| watches.stream_opened(stream, Arc::default()));
    for (stream, inode) in (0..8000).flat_map(|stream| inodes.map(|inode| (stream, inode))) {
        assert!(watches.watch(stream, inode));
    }
    (0..9000).for_each(|stream| watches.unwatch(stream, inodes[0]));
    assert_eq!(watches.probe_interval(), Duration::from_secs(8));
    (0..2000).for_each(|stream| watches.unwatch(stream, inodes[1]));
    assert_eq!(watches.probe_interval(), Duration::from_secs(6));
    (0..9000).for_each(|stream| watches.stream_closed(stream));
    assert_eq!(watches.probe_interval(), Duration::ZERO);
}
