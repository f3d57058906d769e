//! Serves inotify from the change feed of the root. Each event of the feed is one batch, and its sequence number is the txid.

use std::time::Duration;

use client::{ChangedAttribute, EventKind, EventPage, FeedCursor, FeedEvent, FeedStart, Kind, Path, Reason};
use prost::Message;

use super::listing::{MODE_BITS, millis};
use super::{Call, paths};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{
    CloseEvent, CreateEvent, CreatedType, EditBatch, EditRange, EditsResponse, Empty, InotifyEvent, InotifyKind,
    MetadataEvent, MetadataKind, NumberResponse, PathAndNumber, PathRequest, Permission, RenameEvent, TxidMessage,
};

/// The maximum number of batches in a reply. It bounds the lookups of names and ACLs.
const MAX_BATCHES: usize = 1000;
const UNCHANGED_TIME: i64 = -1;

/// Returns the txid of the event before a position.
fn txid_before(cursor: FeedCursor) -> u64 {
    cursor.next.saturating_sub(1)
}

fn encode(kind: InotifyKind, body: &impl Message) -> InotifyEvent {
    InotifyEvent { kind: kind.into(), body: body.encode_to_vec() }
}

fn path_of(event: &FeedEvent) -> String {
    paths::child("/", &event.path)
}

fn feed_error(error: client::Error) -> Exception {
    match error.reason() {
        Some(Reason::NoFeed) => {
            ExceptionClass::Io.with("inotify needs a change feed on the root; run `ashlar fs feed enable /`")
        }
        _ => error.into(),
    }
}

impl Call {
    pub(crate) async fn current_txid(&self, _: Empty) -> Result<NumberResponse> {
        self.check_superuser()?;
        let head = self.root_events(FeedStart::Now).await.map_err(feed_error)?;
        Ok(NumberResponse { number: txid_before(head.end) })
    }

    pub(crate) async fn edits(&self, request: TxidMessage) -> Result<EditsResponse> {
        self.check_superuser()?;
        let page = self.page_from(request.txid).await?;
        let mut batches = Vec::new();
        for event in page.events.iter().take(MAX_BATCHES) {
            let events = self.inotify_events(event).await?;
            if !events.is_empty() {
                batches.push(EditBatch { txid: txid_before(event.cursor), events });
            }
        }
        let last = txid_before(page.events.get(MAX_BATCHES - 1).map_or(page.cursor, |event| event.cursor));
        Ok(EditsResponse { range: EditRange { first: page.start.next, last, newest: txid_before(page.end), batches } })
    }

    async fn root_events(&self, start: FeedStart) -> Result<EventPage, client::Error> {
        self.client().read_events(Path::root(), start, Duration::ZERO).await
    }

    /// Returns the events from a txid on. If it has expired, the page begins later, and the client throws `MissingEventsException`.
    async fn page_from(&self, txid: i64) -> Result<EventPage> {
        let head = self.root_events(FeedStart::Now).await.map_err(feed_error)?;
        let Some(next) = u64::try_from(txid).ok().filter(|next| *next <= head.end.next) else {
            return Err(ExceptionClass::Io.with(format!(
                "txid {txid} does not belong to the change feed of /, which ends at {}; open a stream without a txid",
                txid_before(head.end)
            )));
        };
        if next == head.end.next {
            return Ok(head);
        }
        let page = match self.root_events(FeedStart::Cursor(FeedCursor { next, ..head.end })).await {
            Err(error) if error.reason() == Some(Reason::CursorExpired) => self.root_events(FeedStart::Oldest).await,
            page => page,
        };
        page.map_err(feed_error)
    }

    async fn inotify_events(&self, event: &FeedEvent) -> Result<Vec<InotifyEvent>> {
        let path = path_of(event);
        let time = millis(event.time);
        let close = |path| {
            encode(InotifyKind::Close, &CloseEvent { path, length: event.length.get(), modified: millis(event.mtime) })
        };
        let mut events = match event.kind {
            // Consumers wait for the close, so a file that appears complete has one too.
            EventKind::Created if event.file_kind == Kind::File && !event.is_writing => {
                vec![self.create_event(event).await?, close(path)]
            }
            EventKind::Created => vec![self.create_event(event).await?],
            EventKind::Written if event.is_writing => Vec::new(),
            EventKind::Written => vec![close(path)],
            EventKind::Renamed => {
                let from = paths::child("/", event.old_path.as_deref().unwrap_or_default());
                vec![encode(InotifyKind::Rename, &RenameEvent { from, to: path, time })]
            }
            EventKind::Removed => vec![encode(InotifyKind::Unlink, &PathAndNumber { path, number: time })],
            EventKind::Attributes if event.is_writing && event.changed.contains(&ChangedAttribute::Lease) => {
                vec![encode(InotifyKind::Append, &PathRequest { path })]
            }
            EventKind::Attributes => Vec::new(),
        };
        for attribute in &event.changed {
            events.extend(self.metadata_event(event, *attribute).await?);
        }
        Ok(events)
    }

    async fn create_event(&self, event: &FeedEvent) -> Result<InotifyEvent> {
        let kind = match event.file_kind {
            Kind::Directory => CreatedType::Directory,
            Kind::Symlink => CreatedType::Symlink,
            _ => CreatedType::File,
        };
        let body = CreateEvent {
            kind: kind.into(),
            path: path_of(event),
            time: millis(event.time),
            owner: self.user_name(event.uid).await?,
            group: self.accounts().group_name(event.gid).await?,
            permission: Permission { mode: event.mode & MODE_BITS },
            replication: Some(event.replication.into()),
            target: event.target.as_deref().map(paths::escape_target),
            replaces: Some(event.replaces),
        };
        Ok(encode(InotifyKind::Create, &body))
    }

    async fn metadata_event(&self, event: &FeedEvent, attribute: ChangedAttribute) -> Result<Option<InotifyEvent>> {
        let base =
            |kind: MetadataKind| MetadataEvent { path: path_of(event), kind: kind.into(), ..MetadataEvent::default() };
        let body = match attribute {
            ChangedAttribute::Mode => MetadataEvent {
                permission: Some(Permission { mode: event.mode & MODE_BITS }),
                ..base(MetadataKind::Permission)
            },
            ChangedAttribute::Owner => MetadataEvent {
                owner: Some(self.user_name(event.uid).await?),
                group: Some(self.accounts().group_name(event.gid).await?),
                ..base(MetadataKind::Owner)
            },
            ChangedAttribute::Mtime => MetadataEvent {
                modified: Some(millis(event.mtime)),
                accessed: Some(UNCHANGED_TIME),
                ..base(MetadataKind::Times)
            },
            ChangedAttribute::Replication => {
                MetadataEvent { replication: Some(event.replication.into()), ..base(MetadataKind::Replication) }
            }
            // The feed does not store ACLs, and an event without entries would report a removal.
            ChangedAttribute::Acl => match self.full_acl(event.inode).await {
                Err(error) if error.class == ExceptionClass::FileNotFound => return Ok(None),
                acl => MetadataEvent { acl: acl?, ..base(MetadataKind::Acl) },
            },
            ChangedAttribute::Xattrs => base(MetadataKind::Xattrs),
            _ => return Ok(None),
        };
        Ok(Some(encode(InotifyKind::Metadata, &body)))
    }
}
