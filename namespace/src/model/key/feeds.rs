//! The keys of change feeds and notifications. They share one tag, and a second byte selects the kind.

use std::ops::Range;

use types::{FeedId, InodeId, SubscriptionId};

use super::decode::{KeyReader, name_of, number_of, owner_of};
use super::{KeyRange, tagged};
use crate::model::view::ViewError;

pub(crate) const EVENT_PREFIX: &[u8] = b"!e";

pub(crate) fn feed(directory: InodeId) -> Vec<u8> {
    tagged(b'!', &[b"f", &directory.get().to_be_bytes()])
}

pub(crate) fn feeds() -> KeyRange {
    KeyRange::with_prefix(b"!f".to_vec())
}

/// Returns the inode in a key built by [`feed`], [`unreported`] or [`transfer`].
pub(crate) fn feed_inode_of(key: &[u8]) -> Result<InodeId, ViewError> {
    number_of(key.get(1..).unwrap_or_default()).map(InodeId::new)
}

pub(crate) fn retired_feed(feed: FeedId, end: u64) -> Vec<u8> {
    tagged(b'!', &[b"r", &feed.get().to_be_bytes(), &end.to_be_bytes()])
}

pub(crate) fn retired_feeds() -> KeyRange {
    KeyRange::with_prefix(b"!r".to_vec())
}

pub(crate) fn event(feed: FeedId, sequence: u64) -> Vec<u8> {
    tagged(b'!', &[b"e", &feed.get().to_be_bytes(), &sequence.to_be_bytes()])
}

pub(crate) fn events(feed: FeedId, sequences: Range<u64>) -> KeyRange {
    KeyRange { from: event(feed, sequences.start), to: event(feed, sequences.end) }
}

/// Returns the feed in a key built by [`event`].
pub(crate) fn feed_of_event(key: &[u8]) -> Result<FeedId, ViewError> {
    let mut reader = KeyReader::new(key);
    reader.take::<1>()?;
    let feed = FeedId::new(reader.u64()?);
    reader.u64()?;
    reader.end(feed)
}

pub(crate) fn target(name: &str) -> Vec<u8> {
    tagged(b'!', &[b"t", name.as_bytes()])
}

pub(crate) fn targets() -> KeyRange {
    KeyRange::with_prefix(b"!t".to_vec())
}

pub(crate) fn subscription(id: SubscriptionId) -> Vec<u8> {
    tagged(b'!', &[b"s", &id.get().to_be_bytes()])
}

pub(crate) fn subscriptions() -> KeyRange {
    KeyRange::with_prefix(b"!s".to_vec())
}

pub(crate) fn selection(id: SubscriptionId) -> Vec<u8> {
    tagged(b'!', &[b"n", &id.get().to_be_bytes()])
}

pub(crate) fn unreported(file: InodeId) -> Vec<u8> {
    tagged(b'!', &[b"u", &file.get().to_be_bytes()])
}

pub(crate) fn all_unreported() -> KeyRange {
    KeyRange::with_prefix(b"!u".to_vec())
}

pub(crate) fn transfer(directory: InodeId) -> Vec<u8> {
    tagged(b'!', &[b"x", &directory.get().to_be_bytes()])
}

pub(crate) fn transfers() -> KeyRange {
    KeyRange::with_prefix(b"!x".to_vec())
}

pub(crate) fn touched(transfer: InodeId, bucket: InodeId, path: &[u8]) -> Vec<u8> {
    tagged(b'!', &[b"p", &transfer.get().to_be_bytes(), &bucket.get().to_be_bytes(), path])
}

pub(crate) fn touched_by(transfer: InodeId) -> KeyRange {
    KeyRange::with_prefix(tagged(b'!', &[b"p", &transfer.get().to_be_bytes()]))
}

/// Returns the bucket and the path in a key built by [`touched`].
pub(crate) fn touched_of(key: &[u8]) -> Result<(InodeId, &[u8]), ViewError> {
    // The last byte of the transfer takes the place of a tag.
    let entry = key.get(9..).unwrap_or_default();
    Ok((owner_of(entry)?, name_of(entry)?))
}
