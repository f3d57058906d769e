//! The trash, from which removed files can be restored until they expire.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::{InodeId, Path, Timestamp, TrashId};

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::place::Place;
use crate::model::{error, wire};

/// The uid whose trash holds soft-deleted items.
///
/// Users have deleted these items permanently, but the superuser can restore them for a limited time.
pub const BURIED: u32 = u32::MAX;

/// The result of moving a file or directory to the trash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trashed {
    /// The id of the new trash item.
    pub item: TrashId,
    /// The time at which the item is deleted permanently.
    pub due: Timestamp,
}

/// A file or directory in the trash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrashItem {
    /// The user whose trash holds the item.
    pub uid: u32,
    /// The id of the item.
    pub item: TrashId,
    /// The original location.
    pub from: Place,
    /// The time at which the item was moved to the trash.
    pub removed: Timestamp,
    /// The time at which the item is deleted permanently.
    pub due: Timestamp,
    /// The attributes of the file or directory.
    pub attributes: Attributes,
}

impl Client {
    /// Returns the uid of the user on whose behalf this client sends requests.
    pub fn uid(&self) -> u32 {
        self.0.config.user.uid
    }

    /// Moves a file or directory to the trash of the client's user.
    ///
    /// It requires the same permissions as [`Self::delete`]. Returns `None` if the entry was deleted permanently
    /// instead, because the trash is disabled or the file has other names.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::delete`].
    pub async fn trash(&self, place: impl Into<Place>, recursive: bool) -> Result<Option<Trashed>, Error> {
        let place = &place.into();
        let op = Op::Trash(v1::Trash { place: Some(wire::place(place)), recursive });
        let trashed = match self.0.metadata.call(op, Scope::Update).await {
            Ok((Reply::Trashed(v1::Trashed { item, due }), _)) => {
                Ok(Some(Trashed { item: TrashId::new(item), due: Timestamp::from_nanos(due) }))
            }
            Ok((Reply::Done(_), _)) => Ok(None),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        trashed.map_err(|fault| Error::new("move to the trash", place, fault))
    }

    /// Returns one page of the trash items that follow `after`, and whether more follow.
    ///
    /// It lists the trash of the user `uid`, or of all users with `None`. Each user's items are listed oldest first.
    /// Only the superuser may list the trash of other users.
    pub async fn trash_page(
        &self,
        uid: Option<u32>,
        after: Option<&TrashItem>,
    ) -> Result<(Vec<TrashItem>, bool), Error> {
        let after = after.map(|after| v1::TrashCursor { uid: after.uid, item: after.item.get() });
        let op = Op::ListTrash(v1::ListTrash { uid, after });
        let page = match self.0.metadata.call(op, Scope::Read).await {
            // An empty page with `more` set would make the caller loop forever.
            Ok((Reply::TrashPage(page), _)) => {
                let more = page.more && !page.items.is_empty();
                page.items.into_iter().map(item).collect::<Result<_, _>>().map(|items| (items, more))
            }
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        page.map_err(|fault| Error::new("list", "the trash", fault))
    }

    /// Restores an item from the trash of the user `uid` to its original location, or to `to` if given.
    ///
    /// The destination must not exist. With `parents`, missing parent directories are created.
    pub async fn restore_trash(
        &self,
        uid: u32,
        item: TrashId,
        to: Option<Place>,
        parents: bool,
    ) -> Result<Attributes, Error> {
        let to = to.as_ref().map(wire::place);
        let op = Op::RestoreTrash(v1::RestoreTrash { uid, item: item.get(), to, parents });
        self.0.metadata.attributes(op, Scope::Update).await.map_err(|fault| Error::new("restore", item, fault))
    }

    /// Permanently deletes one item from the trash of the user `uid`, or all items with `None`.
    pub async fn empty_trash(&self, uid: u32, item: Option<TrashId>) -> Result<(), Error> {
        let emptied = self.empty_steps(uid, item).await;
        emptied.map_err(|fault| match item {
            Some(item) => Error::new("remove", item, fault),
            None => Error::new("empty", "the trash", fault),
        })
    }

    async fn empty_steps(&self, uid: u32, item: Option<TrashId>) -> Result<(), Fault> {
        let op = Op::EmptyTrash(v1::EmptyTrash { uid, item: item.map_or(0, TrashId::get) });
        loop {
            match self.0.metadata.call(op.clone(), Scope::Update).await?.0 {
                Reply::Emptied(v1::Emptied { more: true }) => {}
                Reply::Emptied(v1::Emptied { more: false }) => return Ok(()),
                other => return Err(Metadata::unexpected(&other)),
            }
        }
    }
}

fn item(wire: v1::TrashItem) -> Result<TrashItem, Fault> {
    let from = wire.from.ok_or_else(|| error::protocol_fault("a trash item has no original location"))?;
    let path = Path::parse(&from.path)
        .map_err(|error| error::protocol_fault(format!("invalid path of a trash item: {error}")))?;
    let attributes = wire.attributes.ok_or_else(|| error::protocol_fault("a trash item has no attributes"))?;
    Ok(TrashItem {
        uid: wire.uid,
        item: TrashId::new(wire.item),
        from: Place { base: InodeId::new(from.base), path },
        removed: Timestamp::from_nanos(wire.removed),
        due: Timestamp::from_nanos(wire.due),
        attributes: wire::attributes(attributes)?,
    })
}
