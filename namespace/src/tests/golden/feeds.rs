use types::feed::{EventCause, EventKind};
use types::{ByteSize, FeedId, InodeId, SessionId, SubscriptionId, Timestamp, VersionId};

use super::hex;
use crate::command::{BeginTransfer, Command, DisableFeed, EnableFeed, EndTransfer, TrimFeeds};
use crate::model::feed::{
    DirectoryRights, EventPlace, EventRow, EventScope, EventSubject, FeedRow, PathRestriction, ReplayScope,
    RightsChange,
};
use crate::model::transfer::{EntryState, TouchedRow, TransferBucket, TransferRow};
use crate::model::{DirectoryRow, Error, FeedError, InodeKind, Usage, codec, key};
use crate::tests::at;

fn event() -> EventRow {
    let subject = EventSubject {
        inode: InodeId::new(5),
        kind: InodeKind::File,
        mode: 6,
        uid: 7,
        gid: 8,
        length: ByteSize::new(9),
        mtime: Timestamp::from_nanos(10),
        replication: 3,
        is_writing: true,
        is_tree: false,
        etag: Some("e".to_owned()),
        version: Some(VersionId::new(11)),
        target: Some(b"t".to_vec()),
    };
    let restriction =
        PathRestriction { position: Some(0), rights: DirectoryRights { uid: 1, gid: 2, mode: 3, acl: None } };
    EventRow {
        time: Timestamp::from_nanos(1),
        actor: 3,
        cause: EventCause::Trash,
        kind: EventKind::Renamed,
        changed: 4,
        replaces: true,
        subject,
        to: Some(EventPlace { path: b"/b".to_vec(), restrictions: vec![restriction] }),
        from: Some(EventPlace { path: b"/a".to_vec(), restrictions: Vec::new() }),
        scope: Some(EventScope::Object),
        stamp: None,
        rights: None,
        replay: None,
    }
}

#[test]
fn feeds_keep_their_bytes() {
    let id = FeedId::new(1);
    let feed = FeedRow {
        id,
        first: 2,
        next: 3,
        bytes: 4,
        max_age_nanos: 5,
        max_bytes: ByteSize::new(6),
        creator: Some(7),
        is_private: Some(true),
        stamp: None,
    };
    let enable = EnableFeed { place: at("/d"), max_age_nanos: Some(5), max_bytes: Some(ByteSize::new(6)) };
    for (bytes, golden) in [
        (codec::encode(&Command::from(enable)), "01821901b8838201422f640506"),
        (codec::encode(&Command::from(DisableFeed { place: at("/d") })), "01821901b9818201422f64"),
        (codec::encode(&Command::from(TrimFeeds { limit: 1, space: ByteSize::new(2) })), "01821901ba820102"),
        (codec::encode(&Error::from(FeedError::TooMany { limit: 2 })), "01821901b88182018102"),
        (codec::encode(&feed), "018801020304050607f5"),
        (codec::encode(&event()), "018a0103050204f58d0500060708090a03f5f461650b417482422f628182008301020382422f618001"),
        (key::feed(InodeId::new(2)), "21660000000000000002"),
        (key::event(id, 3), "216500000000000000010000000000000003"),
        (key::retired_feed(id, 3), "217200000000000000010000000000000003"),
    ] {
        assert_eq!(hex(&bytes), golden);
    }
}

#[test]
fn directory_with_a_feed_keeps_its_bytes() {
    let directory = DirectoryRow {
        parent: InodeId::ROOT,
        name: b"d".to_vec(),
        mtime: Timestamp::from_nanos(2),
        ctime: Timestamp::from_nanos(3),
        usage: Usage::default(),
        quota: None,
        implicit: false,
        subdirectories: Some(0),
        ttl_nanos: None,
        policy: None,
        protection: None,
        has_feed: Some(true),
    };
    assert_eq!(hex(&codec::encode(&directory)), "018c0141640203850000000000f6f400f6f6f6f5");
}

#[test]
fn results_and_replays_keep_their_bytes() {
    let (directory, rights) = (InodeId::new(2), DirectoryRights { uid: 1, gid: 2, mode: 3, acl: None });
    let replay = ReplayScope { subscription: SubscriptionId::new(4), prefix: b"p".to_vec(), is_expanded: true };
    let event = EventRow {
        stamp: Some(2),
        rights: RightsChange::between(DirectoryRights::default(), rights.clone()),
        replay: Some(Box::new(replay)),
        ..EventRow::new((Timestamp::from_nanos(1), 3), EventCause::WriterLost, EventKind::Written, event().subject)
    };
    let buckets = vec![TransferBucket { directory, prefix: b"/p".to_vec() }];
    let transfer = TransferRow { session: Some(SessionId::new(1)), is_complete: true, actor: 3, buckets };
    let before = EntryState {
        place: EventPlace::default(),
        subject: event.subject.clone(),
        rights: Some(rights),
        is_implicit: true,
    };
    let begin = BeginTransfer { place: at("/d"), source_time: Some(Timestamp::from_nanos(1)) };
    for (bytes, golden) in [
        (codec::encode(&event), "018d0103060100f48d0500060708090a03f5f461650b4174f6f6f60282830000008301020383044170f5"),
        (codec::encode(&transfer), "018401f503818202422f70"),
        (
            codec::encode(&TouchedRow { before: Some(before), has_moved_tree: false }),
            "0182848240808d0500060708090a03f5f461650b417483010203f5f4",
        ),
        (codec::encode(&Command::from(begin)), "0182190231828201422f6401"),
        (codec::encode(&Command::from(EndTransfer { directory, is_complete: true })), "01821902328202f5"),
        (key::unreported(directory), "21750000000000000002"),
        (key::transfer(directory), "21780000000000000002"),
        (key::touched(directory, InodeId::new(3), b"/a"), "2170000000000000000200000000000000032f61"),
    ] {
        assert_eq!(hex(&bytes), golden);
    }
}
